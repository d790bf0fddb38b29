#include "server/grpc/answer.h"

#include <fmt/core.h>
#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>
#include <google/rpc/status.pb.h>

#include "api/errors.h"
#include "api/key_text.h"
#include "api/limits.h"
#include "server/access/judge.h"
#include "server/find_keyspace.h"

namespace flux::server::grpc {
namespace {

// After errors that pass by themselves.
constexpr int64_t kRetryNanos = 100'000'000;

// The part of an error's message that its details repeat: they must fit into a header. No character is cut in two.
std::string_view beginning(std::string_view message) {
  constexpr size_t kBytesMax = 1_KiB;
  if (message.size() <= kBytesMax) return message;
  size_t end = kBytesMax;
  while (end > 0 && (static_cast<unsigned char>(message[end]) & 0xC0) == 0x80) --end;
  return message.substr(0, end);
}

std::string upper(std::string_view text) {
  std::string out(text);
  for (char& c : out) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  return out;
}

void write(const google::protobuf::MessageLite& message, char* to) {
  message.SerializeWithCachedSizesToArray(reinterpret_cast<uint8_t*>(to));
}

bool passes(ErrorCode code) {
  return code == ErrorCode::kOverloaded || code == ErrorCode::kNotLeader || code == ErrorCode::kUnavailable ||
         code == ErrorCode::kWrongShard;
}

}  // namespace

bool has_too_many_parts(std::string_view bytes) {
  // Each part has more bytes than this if the message is small enough for all limits.
  if (bytes.size() <= api::kCommandsPerRequestMax) return false;
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  size_t parts = 0;
  for (uint32_t tag = input.ReadTag(); tag != 0; tag = input.ReadTag()) {
    if (++parts > 2 * api::kCommandsPerRequestMax) return true;
    if (!google::protobuf::internal::WireFormatLite::SkipField(&input, tag)) return false;  // parsing finds it, too
  }
  return false;
}

void send(rpc::Call& call, const google::protobuf::MessageLite& message) {
  if (call.context != nullptr) context_of(call).is_stream = true;
  call.send(message.ByteSizeLong(), [&](char* to) { write(message, to); });
}

void answer(rpc::Call& call, const google::protobuf::MessageLite& message) {
  call.answer(message.ByteSizeLong(), [&](char* to) { write(message, to); });
}

rpc::CallStatus call_status(const Status& status) {
  const std::string message(beginning(status.message()));
  const int code = api::spelling_of(status.code()).grpc_code;
  google::rpc::Status details;
  details.set_code(code);
  details.set_message(message);
  google::rpc::ErrorInfo info;
  info.set_reason(upper(to_string(status.code())));
  info.set_domain("fluxkv");
  (*info.mutable_metadata())["outcome"] = is_indeterminate(status.code()) ? "unknown" : "not_done";
  details.add_details()->PackFrom(info);
  if (passes(status.code())) {
    google::rpc::RetryInfo retry;
    retry.mutable_retry_delay()->set_nanos(kRetryNanos);
    details.add_details()->PackFrom(retry);
  }
  return {.code = static_cast<rpc::Code>(code), .message = message, .details = details.SerializeAsString()};
}

void fail(rpc::Call& call, const Status& status) {
  if (call.context != nullptr) context_of(call).outcome = status.code();
  call.finish(call_status(status));
}

bool may(rpc::Call& call, const acl::Use& use) {
  const Status status = context_of(call).principal->check(use);
  if (!status.ok()) fail(call, status);
  return status.ok();
}

bool prepare(rpc::Call& call, api::WriteRequest& request, std::string_view keyspace) {
  const CallContext& context = context_of(call);
  request.deadline = call.deadline();
  request.trace = context.timer.context();
  Status status = access::check_write(*context.principal, request, keyspace);
  if (status.ok()) status = admit_write(*context.policy, *context.principal, *context.services, request);
  if (!status.ok()) fail(call, status);
  return status.ok();
}

bool prepare(rpc::Call& call, api::ReadRequest& request, std::string_view keyspace) {
  const CallContext& context = context_of(call);
  request.deadline = call.deadline();
  const Status status = access::check_read(*context.principal, request, keyspace);
  if (!status.ok()) fail(call, status);
  return status.ok();
}

Result<api::KeyspaceRef> keyspace_of(const std::string& name, const api::AdminService& admin) {
  if (name.empty()) return api::KeyspaceRef();
  return find_keyspace(admin, name);
}

}  // namespace flux::server::grpc
