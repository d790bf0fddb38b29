#include "node/replica/read_ahead.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "base/probe.h"
#include "kv/entry_codec.h"

namespace flux::node {
namespace {

// A fetch for entries takes no further entry when it has this many keys or rehearsals, or values of about this size.
constexpr size_t kEntryKeysTarget = 2'048;
constexpr size_t kEntryRehearsalsTarget = 256;
constexpr size_t kEntryValueBytesTarget = 4_MiB;
constexpr size_t kFetchesMax = 16;

bool needs_size(const api::Command& command) { return api::returns_value(command) || api::writes_more(command); }

}  // namespace

ReadAhead::ReadAhead(TxnHost& host, kv::StateMachine& state_machine, std::function<void()> wake)
    : loop_(host.loop()),
      engine_(state_machine.engine()),
      wake_(std::move(wake)),
      is_needed_(engine_.reads_disk()),
      of_reads_(host, state_machine),
      of_writes_(host, state_machine) {}

absl::AnyInvocable<void()> ReadAhead::on_loop(env::Task done) {
  env::Task guarded = lifetime_.guard([this, done = std::move(done)]() mutable { done(), wake_(); });
  return [&loop = loop_, task = std::move(guarded)]() mutable { loop.post(std::move(task)); };
}

bool ReadAhead::fetch(FetchList& list, env::Task done) {
  return list.keys() + list.rehearsals() == 0 || list.fetch(on_loop(std::move(done)));
}

void ReadAhead::run_apart(env::Task work, env::Task done) {
  std::vector<kv::Rehearsal> only;
  only.emplace_back([task = std::move(work)](const engine::Snapshot&) mutable { task(); });
  engine_.fetch({}, std::move(only), on_loop(std::move(done)));
}

// --- Reads -----------------------------------------------------------------------------------------------------------

uint64_t ReadAhead::add(const api::ReadRequest& read) {
  const auto* const get = std::get_if<api::GetRequest>(&read.what);
  if (get == nullptr) return next_number_;
  of_reads_.look_at_disk();
  of_reads_.add_read(read.keyspace, *get);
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
  of_reads_.clear();
  return next_number_++;
}

MonoTime ReadAhead::requests_wait_since() const {
  const MonoTime none = MonoTime::infinite();
  return std::min({under_way_.empty() ? none : under_way_.begin()->second, scripts_since_.value_or(none),
                   sizes_ == Sizes::kUnderWay ? sizes_since_ : none,
                   steps_.empty() ? none : steps_.begin()->second.since});
}

// --- Writes ----------------------------------------------------------------------------------------------------------

size_t ReadAhead::keys_target() const {
  return std::min(kEntryKeysTarget, kEntryValueBytesTarget / (engine_.disk_bytes_per_key() + 1));
}

size_t ReadAhead::fetch_for(std::span<const Entry> committed) {
  if (fetches_entries_) return 0;
  if (const Index first = committed.front().index; first < first_entry_ || first > last_entry_) {
    first_entry_ = first;
    of_writes_.look_at_disk();
    for (const Entry& entry : committed) {
      add_entry(entry);
      last_entry_ = entry.index;
      if (of_writes_.keys() + of_writes_.rehearsals() >= keys_target() || of_writes_.is_full() ||
          of_writes_.rehearsals() >= kEntryRehearsalsTarget)
        break;
    }
    fetches_entries_ = !fetch(of_writes_, [this] { fetches_entries_ = false; });
  }
  return fetches_entries_ ? 0 : std::min<size_t>(last_entry_ - committed.front().index + 1, committed.size());
}

// The state machine reports what cannot be decoded.
void ReadAhead::add_entry(const Entry& entry) {
  if (entry.type != EntryType::kCommand) return;
  kv::EntryReader reader(entry.data.view());
  while (reader.status().ok() && !reader.done() && !of_writes_.is_full() && reader.next(request_).ok()) {
    for (const api::Command& command : request_.commands) of_writes_.add_write(request_.keyspace, command);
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
      if (of_writes_.keys() >= keys_target() || of_writes_.is_full()) break;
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
bool ReadAhead::fetch_for_scripts(const EntryDraft& entry) {
  if (scripts_since_) return false;
  if (entry.waiters.back().number <= scripts_fetched_through_ || !of_writes_.look_at_disk()) return true;
  const uint64_t fetched_through = std::exchange(scripts_fetched_through_, entry.waiters.back().number);
  std::string_view left = std::string_view(entry.bytes).substr(kv::kEntryHeaderBytes);
  for (const WriteWaiter& waiter : entry.waiters) {
    const std::string_view bytes = left.substr(0, waiter.bytes);
    left.remove_prefix(bytes.size());
    if (waiter.number <= fetched_through || bytes.empty() || !api::has_scripts(bytes)) continue;
    if (of_writes_.is_full() || !api::decode_one_request(bytes, request_).ok()) break;
    if (waiter.script_head != nullptr) std::get<api::Script>(request_.commands.back()).head = &waiter.script_head;
    of_writes_.add_scripts(bytes, waiter.script_head, request_);
  }
  if (!fetch(of_writes_, [this] { scripts_since_.reset(); })) scripts_since_ = loop_.now();
  return !scripts_since_;
}

// --- Transactions over groups ----------------------------------------------------------------------------------------

void ReadAhead::fetch_for_step(WaitingWrite write, absl::AnyInvocable<void(WaitingWrite)> answer) {
  if (!is_needed_ || !of_writes_.look_at_disk()) return answer(std::move(write));
  of_writes_.add_step(kv::step_of(write.request).value());
  const uint64_t number = next_step_++;
  steps_.emplace(number, WaitingStep{.write = std::move(write), .since = loop_.now(), .answer = std::move(answer)});
  const auto end = [this, number] {
    if (auto step = steps_.extract(number)) step.mapped().answer(std::move(step.mapped().write));
  };
  if (fetch(of_writes_, end)) end();
}

std::vector<WaitingWrite> ReadAhead::take_steps() {
  std::vector<WaitingWrite> all;
  for (auto& [number, step] : std::exchange(steps_, {})) all.push_back(std::move(step.write));
  return all;
}

}  // namespace flux::node
