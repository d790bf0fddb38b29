#include "node/replica/fetch_list.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "base/overloaded.h"
#include "base/probe.h"

namespace flux::node {
namespace {

// The engine keeps about as many small records.
constexpr size_t kFetchKeysMax = 8'192;
constexpr size_t kFetchKeyBytesMax = 512_KiB;
// The blocks that they load must stay in a small cache until the real run.
constexpr size_t kRehearsalsMax = 1'024;

// Later requests wait for a rehearsal, which reads its pages one after another. A read or a script that needs more
// time will leave the loop as long work.
constexpr Micros kRehearsalMax = Millis(16);
// A command gets 256 parts in any case, and about a millisecond of a processor at most.
constexpr uint64_t kRehearsedStepsMin = 1'024;
constexpr uint64_t kRehearsedStepsMax = 16'384;
// So often a script may ask whether it must stop. The clock of the simulator stands still meanwhile.
constexpr uint64_t kScriptRehearsalStepsMax = 1'024;
constexpr size_t kRehearsedRequestBytesMax = 256_KiB;

kv::RehearsalLimit limit_by(const env::Loop& loop) {
  return [&loop, until = MonoTime()](uint64_t steps) mutable {
    if (until == MonoTime()) until = loop.precise_now() + kRehearsalMax;
    return steps < kRehearsedStepsMin || (steps < kRehearsedStepsMax && loop.precise_now() < until);
  };
}

// A slice has no limit of time, because the loop would have to read all that it leaves.
bool is_within_slice(uint64_t steps) { return steps < kRehearsedStepsMax; }

}  // namespace

bool FetchList::look_at_disk() {
  are_keys_slow_ = engine_.waits_for_disk(engine::Family::kData);
  are_parts_slow_ = engine_.waits_for_disk(engine::Family::kParts);
  are_rows_slow_ = !state_machine_.indexes().with_rows().empty() && engine_.waits_for_disk(engine::Family::kIndex);
  return are_keys_slow_ || are_parts_slow_;
}

bool FetchList::is_full() const { return key_ends_.size() >= kFetchKeysMax || key_bytes_.size() >= kFetchKeyBytesMax; }

bool FetchList::may_rehearse() const { return rehearsals_.size() < kRehearsalsMax; }

bool FetchList::may_wait_for_parts(std::string_view encoded_key) {
  if (!are_parts_slow_ || !may_rehearse()) return false;
  engine::PinnedValue value;
  const engine::Batch::Found found = engine_.find_in_memory(encoded_key, value);
  if (found != engine::Batch::Found::kPut) return found == engine::Batch::Found::kNothing;
  const Result<kv::Record> record = kv::read_record(value.view());
  return record.ok() && record->is_spread;
}

void FetchList::add_key(api::KeyspaceRef keyspace, std::string_view key) {
  if (is_full()) return;
  api::append_encoded_key(key_bytes_, keyspace, key);
  key_ends_.push_back(key_bytes_.size());
}

void FetchList::add_encoded_key(std::string_view key) {
  if (!is_full()) key_ends_.push_back(key_bytes_.append(key).size());
}

void FetchList::add_keys(api::KeyspaceRef keyspace, const api::Command& command) {
  const api::CommandScope scope = api::scope_of(command);
  if (scope.kind == api::CommandScope::Kind::kEncodedKey) add_encoded_key(scope.start);
  for (const api::KeyAccess& each : scope.keys()) add_key(keyspace, each.key);
}

void FetchList::add_command(api::KeyspaceRef keyspace, const api::Command& command) {
  if (!are_parts_slow_ || !may_rehearse() || !kv::may_read_parts(command)) return add_keys(keyspace, command);
  const api::CommandScope scope = api::scope_of(command);
  const bool is_needed =
      scope.key_count > 1 || may_wait_for_parts(scope.key_count == 1 ? api::encoded_key(keyspace, scope.keys()[0].key)
                                                                     : std::string(scope.start));
  if (!is_needed) return add_keys(keyspace, command);
  std::vector<std::string> requests = kv::requests_to_rehearse(keyspace, command);
  if (requests.empty()) return add_keys(keyspace, command);
  FLUX_PROBE("a command is rehearsed, because the disk is slow");
  for (std::string& request : requests) {
    if (!may_rehearse()) break;
    kv::RehearsalLimit limit = requests.size() == 1 ? limit_by(host_.loop()) : is_within_slice;
    rehearsals_.push_back(kv::rehearse_command(state_machine_, std::move(request), std::move(limit)));
  }
  // The rehearsal would read several keys one after another.
  if (scope.key_count > 1) add_keys(keyspace, command);
}

void FetchList::add_read(api::KeyspaceRef keyspace, const api::GetRequest& get) {
  const bool is_joint = get.keys.size() > 1 && get.run.empty();
  for (size_t i = 0; i < get.keys.size(); ++i) {
    if (is_joint || !are_parts_slow_) {
      add_key(keyspace, get.keys[i]);
    } else {
      add_command(keyspace, api::Look{.key = get.keys[i], .query = i < get.run.size() ? get.run[i] : get.wanted()});
    }
  }
  if (is_joint && get.wanted().aspect == api::Aspect::kOperation && are_parts_slow_ && may_rehearse())
    rehearsals_.push_back(
        kv::rehearse_read(state_machine_, {.what = get, .keyspace = keyspace}, limit_by(host_.loop())));
}

void FetchList::add_write(api::KeyspaceRef keyspace, const api::Command& command) {
  add_command(keyspace, command);
  if (are_rows_slow_) add_rows(keyspace, command);
  const auto* const step = std::get_if<api::TxnStep>(&command);
  if (step == nullptr || !(are_keys_slow_ || are_parts_slow_)) return;
  if (const Result<kv::Step> decoded = kv::decode_step(step->bytes); decoded.ok()) add_step(*decoded);
}

void FetchList::add_rows(api::KeyspaceRef keyspace, const api::Command& command) {
  const api::CommandScope scope = api::scope_of(command);
  for (const api::KeyAccess& each : scope.keys()) {
    if (each.access != api::Access::kWrite) continue;
    const std::string key = api::encoded_key(keyspace, each.key);
    for (const auto& [id, index] : state_machine_.indexes().with_rows()) {
      if (index.definition.covers(key) && may_rehearse())
        rehearsals_.push_back(kv::rehearse_lookup(engine::Family::kIndex, kv::rows_prefix(id).append(key)));
    }
  }
}

void FetchList::add_scripts(std::string_view bytes, const api::SharedText& head, const api::DecodedRequest& request) {
  const bool can_run = host_.scripting().spare_engines != nullptr && bytes.size() <= kRehearsedRequestBytesMax;
  bool has_text = false, is_needed = false;
  size_t declared_keys = 0;
  for (const api::Command& command : request.commands) {
    if (const auto* const script = std::get_if<api::Script>(&command); script != nullptr && !script->bytes.empty()) {
      has_text = true;
      is_needed = is_needed || (can_run && host_.script_engine().may_use_other_keys(*script));
    } else if (const auto* const declared = std::get_if<api::Compare>(&command)) {
      ++declared_keys;
      is_needed = is_needed || may_wait_for_parts(api::encoded_key(request.keyspace, declared->key));
    }
  }
  const bool rehearses = has_text && is_needed && can_run && may_rehearse();
  for (const api::Command& command : request.commands) {
    if (std::holds_alternative<api::Script>(command)) continue;  // its key only finds the group
    if (!rehearses || declared_keys > 1 || !std::holds_alternative<api::Compare>(command))
      add_command(request.keyspace, command);
  }
  if (!rehearses) return;
  FLUX_PROBE("a script is rehearsed, because the disk is slow");
  rehearsals_.push_back(kv::rehearse_scripts(state_machine_, std::string(bytes), head, environment()));
}

kv::LendEnvironment FetchList::environment() {
  return [spare = host_.scripting().spare_engines, &make = host_.scripting().make_engine, &loop = host_.loop(),
          wall = host_.wall_now(), memory = MemoryRoom::Watch(host_.admission().room())](auto run) mutable {
    spare->lend(make, [&](api::ScriptEngine& engine) {
      const MonoTime until = loop.precise_now() + kRehearsalMax;
      uint64_t steps = 0;
      const auto must_stop = [&] {
        const MonoTime now = loop.precise_now();
        return ++steps > kScriptRehearsalStepsMax || now >= until || memory.must_stop(now);
      };
      run({engine, must_stop, [&] { return wall; }});
    });
  };
}

// A follower needs the keys of a Lock, too, when the Finish comes.
void FetchList::add_step(const kv::Step& step) {
  std::visit(Overloaded{
                 [&](const kv::Lock& lock) { add_wanted(lock.keys); },
                 [&](const kv::Fetch& fetch) {
                   add_wanted(fetch.keys);
                   for (const kv::WantedSpan& span : fetch.spans) {
                     if (may_rehearse()) rehearsals_.push_back(kv::rehearse_fetch(span));
                   }
                 },
                 [&](const kv::Decide& decide) {
                   for (const kv::Share& share : decide.decision.shares) {
                     if (share.group == state_machine_.state().group) add_patched_parts(share.effects);
                   }
                 },
                 [&](const kv::Finish& finish) { add_patched_parts(finish.effects); },
                 [](const auto&) {},
             },
             step);
}

void FetchList::add_wanted(std::span<const kv::WantedKey> keys) {
  for (const kv::WantedKey& each : keys) {
    if (index::is_claim(each.key)) continue;
    if (each.needs_value && may_wait_for_parts(each.key)) {
      rehearsals_.push_back(kv::rehearse_fetch(each.key));
    } else {
      add_encoded_key(each.key);
    }
  }
}

void FetchList::add_patched_parts(std::string_view effects) {
  if (!are_parts_slow_ || effects.size() > kRehearsedRequestBytesMax) return;
  Result<std::vector<kv::Effect>> all = kv::read_effects(effects);
  if (!all.ok()) return;
  for (kv::Effect& effect : *all) {
    if (effect.kind == kv::Effect::Kind::kPatchPart && may_rehearse())
      rehearsals_.push_back(kv::rehearse_lookup(engine::Family::kParts, std::move(effect.name)));
  }
}

void FetchList::clear() {
  key_bytes_.clear();
  key_ends_.clear();
  rehearsals_.clear();
}

bool FetchList::fetch(absl::AnyInvocable<void()> done) {
  views_.resize(key_ends_.size());
  for (size_t i = 0, begin = 0; i < views_.size(); begin = key_ends_[i++])
    views_[i] = {key_bytes_.data() + begin, key_ends_[i] - begin};
  const bool is_in_memory = engine_.fetch(views_, std::move(rehearsals_), std::move(done));
  clear();
  return is_in_memory;
}

}  // namespace flux::node
