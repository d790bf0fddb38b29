#include "node/replica/read_ahead.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "base/probe.h"
#include "kv/entry_codec.h"
#include "kv/rehearsal.h"

namespace flux::node {
namespace {

// The keys of one fetch. The engine keeps about as many small records.
constexpr size_t kFetchKeysMax = 8'192;
constexpr size_t kFetchKeyBytesMax = 512_KiB;
// The blocks that they load must stay in a small cache until the real run.
constexpr size_t kRehearsalsMax = 1'024;
// A fetch for entries takes no further entry when it has this many keys or rehearsals, or values of about this size.
constexpr size_t kEntryKeysTarget = 2'048;
constexpr size_t kEntryRehearsalsTarget = 256;
constexpr size_t kEntryValueBytesTarget = 4_MiB;
constexpr size_t kFetchesMax = 16;

bool needs_size(const api::Command& command) { return api::returns_value(command) || api::writes_more(command); }

// False if that is not known without the disk.
bool lacks_parts(engine::Engine& engine, std::string_view encoded_key) {
  engine::PinnedValue value;
  const engine::Batch::Found found = engine.find_in_memory(encoded_key, value);
  if (found != engine::Batch::Found::kPut) return found == engine::Batch::Found::kErased;
  const Result<kv::Record> record = kv::read_record(value.view());
  return !record.ok() || !record->is_spread;
}

}  // namespace

void ReadAhead::Wanted::add_key(api::KeyspaceRef keyspace, std::string_view key) {
  if (is_full()) return;
  api::append_encoded_key(key_bytes, keyspace, key);
  key_ends.push_back(key_bytes.size());
}

void ReadAhead::Wanted::add_keys(api::KeyspaceRef keyspace, const api::Command& command) {
  const api::CommandScope scope = api::scope_of(command);
  if (scope.kind == api::CommandScope::Kind::kEncodedKey && !is_full())
    key_ends.push_back(key_bytes.append(scope.start).size());
  for (const api::KeyAccess& each : scope.keys()) add_key(keyspace, each.key);
}

void ReadAhead::Wanted::add_command(api::KeyspaceRef keyspace, const api::Command& command) {
  Command added;
  if (commands.size() == kRehearsalsMax ||
      !api::append_request(added.request, {.commands = {&command, 1}, .keyspace = keyspace}).ok())
    return add_keys(keyspace, command);
  const api::CommandScope scope = api::scope_of(command);
  if (scope.kind == api::CommandScope::Kind::kEncodedKey) added.only_key = scope.start;
  if (scope.key_count == 1) added.only_key = api::encoded_key(keyspace, scope.keys().front().key);
  // A rehearsal would read several keys one after another.
  if (scope.key_count > 1) add_keys(keyspace, command);
  commands.push_back(std::move(added));
}

bool ReadAhead::Wanted::is_full() const {
  return key_ends.size() >= kFetchKeysMax || key_bytes.size() >= kFetchKeyBytesMax;
}

ReadAhead::ReadAhead(env::Loop& loop, kv::StateMachine& state_machine, std::function<void()> wake)
    : loop_(loop),
      state_machine_(state_machine),
      engine_(state_machine.engine()),
      wake_(std::move(wake)),
      is_needed_(engine_.reads_disk()) {}

std::vector<engine::Engine::Rehearsal> ReadAhead::take_rehearsals(Wanted& wanted) {
  std::vector<engine::Engine::Rehearsal> rehearsals;
  for (Wanted::Command& command : std::exchange(wanted.commands, {})) {
    if (!command.only_key.empty() && lacks_parts(engine_, command.only_key)) continue;
    FLUX_PROBE("a command is rehearsed, because the disk is slow");
    rehearsals.emplace_back(kv::Rehearsal(state_machine_, std::move(command.request)));
  }
  return rehearsals;
}

bool ReadAhead::fetch(Wanted& wanted, env::Task done) {
  if (wanted.key_ends.empty() && wanted.commands.empty()) return true;
  views_.resize(wanted.key_ends.size());
  for (size_t i = 0, begin = 0; i < views_.size(); begin = wanted.key_ends[i++]) {
    views_[i] = {wanted.key_bytes.data() + begin, wanted.key_ends[i] - begin};
  }
  env::Task on_loop = lifetime_.guard([this, done = std::move(done)]() mutable { done(), wake_(); });
  const bool is_in_memory =
      engine_.fetch(views_, take_rehearsals(wanted),
                    [&loop = loop_, task = std::move(on_loop)]() mutable { loop.post(std::move(task)); });
  wanted.key_bytes.clear();
  wanted.key_ends.clear();
  return is_in_memory;
}

// --- Reads -----------------------------------------------------------------------------------------------------------

uint64_t ReadAhead::add(const api::ReadRequest& read) {
  const auto* const get = std::get_if<api::GetRequest>(&read.what);
  if (get == nullptr) return next_number_;
  const bool rehearses = are_parts_slow();
  for (size_t i = 0; i < get->keys.size(); ++i) {
    const api::Query query = i < get->run.size() ? get->run[i] : get->wanted();
    // A Look cannot stand for an operation on several keys.
    if (rehearses && (get->keys.size() == 1 || !get->run.empty())) {
      const api::Command look = api::Look{.key = get->keys[i], .query = query};
      if (kv::Rehearsal::suits(look)) {
        of_reads_.add_command(read.keyspace, look);
        continue;
      }
    }
    of_reads_.add_key(read.keyspace, get->keys[i]);
  }
  return next_number_;
}

uint64_t ReadAhead::fetch_for_reads() {
  if (under_way_.size() < kFetchesMax) {
    const uint64_t number = next_number_++;
    if (!fetch(of_reads_, [this, number] { under_way_.erase(number); })) under_way_.emplace(number, loop_.now());
  }
  return (under_way_.empty() ? next_number_ : under_way_.begin()->first) - 1;
}

uint64_t ReadAhead::skip_reads() {
  of_reads_ = {};
  return next_number_++;
}

MonoTime ReadAhead::requests_wait_since() const {
  const MonoTime none = MonoTime::infinite();
  return std::min({under_way_.empty() ? none : under_way_.begin()->second, scripts_since_.value_or(none),
                   sizes_ == Sizes::kUnderWay ? sizes_since_ : none});
}

// --- Writes ----------------------------------------------------------------------------------------------------------

size_t ReadAhead::keys_target() const {
  return std::min(kEntryKeysTarget, kEntryValueBytesTarget / (engine_.disk_bytes_per_key() + 1));
}

size_t ReadAhead::fetch_for(std::span<const Entry> committed) {
  if (fetches_entries_) return 0;
  if (const Index first = committed.front().index; first < first_entry_ || first > last_entry_) {
    first_entry_ = first;
    for (const Entry& entry : committed) {
      add_entry(entry);
      last_entry_ = entry.index;
      if (of_writes_.key_ends.size() + of_writes_.commands.size() >= keys_target() || of_writes_.is_full() ||
          of_writes_.commands.size() >= kEntryRehearsalsTarget)
        break;
    }
    fetches_entries_ = !fetch(of_writes_, [this] { fetches_entries_ = false; });
  }
  return fetches_entries_ ? 0 : std::min<size_t>(last_entry_ - committed.front().index + 1, committed.size());
}

// The state machine reports what cannot be decoded.
void ReadAhead::add_entry(const Entry& entry) {
  if (entry.type != EntryType::kCommand) return;
  const bool rehearses = are_parts_slow();
  kv::EntryReader reader(entry.data.view());
  while (reader.status().ok() && !reader.done() && !of_writes_.is_full() && reader.next(request_).ok()) {
    for (const api::Command& command : request_.commands) {
      if (rehearses && kv::Rehearsal::suits(command)) {
        of_writes_.add_command(request_.keyspace, command);
      } else {
        of_writes_.add_keys(request_.keyspace, command);
      }
    }
  }
}

bool ReadAhead::misses_size(const api::WriteRequest& request) {
  if (!engine_.waits_for_disk(engine::Family::kData)) return false;
  engine::PinnedValue value;
  for (const api::Command& command : request.commands) {
    if (!needs_size(command)) continue;
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      const std::string key = api::encoded_key(request.keyspace, each.key);
      if (engine_.find_in_memory(key, value) != engine::Batch::Found::kNothing) continue;
      sizes_ = std::max(sizes_, Sizes::kWanted);
      return true;
    }
  }
  return false;
}

bool ReadAhead::fetch_sizes(const WriteQueue& writes) {
  if (sizes_ == Sizes::kWanted) {
    FLUX_PROBE("a write waits until the disk has told the size of its value");
    uint64_t through = sizes_fetched_through_;
    for (const auto& [number, write] : writes.pending()) {
      through = std::max(through, number);
      if (!api::decode_one_request(write.request, request_).ok()) continue;
      for (const api::Command& command : request_.commands) {
        if (needs_size(command)) of_writes_.add_keys(request_.keyspace, command);
      }
      if (of_writes_.key_ends.size() >= keys_target() || of_writes_.is_full()) break;
    }
    const auto end = [this, through] { sizes_ = Sizes::kFetched, sizes_fetched_through_ = through; };
    sizes_ = Sizes::kUnderWay;
    sizes_since_ = loop_.now();
    if (fetch(of_writes_, end)) end();
  }
  if (sizes_ != Sizes::kFetched) return false;
  sizes_ = Sizes::kUnwanted;
  return true;
}

// On a fast disk, the way to another thread and back would take longer than the reads.
bool ReadAhead::fetch_for_scripts(uint64_t last_number, std::string_view requests) {
  const bool rehearses = are_parts_slow();
  if (scripts_since_) return false;
  if (last_number <= scripts_fetched_through_ || (!rehearses && !engine_.waits_for_disk(engine::Family::kData)))
    return true;
  scripts_fetched_through_ = last_number;
  while (!requests.empty() && !of_writes_.is_full() && api::take_request(requests, request_).ok()) {
    if (!request_.has_scripts) continue;
    for (const api::Command& command : request_.commands) {
      if (std::holds_alternative<api::Script>(command)) continue;  // its key only finds the group
      if (rehearses && (std::holds_alternative<api::Compare>(command) || kv::Rehearsal::suits(command))) {
        of_writes_.add_command(request_.keyspace, command);
      } else {
        of_writes_.add_keys(request_.keyspace, command);
      }
    }
  }
  if (!fetch(of_writes_, [this] { scripts_since_.reset(); })) scripts_since_ = loop_.now();
  return !scripts_since_;
}

}  // namespace flux::node
