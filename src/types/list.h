// A list: a tree by position. Its contents are its elements, in order.
#pragma once

#include "types/tree.h"
#include "types/value.h"

namespace flux::types {

enum class Side : uint8_t { kLeft = 1, kRight = 2 };
constexpr Side last_of(Side) { return Side::kRight; }

class List final : public Collection {
 public:
  static constexpr api::ValueType kType = api::ValueType::kList;
  List(Context& context, std::string_view encoded_key, const Record* record)
      : Collection(context, encoded_key, record) {}

  uint64_t size() const { return tree_.size(); }
  Tree::Walk walk(Span span, Direction direction = Direction::kForward) const { return tree_.walk(span, direction); }
  // The first or last `count` elements, as far as there are so many.
  Span end(Side side, uint64_t count) const;

  // REQUIRES: the positions are within the list; insert() may also name its end.
  void insert(uint64_t position, std::string_view element);
  void push(Side side, std::string_view element) { insert(side == Side::kLeft ? 0 : size(), element); }
  void set(uint64_t position, std::string_view element);
  // A feed gets the element.
  void erase(uint64_t position);
  // Passes up to `count` elements to `take`, and erases them.
  void pop(Side side, uint64_t count, absl::FunctionRef<void(std::string_view)> take);
  // A feed gets only the span.
  void trim(Span span);

  std::string_view encoding() const override { return "quicklist"; }
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  void note_at(api::HashEdit::Kind kind, uint64_t position, std::string_view value);

  Tree tree_{pages, {.is_sorted = false}};
};

}  // namespace flux::types
