#include "server/resp/script_cache.h"

#include <fmt/core.h>

#include "base/text.h"

namespace flux::server::resp {
namespace {

// The key of the catalog that counts the bytes of its scripts. The other keys are their SHA-1s.
constexpr std::string_view kScriptBytesKey = "script bytes";

size_t cost_of(const ScriptText& script) { return script.text.size() + 256; }

Status too_many_scripts(size_t bytes_max) {
  return {ErrorCode::kTooLarge,
          fmt::format("the loaded scripts would have more than {} bytes; SCRIPT FLUSH removes them", bytes_max)};
}

}  // namespace

ScriptPtr ScriptCache::find(std::string_view sha) const {
  const std::lock_guard lock(mutex_);
  const auto found = by_sha_.find(sha);
  return found != by_sha_.end() ? found->second : nullptr;
}

ScriptPtr ScriptCache::remember(std::string sha, std::string_view text) {
  const ScriptPtr script = std::make_shared<ScriptText>(ScriptText{.sha = std::move(sha), .text = std::string(text)});
  const std::lock_guard lock(mutex_);
  if (!by_sha_.emplace(script->sha, script).second) return script;
  by_age_.push_back(script);
  for (bytes_ += cost_of(*script); bytes_ > kLoadedScriptsBytesMax; by_age_.pop_front()) {
    bytes_ -= cost_of(*by_age_.front());
    by_sha_.erase(by_age_.front()->sha);
  }
  return script;
}

size_t ScriptCache::size() const {
  const std::lock_guard lock(mutex_);
  return by_sha_.size();
}

void ScriptCache::forget_all() {
  const std::lock_guard lock(mutex_);
  by_sha_.clear();
  by_age_.clear();
  bytes_ = 0;
}

void ScriptCache::fetch(api::KvService* catalog, std::string sha, Done done) {
  const std::string_view keys[] = {sha};
  catalog->read({.what = api::GetRequest{.keys = keys}, .consistency = api::Consistency::kLinearizable},
                [this, sha, done = std::move(done)](const api::ReadReply& reply) mutable {
                  if (reply.status.ok() && reply.items.front().found) remember(sha, reply.items.front().value);
                  done(reply.status);
                });
}

void ScriptCache::store(api::KvService* catalog, ScriptPtr script, size_t bytes_max, Done done) {
  if (catalog == nullptr) return done({});
  const size_t cost = cost_of(*script);
  const size_t storing = storing_bytes_ += cost;
  Done end = [this, cost, done = std::move(done)](Status status) mutable {
    storing_bytes_ -= cost;
    done(std::move(status));
  };
  if (storing > bytes_max) return end({ErrorCode::kOverloaded, "too many scripts are being loaded at once"});
  auto put = [=, end = std::move(end)](const api::ReadReply& reply) mutable {
    if (!reply.status.ok() || reply.items[0].found) return end(reply.status);
    const auto stored = static_cast<size_t>(parse_integer(reply.items[1].value).value_or(0));
    if (stored + storing > bytes_max) return end(too_many_scripts(bytes_max));
    const api::Command commands[] = {api::Compare{.key = script->sha, .condition = api::Condition::kIfAbsent},
                                     api::Put{.key = script->sha, .value = script->text},
                                     api::Increment{.key = kScriptBytesKey, .delta = static_cast<int64_t>(cost)}};
    catalog->write({.commands = commands, .branches = {.compares = 1}},
                   [end = std::move(end)](const api::WriteReply& written) mutable { end(written.status); });
  };
  const std::string_view keys[] = {script->sha, kScriptBytesKey};
  catalog->read({.what = api::GetRequest{.keys = keys}, .consistency = api::Consistency::kLinearizable},
                std::move(put));
}

void ScriptCache::flush(api::KvService* catalog, Done done) {
  auto forget = [this, done = std::move(done)](const api::WriteReply& reply) mutable {
    forget_all();
    done(reply.status);
  };
  const api::Command all = api::DeleteAll{};
  catalog != nullptr ? catalog->write({.commands = {&all, 1}}, std::move(forget)) : forget({});
}

}  // namespace flux::server::resp
