#include "kv/dirty_keys.h"

#include "base/portion.h"

namespace flux::kv {
namespace {

constexpr size_t kDirtyKeysMax = 250'000;

}  // namespace

void Dirt::add(std::string_view encoded_key) {
  keys.emplace(encoded_key);
  widen_if_large();
}

void Dirt::add(std::string_view low, std::string_view high) {
  ranges.push_back(api::within(keyspace, low, high));
  ranges = index::unite(std::move(ranges));
}

void Dirt::add(Dirt more) {
  for (const api::KeyRange& range : more.ranges) add(range.start, range.end);
  keys.merge(more.keys);
  widen_if_large();
}

void Dirt::widen_if_large() {
  if (keys.size() <= portion(kDirtyKeysMax, 16)) return;
  keys.clear();
  add({}, {});
}

void DirtyKeys::watch(const api::IndexDefinition& index) {
  watched_[index.id] = {.keyspace = index.keyspace, .ranges = {api::keyspace_range(index.keyspace)}};
}

Dirt* DirtyKeys::find(api::IndexId id) {
  const auto found = watched_.find(id);
  return found != watched_.end() ? &found->second : nullptr;
}

void DirtyKeys::keep_only(absl::FunctionRef<bool(api::IndexId)> exists) {
  std::erase_if(watched_, [&](const auto& each) { return !exists(each.first); });
  std::erase_if(begun_, std::not_fn(exists));
  has_news_ = true;
}

void DirtyKeys::mark(api::IndexId id, std::string_view encoded_key) {
  if (Dirt* const dirt = find(id)) dirt->add(encoded_key);
}

void DirtyKeys::mark_range(std::string_view low, std::string_view high) {
  for (auto& [id, dirt] : watched_) dirt.add(low, high);
}

}  // namespace flux::kv
