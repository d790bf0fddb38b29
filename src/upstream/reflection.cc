#include "upstream/reflection.h"

#include <google/protobuf/descriptor.pb.h>
#include <grpc/reflection/v1/reflection.pb.h>

#include "rpc/framing.h"

namespace flux::upstream {
namespace {

// Both versions have the same messages.
using ::grpc::reflection::v1::ServerReflectionRequest;
using ::grpc::reflection::v1::ServerReflectionResponse;

constexpr int kListedServicesMax = 256;

// Asks for the list of services, then for the file of each service, then for the imports that are still missing.
class ReflectionClient final : public Reflection {
 public:
  ReflectionClient(std::shared_ptr<rpc::Channel> channel, MonoTime deadline, Done done)
      : channel_(std::move(channel)), deadline_(deadline), done_(std::move(done)) {
    question_.set_list_services("*");
    ask();
  }

 private:
  void ask() {
    call_ = channel_->call({.path = "/grpc.reflection." + version_ + ".ServerReflection/ServerReflectionInfo",
                            .message = question_.SerializeAsString(),
                            .deadline = deadline_},
                           [this](const rpc::CallEnd& end, std::string_view message) { on_answer(end, message); });
  }

  void on_answer(const rpc::CallEnd& end, std::string_view message) {
    const rpc::Code code = end.status.code;
    if (code == rpc::Code::kUnimplemented && std::exchange(version_, "v1alpha") == "v1") return ask();
    if (!end.ok()) {
      const bool is_down = code == rpc::Code::kUnavailable || code == rpc::Code::kDeadlineExceeded;
      return finish(
          Status(is_down ? ErrorCode::kUnavailable : ErrorCode::kUnsupported, rpc::escape_message(end.status.message)));
    }
    if (Status status = take(message); !status.ok()) return finish(std::move(status));
    choose_question() ? ask() : finish(build());
  }

  // An answer that is an error adds nothing. build() reports what is missing then.
  Status take(std::string_view message) {
    ServerReflectionResponse response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      return invalid_argument("an answer is malformed");
    }
    if (question_.has_list_services()) {
      const auto& listed = response.list_services_response().service();
      if (listed.size() > kListedServicesMax) return invalid_argument("there are too many services");
      for (const auto& service : listed) {
        if (service.name().starts_with("grpc.reflection.") || service.name().starts_with("grpc.health.")) continue;
        if (catalog_.services.insert(service.name()).second) wanted_services_.push_back(service.name());
      }
    }
    for (const std::string& bytes : response.file_descriptor_response().file_descriptor_proto()) {
      FLUX_RETURN_IF_ERROR(take_file(bytes));
    }
    return {};
  }

  Status take_file(const std::string& bytes) {
    google::protobuf::FileDescriptorProto file;
    if (!file.ParseFromString(bytes)) return invalid_argument("a descriptor is malformed");
    if (!file_names_.insert(file.name()).second) return {};
    bytes_ += bytes.size();
    wanted_files_.insert(file.dependency().begin(), file.dependency().end());
    *files_.add_file() = std::move(file);
    if (std::max(file_names_.size(), wanted_files_.size()) > Schema::kFilesMax || bytes_ > Schema::kBytesMax) {
      return invalid_argument("the descriptors have too many files or bytes");
    }
    return {};
  }

  // Returns false if nothing is left to ask.
  bool choose_question() {
    std::erase_if(wanted_files_, [this](const std::string& name) { return file_names_.contains(name); });
    if (!wanted_services_.empty()) {
      question_.set_file_containing_symbol(wanted_services_.back());
      wanted_services_.pop_back();
      return true;
    }
    if (wanted_files_.empty()) return false;
    question_.set_file_by_filename(wanted_files_.extract(wanted_files_.begin()).value());
    return true;
  }

  Result<Catalog> build() {
    FLUX_TRY(catalog_.schema, Schema::build(std::move(files_)));
    for (const std::string& name : catalog_.services) {
      if (catalog_.schema->find_service(name) != nullptr) continue;
      return invalid_argument("no descriptor has the service " + rpc::escape_message(name));
    }
    return std::move(catalog_);
  }

  void finish(Result<Catalog> result) { std::exchange(done_, nullptr)(std::move(result)); }

  const std::shared_ptr<rpc::Channel> channel_;
  const MonoTime deadline_;
  Done done_;
  std::string version_ = "v1";
  ServerReflectionRequest question_;
  std::unique_ptr<rpc::ClientCall> call_;
  std::vector<std::string> wanted_services_;
  std::set<std::string> wanted_files_;
  google::protobuf::FileDescriptorSet files_;
  std::set<std::string> file_names_;  // of `files_`
  size_t bytes_ = 0;                  // of `files_`
  Catalog catalog_;
};

}  // namespace

std::unique_ptr<Reflection> Reflection::start(std::shared_ptr<rpc::Channel> channel, MonoTime deadline, Done done) {
  return std::make_unique<ReflectionClient>(std::move(channel), deadline, std::move(done));
}

}  // namespace flux::upstream
