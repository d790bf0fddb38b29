#include "cdc/amqp_connection.h"

#if __has_include(<rabbitmq-c/amqp.h>)
#include <rabbitmq-c/ssl_socket.h>
#include <rabbitmq-c/tcp_socket.h>
#else
#include <amqp_ssl_socket.h>
#include <amqp_tcp_socket.h>
#endif
#include <fmt/core.h>
#include <openssl/ssl.h>

#include <array>
#include <utility>

#include "base/log.h"

namespace flux::cdc {
namespace {

timeval timeval_of(Micros time) { return {.tv_sec = time.count() / 1'000'000, .tv_usec = time.count() % 1'000'000}; }

constexpr Micros kBrokerAnswerMax = Millis(10'000);

amqp_table_entry_t capability(std::string_view name) {
  return {.key = amqp_text(name), .value = {.kind = AMQP_FIELD_KIND_BOOLEAN, .value = {.boolean = 1}}};
}

}  // namespace

AmqpConnection::AmqpConnection(Target target) : target_(std::move(target)) {}

Status AmqpConnection::check(const Target& target) {
  for (const char* const name : {"queue", "exchange"}) {
    if (target.parameter(name, "").size() <= kAmqpNameBytesMax) continue;
    return {ErrorCode::kInvalidArgument, fmt::format("{} may have {} bytes at most", name, kAmqpNameBytesMax)};
  }
  return {};
}

Status AmqpConnection::lost(std::string_view why) const {
  return {ErrorCode::kUnavailable, fmt::format("{}: {}", target_.shown(), why)};
}

void AmqpConnection::close() {
  socket_.clear();
  if (state_ != nullptr) amqp_destroy_connection(state_);
  state_ = nullptr;
}

Status AmqpConnection::open_socket(Match match) {
  const bool is_secure = target_.scheme == "amqps";
  amqp_socket_t* const socket = is_secure ? amqp_ssl_socket_new(state_) : amqp_tcp_socket_new(state_);
  if (socket == nullptr) return lost("no memory for a socket");
  bool matches_address = false;
  if (is_secure) {
    const std::string ca = target_.parameter("ca", "/etc/ssl/certs/ca-certificates.crt");
    if (amqp_ssl_socket_set_cacert(socket, ca.c_str()) != AMQP_STATUS_OK) {
      return Status(ErrorCode::kInvalidArgument, fmt::format("{} has no certificate that can be used", ca));
    }
    // The library compares the host only with the names in a certificate. OpenSSL also knows its IP addresses.
    X509_VERIFY_PARAM* const rules = SSL_CTX_get0_param(static_cast<SSL_CTX*>(amqp_ssl_socket_get_context(socket)));
    matches_address = match == Match::kAddress && X509_VERIFY_PARAM_set1_ip_asc(rules, target_.host.c_str()) == 1;
    amqp_ssl_socket_set_verify_hostname(socket, matches_address ? 0 : 1);
  }
  timeval timeout = timeval_of(kBrokerAnswerMax);
  const int port = target_.port != 0 ? target_.port : is_secure ? 5671 : 5672;
  const int code = amqp_socket_open_noblock(socket, target_.host.c_str(), port, &timeout);
  // Some certificates have the address as their name.
  if (matches_address && code == AMQP_STATUS_SSL_PEER_VERIFY_FAILED) return open_socket(Match::kName);
  if (code != AMQP_STATUS_OK) return lost(amqp_error_string2(code));
  return socket_.set(amqp_get_sockfd(state_));
}

Status AmqpConnection::connect() {
  if (target_.scheme != "amqps" && target_.parameters.contains("ca") && !std::exchange(has_warned_, true)) {
    log::warn("{}: amqp:// ignores ca -> the password and the changes travel as plain text; write amqps:// for TLS",
              target_.shown());
  }
  close();
  state_ = amqp_new_connection();
  timeval timeout = timeval_of(kBrokerAnswerMax);
  amqp_set_handshake_timeout(state_, &timeout);
  amqp_set_rpc_timeout(state_, &timeout);
  FLUX_RETURN_IF_ERROR(open_socket(Match::kAddress));
  // Heartbeats would need a thread that sends them while there is nothing else to send.
  constexpr int kNoHeartbeat = 0;
  constexpr int kFrameBytes = 131'072;
  // The broker tells only clients that ask for it when it ends a subscription or stops taking messages.
  std::array capabilities = {capability("consumer_cancel_notify"), capability("connection.blocked")};
  const amqp_table_t wanted = {.num_entries = capabilities.size(), .entries = capabilities.data()};
  std::array<amqp_table_entry_t, 2> entries = {
      {{.key = amqp_text("connection_name"),
        .value = {.kind = AMQP_FIELD_KIND_UTF8, .value = {.bytes = amqp_text("fluxkv cdc")}}},
       {.key = amqp_text("capabilities"), .value = {.kind = AMQP_FIELD_KIND_TABLE, .value = {.table = wanted}}}}};
  const amqp_table_t properties = {.num_entries = entries.size(), .entries = entries.data()};
  const std::string vhost = target_.path.empty() ? "/" : target_.path;
  const std::string user = target_.user.empty() ? "guest" : target_.user;
  const std::string password = target_.password.empty() ? "guest" : target_.password;
  FLUX_RETURN_IF_ERROR(
      check(amqp_login_with_properties(state_, vhost.c_str(), 0, kFrameBytes, kNoHeartbeat, &properties,
                                       AMQP_SASL_METHOD_PLAIN, user.c_str(), password.c_str())));
  amqp_channel_open(state_, kChannel);
  return check_last();
}

Status AmqpConnection::reopen_channel() {
  amqp_channel_close_ok_t closed{};
  const int code = amqp_send_method(state_, kChannel, AMQP_CHANNEL_CLOSE_OK_METHOD, &closed);
  if (code != AMQP_STATUS_OK) return lost(amqp_error_string2(code));
  amqp_channel_open(state_, kChannel);
  return check_last();
}

Status AmqpConnection::check(const amqp_rpc_reply_t& reply) const {
  if (reply.reply_type == AMQP_RESPONSE_NORMAL) return {};
  if (reply.reply_type == AMQP_RESPONSE_LIBRARY_EXCEPTION) return lost(amqp_error_string2(reply.library_error));
  if (reply.reply_type != AMQP_RESPONSE_SERVER_EXCEPTION) return lost("the broker does not answer in AMQP");
  // The connection or the channel is closed, and the broker says why.
  std::string_view why = "the broker has refused this";
  ErrorCode code = ErrorCode::kInvalidArgument;
  if (reply.reply.id == AMQP_CONNECTION_CLOSE_METHOD) {
    why = amqp_view(static_cast<const amqp_connection_close_t*>(reply.reply.decoded)->reply_text);
  } else if (reply.reply.id == AMQP_CHANNEL_CLOSE_METHOD) {
    const auto* const closed = static_cast<const amqp_channel_close_t*>(reply.reply.decoded);
    why = amqp_view(closed->reply_text);
    if (closed->reply_code == AMQP_NOT_FOUND) code = ErrorCode::kNotFound;
  }
  return {code, fmt::format("{}: {}", target_.shown(), why)};
}

Result<std::optional<amqp_method_t>> AmqpConnection::next_method(Micros wait) {
  amqp_maybe_release_buffers(state_);
  amqp_frame_t frame;
  timeval timeout = timeval_of(wait);
  const int code = amqp_simple_wait_frame_noblock(state_, &frame, &timeout);
  if (code == AMQP_STATUS_TIMEOUT) return std::optional<amqp_method_t>();
  if (code != AMQP_STATUS_OK) return lost(amqp_error_string2(code));
  if (frame.frame_type != AMQP_FRAME_METHOD) return std::optional<amqp_method_t>();
  const amqp_method_t method = frame.payload.method;
  if (method.id == AMQP_CONNECTION_CLOSE_METHOD || method.id == AMQP_CHANNEL_CLOSE_METHOD) {
    return check({.reply_type = AMQP_RESPONSE_SERVER_EXCEPTION, .reply = method, .library_error = 0});
  }
  return std::optional(method);
}

}  // namespace flux::cdc
