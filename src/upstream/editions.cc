#include "upstream/editions.h"

#include <google/protobuf/descriptor.pb.h>
#include <google/protobuf/unknown_field_set.h>

#include <algorithm>
#include <optional>

namespace flux::upstream {
namespace {

using google::protobuf::DescriptorProto;
using google::protobuf::FieldDescriptorProto;
using google::protobuf::UnknownField;
using google::protobuf::UnknownFieldSet;

// Numbers in the descriptor.proto of later releases.
constexpr int kFeaturesOfFile = 50;
constexpr int kFeaturesOfField = 21;
constexpr int kMessageEncodingFeature = 5;
constexpr uint64_t kDelimitedEncoding = 2;

// Whether the features in `options` choose the delimited encoding; nullopt if they leave it open.
std::optional<bool> chooses_delimited(const UnknownFieldSet& options, int features_number) {
  std::optional<bool> is_delimited;
  for (int i = 0; i < options.field_count(); ++i) {
    const UnknownField& option = options.field(i);
    if (option.number() != features_number || option.type() != UnknownField::TYPE_LENGTH_DELIMITED) continue;
    UnknownFieldSet features;
    if (!features.ParseFromString(option.length_delimited())) continue;
    for (int k = 0; k < features.field_count(); ++k) {
      const UnknownField& feature = features.field(k);
      if (feature.number() != kMessageEncodingFeature || feature.type() != UnknownField::TYPE_VARINT) continue;
      is_delimited = feature.varint() == kDelimitedEncoding;
    }
  }
  return is_delimited;
}

// Maps always have a length, whatever the features say.
bool belongs_to_map(const DescriptorProto& message, const FieldDescriptorProto& field) {
  const std::string type = field.type_name().substr(field.type_name().rfind('.') + 1);
  return message.options().map_entry() ||
         std::ranges::any_of(message.nested_type(), [&](const DescriptorProto& nested) {
           return nested.options().map_entry() && nested.name() == type;
         });
}

// Extensions of the types in descriptor.proto only declare options, and libprotobuf lacks some of these types.
void drop_declared_options(google::protobuf::RepeatedPtrField<FieldDescriptorProto>& extensions) {
  const auto is_option = [](const FieldDescriptorProto& each) {
    return each.extendee().starts_with(".google.protobuf.");
  };
  extensions.erase(std::remove_if(extensions.begin(), extensions.end(), is_option), extensions.end());
}

void lower_message(DescriptorProto& message, bool is_file_delimited) {
  drop_declared_options(*message.mutable_extension());
  for (DescriptorProto& nested : *message.mutable_nested_type()) lower_message(nested, is_file_delimited);
  for (FieldDescriptorProto& field : *message.mutable_field()) {
    field.clear_proto3_optional();
    const bool is_delimited =
        chooses_delimited(field.options().unknown_fields(), kFeaturesOfField).value_or(is_file_delimited);
    if (!is_delimited || field.type() != FieldDescriptorProto::TYPE_MESSAGE || belongs_to_map(message, field)) continue;
    // As a message, the field would be sent with a length, and the server would ignore it. Bytes take no JSON object.
    field.set_type(FieldDescriptorProto::TYPE_BYTES);
    field.clear_type_name();
  }
}

}  // namespace

void lower_editions(google::protobuf::FileDescriptorSet& files) {
  if (std::ranges::none_of(files.file(), [](const auto& file) { return file.syntax() == "editions"; })) return;
  for (google::protobuf::FileDescriptorProto& file : *files.mutable_file()) {
    file.set_syntax("proto2");
    drop_declared_options(*file.mutable_extension());
    const bool is_delimited = chooses_delimited(file.options().unknown_fields(), kFeaturesOfFile).value_or(false);
    for (DescriptorProto& message : *file.mutable_message_type()) lower_message(message, is_delimited);
  }
}

}  // namespace flux::upstream
