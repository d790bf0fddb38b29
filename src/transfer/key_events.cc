#include "transfer/key_events.h"

#include <algorithm>

#include "base/text.h"

namespace flux::transfer {
namespace {

constexpr Micros kEventsReadEvery = Millis(100);
constexpr size_t kChangesBytesMax = 256_MiB;
constexpr size_t kChangeOverheadBytes = 80;
constexpr const char* kInvalidations = "__redis__:invalidate";

// Returns nothing if the server does not allow the command.
Result<std::optional<tool::RespReply>> ask_if_allowed(tool::RespClient& server, const std::vector<std::string>& words) {
  Result<tool::RespReply> answer = ask(server, words);
  if (answer.status().code() == ErrorCode::kPrecondition) return std::optional<tool::RespReply>();
  FLUX_RETURN_IF_ERROR(answer.status());
  return std::optional(*std::move(answer));
}

// In RESP2 the invalidations come on a channel, to the connection that REDIRECT names.
Result<bool> subscribe_to_invalidations(tool::RespClient& server) {
  FLUX_TRY(const auto id, ask_if_allowed(server, {"CLIENT", "ID"}));
  if (!id) return false;
  const std::string self = std::to_string(id->integer);
  FLUX_TRY(const auto tracks, ask_if_allowed(server, {"CLIENT", "TRACKING", "on", "REDIRECT", self, "BCAST"}));
  if (!tracks) return false;
  FLUX_TRY(const auto subscribed, ask_if_allowed(server, {"SUBSCRIBE", kInvalidations}));
  if (!subscribed) FLUX_RETURN_IF_ERROR(ask(server, {"CLIENT", "TRACKING", "off"}).status());
  return subscribed.has_value();
}

// Returns whether they are known to be on for all commands.
Result<bool> subscribe_to_notifications(tool::RespClient& server) {
  FLUX_TRY(const auto setting, ask_if_allowed(server, {"CONFIG", "GET", "notify-keyspace-events"}));
  const std::string classes = setting && setting->items.size() == 2 ? setting->items[1].text : "";
  FLUX_TRY(const auto subscribed, ask_if_allowed(server, {"PSUBSCRIBE", "__key*@*__:*"}));
  return subscribed && classes.find('A') != std::string::npos && classes.find_first_of("KE") != std::string::npos;
}

}  // namespace

Result<std::unique_ptr<KeyEvents>> KeyEvents::listen(std::unique_ptr<tool::RespClient> server) {
  FLUX_TRY(bool are_complete, subscribe_to_invalidations(*server));
  if (!are_complete) {
    FLUX_TRY(are_complete, subscribe_to_notifications(*server));
  }
  return std::unique_ptr<KeyEvents>(new KeyEvents(std::move(server), are_complete));
}

KeyEvents::KeyEvents(std::unique_ptr<tool::RespClient> server, bool are_complete)
    : server_(std::move(server)),
      are_complete_(are_complete),
      thread_([this](const std::stop_token& stop) { run(stop); }) {}

Result<KeyEvents::Changes> KeyEvents::take() {
  std::unique_lock lock(mutex_);
  const uint64_t call = ++asked_;
  has_changed_.notify_all();
  has_changed_.wait(lock, [&] { return answered_ >= call || !failure_.ok(); });
  FLUX_RETURN_IF_ERROR(failure_);
  bytes_ = 0;
  return std::exchange(changes_, {});
}

void KeyEvents::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  while (failure_.ok() && !stop.stop_requested()) {
    const uint64_t call = asked_;
    lock.unlock();
    Status read = read_until_now();
    lock.lock();
    failure_ = std::move(read);
    answered_ = call;
    has_changed_.notify_all();
    has_changed_.wait_for(lock, stop, kEventsReadEvery, [&] { return asked_ > answered_; });
  }
}

// The answer to PING comes after the events of all earlier writes.
Status KeyEvents::read_until_now() {
  server_->send({"PING"});
  while (true) {
    FLUX_TRY(const tool::RespReply message, server_->receive());
    if (message.type == tool::RespReply::Type::kError) return error_of("PING", message.text);
    if (message.items.size() < 3) return {};
    note(message);
  }
}

void KeyEvents::note(const tool::RespReply& message) {
  const std::lock_guard lock(mutex_);
  const tool::RespReply& payload = message.items.back();
  const std::string_view channel = message.items[message.items.size() - 2].text;
  if (channel == kInvalidations) {
    if (payload.type == tool::RespReply::Type::kNull) changes_.are_unknown = true;
    for (const tool::RespReply& key : payload.items) note(kAnyDatabase, key.text);
    return;
  }
  // The channel is __keyspace@DATABASE__:KEY, or __keyevent@DATABASE__:EVENT with the key as the payload.
  const size_t at = channel.find('@'), end = channel.find("__:");
  if (end == std::string_view::npos || at > end) return;
  const int64_t database = parse_integer(channel.substr(at + 1, end - at - 1)).value_or(-1);
  if (database < 0) return;
  note(static_cast<uint64_t>(database), channel.starts_with("__keyspace@") ? channel.substr(end + 3) : payload.text);
}

// REQUIRES: the mutex is held.
void KeyEvents::note(uint64_t database, std::string_view key) {
  if (changes_.are_unknown) return;
  if (changes_.keys[database].emplace(key).second) bytes_ += key.size() + kChangeOverheadBytes;
  if (bytes_ > kChangesBytesMax) changes_ = {.keys = {}, .are_unknown = true};
}

}  // namespace flux::transfer
