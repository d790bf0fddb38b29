#include "types/hash.h"

#include <fmt/core.h>

#include <algorithm>
#include <vector>

#include "base/crc32c.h"
#include "base/text.h"

namespace flux::types {
namespace {

constexpr char kFieldTag = 'f';
constexpr char kSegmentTag = 'g';
constexpr uint8_t kHasDeadlineFlag = 1;
constexpr uint8_t kHasSegmentsFlag = 2;
constexpr size_t kHeadNumbersBytes = 8;  // of a packed hash

uint32_t place_of_field(std::string_view name) { return crc32c(name); }

std::string key_at_place(std::string key, uint32_t place, std::string_view name, char tag = kFieldTag) {
  key.push_back(tag);
  Encoder(key).u32(__builtin_bswap32(place));
  key.append(name);
  return key;
}

std::string deadline_element(WallMillis deadline, std::string_view name) {
  std::string element;
  Encoder(element).u64(__builtin_bswap64(deadline.value()));
  return element.append(name);
}

WallMillis deadline_of_element(std::string_view element) {
  return WallMillis(__builtin_bswap64(Decoder(element).u64()));
}

}  // namespace

Result<StoredField> read_field(std::string_view part) {
  if (part.starts_with('\0')) return StoredField{.value = part.substr(1)};
  Decoder decoder(part);
  const uint8_t flags = decoder.u8();
  const WallMillis deadline = (flags & kHasDeadlineFlag) != 0 ? WallMillis(decoder.u64()) : kNever;
  const StoredField field = (flags & kHasSegmentsFlag) != 0 ? StoredField{{}, deadline, decoder.u32()}
                                                            : StoredField{decoder.raw(decoder.remaining()), deadline};
  if (decoder.done() && flags <= (kHasDeadlineFlag | kHasSegmentsFlag) && field.bytes <= api::kStringBytesMax)
    return field;
  return Status(ErrorCode::kUnsupported, "a field of a hash has flags that this version does not know");
}

Hash::Hash(Context& context, std::string_view encoded_key, const Record* record)
    : Value(context, record), key_(encoded_key) {
  if (record == nullptr) return;
  const CollectionHead stored = context.take(read_head(*record));
  count_ = stored.count;
  bytes_ = stored.bytes;
  if (record->is_spread) generation_ = stored.body;
  if (!record->is_spread) stored_ = stored.body;
  if (stored.rest.empty()) return;
  deadlines();
  deadlines_->pages.load(*record, stored);
}

Tree& Hash::deadlines() {
  if (deadlines_ == nullptr) {
    deadlines_ = std::make_unique<Deadlines>(context(), key_);
    deadlines_->pages.share(generation_);
  }
  return deadlines_->tree;
}

uint64_t Hash::count_expired() const {
  return deadlines_ == nullptr ? 0 : deadlines_->tree.rank(deadline_element(context().now + 1, {}));
}

std::optional<Record> Hash::finish() {
  Record record{.type = kType, .is_spread = is_spread()};
  const uint64_t mortal = deadlines_ != nullptr ? deadlines().size() : 0;
  if (mortal > 0) record.first_field_deadline = deadline_of_element(deadlines().at(0));
  if (mortal > 0 && mortal == count_) record.last_field_deadline = deadline_of_element(deadlines().at(mortal - 1));
  if (deadlines_ != nullptr) deadlines_->pages.flush();
  if (count_ == 0) return std::nullopt;
  const std::string_view body = is_spread() ? generation_ : packed();
  head_.reserve(body.size() + kHeadNumbersBytes);
  append_head(head_, {.count = count_, .bytes = bytes_, .body = body});
  if (mortal > 0) deadlines_->pages.append_to_head(head_, {});
  record.value = head_;
  return record;
}

Result<Hash::PackedField> Hash::find_packed(std::string_view name) const {
  const std::string_view fields = packed();
  context().count(1 + fields.size() / WorkMeter::kStepBytes);
  for (Decoder decoder(fields); decoder.remaining() > 0;) {
    const size_t left = decoder.remaining();
    const bool is_wanted = decoder.bytes() == name;
    const std::string_view value = decoder.bytes();
    if (!decoder.ok()) return decoder.finish("a hash");
    if (is_wanted)
      return PackedField{.offset = fields.size() - left, .size = left - decoder.remaining(), .value = value};
  }
  return PackedField{.offset = fields.size()};
}

// The words are those that Redis has for such fields.
std::string_view Hash::encoding() const {
  if (is_spread()) return "hashtable";
  for (Decoder decoder(packed()); decoder.ok() && decoder.remaining() > 0;) {
    if (decoder.bytes().size() > kPackedTextBytesMax) return "hashtable";
  }
  return "listpack";
}

void Hash::replace_packed(const PackedField& field, std::span<const std::string_view> pair) {
  const std::string bytes = api::write_strings(pair);
  if (!changed_) changed_ = stored_;
  changed_->replace(field.offset, field.size, bytes);
}

std::string Hash::part_key(uint32_t place, std::string_view name) const {
  return key_at_place(home_of(key_) + generation_, place, name);
}

std::string field_key(std::string parts_prefix, std::string_view name) {
  return key_at_place(std::move(parts_prefix), place_of_field(name), name);
}

std::string Hash::segment_key(std::string_view name, size_t number) const {
  std::string key = key_at_place(home_of(key_) + generation_, place_of_field(name), name, kSegmentTag);
  Encoder(key).u16(__builtin_bswap16(static_cast<uint16_t>(number)));
  return key;
}

Result<Hash::Field> Hash::join(std::string_view name, const StoredField& field, std::string& buffer) const {
  if (field.segments() == 0) return Field{field.value, field.deadline};
  buffer.clear();
  buffer.reserve(field.bytes);
  std::string segment;
  for (size_t number = 0; number < field.segments(); ++number) {
    FLUX_TRY(const bool exists, context().store.get_part(segment_key(name, number), segment));
    if (exists) buffer += segment;
  }
  if (buffer.size() != field.bytes) return Status(ErrorCode::kCorruption, "a field of a hash lacks some of its value");
  return Field{buffer, field.deadline};
}

Result<std::optional<StoredField>> Hash::find_stored(std::string_view name) const {
  if (!is_spread()) {
    FLUX_TRY(const PackedField field, find_packed(name));
    return field.size > 0 ? std::optional(StoredField{.value = field.value}) : std::nullopt;
  }
  FLUX_TRY(const bool exists, context().store.get_part(part_key(place_of_field(name), name), part_));
  if (!exists) return std::optional<StoredField>();
  FLUX_TRY(const StoredField field, read_field(part_));
  return std::optional(field);
}

Result<std::optional<StoredField>> Hash::look_at(std::string_view name) const {
  FLUX_TRY(const std::optional<StoredField> field, find_stored(name));
  return field && field->deadline > context().now ? field : std::nullopt;
}

Result<std::optional<Hash::Field>> Hash::find(std::string_view name) const {
  FLUX_TRY(const std::optional<StoredField> stored, look_at(name));
  if (!stored) return std::optional<Field>();
  FLUX_TRY(const Field field, join(name, *stored, part_));
  return std::optional(field);
}

Result<std::optional<std::string_view>> Hash::get(std::string_view name) const {
  FLUX_TRY(const std::optional<Field> field, find(name));
  return field ? std::optional(field->value) : std::nullopt;
}

Status Hash::walk(uint32_t from, Visitor visit, bool needs_values) const {
  return walk_fields(
      from, [&](uint32_t place, std::string_view name, Field field) { return visit(place, name, field.value); },
      needs_values);
}

Status Hash::walk_fields(uint32_t from, absl::FunctionRef<bool(uint32_t, std::string_view, Field)> visit,
                         bool needs_values) const {
  for (Decoder decoder(from == 0 ? packed() : std::string_view()); decoder.remaining() > 0;) {
    const std::string_view name = decoder.bytes();
    const std::string_view value = decoder.bytes();
    if (!decoder.ok()) return decoder.finish("a hash");
    if (!visit(0, name, {.value = value})) break;
  }
  if (!is_spread()) return {};
  const std::string prefix = home_of(key_) + generation_ + kFieldTag;
  Status status;
  const auto take_part = [&](std::string_view key, std::string_view part) {
    const Result<StoredField> stored = read_field(part);
    if (!stored.ok()) return status = stored.status(), false;
    if (stored->deadline <= context().now) return true;
    Decoder decoder(key.substr(prefix.size()));
    const uint32_t place = __builtin_bswap32(decoder.u32());
    const std::string_view name = decoder.raw(decoder.remaining());
    if (stored->segments() == 0 || !needs_values) return visit(place, name, {stored->value, stored->deadline});
    std::string joined;
    const Result<Field> field = join(name, *stored, joined);
    return field.ok() ? visit(place, name, *field) : (status = field.status(), false);
  };
  FLUX_RETURN_IF_ERROR(context().store.walk_parts(part_key(from, {}), api::after_prefix(prefix), take_part));
  return status;
}

// A piece ends only between places, because the cursor cannot tell the fields of one place apart.
std::string Hash::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  std::string next;
  uint32_t last = 0;
  uint64_t fields = 0;
  std::string times;
  const auto take_field = [&](uint32_t place, std::string_view name, Field field) {
    const bool is_full = contents.size() + name.size() + field.value.size() > bytes || fields >= bytes / 8;
    if (fields > 0 && place != last && is_full) return next = std::to_string(place), false;
    ++fields;
    last = place;
    Encoder(contents).bytes(name);
    Encoder(contents).bytes(field.value);
    Encoder(times).varint(field.deadline != kNever ? field.deadline.value() : 0);
    return true;
  };
  context().fail(walk_fields(static_cast<uint32_t>(parse_integer(cursor).value_or(0)), take_field));
  if (times.find_first_not_of('\0') != std::string::npos) Encoder(contents).bytes(times);
  return next;
}

void Hash::import_piece(std::string_view contents) {
  const api::Strings strings = context().take(api::read_strings(contents, 2 * context().limits().fields + 1));
  const std::span<const std::string_view> pairs = std::span(strings).first(strings.size() / 2 * 2);
  std::vector<WallMillis> times(pairs.size() / 2, kNever);
  if (pairs.size() < strings.size()) {
    Decoder decoder(strings.back());
    for (WallMillis& time : times) {
      if (const uint64_t millis = decoder.varint(); millis != 0)
        time = WallMillis(std::min<uint64_t>(millis, INT64_MAX));
    }
    if (!decoder.done()) context().fail(invalid_argument("a hash needs pairs of names and values"));
  }
  // A later piece is empty if its fields have expired.
  if (!contents.empty() || count_ == 0) context().fail(check_pairs(pairs));
  for (size_t i = 0; i < times.size() && context().ok(); ++i)
    context().take(set(pairs[2 * i], pairs[2 * i + 1], times[i]));
}

Result<std::string> Hash::list(Listed listed, size_t bytes_max) const {
  // A packed hash is stored as such a list.
  if (listed == Listed::kPairs && !is_spread() && packed().size() <= bytes_max) return std::string(packed());
  std::string out;
  if (listed != Listed::kNames) out.reserve(std::min<uint64_t>(bytes_ + 3 * count_, 64_KiB));
  const auto add = [&](uint32_t, std::string_view name, std::string_view value) {
    if (listed != Listed::kValues) Encoder(out).bytes(name);
    if (listed != Listed::kNames) Encoder(out).bytes(value);
    return out.size() <= bytes_max;
  };
  FLUX_RETURN_IF_ERROR(walk(0, add, listed != Listed::kNames));
  if (out.size() <= bytes_max) return out;
  return Status(ErrorCode::kTooLarge,
                fmt::format("the hash has more than {} MiB; read it with HSCAN", bytes_max / 1_MiB));
}

Status Hash::check(std::string_view name, std::string_view value) const {
  // The field may spread the hash, so the packed names must fit into part keys, too.
  if (home_of(key_).size() + std::max(name.size(), kPackedTextBytesMax) > kHomeAndNameBytesMax ||
      name.size() > api::kKeyBytesMax) {
    return {ErrorCode::kTooLarge,
            fmt::format("the name of a field is over the limit of {} bytes, which in a range keyspace includes the key",
                        api::kKeyBytesMax)};
  }
  return check_string_size(value.size(), context().limits().element_bytes);
}

Result<bool> Hash::set(std::string_view name, std::string_view value, WallMillis deadline) {
  PackedField field;
  std::optional<StoredField> old;
  if (is_spread()) {
    FLUX_TRY(old, find_stored(name));
  } else {
    FLUX_TRY(field, find_packed(name));
    if (field.size > 0) old = StoredField{.value = field.value};
  }
  count_ += old ? 0U : 1U;
  bytes_ = (old ? bytes_ - old->bytes : bytes_ + name.size()) + value.size();
  const bool is_short = value.size() <= kPackedTextBytesMax;
  const bool is_small = context().store.cluster_version() >= kVersion4
                            ? count_ <= kPackedFieldsMax && (is_short || bytes_ <= kBytesWithLongValuesMax)
                            : count_ <= kPackedFieldsMaxOfVersion3 && is_short && bytes_ <= kPackedBytesMaxOfVersion3;
  const bool fits_head = is_small && name.size() <= kPackedTextBytesMax && deadline == kNever;
  if (!is_spread() && !fits_head) FLUX_RETURN_IF_ERROR(spread());
  if (is_spread()) {
    if (old) erase_segments(name, *old);
    put_part(name, {value, deadline});
  } else {
    const std::string_view pair[] = {name, value};
    replace_packed(field, pair);
  }
  if (const WallMillis before = old ? old->deadline : kNever; before != deadline) {
    if (before != kNever) deadlines().remove(deadline_element(before, name));
    if (deadline != kNever) deadlines().add(deadline_element(deadline, name));
    FLUX_RETURN_IF_ERROR(context().failure);
  }
  note(api::HashEdit::Kind::kSet, name, value);
  return !old || old->deadline <= context().now;
}

Status Hash::check_pairs(std::span<const std::string_view> pairs) const {
  if (pairs.empty() || pairs.size() % 2 != 0) return invalid_argument("a hash needs pairs of names and values");
  for (size_t i = 0; i < pairs.size(); i += 2) FLUX_RETURN_IF_ERROR(check(pairs[i], pairs[i + 1]));
  return {};
}

Status Hash::check_named(std::span<const std::string_view> words, size_t width) const {
  const uint64_t largest = std::min<uint64_t>(bytes_, context().limits().element_bytes);
  uint64_t bytes = 0;
  for (size_t i = 0; bytes + (words.size() - i) / width * largest > api::kEntryWrittenBytesMax; i += width) {
    if (bytes > api::kEntryWrittenBytesMax) {
      return {ErrorCode::kTooLarge,
              fmt::format("the fields that one command names have at most {} MiB", api::kEntryWrittenBytesMax / 1_MiB)};
    }
    FLUX_TRY(const std::optional<StoredField> field, find_stored(words[i]));
    bytes += field ? field->bytes : 0;
  }
  return {};
}

Result<int64_t> Hash::set_pairs(std::string_view list, bool only_new) {
  FLUX_TRY(const api::Strings& pairs, api::read_strings(list, 2 * context().limits().fields));
  FLUX_RETURN_IF_ERROR(check_pairs(pairs));
  int64_t added = 0;
  for (size_t i = 0; i < pairs.size(); i += 2) {
    if (only_new) {
      FLUX_TRY(const std::optional<StoredField> old, look_at(pairs[i]));
      if (old) continue;
    }
    FLUX_TRY(const bool is_new, set(pairs[i], pairs[i + 1]));
    added += is_new ? 1 : 0;
  }
  return added;
}

Result<bool> Hash::erase(std::string_view name) {
  FLUX_TRY(const std::optional<StoredField> old, look_at(name));
  if (!old) return false;
  FLUX_RETURN_IF_ERROR(erase_stored(name, *old));
  return true;
}

Result<uint64_t> Hash::erase_expired(uint64_t most) {
  std::vector<std::string> names;
  if (const uint64_t count = std::min(count_expired(), most); count > 0) {
    for (const std::string_view element : deadlines().walk({0, count}))
      names.emplace_back(element.substr(std::min(element.size(), sizeof(uint64_t))));
  }
  uint64_t erased = 0;
  for (const uint64_t before = bytes_; erased < names.size() && before - bytes_ < api::kCopiedBytesMax; ++erased) {
    FLUX_TRY(const std::optional<StoredField> field, find_stored(names[erased]));
    if (!field) return Status(ErrorCode::kCorruption, "a hash has a deadline without its field");
    FLUX_RETURN_IF_ERROR(erase_stored(names[erased], *field));
  }
  FLUX_RETURN_IF_ERROR(context().failure);
  return erased;
}

// The deadlines are visited in ascending order, so one that has moved lies behind the cursor.
Result<uint64_t> Hash::move_deadlines_back(WallMillis late, uint64_t millis, uint64_t most, std::string& cursor) {
  const std::string from = cursor.empty() ? deadline_element(late + 1, {}) : std::exchange(cursor, {});
  if (deadlines_ == nullptr) return uint64_t{0};
  const Span left = Span::between(deadlines().rank(from), deadlines().size());
  std::vector<std::string> elements;
  for (const std::string_view element : deadlines().walk(left.limit(Direction::kForward, 0, most + 1)))
    elements.emplace_back(element);
  uint64_t moved = 0;
  for (uint64_t bytes = 0; moved < std::min<uint64_t>(elements.size(), most) && bytes < api::kCopiedBytesMax; ++moved) {
    const std::string_view name = std::string_view(elements[moved]).substr(sizeof(uint64_t));
    FLUX_TRY(const std::optional<StoredField> field, find_stored(name));
    if (!field) return Status(ErrorCode::kCorruption, "a hash has a deadline without its field");
    std::string value(field->value);
    FLUX_RETURN_IF_ERROR(join(name, *field, value).status());
    bytes += value.size();
    FLUX_RETURN_IF_ERROR(set(name, value, WallMillis(field->deadline.value() - millis)).status());
  }
  if (moved < elements.size()) cursor = elements[moved];
  FLUX_RETURN_IF_ERROR(context().failure);
  return moved;
}

Status Hash::erase_stored(std::string_view name, const StoredField& field) {
  --count_;
  bytes_ -= name.size() + field.bytes;
  if (is_spread()) {
    erase_segments(name, field);
    context().store.erase_part(key_, part_key(place_of_field(name), name));
  } else {
    FLUX_TRY(const PackedField packed_field, find_packed(name));
    replace_packed(packed_field, {});
  }
  if (field.deadline != kNever) deadlines().remove(deadline_element(field.deadline, name));
  note(api::HashEdit::Kind::kDelete, name);
  return context().failure;
}

Status Hash::spread() {
  const std::string fields(packed());
  stored_ = {};
  changed_.reset();
  generation_ = context().store.new_generation();
  for (Decoder decoder(fields); decoder.remaining() > 0;) {
    const std::string_view name = decoder.bytes();
    put_part(name, {.value = decoder.bytes()});
    if (!decoder.ok()) return decoder.finish("a hash");
  }
  return {};
}

void Hash::put_part(std::string_view name, Field field) {
  const bool has_deadline = field.deadline != kNever, has_segments = context().needs_segments(field.value.size());
  std::string part;
  Encoder encoder(part);
  encoder.u8((has_deadline ? kHasDeadlineFlag : 0) | (has_segments ? kHasSegmentsFlag : 0));
  if (has_deadline) encoder.u64(field.deadline.value());
  has_segments ? encoder.u32(static_cast<uint32_t>(field.value.size())) : encoder.raw(field.value);
  context().work_bytes += field.value.size();
  context().store.put_part(key_, part_key(place_of_field(name), name), part);
  for (size_t at = 0; has_segments && at < field.value.size(); at += kSegmentBytes)
    context().store.put_part(key_, segment_key(name, at / kSegmentBytes), field.value.substr(at, kSegmentBytes));
}

void Hash::erase_segments(std::string_view name, const StoredField& field) {
  for (size_t number = 0; number < field.segments(); ++number)
    context().store.erase_part(key_, segment_key(name, number));
}

}  // namespace flux::types
