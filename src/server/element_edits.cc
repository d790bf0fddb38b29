#include "server/element_edits.h"

#include <utility>

#include "api/limits.h"
#include "base/text.h"

namespace flux::server {
namespace {

ElementEdit list_edit_of(const api::HashEdit& edit) {
  using enum api::HashEdit::Kind;
  const auto number = [](std::string_view text) { return static_cast<uint64_t>(parse_integer(text).value_or(0)); };
  if (edit.kind == kDeleteRange) return {.op = "trim", .index = number(edit.name), .count = number(edit.value)};
  const std::string_view op = edit.kind == kInsert ? "insert" : edit.kind == kSet ? "set" : "remove";
  return {.op = op, .index = number(edit.name), .value = edit.value};
}

}  // namespace

api::HashChange edits_of(const api::Change& change) {
  if (change.kind != api::ChangeKind::kRead || change.edits.size() <= api::kHashEditsBytesMax) {
    return api::read_hash_change(change.edits);
  }
  const Result<api::HashEdit> only = read_fields<api::HashEdit>(change.edits, "an element");
  return only.ok() ? api::HashChange{.edits = {*only}} : api::HashChange{.is_unlisted = true};
}

ElementEdit element_edit_of(api::ValueType type, const api::HashEdit& edit) {
  if (type == api::ValueType::kList) return list_edit_of(edit);
  const bool adds = edit.kind == api::HashEdit::Kind::kSet;
  ElementEdit element{.op = adds ? "add" : edit.kind == api::HashEdit::Kind::kDelete ? "remove" : "trim"};
  (type == api::ValueType::kStream ? element.id : element.member) = edit.name;
  if (adds && type == api::ValueType::kSortedSet) element.score = edit.value;
  if (adds && type == api::ValueType::kStream) {
    if (Result<api::Strings> pairs = api::read_strings(edit.value); pairs.ok())
      element.pairs = std::move(pairs).value();
  }
  return element;
}

}  // namespace flux::server
