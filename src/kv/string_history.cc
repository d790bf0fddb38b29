#include "kv/string_history.h"

#include <algorithm>
#include <span>
#include <utility>
#include <vector>

#include "api/limits.h"
#include "base/probe.h"
#include "kv/draft.h"
#include "kv/spliced_text.h"
#include "types/byte_string.h"

namespace flux::kv {
namespace {

using engine::Family;

// Replaying a step takes about as long as copying this many bytes. A chain ends when its steps cost as much as its
// base.
constexpr uint64_t kStepCostBytes = 1_KiB;

std::string with_id(std::string prefix, KeyspaceId keyspace, uint64_t chain) {
  Encoder(prefix).u32(__builtin_bswap32(static_cast<uint32_t>(keyspace.value())));
  append_u64_ordered(prefix, chain);
  return prefix;
}

Status malformed() { return {ErrorCode::kCorruption, "the history of a string in a feed is malformed"}; }

Result<StringHistory::Place> place_of(const api::Change& change) {
  return read_fields<StringHistory::Place>(change.value, "the place of a string in a feed");
}

// The changes of one version, of which readers use the first old value and the last value of each key.
struct Request {
  std::span<api::Change> changes;
  std::vector<bool> is_last;
  size_t bytes = 0;      // once they are filled in, without
  size_t old_bytes = 0;  // these
};

Result<Request> take_request(std::span<api::Change>& left) {
  const auto end = std::ranges::upper_bound(left, left.front().version, {}, &api::Change::version);
  Request request{.changes = {left.begin(), end}, .is_last = {}};
  left = {end, left.end()};
  std::map<std::string_view, size_t> last;
  for (size_t i = 0; i < request.changes.size(); ++i) {
    api::Change& change = request.changes[i];
    if (change.kind == api::ChangeKind::kClear || change.kind == api::ChangeKind::kTake) continue;
    if (!last.insert_or_assign(change.key, i).second) change.old_value.reset();
  }
  request.is_last.resize(request.changes.size());
  for (const auto& [key, i] : last) request.is_last[i] = true;
  for (size_t i = 0; i < request.changes.size(); ++i) {
    const api::Change& change = request.changes[i];
    request.bytes += change.key.size() + change.value.size() + change.edits.size();
    request.old_bytes += change.old_value.value_or("").size();
    if (!is_in_history(change)) continue;
    FLUX_TRY(const StringHistory::Place place, place_of(change));
    if (request.is_last[i]) request.bytes += change.omitted_bytes;
    if (change.old_value) request.old_bytes += place.old_size.value_or(0);
  }
  return request;
}

}  // namespace

bool is_in_history(const api::Change& change) {
  return change.omitted_bytes != 0 && change.omitted_bytes <= api::kValueBytesMax;
}

bool is_in_place(const Change& change) {
  return change.record != nullptr && change.old != nullptr && change.record->is_spread && change.old->is_spread &&
         types::parts_prefix(change.encoded_key, *change.record) ==
             types::parts_prefix(change.encoded_key, *change.old);
}

std::string StringHistory::chain_key(uint64_t chain) const { return with_id("strings/", keyspace_, chain); }

// A key feed has four zero bytes there, and then a keyspace, whose id is never 0.
std::string StringHistory::step_key(uint64_t chain, uint64_t step) const {
  std::string key = with_id('\xFF' + std::string(8, '\0'), keyspace_, chain);
  append_u64_ordered(key, step);
  return key;
}

Status StringHistory::load(engine::Engine& engine) {
  auto it = engine.iterate(Family::kMeta, chain_key(0), chain_key(UINT64_MAX));
  for (; it->valid(); it->next()) {
    const uint64_t number = read_u64_ordered(it->key().substr(it->key().size() - sizeof(uint64_t)));
    FLUX_TRY(Chain chain, read_fields<Chain>(it->value(), "a chain of a string in a feed"));
    bytes_ += chain.bytes;
    newest_[chain.encoded_key] = number;
    chains_[number] = std::move(chain);
  }
  return it->status();
}

uint64_t StringHistory::bytes_after(Version version) const {
  uint64_t sum = 0;
  for (auto chain = chains_.rbegin(); chain != chains_.rend() && chain->second.first > version; ++chain) {
    sum += chain->second.bytes;
  }
  return sum;
}

StringHistory::Place StringHistory::add(Draft& draft, const Change& change, uint64_t bytes_max) {
  // A coordinator that did not know of the feed yet has listed no edits.
  const bool has_edits = is_in_place(change) && (change.cause == api::ChangeCause::kSetExpiry || !change.edits.empty());
  auto chain = has_edits ? chain_before(change, bytes_max) : chains_.end();
  if (chain == chains_.end()) chain = begin_chain(draft, change);
  // The base may have these edits already. They are kept all the same, because the old value needs them.
  put_step(draft, *chain, has_edits ? change.edits : std::string_view());
  chain->second.last = change.version;
  draft.put_raw(Family::kMeta, chain_key(chain->first), write_fields(chain->second));
  return {.chain = chain->first,
          .step = chain->second.steps - 1,
          .old_size = has_edits ? std::optional(types::size_of_string(*change.old)) : std::nullopt};
}

StringHistory::Chains::iterator StringHistory::chain_before(const Change& change, uint64_t bytes_max) {
  const auto newest = newest_.find(change.encoded_key);
  if (newest == newest_.end()) return chains_.end();
  const auto found = chains_.find(newest->second);
  const Chain& chain = found->second;
  if (chain.last != change.old->version) return chains_.end();  // the key has been in another group since
  const bool is_long = chain.bytes + chain.steps * kStepCostBytes > 2 * types::size_of_string(*change.record);
  const bool must_end = chain.last != change.version && (is_long || bytes_ - chain.bytes > bytes_max);
  if (!must_end) FLUX_PROBE("a feed keeps only the bytes that a command has changed in a string");
  return must_end ? chains_.end() : found;
}

StringHistory::Chains::iterator StringHistory::begin_chain(Draft& draft, const Change& change) {
  const uint64_t number = chains_.empty() ? 0 : chains_.rbegin()->first + 1;
  const auto chain =
      chains_.emplace_hint(chains_.end(), number,
                           Chain{.encoded_key = std::string(change.encoded_key), .first = change.version, .last = {}});
  newest_[chain->second.encoded_key] = number;
  std::string buffer;
  const Result<std::string_view> whole = types::whole_string(draft, change.encoded_key, *change.record, buffer);
  if (!whole.ok()) draft.fail(whole.status());
  put_step(draft, *chain, buffer);
  return chain;
}

void StringHistory::put_step(Draft& draft, Chains::value_type& chain, std::string_view bytes) {
  const std::string key = step_key(chain.first, chain.second.steps++);
  draft.put_raw(Family::kChanges, key, bytes);
  chain.second.bytes += key.size() + bytes.size();
  bytes_ += key.size() + bytes.size();
}

void StringHistory::forget(Draft& draft, Version through) {
  std::erase_if(chains_, [&](const Chains::value_type& each) {
    const auto& [number, chain] = each;
    if (chain.last > through) return false;
    draft.erase_raw(Family::kMeta, chain_key(number));
    draft.erase_raw_range(Family::kChanges, step_key(number, 0), step_key(number, chain.steps));
    bytes_ -= chain.bytes;
    if (const auto newest = newest_.find(chain.encoded_key); newest != newest_.end() && newest->second == number) {
      newest_.erase(newest);
    }
    return true;
  });
}

Result<StringHistory::Filled> StringHistory::fill_in(engine::Engine& engine, Version after, size_t bytes_wanted,
                                                     size_t bytes_max, std::string& changes) const {
  FLUX_TRY(std::vector<api::Change> all, api::read_changes(changes));
  if (std::ranges::none_of(all, is_in_history)) return Filled();
  Filled filled;
  std::string out;
  std::span<api::Change> left(std::ranges::upper_bound(all, after, {}, &api::Change::version), all.end());
  while (!left.empty()) {
    FLUX_TRY(const Request request, take_request(left));
    const Version version = request.changes.front().version;
    if (!out.empty() && out.size() + request.bytes + request.old_bytes > bytes_wanted) {
      filled.through = Version(version.value() - 1);
      break;
    }
    if (request.bytes > bytes_max) {
      filled = {.through = version, .is_lost = true};
      break;
    }
    for (size_t i = 0; i < request.changes.size(); ++i) {
      if (request.bytes + request.old_bytes > bytes_max) request.changes[i].old_value.reset();
      FLUX_RETURN_IF_ERROR(append_filled(engine, request.changes[i], request.is_last[i], out));
    }
  }
  changes = std::move(out);
  return filled;
}

Status StringHistory::append_filled(engine::Engine& engine, api::Change change, bool wants_value,
                                    std::string& out) const {
  if (!is_in_history(change)) return append_fields(out, change), Status();
  FLUX_TRY(const Place place, place_of(change));
  const bool undoes = change.old_value && place.old_size;
  const uint64_t size = std::exchange(change.omitted_bytes, 0);
  change.value = {};
  if (!wants_value && !undoes) return append_fields(out, change), Status();
  std::string value, last_edits;
  std::optional<SplicedText> document;
  auto it = engine.iterate(Family::kChanges, step_key(place.chain, 0), step_key(place.chain, place.step + 1));
  for (uint64_t step = 0; step <= place.step; ++step, it->next()) {
    if (!it->valid()) return it->status().ok() ? malformed() : it->status();
    if (step == place.step) last_edits = it->value();
    if (step == 0) {
      value = it->value();
    } else if (types::has_splices(it->value())) {
      if (!document) document.emplace(std::exchange(value, {}));
      // The base has the first splices already, and unlike other edits they cannot be repeated.
      if (step > 1 && !document->redo(it->value())) return malformed();
    } else if (!types::redo_edits(it->value(), value)) {
      return malformed();
    }
  }
  if (document) value = document->join();
  std::string old;
  if (undoes) {
    if (document && !document->undo(last_edits)) return malformed();
    old = document ? document->join() : value;
    if (!document && !types::undo_edits(last_edits, old)) return malformed();
    old.resize(*place.old_size);
    change.old_value = old;
  }
  value.resize(wants_value ? size : 0);
  change.value = value;
  append_fields(out, change);
  return {};
}

}  // namespace flux::kv
