#include "cdc/stream_store.h"

#include <fmt/core.h>

#include <boost/json.hpp>

#include "cdc/event.h"

namespace flux::cdc {
namespace {

constexpr Micros kNodeAnswerMax = Millis(3'000);

std::string path_of(std::string_view key) {
  return fmt::format("/kv/{}?keyspace={}", client::url_escaped(key), kStreamsKeyspace);
}

// Versions are in quotes, as HTTP wants it.
std::string if_match(Version version) {
  return version == Version() ? "If-None-Match: *\r\n" : fmt::format("If-Match: \"{}\"\r\n", version.value());
}

Version version_in(std::string_view etag) {
  if (etag.starts_with('"')) etag.remove_prefix(1);
  if (etag.ends_with('"')) etag.remove_suffix(1);
  return parse_version(etag);
}

Status refusal(const client::HttpReply& reply) {
  boost::system::error_code error;
  const boost::json::value body = boost::json::parse(reply.body, error);
  const boost::json::value* const message = error ? nullptr : body.find_pointer("/error/message", error);
  const std::string text = message != nullptr && message->is_string() ? std::string(message->get_string()) : reply.body;
  constexpr int kNotFound = 404;
  if (reply.status == kNotFound) return {ErrorCode::kNotFound, text};
  constexpr int kChanged = 412;
  constexpr int kServerErrors = 500;
  return {reply.status == kChanged        ? ErrorCode::kPrecondition
          : reply.status >= kServerErrors ? ErrorCode::kUnavailable
                                          : ErrorCode::kInvalidArgument,
          text};
}

}  // namespace

Result<client::HttpReply> StreamStore::ask(std::string_view method, std::string_view path, std::string_view body,
                                           std::string_view headers) {
  Status last;
  const std::vector<env::Address> nodes = cluster_.all_nodes();
  for (size_t attempt = 0; attempt < nodes.size(); ++attempt) {
    Result<client::HttpReply> reply = client::http(*cluster_.network, nodes[node_ % nodes.size()], method, path, body,
                                                   kNodeAnswerMax, cluster_.login, headers);
    constexpr int kServerErrors = 500;
    constexpr int kOk = 200;
    if (reply.ok() && reply->status == kOk && cluster_.known != nullptr) cluster_.known->start();
    if (reply.ok() && reply->status < kServerErrors) return reply;
    last = reply.ok() ? refusal(*reply) : reply.status();
    // TLS refuses a certificate with this code, which callers would take for a key that has changed.
    if (last.code() == ErrorCode::kPrecondition) last = {ErrorCode::kUnavailable, last.message()};
    node_ = (node_ + 1) % nodes.size();
    // Whether a write took effect has to be found out first.
    if (method != "GET" && last.code() == ErrorCode::kOutcomeUnknown) break;
  }
  return last;
}

Status StreamStore::create_keyspace() {
  constexpr int kOk = 200;
  constexpr int kExists = 409;
  // Not every user who may write the keys may create the keyspace.
  FLUX_TRY(const client::HttpReply keys, ask("GET", fmt::format("/kv?keyspace={}&limit=1", kStreamsKeyspace), {}, {}));
  if (keys.status == kOk) return {};
  // A few keys need one shard.
  const std::string body = fmt::format(R"({{"name":"{}","shards":1}})", kStreamsKeyspace);
  FLUX_TRY(const client::HttpReply reply, ask("POST", "/cluster/keyspace/create", body, {}));
  return reply.status == kOk || reply.status == kExists ? Status() : refusal(reply);
}

Result<std::optional<StreamStore::Entry>> StreamStore::get(std::string_view key) {
  FLUX_TRY(client::HttpReply reply, ask("GET", path_of(key), {}, {}));
  constexpr int kOk = 200;
  constexpr int kNotFound = 404;
  if (reply.status == kNotFound) return std::optional<Entry>();
  if (reply.status != kOk) return refusal(reply);
  return std::optional(Entry{.value = std::move(reply.body), .version = version_in(reply.etag)});
}

Result<Version> StreamStore::put(std::string_view key, std::string_view value, Version version, Micros time_to_live) {
  std::string path = path_of(key);
  if (time_to_live > Micros(0)) path += fmt::format("&ttl={}", time_to_live / Millis(1));
  const Result<client::HttpReply> reply = ask("PUT", path, value, if_match(version));
  constexpr int kDone = 204;
  if (reply.ok() && reply->status == kDone) return version_in(reply->etag);
  Status why = reply.ok() ? refusal(*reply) : reply.status();
  if (why.code() != ErrorCode::kOutcomeUnknown && why.code() != ErrorCode::kPrecondition) return why;
  // Perhaps this very write has changed the key, and its answer was lost.
  FLUX_TRY(const std::optional<Entry> entry, get(key));
  if (entry && entry->value == value) return entry->version;
  return why;
}

Status StreamStore::erase(std::string_view key, Version version) {
  FLUX_TRY(const client::HttpReply reply, ask("DELETE", path_of(key), {}, if_match(version)));
  constexpr int kDone = 204;
  return reply.status == kDone ? Status() : refusal(reply);
}

Result<std::map<std::string, std::string>> StreamStore::read_all() {
  namespace json = boost::json;
  std::map<std::string, std::string> all;
  std::string cursor;
  do {
    std::string path = fmt::format("/kv?keyspace={}&limit=1000", kStreamsKeyspace);
    if (!cursor.empty()) path += "&cursor=" + client::url_escaped(cursor);
    FLUX_TRY(const client::HttpReply reply, ask("GET", path, {}, {}));
    constexpr int kOk = 200;
    constexpr int kNotFound = 404;
    if (reply.status == kNotFound) return all;  // no consumer has ever begun
    if (reply.status != kOk) return refusal(reply);
    boost::system::error_code error;
    const json::value page = json::parse(reply.body, error);
    const json::value* const items = error ? nullptr : page.find_pointer("/items", error);
    if (items == nullptr || !items->is_array()) return Status(ErrorCode::kCorruption, "the list of keys is no list");
    const auto text = [&error](const json::value& object, const char* name) {
      const json::value* const found = object.find_pointer(name, error);
      return found != nullptr && found->is_string() ? std::string(found->get_string()) : std::string();
    };
    for (const json::value& item : items->get_array()) all[text(item, "/key")] = text(item, "/value");
    cursor = text(page, "/cursor");
  } while (!cursor.empty());
  return all;
}

}  // namespace flux::cdc
