#include "types/list.h"

#include "base/text.h"

namespace flux::types {

Span List::end(Side side, uint64_t count) const {
  return Span{0, size()}.limit(side == Side::kLeft ? Direction::kForward : Direction::kBackward, 0, count);
}

void List::note_at(api::HashEdit::Kind kind, uint64_t position, std::string_view value) {
  if (is_heard()) note(kind, std::to_string(position), value);
}

void List::insert(uint64_t position, std::string_view element) {
  tree_.insert(position, element);
  note_at(api::HashEdit::Kind::kInsert, position, element);
}

void List::set(uint64_t position, std::string_view element) {
  tree_.erase({position, 1});
  tree_.insert(position, element);
  note_at(api::HashEdit::Kind::kSet, position, element);
}

void List::erase(uint64_t position) {
  if (is_heard()) note_at(api::HashEdit::Kind::kDelete, position, tree_.at(position));
  tree_.erase({position, 1});
}

void List::pop(Side side, uint64_t count, absl::FunctionRef<void(std::string_view)> take) {
  const Span span = end(side, count);
  const bool is_left = side == Side::kLeft;
  uint64_t left = size();
  for (const std::string_view element : walk(span, is_left ? Direction::kForward : Direction::kBackward)) {
    take(element);
    note_at(api::HashEdit::Kind::kDelete, is_left ? 0 : --left, element);
  }
  tree_.erase(span);
}

void List::trim(Span span) {
  if (span.count == 0) return;
  tree_.erase(span);
  note_at(api::HashEdit::Kind::kDeleteRange, span.first, std::to_string(span.count));
}

std::string List::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  auto position = static_cast<uint64_t>(parse_integer(cursor).value_or(0));
  for (const std::string_view element : walk({position, size()})) {
    if (!contents.empty() && contents.size() + element.size() > bytes) return std::to_string(position);
    Encoder(contents).bytes(element);
    ++position;
  }
  return {};
}

void List::import_piece(std::string_view contents) {
  for (const std::string_view element : read_piece(contents, 1)) push(Side::kRight, element);
}

std::optional<Record> List::finish() {
  const uint64_t count = size();
  // A page is packed when it is split. So the pages at the ends, which change with each command, stay unpacked.
  pages.flush(pages.has_added() ? Page::Items::kNumbers : Page::Items::kAny);
  if (count == 0) return std::nullopt;
  // A short list stays packed while it only grows. A queue would unpack and pack all its items for each command.
  const bool has_only_grown = !pages.had_plain_root() && count > stored_count();
  return make_record(kType, count, {}, has_only_grown ? Page::Items::kNumbers : Page::Items::kAny);
}

}  // namespace flux::types
