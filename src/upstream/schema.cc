#include "upstream/schema.h"

#include <fmt/core.h>
#include <google/protobuf/descriptor.pb.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/util/json_util.h>
#include <google/protobuf/util/type_resolver_util.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <list>
#include <set>

#include "rpc/framing.h"
#include "upstream/editions.h"
#include "upstream/wire_check.h"

namespace flux::upstream {
namespace {

namespace pb = google::protobuf;

constexpr size_t kJsonBytesMax = 32_MiB;
constexpr size_t kJsonDepthMax = 64;
// The translation runs on the loop, and takes about a microsecond for each value.
constexpr size_t kJsonValuesMax = 100'000;
// The pool stores the full name of every element, so small files could need much memory without these two limits.
constexpr size_t kNameBytesMax = 512;
constexpr size_t kElementsMax = 100'000;

constexpr const char* kTypeHost = "type.googleapis.com";
// Each file comes after its imports.
constexpr std::string_view kStandardFiles[] = {"any",        "descriptor",     "duration", "empty",
                                               "field_mask", "source_context", "struct",   "timestamp",
                                               "wrappers",   "type",           "api"};

std::string standard_path(std::string_view file) { return fmt::format("google/protobuf/{}.proto", file); }
std::string type_url(const std::string& type) { return fmt::format("{}/{}", kTypeHost, type); }

// Errors of libprotobuf quote their input, which may be long and have any bytes.
Status quoted_error(std::string_view what, std::string_view error) {
  return invalid_argument(fmt::format("{}: {}", what, rpc::escape_message(error.substr(0, error.find('\n')))));
}

// Checks a part of a FileDescriptorProto and all parts in it. `name_bytes`: the length of the names around it.
Status check_element(const pb::Message& element, size_t name_bytes, size_t& elements) {
  if (++elements > kElementsMax) return invalid_argument("the descriptors have too many elements");
  const pb::Reflection& reflection = *element.GetReflection();
  std::vector<const pb::FieldDescriptor*> fields;
  reflection.ListFields(element, &fields);
  for (const pb::FieldDescriptor* field : fields) {
    const std::string& name = field->name();
    // protoc leaves none of them, and the pool would parse their text without a limit of depth.
    if (name == "uninterpreted_option") return invalid_argument("a descriptor has an uninterpreted option");
    if (name == "name" || name == "package" || name == "json_name") {
      name_bytes += reflection.GetString(element, field).size();
      if (name_bytes > kNameBytesMax) return invalid_argument("a name in the descriptors is too long");
    } else if (field->message_type() != nullptr && field->is_repeated()) {
      for (int i = 0; i < reflection.FieldSize(element, field); ++i) {
        FLUX_RETURN_IF_ERROR(check_element(reflection.GetRepeatedMessage(element, field, i), name_bytes, elements));
      }
    } else if (field->message_type() != nullptr) {
      FLUX_RETURN_IF_ERROR(check_element(reflection.GetMessage(element, field), name_bytes, elements));
    }
  }
  return {};
}

// A file that only imports the standard files. It replaces an upstream's own definition of their types, on whose exact
// fields the translation relies.
pb::FileDescriptorProto standard_alias(const std::string& name) {
  pb::FileDescriptorProto alias;
  alias.set_name(name);
  for (const std::string_view file : kStandardFiles) {
    alias.add_public_dependency(alias.dependency_size());
    alias.add_dependency(standard_path(file));
  }
  return alias;
}

// The reflection of node.js leaves out the suffix that libprotobuf requires in the type name of a map's entries.
void repair_map_entries(pb::DescriptorProto& message) {
  std::set<std::string> renamed;
  for (pb::DescriptorProto& nested : *message.mutable_nested_type()) {
    repair_map_entries(nested);
    if (!nested.options().map_entry() || nested.name().ends_with("Entry")) continue;
    renamed.insert(nested.name());
    *nested.mutable_name() += "Entry";
  }
  for (pb::FieldDescriptorProto& field : *message.mutable_field()) {
    if (renamed.contains(field.type_name())) *field.mutable_type_name() += "Entry";
  }
}

size_t count_values(const boost::json::value& value) {
  size_t count = 1;
  if (value.is_array()) {
    for (const boost::json::value& each : value.get_array()) count += count_values(each);
  } else if (value.is_object()) {
    for (const auto& each : value.get_object()) count += count_values(each.value());
  }
  return count;
}

struct FirstError final : pb::DescriptorPool::ErrorCollector {
  void AddError(const std::string&, const std::string& element, const pb::Message*, ErrorLocation,
                const std::string& message) override {
    if (text.empty()) text = element + ": " + message;
  }
  std::string text;
};

// Keeps the output until it exceeds the limit, and drops the rest.
struct JsonSink final : pb::io::CopyingOutputStream {
  bool Write(const void* data, int size) override {
    if (text.size() <= kJsonBytesMax) text.append(static_cast<const char*>(data), static_cast<size_t>(size));
    return true;
  }
  std::string text;
};

class PoolSchema final : public Schema {
 public:
  PoolSchema() : resolver_(pb::util::NewTypeResolverForDescriptorPool(kTypeHost, &pool_)) {
    for (const std::string_view name : kStandardFiles) {
      const pb::FileDescriptor* const standard =
          pb::DescriptorPool::generated_pool()->FindFileByName(standard_path(name));
      FLUX_CHECK(standard != nullptr);
      pb::FileDescriptorProto file;
      standard->CopyTo(&file);
      pool_.BuildFile(file);
    }
  }

  // Adds each file after its imports. The reflection of node.js declares no imports, and sends each file before those
  // that it needs. So the last file is tried first, and a file that fails is tried again after the others.
  Status add_all(const pb::FileDescriptorSet& files) {
    pool_.InternalDontEnforceDependencies();
    int retries_left = 8;
    std::list<const pb::FileDescriptorProto*> left;
    for (const pb::FileDescriptorProto& file : files.file()) left.push_front(&file);
    const auto is_added = [this](const std::string& name) { return pool_.FindFileByName(name) != nullptr; };
    while (!left.empty()) {
      const auto next = std::ranges::find_if(left, [&](const auto* file) {
        return std::all_of(file->dependency().begin(), file->dependency().end(), is_added);
      });
      if (next == left.end()) return quoted_error("imports are missing or circular", left.front()->name());
      if (Status status = is_added((*next)->name()) ? Status() : add(**next); !status.ok()) {
        if (left.size() == 1 || retries_left-- == 0) return status;
        left.push_back(*next);
      }
      left.erase(next);
    }
    return {};
  }

  const Service* find_service(std::string_view name) const override {
    const auto found = services_.find(name);
    return found != services_.end() ? &found->second : nullptr;
  }

  Result<std::string> request_from_json(const Method& method, std::string_view json) const override {
    // libprotobuf's parser is lenient, and does not limit the depth of arrays.
    boost::system::error_code error;
    const size_t values = count_values(boost::json::parse(json, error, {}, {.max_depth = kJsonDepthMax}));
    if (error) return quoted_error("the body is not JSON", error.message());
    if (values > kJsonValuesMax) {
      return invalid_argument(fmt::format("the body has more than {} values", kJsonValuesMax));
    }
    std::string message;
    const auto status = pb::util::JsonToBinaryString(resolver_.get(), type_url(method.request_type),
                                                     {json.data(), json.size()}, &message);
    if (!status.ok())
      return quoted_error("the body is not the JSON of " + method.request_type, status.message().ToString());
    return message;
  }

  Result<std::string> response_to_json(const Method& method, std::string_view message) const override {
    if (!is_well_formed(*pool_.FindMessageTypeByName(method.response_type), message)) {
      return invalid_argument("the answer is not a valid " + method.response_type);
    }
    pb::io::ArrayInputStream input(message.data(), static_cast<int>(message.size()));
    JsonSink json;
    pb::io::CopyingOutputStreamAdaptor output(&json);
    const auto status = pb::util::BinaryToJsonStream(resolver_.get(), type_url(method.response_type), &input, &output);
    output.Flush();
    if (!status.ok()) return quoted_error("the answer has no JSON form", status.message().ToString());
    if (json.text.size() > kJsonBytesMax) return invalid_argument("the JSON of the answer is too large");
    if (json.text.empty()) return std::string("null");  // a google.protobuf.Value without content
    return std::move(json.text);
  }

 private:
  Status add(const pb::FileDescriptorProto& description) {
    FirstError error;
    const pb::FileDescriptor* const file = pool_.BuildFileCollectingErrors(description, &error);
    if (file == nullptr) return quoted_error("a descriptor is invalid", error.text);
    for (int s = 0; s < file->service_count(); ++s) {
      Service& service = services_[file->service(s)->full_name()];
      for (int m = 0; m < file->service(s)->method_count(); ++m) {
        const pb::MethodDescriptor& method = *file->service(s)->method(m);
        service[method.name()] = {.request_type = method.input_type()->full_name(),
                                  .response_type = method.output_type()->full_name(),
                                  .client_streams = method.client_streaming(),
                                  .server_streams = method.server_streaming()};
      }
    }
    return {};
  }

  pb::DescriptorPool pool_;
  const std::unique_ptr<pb::util::TypeResolver> resolver_;
  std::map<std::string, Service, std::less<>> services_;
};

}  // namespace

Result<std::shared_ptr<const Schema>> Schema::build(pb::FileDescriptorSet files) {
  if (files.file_size() > kFilesMax || files.ByteSizeLong() > kBytesMax) {
    return invalid_argument(fmt::format("the descriptors have more than {} files or {} bytes", kFilesMax, kBytesMax));
  }
  size_t elements = 0;
  for (pb::FileDescriptorProto& file : *files.mutable_file()) {
    if (file.package() == "google.protobuf") file = standard_alias(file.name());
    if (file.dependency_size() > kFilesMax) return invalid_argument("a descriptor has too many imports");
    file.clear_source_code_info();
    file.clear_weak_dependency();  // the pool would make up types for them
    FLUX_RETURN_IF_ERROR(check_element(file, 0, elements));
    for (pb::DescriptorProto& message : *file.mutable_message_type()) repair_map_entries(message);
  }
  lower_editions(files);
  const auto schema = std::make_shared<PoolSchema>();
  FLUX_RETURN_IF_ERROR(schema->add_all(files));
  return std::shared_ptr<const Schema>(schema);
}

Result<std::shared_ptr<const Schema>> Schema::parse(const std::string& descriptor_set) {
  pb::FileDescriptorSet files;
  if (!files.ParseFromString(descriptor_set)) return invalid_argument("not a FileDescriptorSet");
  return build(std::move(files));
}

}  // namespace flux::upstream
