#include "node/replica/read_ahead.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "kv/entry_codec.h"

namespace flux::node {
namespace {

// The keys of one fetch. The engine keeps about as many small records.
constexpr size_t kFetchKeysMax = 8'192;
constexpr size_t kFetchKeyBytesMax = 512_KiB;
// A fetch for entries takes no further entry when it has this many keys, or their values about this size.
constexpr size_t kEntryKeysTarget = 2'048;
constexpr size_t kEntryValueBytesTarget = 4_MiB;
constexpr size_t kFetchesMax = 16;

}  // namespace

void ReadAhead::Keys::add(api::KeyspaceRef keyspace, std::string_view key) {
  api::append_encoded_key(bytes, keyspace, key);
  ends.push_back(bytes.size());
}

bool ReadAhead::Keys::is_full() const { return ends.size() >= kFetchKeysMax || bytes.size() >= kFetchKeyBytesMax; }

ReadAhead::ReadAhead(env::Loop& loop, engine::Engine& engine, std::function<void()> wake)
    : loop_(loop), engine_(engine), wake_(std::move(wake)), is_needed_(engine.reads_disk()) {}

bool ReadAhead::fetch(Keys& keys, env::Task done) {
  views_.resize(keys.ends.size());
  for (size_t i = 0, begin = 0; i < views_.size(); begin = keys.ends[i++]) {
    views_[i] = {keys.bytes.data() + begin, keys.ends[i] - begin};
  }
  env::Task on_loop = lifetime_.guard([this, done = std::move(done)]() mutable { done(), wake_(); });
  const bool is_in_memory =
      engine_.fetch(views_, [&loop = loop_, task = std::move(on_loop)]() mutable { loop.post(std::move(task)); });
  keys.bytes.clear();
  keys.ends.clear();
  return is_in_memory;
}

uint64_t ReadAhead::add(const api::ReadRequest& read) {
  const auto* const get = std::get_if<api::GetRequest>(&read.what);
  for (size_t i = 0; get != nullptr && i < get->keys.size() && !of_reads_.is_full(); ++i) {
    of_reads_.add(read.keyspace, get->keys[i]);
  }
  return next_number_;
}

uint64_t ReadAhead::fetch_for_reads() {
  if (under_way_.size() < kFetchesMax) {
    const uint64_t number = next_number_++;
    const bool is_in_memory = of_reads_.ends.empty() || fetch(of_reads_, [this, number] { under_way_.erase(number); });
    if (!is_in_memory) under_way_.emplace(number, loop_.now());
  }
  return (under_way_.empty() ? next_number_ : under_way_.begin()->first) - 1;
}

uint64_t ReadAhead::skip_reads() {
  of_reads_ = {};
  return next_number_++;
}

std::optional<MonoTime> ReadAhead::reads_wait_since() const {
  return under_way_.empty() ? std::nullopt : std::optional(under_way_.begin()->second);
}

size_t ReadAhead::fetch_for(std::span<const Entry> committed) {
  if (fetches_entries_) return 0;
  if (const Index first = committed.front().index; first < first_entry_ || first > last_entry_) {
    first_entry_ = first;
    const size_t keys_target = std::min(kEntryKeysTarget, kEntryValueBytesTarget / (engine_.disk_bytes_per_key() + 1));
    for (const Entry& entry : committed) {
      add_keys_of(entry, of_entries_);
      last_entry_ = entry.index;
      if (of_entries_.ends.size() >= keys_target || of_entries_.is_full()) break;
    }
    fetches_entries_ = !of_entries_.ends.empty() && !fetch(of_entries_, [this] { fetches_entries_ = false; });
  }
  return fetches_entries_ ? 0 : std::min<size_t>(last_entry_ - committed.front().index + 1, committed.size());
}

// The state machine reports what cannot be decoded.
void ReadAhead::add_keys_of(const Entry& entry, Keys& keys) {
  if (entry.type != EntryType::kCommand) return;
  kv::EntryReader reader(entry.data.view());
  while (reader.status().ok() && !reader.done() && !keys.is_full() && reader.next(request_).ok()) {
    for (const api::Command& command : request_.commands) {
      if (keys.is_full()) return;
      const api::CommandScope scope = api::scope_of(command);
      if (scope.kind == api::CommandScope::Kind::kEncodedKey)
        keys.ends.push_back(keys.bytes.append(scope.start).size());
      for (const api::KeyAccess& each : scope.keys()) {
        if (!keys.is_full()) keys.add(request_.keyspace, each.key);
      }
    }
  }
}

}  // namespace flux::node
