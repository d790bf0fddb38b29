#include "search/dictionary.h"

#include <utility>

namespace flux::search {

void Postings::add(DocId doc, uint32_t count, std::string_view gaps) {
  Encoder entries(entries_);
  entries.varint(uint64_t{doc - std::exchange(last_, doc)} * 2 + (count == 1 ? 1 : 0));
  if (count != 1) entries.varint(count);
  if (!gaps.empty()) Encoder(positions_).bytes(gaps);
}

const Postings* Dictionary::find(std::string_view term) const {
  const auto found = by_term_.find(term);
  return found != by_term_.end() ? &found->second->second : nullptr;
}

std::pair<Dictionary::Entry*, bool> Dictionary::find_or_add(std::string_view term) {
  if (const auto found = by_term_.find(term); found != by_term_.end()) return {found->second, false};
  Entry& entry = *terms_.emplace(term, Postings()).first;
  by_term_.emplace(entry.first, &entry);
  bytes_ += bytes_of(entry);
  return {&entry, true};
}

void Dictionary::add(Entry& entry, DocId doc, std::span<const uint32_t> positions) {
  std::string gaps;
  uint32_t last = 0;
  for (const uint32_t position : positions) Encoder(gaps).varint(position - std::exchange(last, position));
  bytes_ -= bytes_of(entry);
  entry.second.add(doc, static_cast<uint32_t>(std::max<size_t>(positions.size(), 1)), gaps);
  bytes_ += bytes_of(entry);
}

void Dictionary::renumber(Renumbering numbers, absl::FunctionRef<void(const Entry&)> forget) {
  bytes_ = 0;
  for (auto entry = terms_.begin(); entry != terms_.end();) {
    Postings kept;
    entry->second.for_each_with_positions([&](DocId doc, uint32_t count, std::string_view gaps) {
      if (numbers[doc] != kNoNumber) kept.add(numbers[doc], count, gaps);
    });
    if (kept.entries_.empty()) {
      forget(*entry);
      by_term_.erase(std::string_view(entry->first));
      entry = terms_.erase(entry);
    } else {
      std::swap(entry->second, kept);
      bytes_ += bytes_of(*entry++);
    }
  }
  by_term_.rehash(0);
}

size_t Dictionary::bytes_of(const Entry& entry) {
  constexpr size_t kBytesOfBothMaps = 72;
  const auto outside = [](const std::string& text) { return text.capacity() < sizeof(text) / 2 ? 0 : text.capacity(); };
  return sizeof(Entry) + kBytesOfBothMaps + outside(entry.first) + outside(entry.second.entries_) +
         outside(entry.second.positions_);
}

}  // namespace flux::search
