#include "server/resp/tracking/own_writes.h"

#include <absl/hash/hash.h>

#include <algorithm>

namespace flux::server::resp {
namespace {

// The limit holds for the writes under way, and for the changes that are remembered.
constexpr size_t kOwnKeysMax = 4'096;
constexpr size_t kUndecidedBytesMax = 256_KiB;
constexpr size_t kUndecidedChangeBytes = 64;

size_t id_of_key(KeyspaceId keyspace, std::string_view key) {
  return absl::Hash<std::pair<uint64_t, std::string_view>>()({keyspace.value(), key});
}

}  // namespace

void OwnWrites::add(uint64_t slot, KeyspaceId keyspace, std::string_view key) {
  if (key_count_ == kOwnKeysMax) return;
  ++key_count_;
  last_slot_of_[writes_[slot].keys.emplace_back(id_of_key(keyspace, key))] = slot;
}

// A program without effects stays out of the log, and its answer has the version of somebody else's write. The results
// of guards and scripts do not show whether there were effects.
void OwnWrites::on_program(uint64_t slot, std::span<const api::Command> commands) {
  const auto write = writes_.find(slot);
  if (write == writes_.end()) return;
  write->second.proof = commands.size();
  for (size_t i = 0; i < commands.size(); ++i) {
    const auto* const script = std::get_if<api::Script>(&commands[i]);
    if (script != nullptr && !script->bytes.empty()) return void(write->second.proof = commands.size());
    const auto* const operation = std::get_if<api::Operation>(&commands[i]);
    const bool only_reads = script != nullptr || (operation != nullptr && !operation->has(api::Operation::kWrites)) ||
                            std::holds_alternative<api::Compare>(commands[i]) ||
                            std::holds_alternative<api::Look>(commands[i]) ||
                            std::holds_alternative<api::UseKeyspace>(commands[i]);
    if (!only_reads) write->second.proof = i;
  }
}

void OwnWrites::on_answer(uint64_t slot, const api::WriteReply& answer) {
  const auto write = writes_.find(slot);
  if (write == writes_.end() || !answer.status.ok()) return;
  const size_t proof = write->second.proof == SIZE_MAX ? answer.results.size() - 1 : write->second.proof;
  const Version version = answer.position.version;
  // The parts of a split request have versions of their own, which other groups may give to other writes.
  const bool has_one_version =
      std::ranges::all_of(answer.positions(), [&](const api::Position& each) { return each.version == version; });
  if (proof >= answer.results.size() || !answer.results[proof].applied || !has_one_version) return;
  for (const KeyId key : write->second.keys) {
    if (made_.emplace(key, version.value()).second) made_in_order_.emplace_back(key, version.value());
  }
  for (; made_in_order_.size() > kOwnKeysMax; made_in_order_.pop_front()) made_.erase(made_in_order_.front());
}

bool OwnWrites::is_foreign(KeyspaceId keyspace, std::string_view key, Version version) {
  if (version == Version() || (made_.empty() && writes_.empty())) return true;
  const Change change(id_of_key(keyspace, key), version.value());
  if (made_.contains(change)) return false;
  const auto last = last_slot_of_.find(change.first);
  if (last == last_slot_of_.end() || undecided_bytes_ > kUndecidedBytesMax) return true;
  undecided_bytes_ += key.size() + kUndecidedChangeBytes;
  writes_.at(last->second).undecided.emplace_back(key, change);
  return false;
}

std::optional<uint64_t> OwnWrites::last_deciding() const {
  for (auto write = writes_.rbegin(); undecided_bytes_ > 0 && write != writes_.rend(); ++write) {
    if (!write->second.undecided.empty()) return write->first;
  }
  return std::nullopt;
}

std::vector<std::string> OwnWrites::end_before(uint64_t slot) {
  std::vector<std::string> foreign;
  for (; !writes_.empty() && writes_.begin()->first < slot; writes_.erase(writes_.begin())) {
    auto& [number, write] = *writes_.begin();
    key_count_ -= write.keys.size();
    for (const KeyId key : write.keys) {
      const auto last = last_slot_of_.find(key);
      if (last != last_slot_of_.end() && last->second == number) last_slot_of_.erase(last);
    }
    for (auto& [key, change] : write.undecided) {
      undecided_bytes_ -= key.size() + kUndecidedChangeBytes;
      if (!made_.contains(change)) foreign.push_back(std::move(key));
    }
  }
  return foreign;
}

}  // namespace flux::server::resp
