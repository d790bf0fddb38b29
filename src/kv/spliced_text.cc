#include "kv/spliced_text.h"

#include <algorithm>
#include <ranges>

#include "types/byte_string.h"

namespace flux::kv {

bool SplicedText::redo(std::string_view edits) {
  const auto splices = types::read_splices(edits);
  return splices && std::ranges::all_of(*splices, [this](const types::Splice& each) {
           return splice(each.offset, each.removed.size(), each.added);
         });
}

bool SplicedText::undo(std::string_view edits) {
  const auto splices = types::read_splices(edits);
  return splices && std::ranges::all_of(*splices | std::views::reverse, [this](const types::Splice& each) {
           return splice(each.offset, each.added.size(), each.removed);
         });
}

std::string SplicedText::join() const {
  std::string text;
  text.reserve(size_);
  for (const std::string_view piece : pieces_) text += piece;
  return text;
}

void SplicedText::reset(std::string text) {
  kept_.clear();
  size_ = text.size();
  pieces_ = {kept_.emplace_back(std::move(text))};
}

bool SplicedText::splice(size_t offset, size_t removed, std::string_view added) {
  if (offset > size_ || removed > size_ - offset) return false;
  const auto first = static_cast<ptrdiff_t>(cut_at(offset));
  const auto end = static_cast<ptrdiff_t>(cut_at(offset + removed));
  pieces_.insert(pieces_.erase(pieces_.begin() + first, pieces_.begin() + end), kept_.emplace_back(added));
  size_ += added.size() - removed;
  // Then the searches since the last join have cost as much as this one.
  if (pieces_.size() * pieces_.size() > size_ / 4) reset(join());
  return true;
}

size_t SplicedText::cut_at(size_t offset) {
  size_t place = 0;
  while (offset > 0 && offset >= pieces_[place].size()) offset -= pieces_[place++].size();
  if (offset == 0) return place;
  const std::string_view whole = pieces_[place];
  pieces_[place] = whole.substr(0, offset);
  pieces_.insert(pieces_.begin() + static_cast<ptrdiff_t>(place + 1), whole.substr(offset));
  return place + 1;
}

}  // namespace flux::kv
