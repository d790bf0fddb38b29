#include "server/resp/scripts/script_cache.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/keyspace.h"
#include "api/limits.h"
#include "api/system_keys.h"
#include "base/codec.h"
#include "base/text.h"
#include "lua/script_calls.h"
#include "server/resp/command.h"

namespace flux::server::resp {
namespace {

using api::kScriptBytesKey;
using api::kScriptOverheadBytes;

constexpr uint64_t kScriptsPartOfMemory = 8;

size_t cost_of(const ScriptText& script) { return script.text.size() + kScriptOverheadBytes; }

Status too_many_scripts(size_t bytes_max) {
  return {ErrorCode::kTooLarge,
          fmt::format("the loaded scripts would have more than {} bytes; SCRIPT FLUSH removes them", bytes_max)};
}

// Removes the older half of one page of scripts. The page begins at the encoded key `from`.
void evict_scripts(api::KvService& catalog, const std::string& from, ScriptCache::Done done) {
  auto remove = [&catalog, is_first_page = from.empty(), done = std::move(done)](const api::ReadReply& page) mutable {
    if (!page.status.ok()) return done(page.status);
    std::vector<api::Item> old(page.items.begin(), page.items.end());
    std::erase_if(old, [](const api::Item& item) { return item.key.size() != kShaDigits; });
    if (old.size() < 2 && !is_first_page) return evict_scripts(catalog, {}, std::move(done));
    if (old.empty()) return done(too_many_scripts(kLoadedScriptsBytesMax));
    std::ranges::sort(old, {}, &api::Item::version);
    old.resize((old.size() + 1) / 2);
    // The guards keep the count right if two nodes evict at once.
    std::vector<api::Command> commands;
    int64_t bytes = 0;
    for (const api::Item& item : old) commands.push_back(api::unchanged(item.key, item.version));
    for (const api::Item& item : old) {
      commands.push_back(api::Delete{.key = item.key});
      bytes += static_cast<int64_t>(item.value.size() + kScriptOverheadBytes);
    }
    commands.push_back(api::Increment{.key = kScriptBytesKey, .delta = -bytes});
    catalog.write({.commands = commands, .branches = {.compares = static_cast<uint32_t>(old.size())}},
                  [done = std::move(done)](const api::WriteReply& written) mutable { done(written.status); });
  };
  catalog.read({.what = api::ScanRequest{.start = from, .keys_max = api::kScanKeysMax, .values = true},
                .consistency = api::Consistency::kLinearizable},
               std::move(remove));
}

bool has_only_declared_keys(const lua::VisibleCall& call) {
  const Command* const command = command_table().find(call.command);
  if (command == nullptr || command->names_channels()) return true;
  if (command->has_movable_keys || command->may_need_preparing()) return false;
  if (command->first_key == 0) return command->effect == Effect::kNone;
  const auto count = static_cast<int>(call.is_declared.size());
  // The last argument may stand for any number of them.
  const int last = command->last_key < 0 ? count : command->last_key;
  for (int at = command->first_key; at <= last; at += command->key_step) {
    if (at > count || !call.is_declared[static_cast<size_t>(at - 1)]) return false;
  }
  return count >= command->first_key;
}

}  // namespace

bool shows_only_declared_keys(std::string_view text) {
  const std::optional<std::vector<lua::VisibleCall>> calls = lua::find_calls(text);
  return calls && std::ranges::all_of(*calls, has_only_declared_keys);
}

bool ScriptText::may_use_other_keys() const {
  if (keys_ == Keys::kUnknown) keys_ = shows_only_declared_keys(text) ? Keys::kDeclared : Keys::kAny;
  return keys_ == Keys::kAny;
}

ScriptText::ScriptText(std::string_view digest, std::string_view source) {
  std::string bytes;
  Encoder(bytes).bytes(digest);
  Encoder(bytes).bytes(source);
  head = std::make_shared<const std::string>(std::move(bytes));
  Decoder decoder(*head);
  sha = decoder.bytes();
  text = decoder.bytes();
  names_publish = text.find("ublish") != std::string_view::npos || text.find("UBLISH") != std::string_view::npos;
  selections = lua::find_selections(text);
}

size_t ScriptCache::capacity() const {
  const uint64_t memory = memory_bytes_max_ ? memory_bytes_max_() : 0;
  if (memory == 0) return kLoadedScriptsBytesMax;
  return std::clamp<uint64_t>(memory / kScriptsPartOfMemory, kEvaluatedScriptsBytesMax, kLoadedScriptsBytesMax);
}

ScriptPtr ScriptCache::find(std::string_view sha) const {
  const std::lock_guard lock(mutex_);
  const auto found = by_sha_.find(sha);
  return found != by_sha_.end() ? found->second : nullptr;
}

ScriptPtr FoundScripts::find(const ScriptCache& cache, std::string_view sha) {
  constexpr size_t kFoundMax = 1'024;
  const uint64_t removals = cache.removals();
  if (std::exchange(removals_, removals) != removals || by_sha_.size() == kFoundMax) by_sha_.clear();
  const auto known = by_sha_.find(absl::string_view(sha.data(), sha.size()));
  if (known != by_sha_.end()) return known->second.lock();
  ScriptPtr script = cache.find(sha);
  if (script != nullptr) by_sha_.emplace(std::string(sha), script);
  return script;
}

ScriptPtr ScriptCache::remember(std::string_view sha, std::string_view text) {
  const ScriptPtr script = std::make_shared<ScriptText>(sha, text);
  const std::lock_guard lock(mutex_);
  if (!by_sha_.emplace(script->sha, script).second) return script;
  by_age_.push_back(script);
  for (bytes_ += cost_of(*script); bytes_ > capacity(); by_age_.pop_front()) {
    bytes_ -= cost_of(*by_age_.front());
    by_sha_.erase(by_age_.front()->sha);
    ++removals_;
  }
  return script;
}

size_t ScriptCache::size() const {
  const std::lock_guard lock(mutex_);
  return by_sha_.size();
}

void ScriptCache::forget_all() {
  const std::lock_guard lock(mutex_);
  ++removals_;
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
  store_or_evict(*catalog, std::move(script), bytes_max, std::move(end));
}

void ScriptCache::store_or_evict(api::KvService& catalog, ScriptPtr script, size_t bytes_max, Done done) {
  auto put = [this, &catalog, script, bytes_max, flushes = flushes_.load(),
              end = std::move(done)](const api::ReadReply& reply) mutable {
    if (!reply.status.ok()) return end(reply.status);
    const auto again = [&] {
      return [this, &catalog, script, bytes_max, end = std::move(end)](const Status& status) mutable {
        status.ok() ? store_or_evict(catalog, script, bytes_max, std::move(end)) : end(status);
      };
    };
    if (reply.items[2].found && bytes_max == kLoadedScriptsBytesMax)
      return EvaluatedScripts::unmark(catalog, script->sha, reply.items[2], again());
    if (reply.items[0].found) return end({});
    if (bytes_max < kLoadedScriptsBytesMax && flushes != flushes_) return end({});  // EVAL did not wait for this
    const auto stored = static_cast<size_t>(parse_integer(reply.items[1].value).value_or(0));
    const size_t cost = cost_of(*script);
    if (stored + cost > std::min(bytes_max, capacity())) {
      if (bytes_max < kLoadedScriptsBytesMax) return end(too_many_scripts(bytes_max));
      return evict_scripts(catalog, api::encoded_key({}, script->sha), again());
    }
    const api::Command commands[] = {api::Compare{.key = script->sha, .condition = api::Condition::kIfAbsent},
                                     api::Put{.key = script->sha, .value = script->text},
                                     api::Increment{.key = kScriptBytesKey, .delta = static_cast<int64_t>(cost)}};
    // An EVAL may have stored the script meanwhile, with a mark.
    catalog.write({.commands = commands, .branches = {.compares = 1}},
                  [this, &catalog, script, bytes_max, end = std::move(end)](const api::WriteReply& written) mutable {
                    if (!written.status.ok() || written.results.front().applied) return end(written.status);
                    store_or_evict(catalog, script, bytes_max, std::move(end));
                  });
  };
  const std::string mark = EvaluatedScripts::mark_of(script->sha);
  const std::string_view keys[] = {script->sha, kScriptBytesKey, mark};
  catalog.read({.what = api::GetRequest{.keys = keys}, .consistency = api::Consistency::kLinearizable}, std::move(put));
}

void ScriptCache::store_evaluated(api::KvService* catalog, const ScriptPtr& script) {
  if (catalog == nullptr) return;
  const size_t cost = cost_of(*script);
  const auto end = [this, cost](const Status&) { storing_bytes_ -= cost; };
  if ((storing_bytes_ += cost) > kEvaluatedScriptsBytesMax) return end({});
  const auto put = [this, catalog, script, cost, end, flushes = flushes_.load()](const api::ReadReply& reply) {
    // EVAL does not wait for this, so a flush may have followed it.
    if (!reply.status.ok() || reply.items[0].found || flushes != flushes_) return end({});
    const auto number = [&](size_t i) { return static_cast<size_t>(parse_integer(reply.items[i].value).value_or(0)); };
    const size_t stored = number(1) + cost, evaluated = number(2) + cost;
    if (evaluated > std::min(kEvaluatedScriptsBytesMax, capacity() / 2) || (stored > capacity() && evaluated > cost))
      evaluated_.evict(*catalog, script->sha);
    stored > capacity() ? end({}) : EvaluatedScripts::put(*catalog, script->sha, script->text, cost, end);
  };
  const std::string_view keys[] = {script->sha, kScriptBytesKey, api::kEvaluatedBytesKey};
  catalog->read({.what = api::GetRequest{.keys = keys}, .consistency = api::Consistency::kLinearizable}, put);
}

void ScriptCache::flush(api::KvService* catalog, Done done) {
  ++flushes_;
  auto forget = [this, done = std::move(done)](const api::WriteReply& reply) mutable {
    forget_all();
    done(reply.status);
  };
  const api::KeyRange scripts = api::keyspace_range({});  // the catalog has other keys, too
  const api::Command all = api::DeleteRange{.start = scripts.start, .end = scripts.end};
  catalog != nullptr ? catalog->write({.commands = {&all, 1}}, std::move(forget)) : forget({});
}

}  // namespace flux::server::resp
