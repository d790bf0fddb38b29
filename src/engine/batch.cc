#include "engine/batch.h"

#include <algorithm>

#include "base/codec.h"

namespace flux::engine {
namespace {

constexpr size_t kKeptBytesMax = 4 << 20;

std::string index_key(Family family, std::string_view key) {
  std::string out(1, static_cast<char>(family));
  out.append(key);
  return out;
}

}  // namespace

void Batch::put(Family family, std::string_view key, std::string_view value, Existed existed) {
  add(Kind::kPut, family, existed, key, value);
}

void Batch::erase(Family family, std::string_view key, Existed existed) { add(Kind::kErase, family, existed, key, {}); }

void Batch::erase_range(Family family, std::string_view low, std::string_view high, std::optional<uint64_t> keys) {
  add(Kind::kEraseRange, family, keys ? Existed::kYes : Existed::kUnknown, low, high);
  if (keys) Encoder(buffer_).u64(*keys);
}

void Batch::add(const Change& change) {
  change.kind == Kind::kEraseRange ? erase_range(change.family, change.key, change.value, change.keys)
                                   : add(change.kind, change.family, change.existed, change.key, change.value);
}

void Batch::add(Kind kind, Family family, Existed existed, std::string_view key, std::string_view value) {
  changes_.push_back({.kind = kind,
                      .family = family,
                      .existed = existed,
                      .key_offset = buffer_.size(),
                      .key_size = static_cast<uint32_t>(key.size()),
                      .value_size = static_cast<uint32_t>(value.size())});
  buffer_.append(key).append(value);
}

Batch::Change Batch::change(size_t i) const {
  const Packed& packed = changes_[i];
  const std::string_view bytes = buffer_;
  std::optional<uint64_t> keys;
  if (packed.kind == Kind::kEraseRange && packed.existed == Existed::kYes) {
    keys = get_fixed_at<uint64_t>(buffer_.data() + packed.key_offset + packed.key_size + packed.value_size);
  }
  return {.kind = packed.kind,
          .family = packed.family,
          .existed = packed.existed,
          .key = bytes.substr(packed.key_offset, packed.key_size),
          .value = packed.shared != 0 ? shared_[packed.shared - 1].view()
                                      : bytes.substr(packed.key_offset + packed.key_size, packed.value_size),
          .keys = keys};
}

Batch::Found Batch::find(Family family, std::string_view key, std::string_view& value) const {
  bring_index_up_to_date();
  const auto found = last_change_.find(index_key(family, key));
  const size_t after = found == last_change_.end() ? 0 : found->second + 1;
  // A range that was erased after the last change of the key has erased the key too.
  for (auto range = ranges_.rbegin(); range != ranges_.rend() && *range >= after; ++range) {
    const Change erased = change(*range);
    if (erased.family == family && is_within(key, erased.key, erased.value)) return Found::kErased;
  }
  if (after == 0) return Found::kNothing;
  const Change last = change(found->second);
  if (last.kind == Kind::kErase) return Found::kErased;
  value = last.value;
  return Found::kPut;
}

bool Batch::overwrite(Family family, std::string_view key, std::string_view value) {
  std::string_view old;
  if (find(family, key, old) != Found::kPut || old.size() != value.size()) return false;
  if (!shared_.empty() && changes_[last_change_.at(index_key(family, key))].shared != 0) return false;
  buffer_.replace(static_cast<size_t>(old.data() - buffer_.data()), old.size(), value);
  return true;
}

void Batch::put_again(Family family, std::string_view key, std::string_view value, Existed existed) {
  bring_index_up_to_date();
  const auto [found, is_new] = last_change_.try_emplace(index_key(family, key), changes_.size());
  if (!is_new && !has_range_after(found->second)) {
    Packed& last = changes_[found->second];
    if (last.room > 0 && last.room >= value.size()) {
      last.value_size = static_cast<uint32_t>(value.size());
      value.copy(buffer_.data() + last.key_offset + last.key_size, value.size());
      return;
    }
  }
  found->second = indexed_++;
  put(family, key, value, existed);
  const size_t spare = is_new ? 0 : value.size();
  changes_.back().room = static_cast<uint32_t>(value.size() + spare);
  buffer_.append(spare, '\0');
}

void Batch::put_shared(Family family, std::string_view key, SharedBytes value) {
  bring_index_up_to_date();
  const auto last = last_change_.find(index_key(family, key));
  uint32_t shared = last == last_change_.end() || has_range_after(last->second) ? 0 : changes_[last->second].shared;
  if (shared == 0) {
    put(family, key, {});
    shared_.emplace_back();
    shared = changes_.back().shared = static_cast<uint32_t>(shared_.size());
  }
  shared_bytes_ += value.size() - shared_[shared - 1].size();
  shared_[shared - 1] = std::move(value);
}

void Batch::bring_index_up_to_date() const {
  for (; indexed_ < changes_.size(); ++indexed_) {
    const Change one = change(indexed_);
    if (one.kind == Kind::kEraseRange) {
      ranges_.push_back(indexed_);
    } else {
      last_change_[index_key(one.family, one.key)] = indexed_;
    }
  }
}

void Batch::clear() {
  if (buffer_.capacity() > kKeptBytesMax || changes_.capacity() > kKeptBytesMax / sizeof(Packed)) [[unlikely]] {
    std::string().swap(buffer_);
    changes_ = std::vector<Packed>();
  }
  shared_.clear();
  shared_bytes_ = 0;
  buffer_.clear();
  changes_.clear();
  last_change_.clear();
  ranges_.clear();
  indexed_ = 0;
}

}  // namespace flux::engine
