#include "types/byte_string.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "types/json_parts.h"

namespace flux::types {
namespace {

constexpr char kStringPartTag = 's';
// Redis calls strings up to this size "embstr".
constexpr size_t kEmbeddedBytesMax = 44;
// A document is spread above the first size, and packed again at the second.
constexpr size_t kPackedDocumentBytesMax = 2 * json::kLeafBytes;
constexpr size_t kShrunkDocumentBytes = json::kLeafBytes;

Status check_readable(uint64_t size, const api::SizeLimits& limits) {
  if (size <= limits.read_string_bytes) return {};
  return {ErrorCode::kTooLarge,
          fmt::format("the string has more than {} MiB; read it with GETRANGE", limits.read_string_bytes / 1_MiB)};
}

std::string_view without_last_zeros(std::string_view bytes) {
  return bytes.substr(0, bytes.find_last_not_of('\0') + 1);
}

bool has_room_for_parts(std::string_view encoded_key) { return home_of(encoded_key).size() <= kHomeAndNameBytesMax; }

bool overwrite(std::string& bytes, const api::HashEdit& edit) {
  const int64_t offset = parse_integer(edit.name).value_or(-1);
  if (offset < 0 || static_cast<uint64_t>(offset) + edit.value.size() > api::kValueBytesMax) return false;
  bytes.resize(std::max(bytes.size(), static_cast<size_t>(offset) + edit.value.size()));
  bytes.replace(static_cast<size_t>(offset), edit.value.size(), edit.value);
  return true;
}

bool overwrite_all(std::string& bytes, std::string_view edits, api::HashEdit::Kind kind, bool is_backwards) {
  api::HashChange change = api::read_hash_change(edits);
  if (is_backwards) std::ranges::reverse(change.edits);
  const auto applies = [&](const api::HashEdit& edit) { return edit.kind != kind || overwrite(bytes, edit); };
  return edits.empty() || (!change.is_unlisted && std::ranges::all_of(change.edits, applies));
}

}  // namespace

bool has_splices(std::string_view edits) {
  return edits.starts_with(static_cast<char>(api::HashEdit::Kind::kDeleteRange));
}

std::optional<std::vector<Splice>> read_splices(std::string_view edits) {
  using enum api::HashEdit::Kind;
  const api::HashChange change = api::read_hash_change(edits);
  if (change.is_unlisted || change.edits.size() % 2 != 0) return std::nullopt;
  std::vector<Splice> splices;
  for (size_t i = 0; i < change.edits.size(); i += 2) {
    const api::HashEdit &removal = change.edits[i], &addition = change.edits[i + 1];
    const int64_t offset = parse_integer(removal.name).value_or(-1);
    if (removal.kind != kDeleteRange || addition.kind != kInsert || offset < 0) return std::nullopt;
    splices.push_back({static_cast<size_t>(offset), std::string(removal.value), std::string(addition.value)});
  }
  return splices;
}

bool redo_edits(std::string_view edits, std::string& bytes) {
  return overwrite_all(bytes, edits, api::HashEdit::Kind::kSet, false);
}

bool undo_edits(std::string_view edits, std::string& bytes) {
  return overwrite_all(bytes, edits, api::HashEdit::Kind::kDelete, true);
}

void grow_with_zeros(Context& context, std::string& bytes, size_t size) {
  constexpr size_t kPieceBytes = 256_KiB;
  if (size > bytes.capacity()) bytes.reserve(size);
  while (bytes.size() < size && context.ok()) {
    const size_t more = std::min(size - bytes.size(), kPieceBytes);
    bytes.append(more, '\0');
    context.count(more / WorkMeter::kStepBytes);
  }
}

String::String(Context& context, std::string_view encoded_key, const Record* record)
    : Value(context, record), key_(encoded_key), exists_(record != nullptr) {
  if (record == nullptr) return;
  if (!record->is_spread) {
    packed_ = record->value;
    size_ = packed_.size();
    is_document_ = record->is_document && size_ > 0;  // a transaction leaves out the values that it replaces
    return;
  }
  if (record->is_document) {
    is_spread_ = is_document_ = true;
    document_parts_ = std::make_unique<json::Parts>(context, encoded_key, *record);
    size_ = document_parts_->root().bytes;
    return;
  }
  const CollectionHead head = context.take(read_head(*record));
  is_spread_ = true;
  size_ = std::min<uint64_t>(head.count, api::kStringBytesMax);
  stored_bytes_ = head.bytes;
  generation_ = head.body;
}

String::~String() = default;

void String::detach() {
  if (packed_.data() != own_.data()) packed_ = own_.assign(packed_);
}

std::string_view String::whole() {
  if (!is_spread_) return packed_;
  context().fail(check_readable(size_, context().limits()));
  return own_ = context().ok() ? read(0, size_) : std::string();
}

std::string String::read(uint64_t offset, uint64_t count) const {
  if (offset >= size_) return {};
  if (!is_spread_) return std::string(packed_.substr(offset, count));
  std::string bytes;
  grow_with_zeros(context(), bytes, std::min(count, size_ - offset));
  if (!context().ok()) return {};
  visit(offset, offset + bytes.size(), [&](uint64_t at, std::string_view stretch) {
    const uint64_t first = std::max(at, offset), end = std::min(at + stretch.size(), offset + bytes.size());
    if (first < end) stretch.copy(&bytes[first - offset], end - first, first - at);
    return true;
  });
  return bytes;
}

void String::visit(uint64_t first, uint64_t end, Visitor take) const {
  if (!is_spread_) return void(take(0, packed_));
  if (document_parts_ != nullptr) return void(document_parts_->visit(document_parts_->root(), first, end, take));
  uint64_t next = first / kPartBytes;
  const uint64_t last = (std::min(end, size_) + kPartBytes - 1) / kPartBytes;
  for (auto part = changed_.lower_bound(next); part != changed_.end() && part->first < last; ++part) {
    if (!visit_stored(next, part->first, take) || !take(part->first * kPartBytes, part->second.bytes)) return;
    next = part->first + 1;
  }
  visit_stored(next, last, take);
}

bool String::visit_stored(uint64_t first, uint64_t end, Visitor take) const {
  if (first >= end || generation_.empty() || !context().ok()) return true;
  if (first + 1 == end) {
    std::string part;
    return !context().take(context().store.get_part(part_key(first), part)) || take(first * kPartBytes, part);
  }
  bool goes_on = true;
  context().fail(
      context().store.walk_parts(part_key(first), part_key(end), [&](std::string_view key, std::string_view part) {
        const uint64_t number = __builtin_bswap32(get_fixed_at<uint32_t>(key.data() + key.size() - sizeof(uint32_t)));
        return goes_on = take(number * kPartBytes, part);
      }));
  return goes_on;
}

std::string String::part_key(uint64_t number) const {
  std::string key = home_of(key_) + generation_ + kStringPartTag;
  Encoder(key).u32(__builtin_bswap32(static_cast<uint32_t>(number)));
  return key;
}

void String::write(uint64_t offset, std::string_view bytes) {
  if (offset > api::kStringBytesMax || offset + bytes.size() > api::kStringBytesMax) {
    return context().fail({ErrorCode::kTooLarge, "string exceeds maximum allowed size (proto-max-bulk-len)"});
  }
  if (document_parts_ != nullptr) assign(read(0, size_));
  is_document_ = false;
  // No edits are listed for the larger string, so its old parts must stay as they are.
  if (lists_edits() && offset + bytes.size() > api::kValueBytesMax) assign(read(0, size_));
  if (lists_edits() && is_heard()) {
    note(api::HashEdit::Kind::kDelete, std::to_string(offset), read(offset, bytes.size()));
    note(api::HashEdit::Kind::kSet, std::to_string(offset), bytes);
  }
  size_ = std::max(size_, offset + bytes.size());
  const bool is_large = !is_spread_ && size_ > context().packed_string_bytes_max;
  if (is_large && (size_ > api::kValueBytesMax || has_room_for_parts(key_))) spread();
  if (is_spread_) return write_parts(offset, bytes);
  detach();
  if (own_.size() < size_) own_.resize(size_);
  packed_ = own_.replace(offset, bytes.size(), bytes);
}

bool String::lists_edits() const {
  return context().lists_string_edits && !generation_.empty() && size_ <= api::kValueBytesMax;
}

void String::spread() {
  if (!has_room_for_parts(key_)) context().fail({ErrorCode::kTooLarge, "the key is too long for a large string"});
  is_spread_ = true;
  write_parts(0, std::exchange(packed_, {}));
}

void String::write_parts(uint64_t offset, std::string_view bytes) {
  while (!bytes.empty() && context().ok()) {
    const uint64_t number = offset / kPartBytes, at = offset % kPartBytes;
    const std::string_view piece = bytes.substr(0, kPartBytes - at);
    context().count(1 + piece.size() / WorkMeter::kStepBytes);
    const auto [place, is_new] = changed_.try_emplace(number);
    Part& part = place->second;
    if (is_new && !generation_.empty()) {
      context().take(context().store.get_part(part_key(number), part.bytes));
      part.stored_bytes = part.bytes.size();
    }
    if (part.bytes.size() > at || !without_last_zeros(piece).empty()) {
      part.bytes.resize(std::max<size_t>(part.bytes.size(), at + piece.size()));
      part.bytes.replace(at, piece.size(), piece);
    }
    offset += piece.size();
    bytes.remove_prefix(piece.size());
  }
  if (changed_.size() > api::kEntryWrittenBytesMax / kPartBytes) {
    context().fail(
        {ErrorCode::kTooLarge, fmt::format("a command stores at most {} MiB", api::kEntryWrittenBytesMax / 1_MiB)});
  }
}

void String::assign(std::string bytes) {
  packed_ = own_ = std::move(bytes);
  size_ = packed_.size();
  is_spread_ = false;
  generation_.clear();
  stored_bytes_ = 0;
  changed_.clear();
  is_document_ = false;
  document_parts_.reset();
}

void String::assign_document(std::string text) {
  assign(std::move(text));
  is_document_ = context().store.cluster_version() >= kVersion4;
}

void String::try_as_document() {
  if (size_ > api::kValueBytesMax || context().store.cluster_version() < kVersion4) return;
  std::string text = read(0, size_);
  context().count(size_ / WorkMeter::kStepBytes);
  const Result<std::string_view> value = json::check(text);
  if (value.ok() && value->size() == size_) assign_document(std::move(text));
}

void String::note_splices(std::span<const Splice> splices) {
  size_ = document_parts_->root().bytes;
  list_edits();
  const Splice none;  // without any edit, a feed would take them for unknown
  for (const Splice& splice : splices.empty() ? std::span(&none, 1) : splices) {
    note(api::HashEdit::Kind::kDeleteRange, std::to_string(splice.offset), splice.removed);
    note(api::HashEdit::Kind::kInsert, std::to_string(splice.offset), splice.added);
  }
}

std::optional<Record> String::finish_document() {
  if (document_parts_ != nullptr && (size_ <= kShrunkDocumentBytes || edits() == api::unlisted_edits())) {
    assign(read(0, size_));
    is_document_ = true;
  }
  if (document_parts_ == nullptr && size_ > kPackedDocumentBytesMax && has_room_for_parts(key_)) {
    const json::Outline outline = json::outline_value(packed_, context());
    if (!outline.below.empty()) document_parts_ = std::make_unique<json::Parts>(context(), key_, outline);
  }
  if (document_parts_ == nullptr) return Record{.value = packed_, .is_document = true};
  packed_ = {};
  own_ = std::string();
  document_parts_->finish(own_);
  return Record{.value = own_, .is_spread = true, .is_document = true};
}

std::string_view String::encoding() const {
  return size_ > kEmbeddedBytesMax ? "raw" : parse_integer(packed_) ? "int" : "embstr";
}

std::string String::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  const uint64_t offset = std::min(static_cast<uint64_t>(parse_integer(cursor).value_or(0)), size_);
  contents += read(offset, bytes);
  return bytes < size_ - offset ? std::to_string(offset + bytes) : std::string();
}

std::optional<Record> String::finish() {
  if (is_document_) return finish_document();
  if (lists_edits() && edits().empty()) write(0, {});  // without any, a feed would take them for unknown
  const bool has_lost_edits = lists_edits() && edits() == api::unlisted_edits();
  if (is_spread_ && (size_ <= context().packed_string_bytes_max || has_lost_edits)) assign(read(0, size_));
  if (!is_spread_) return Record{.value = packed_};
  if (!context().ok()) return std::nullopt;
  if (generation_.empty()) generation_ = context().store.new_generation();
  for (auto& [number, changed] : std::exchange(changed_, {})) {
    const Part part = std::move(changed);  // so that its memory goes at once
    const std::string_view bytes = without_last_zeros(part.bytes);
    stored_bytes_ += bytes.size() - part.stored_bytes;
    context().work_bytes += kPartBytes;
    if (!bytes.empty()) context().store.put_page(key_, part_key(number), bytes);
    if (bytes.empty() && part.stored_bytes > 0) context().store.erase_part(key_, part_key(number));
  }
  own_.clear();
  append_head(own_, {.count = size_, .bytes = stored_bytes_, .body = generation_});
  return Record{.value = own_, .is_spread = true};
}

Result<std::string_view> whole_string(Store& store, std::string_view encoded_key, const Record& record,
                                      std::string& buffer) {
  if (!record.is_spread) return record.value;
  Context context{.store = store, .now = {}};
  const String string(context, encoded_key, &record);
  FLUX_RETURN_IF_ERROR(check_readable(string.size(), store.limits()));
  std::string bytes = string.read(0, string.size());
  FLUX_RETURN_IF_ERROR(context.failure);
  buffer = std::move(bytes);
  return std::string_view(buffer);
}

uint64_t size_of_string(const Record& record) {
  if (!record.is_spread) return record.value.size();
  const Result<CollectionHead> head = read_head(record);
  return head.ok() ? head->count : 0;
}

uint64_t omitted_bytes_of(const Record& record) {
  const uint64_t size = record.is_string() && record.is_spread ? size_of_string(record) : 0;
  return size > api::kValueBytesMax ? size : 0;
}

}  // namespace flux::types
