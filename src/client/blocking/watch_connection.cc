#include "client/blocking/watch_connection.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>

namespace flux::client {
namespace {

// A node sends something at least every five seconds.
constexpr Micros kConnectionSilenceMax = Millis(20'000);

std::optional<uint64_t> timeline_in(std::string_view data) {
  boost::system::error_code error;
  const boost::json::value parsed = boost::json::parse(boost::json::string_view(data.data(), data.size()), error);
  const boost::json::value* const found = error ? nullptr : parsed.find_pointer("/timeline", error);
  const uint64_t timeline = found != nullptr ? found->to_number<uint64_t>(error) : 0;
  return error ? std::nullopt : std::optional(timeline);
}

WatchEvent event_of(std::string_view lines) {
  WatchEvent event;
  while (!lines.empty()) {
    const size_t end = std::min(lines.find('\n'), lines.size());
    const std::string_view line = lines.substr(0, end);
    if (line.starts_with("event: ")) event.name = line.substr(7);
    if (line.starts_with("id: ")) event.id = line.substr(4);
    if (line.starts_with("data: ")) event.data = line.substr(6);
    lines.remove_prefix(std::min(end + 1, lines.size()));
  }
  if (!event.id.empty()) event.timeline = timeline_in(event.data);
  return event;
}

}  // namespace

Result<std::unique_ptr<WatchConnection>> WatchConnection::open(env::Network& network, const env::Address& node,
                                                               const Login& login, const WatchRequest& request) {
  FLUX_TRY(std::unique_ptr<Socket> socket, Socket::connect(network, node, kConnectionSilenceMax));
  std::string path = "/watch?keyspace=" + url_escaped(request.keyspace);
  const auto add = [&path](std::string_view name, const std::string& value) {
    if (!value.empty()) path += fmt::format("&{}={}", name, url_escaped(value));
  };
  add("prefix", request.prefix);
  add("from", request.from);
  add("until", request.until);
  if (request.snapshot) path += "&snapshot=yes";
  std::string headers = authorization(login);
  if (request.timeline) headers += fmt::format("Flux-Timeline: {}\r\n", *request.timeline);
  socket->write(fmt::format("GET {} HTTP/1.0\r\nHost: {}\r\n{}\r\n", path, node.to_string(), headers));
  return std::unique_ptr<WatchConnection>(new WatchConnection(std::move(socket)));
}

Status WatchConnection::read_head() {
  while (received_.find("\r\n\r\n") == std::string::npos) FLUX_RETURN_IF_ERROR(read_more());
  const std::string code = received_.substr(std::min(received_.find(' '), received_.size() - 1) + 1, 3);
  received_.erase(0, received_.find("\r\n\r\n") + 4);
  if (code != "200") return refusal(code.starts_with('4'));
  has_head_ = true;
  return {};
}

Result<std::vector<WatchEvent>> WatchConnection::next() {
  if (!has_head_) FLUX_RETURN_IF_ERROR(read_head());
  received_.erase(0, taken_);
  searched_ -= std::min(searched_, taken_);
  taken_ = 0;
  std::vector<WatchEvent> events;
  while (events.empty()) {
    for (size_t end = received_.find("\n\n", searched_); end != std::string::npos;
         end = received_.find("\n\n", searched_)) {
      const WatchEvent event = event_of(std::string_view(received_).substr(taken_, end - taken_));
      if (!event.name.empty()) events.push_back(event);
      searched_ = taken_ = end + 2;
    }
    searched_ = std::max(taken_, received_.size() - std::min<size_t>(received_.size(), 1));
    if (events.empty()) FLUX_RETURN_IF_ERROR(read_more());
  }
  return events;
}

Status WatchConnection::read_more() {
  FLUX_TRY(const std::string more, socket_->read());
  if (more.empty()) return Status(ErrorCode::kUnavailable, "the node has ended the connection");
  received_ += more;
  return {};
}

// The node has answered with an error. `is_final`: it is the fault of the request.
Status WatchConnection::refusal(bool is_final) {
  while (read_more().ok()) {
  }
  boost::system::error_code error;
  const boost::json::value body = boost::json::parse(received_, error);
  const boost::json::value* const message = error ? nullptr : body.find_pointer("/error/message", error);
  const bool has_message = message != nullptr && message->is_string();
  return Status(is_final ? ErrorCode::kInvalidArgument : ErrorCode::kUnavailable,
                has_message ? std::string(message->get_string()) : received_);
}

}  // namespace flux::client
