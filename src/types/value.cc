#include "types/value.h"

#include <fmt/core.h>

#include "api/memory_usage.h"

namespace flux::types {

Value::Value(Context& context, const Record* record) : context_(&context), is_heard_(context.store.is_heard()) {
  if (record == nullptr) note(api::HashEdit::Kind::kClear, {});
}

void Value::enter(Context& context) {
  context_ = &context;
  is_heard_ = context.store.is_heard();
  edits_.clear();
}

std::string_view Value::edits() const {
  return edits_.size() <= api::kHashEditsBytesMax ? std::string_view(edits_) : api::unlisted_edits();
}

api::Strings Value::read_piece(std::string_view contents, size_t each) {
  api::Strings strings = context_->take(api::read_strings(contents, each * api::kElementsPerCommandMax));
  if (strings.size() % each == 0) return strings;
  context_->fail(invalid_argument("the contents of a value are malformed"));
  return {};
}

Collection::Collection(Context& context, std::string_view encoded_key, const Record* record)
    : Value(context, record), pages(context, encoded_key) {
  if (record == nullptr) return;
  const CollectionHead head = context.take(read_head(*record));
  stored_count_ = head.count;
  stored_state_ = pages.load(*record, head);
}

void Collection::resume(Context& context, std::string_view encoded_key) {
  enter(context);
  pages.resume(context, encoded_key);
  head_.clear();
}

Record Collection::make_record(api::ValueType type, uint64_t count, std::string_view state, Page::Items items) {
  const bool is_spread = pages.has_parts();
  append_head(head_,
              {.count = count, .bytes = pages.bytes(), .body = is_spread ? pages.generation() : std::string_view()});
  pages.append_to_head(head_, state, items);
  return {.value = head_, .type = type, .is_spread = is_spread};
}

Result<std::string> contents_of(Context& context, Value& value, size_t bytes_max) {
  std::string contents;
  const bool is_whole = value.export_piece({}, bytes_max, contents).empty();
  FLUX_RETURN_IF_ERROR(context.failure);
  if (is_whole && contents.size() <= bytes_max) return contents;
  return Status(ErrorCode::kTooLarge,
                fmt::format("the value has more than {} MiB; read it in parts", bytes_max / 1_MiB));
}

uint64_t memory_of(std::string_view encoded_key, const Record& record) {
  const uint64_t own = api::kRecordOverheadBytes + encoded_key.size();
  const Result<CollectionHead> head = record.is_spread ? read_head(record) : CollectionHead();
  if (!head.ok() || !record.is_spread) return own + record.value.size();
  const uint64_t parts = Pages::summary_of(record).parts + (record.type == api::ValueType::kHash ? head->count : 0);
  return own + record.value.size() + head->bytes + parts * api::kRecordOverheadBytes;
}

}  // namespace flux::types
