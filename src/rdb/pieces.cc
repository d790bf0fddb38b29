#include "rdb/pieces.h"

#include <algorithm>

#include "api/elements.h"
#include "base/codec.h"

namespace flux::rdb {

void PieceMaker::add(std::string_view element) {
  element_bytes_max_ = std::max(element_bytes_max_, element.size());
  make_room(element.size());
  if (limits_.has_contents) Encoder(contents_).bytes(element);
}

void PieceMaker::add(std::string_view name, std::string_view value, uint64_t deadline) {
  const bool is_field = type_ == api::ValueType::kHash;
  element_bytes_max_ = std::max(element_bytes_max_, is_field ? value.size() : name.size());
  make_room(name.size() + value.size());
  if (is_field) name_bytes_max_ = std::max(name_bytes_max_, name.size());
  if (!limits_.has_contents) return;
  Encoder(contents_).bytes(name);
  Encoder(contents_).bytes(value);
  if (is_field) Encoder(deadlines_).varint(deadline);
}

void PieceMaker::finish() {
  if (elements_ > 0) pass(true);
}

void PieceMaker::pass_string(std::string_view text, bool is_document) {
  element_bytes_max_ = text.size();
  do {
    const std::string_view piece = text.substr(0, limits_.bytes);
    text.remove_prefix(piece.size());
    is_stopped_ = !visit_(
        {.type = api::ValueType::kString, .contents = piece, .is_last = text.empty(), .is_document = is_document});
  } while (!text.empty() && !is_stopped_);
}

void PieceMaker::make_room(size_t bytes) {
  constexpr size_t kUsualBytes = 500;
  const bool is_full = elements_ >= limits_.elements || contents_.size() + dropped_bytes_ + bytes > limits_.bytes;
  if (elements_ > 0 && is_full) pass(false);
  if (elements_ == 0 && limits_.has_contents) contents_.reserve(kUsualBytes);
  if (!limits_.has_contents) dropped_bytes_ += bytes;
  ++elements_;
}

void PieceMaker::pass(bool is_last) {
  if (deadlines_.find_first_not_of('\0') != std::string::npos) Encoder(contents_).bytes(deadlines_);
  is_stopped_ = is_stopped_ || !visit_({.type = type_, .contents = contents_, .is_last = is_last});
  contents_.clear();
  deadlines_.clear();
  elements_ = dropped_bytes_ = 0;
}

Status for_each_contents(const Value& value, absl::FunctionRef<Status(std::string_view)> visit) {
  Status status;
  FLUX_RETURN_IF_ERROR(value.for_each_piece([&](const Piece& piece) { return (status = visit(piece.contents)).ok(); }));
  return status;
}

Status for_each_field(std::string_view contents, FieldVisitor visit) {
  FLUX_TRY(const api::Strings strings, api::read_strings(contents));
  const bool has_deadlines = strings.size() % 2 != 0;
  Decoder deadlines(has_deadlines ? strings.back() : std::string_view());
  for (size_t i = 0; i + 1 < strings.size(); i += 2) {
    visit(strings[i], strings[i + 1], has_deadlines ? deadlines.varint() : 0);
  }
  return deadlines.finish("the deadlines of a hash");
}

}  // namespace flux::rdb
