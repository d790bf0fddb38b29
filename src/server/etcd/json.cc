#include "server/etcd/json.h"

#include <google/protobuf/util/json_util.h>
#include <google/protobuf/util/type_resolver_util.h>

#include <boost/beast/http/status.hpp>
#include <boost/json.hpp>

namespace flux::server::etcd {
namespace {

namespace protobuf = google::protobuf;

protobuf::util::TypeResolver* type_resolver() {
  static protobuf::util::TypeResolver* const kResolver =
      protobuf::util::NewTypeResolverForDescriptorPool("", protobuf::DescriptorPool::generated_pool());
  return kResolver;
}

}  // namespace

Result<std::vector<std::string>> read_json(std::string_view body, const protobuf::Message& type) {
  constexpr std::string_view kBlanks = " \t\r\n";
  constexpr size_t kDepthMax = 100, kMessagesMax = 1'000;
  protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;
  std::vector<std::string> messages;
  for (body.remove_prefix(std::min(body.find_first_not_of(kBlanks), body.size())); !body.empty();) {
    if (messages.size() == kMessagesMax) return invalid_argument("the body has over 1000 messages");
    // Boost finds the end of the object. It also refuses what protobuf's parser would guess at.
    boost::json::parser parser({}, {.max_depth = kDepthMax});
    boost::system::error_code error;
    const size_t size = parser.write_some(body.data(), body.size(), error);
    if (error == boost::json::error::too_deep) return invalid_argument("the body is nested too deeply");
    if (error || body.front() != '{') return invalid_argument("the body is no JSON object");
    const auto status = protobuf::util::JsonToBinaryString(type_resolver(), "/" + type.GetTypeName(),
                                                           {body.data(), size}, &messages.emplace_back(), options);
    if (!status.ok()) return invalid_argument(std::string(status.message()));
    body.remove_prefix(std::min(body.find_first_not_of(kBlanks, size), body.size()));
  }
  if (messages.empty()) messages.emplace_back();
  return messages;
}

std::string write_json(const std::string& message, const protobuf::Message& type) {
  protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  json.reserve(message.size() / 2 * 3);  // for base64
  const auto status =
      protobuf::util::BinaryToJsonString(type_resolver(), "/" + type.GetTypeName(), message, &json, options);
  return status.ok() ? json : error_json({rpc::Code::kInternal, "the response cannot be written as JSON"});
}

int http_status_of(rpc::Code code) {
  constexpr int kByCode[] = {200, 408, 500, 400, 504, 404, 409, 403, 429, 412, 409, 400, 501, 500, 503, 500, 401};
  return kByCode[static_cast<size_t>(code)];
}

std::string error_json(const rpc::CallStatus& status) {
  return serialize(boost::json::object{
      {"error", status.message}, {"message", status.message}, {"code", static_cast<int>(status.code)}});
}

std::string stream_error_json(const rpc::CallStatus& status) {
  const int http_code = http_status_of(status.code);
  const auto reason = obsolete_reason(static_cast<boost::beast::http::status>(http_code));
  const boost::json::object error{{"grpc_code", static_cast<int>(status.code)},
                                  {"code", static_cast<int>(status.code)},
                                  {"http_code", http_code},
                                  {"message", status.message},
                                  {"http_status", std::string(reason)}};
  return serialize(boost::json::object{{"error", error}});
}

}  // namespace flux::server::etcd
