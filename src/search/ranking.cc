#include "search/ranking.h"

#include <algorithm>
#include <bit>

#include "index/terms.h"
#include "index/words.h"

namespace flux::search {
namespace {

// Longer texts are sorted by their beginning, and then by key.
constexpr size_t kSortedTextBytesMax = 1'024;

}  // namespace

uint64_t head_of(std::string_view sort_value) { return std::byteswap(get_fixed_at<uint64_t>(sort_value.data())); }

std::string sort_value_of(uint64_t head) {
  std::string value(sizeof(head), 0);
  put_fixed_at(value.data(), std::byteswap(head));
  return value;
}

std::pair<std::string, std::string> sort_values_of(const api::IndexDefinition& index, size_t place,
                                                   std::span<const std::string> texts) {
  const api::IndexField& field = index.schema[place];
  std::pair<std::string, std::string> ends;
  for (const std::string& text : texts) {
    const std::string_view sorted = std::string_view(text).substr(0, kSortedTextBytesMax);
    std::string value = field.kind == api::FieldKind::kTag ? text
                        : field.is_unnormalized            ? index::bytes_term(place, sorted)
                                                           : index::bytes_term(place, index::fold_text(sorted));
    value.resize(std::max(value.size(), sizeof(uint64_t)));
    if (ends.first.empty() || value < ends.first) ends.first = value;
    if (value > ends.second) ends.second = std::move(value);
  }
  return ends;
}

std::string reversed(std::string sort_value) {
  for (char& byte : std::span(sort_value).subspan(1)) byte = static_cast<char>(~byte);
  return sort_value;
}

bool is_whole_value(uint64_t head) {
  return sort_value_of(head).find(std::string_view("\0\1", 2), 1) != std::string::npos;
}

void Ranking::offer(Ranked match) {
  if (count_ == 0 || (kept_.size() == count_ && !(match < kept_.front()))) return;
  const std::string_view value_of_cursor = after_.substr(0, match.value.size());
  if (match.value < value_of_cursor ||
      (match.value == value_of_cursor && match.key <= after_.substr(match.value.size())))
    return;
  if (kept_.size() == count_) std::ranges::pop_heap(kept_, std::less()), kept_.pop_back();
  kept_.push_back(std::move(match)), std::ranges::push_heap(kept_, std::less());
  if (kept_.size() == count_) last_head_ = head_of(kept_.front().value);
}

std::vector<Ranking::Ranked> Ranking::finish() && {
  std::ranges::sort_heap(kept_, std::less());
  return std::move(kept_);
}

}  // namespace flux::search
