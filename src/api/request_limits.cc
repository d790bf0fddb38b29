// The checks of api/request_codec.h that compare requests with api/limits.h.
#include <fmt/core.h>

#include "api/command_scope.h"
#include "api/elements.h"
#include "api/limits.h"
#include "api/request_codec.h"
#include "base/overloaded.h"

namespace flux::api {
namespace {

Status check_key(std::string_view key) {
  if (key.size() <= kKeyBytesMax) return {};
  return Status(ErrorCode::kTooLarge, fmt::format("key of {} bytes is over the limit of {}", key.size(), kKeyBytesMax));
}

Status check_encoded_key(std::string_view key) {
  if (key.size() <= kEncodedKeyBytesMax) return {};
  return Status(ErrorCode::kTooLarge,
                fmt::format("encoded key of {} bytes is over the limit of {}", key.size(), kEncodedKeyBytesMax));
}

Status check_value(std::string_view value, size_t bytes_max = kValueBytesMax) {
  if (value.size() <= bytes_max) return {};
  return Status(ErrorCode::kTooLarge,
                fmt::format("value of {} bytes is over the limit of {}", value.size(), bytes_max));
}

Status check_key_value(std::string_view key, std::string_view value) {
  FLUX_RETURN_IF_ERROR(check_key(key));
  if (value.size() <= kValueBytesMax) return {};
  // The names of its parts begin with the key.
  if (key.size() > kKeyBytesMax / 4) return {ErrorCode::kTooLarge, "the key is too long for a large string"};
  return check_value(value, kWholeStringBytesMax);
}

Status check_keys(std::string_view list) {
  if (const std::optional<std::string_view> only = only_key_of(list)) return check_key(*only);
  FLUX_TRY(const Strings keys, read_strings(list, kCommandsPerRequestMax));
  for (const std::string_view key : keys) FLUX_RETURN_IF_ERROR(check_key(key));
  return keys.empty() ? invalid_argument("an operation has no key") : Status();
}

Status check_request_size(const DecodedRequest& request, size_t bytes, const SizeLimits& limits) {
  if (request.commands.size() > limits.commands || bytes > limits.request_bytes) {
    return {ErrorCode::kTooLarge,
            fmt::format("a request has at most {} commands and {} bytes", limits.commands, limits.request_bytes)};
  }
  const auto check = [&](const auto& command) -> Status {
    if constexpr (requires { command.value; }) return check_value(command.value, limits.written_string_bytes);
    if constexpr (requires { command.keys; }) return read_strings(command.keys, limits.commands).status();
    return {};
  };
  for (const Command& command : request.commands) FLUX_RETURN_IF_ERROR(std::visit(check, command));
  return {};
}

}  // namespace

Status check_limits(const Command& command) {
  return std::visit(
      Overloaded{
          [](const Put& c) { return check_key_value(c.key, c.value); },
          [](const Delete& c) { return check_key(c.key); },
          [](const Increment& c) { return check_key(c.key); },
          [](const IncrementFloat& c) { return check_key_value(c.key, c.delta); },
          [](const Append& c) { return check_key_value(c.key, c.value); },
          [](const SetRange& c) {
            if (c.offset > kStringBytesMax) {
              return Status(ErrorCode::kTooLarge,
                            fmt::format("offset {} is over the largest value of {} bytes", c.offset, kStringBytesMax));
            }
            return check_key_value(c.key, c.value);
          },
          [](const SetExpiry& c) { return check_key(c.key); },
          [](const Compare& c) { return check_key(c.key); },
          [](const HashPut& c) { return check_key(c.key); },
          [](const HashDelete& c) { return check_key(c.key); },
          [](const HashIncrement& c) { return check_key(c.key); },
          [](const SetBits& c) { return check_key(c.key); },
          [](const CombineBits& c) { return check_key(c.destination); },
          [](const Restore& c) { return check_key(c.key); },
          [](const Load& c) { return check_key(c.key); },
          [](const Look& c) { return check_key(c.key); },
          [](const Operation& c) { return check_keys(c.keys); },
          [](const Copy& c) {
            FLUX_RETURN_IF_ERROR(check_key(c.source));
            return check_key(c.destination);
          },
          [](const DeleteAll&) { return Status(); },
          [](const DeleteRange& c) {
            FLUX_RETURN_IF_ERROR(check_encoded_key(c.start));
            return check_encoded_key(c.end);
          },
          [](const ExpireDue& c) { return check_encoded_key(c.encoded_key); },
          [](const OpenSession& c) { return check_key(c.key.value_or("")); },
          [](const CloseSession&) { return Status(); },
          [](const Control& c) { return check_value(c.bytes); },
          [](const Script& c) { return check_key(c.key); },
          [](const KillScript&) { return Status(); },
          [](const Effects&) { return Status(); },
          [](const ShardChange&) { return Status(); },  // may be larger than a value: it also has cursors
          [](const TxnStep&) { return Status(); },
          [](const UseKeyspace& c) { return check_key(c.name); },
      },
      command);
}

Result<bool> check_request(std::string_view bytes) {
  DecodedRequest request;
  FLUX_RETURN_IF_ERROR(decode_one_request(bytes, request));
  for (const Command& command : request.commands) FLUX_RETURN_IF_ERROR(check_limits(command));
  return erases_only(request.commands);
}

Status check_size_for_version_2(std::string_view bytes) {
  if (bytes.size() <= kSizeLimitsOfVersion2.commands) return {};  // each command and each key has a byte
  DecodedRequest request;
  FLUX_RETURN_IF_ERROR(decode_one_request(bytes, request));
  const size_t added = (request.origin ? kOriginBytes : 0) + (is_txn_step(bytes) ? kTxnWrapperBytes : 0);
  const Status status = check_request_size(request, bytes.size() - added, kSizeLimitsOfVersion2);
  return status.ok() ? status : status.with("before cluster version 3");
}

}  // namespace flux::api
