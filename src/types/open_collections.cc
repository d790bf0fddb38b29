#include "types/open_collections.h"

namespace flux::types {

std::unique_ptr<Value> OpenCollections::take(Context& context, std::string_view encoded_key, const Record& record) {
  for (size_t place = 0; place < kept_.size(); ++place) {
    Kept& kept = kept_[place];
    if (kept.version != record.version || kept.collection == nullptr || kept.key != encoded_key) continue;
    next_ = place;
    static_cast<Collection&>(*kept.collection).resume(context, encoded_key);
    return std::move(kept.collection);
  }
  return nullptr;
}

void OpenCollections::keep(std::string_view encoded_key, Version version, api::ValueType type,
                           std::unique_ptr<Value> value) {
  using enum api::ValueType;
  constexpr size_t kKeptMax = 16;
  if ((type != kList && type != kSet && type != kSortedSet) || !static_cast<Collection&>(*value).may_resume()) return;
  if (kept_.empty() || kept_[next_].collection != nullptr) {
    next_ = kept_.size() < kKeptMax ? kept_.size() : (next_ + 1) % kKeptMax;
    if (next_ == kept_.size()) kept_.emplace_back();
  }
  Kept& kept = kept_[next_];
  kept.key = encoded_key;
  kept.version = version;
  kept.collection = std::move(value);
}

}  // namespace flux::types
