#include "types/hash.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/crc32c.h"
#include "base/text.h"

namespace flux::types {
namespace {

constexpr char kFieldTag = 'f';
constexpr size_t kHeadNumbersBytes = 8;  // of a packed hash

uint32_t place_of_field(std::string_view name) { return crc32c(name); }

Status check_part_flags(std::string_view part) {
  if (part.starts_with('\0')) return {};
  return {ErrorCode::kUnsupported, "a field of a hash has flags that this version does not know"};
}

Status walk_packed(std::string_view packed, Hash::Visitor visit) {
  for (Decoder decoder(packed); decoder.remaining() > 0;) {
    const std::string_view name = decoder.bytes();
    const std::string_view value = decoder.bytes();
    if (!decoder.ok()) return decoder.finish("a hash");
    if (!visit(0, name, value)) break;
  }
  return {};
}

bool visit_part(std::string_view place_and_name, std::string_view part, Hash::Visitor visit) {
  Decoder decoder(place_and_name);
  const uint32_t place = __builtin_bswap32(decoder.u32());
  return visit(place, decoder.raw(decoder.remaining()), part.substr(1));
}

}  // namespace

Hash::Hash(Context& context, std::string_view encoded_key, const Record* record)
    : Value(context, record), key_(encoded_key) {
  if (record == nullptr) return;
  const CollectionHead stored = context.take(read_head(*record));
  count_ = stored.count;
  bytes_ = stored.bytes;
  if (record->is_spread) generation_ = stored.body;
  if (!record->is_spread) stored_ = stored.body;
}

std::optional<Record> Hash::finish() {
  if (count_ == 0) return std::nullopt;
  const std::string_view body = is_spread() ? generation_ : packed();
  head_.reserve(body.size() + kHeadNumbersBytes);
  append_head(head_, {.count = count_, .bytes = bytes_, .body = body});
  return Record{.value = head_, .type = kType, .is_spread = is_spread()};
}

Result<Hash::PackedField> Hash::find_packed(std::string_view name) const {
  const std::string_view fields = packed();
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

void Hash::replace_packed(const PackedField& field, std::span<const std::string_view> pair) {
  const std::string bytes = api::write_strings(pair);
  if (!changed_) changed_ = stored_;
  changed_->replace(field.offset, field.size, bytes);
}

std::string Hash::part_key(uint32_t place, std::string_view name) const {
  std::string key = home_of(key_) + generation_ + kFieldTag;
  Encoder(key).u32(__builtin_bswap32(place));
  key.append(name);
  return key;
}

Result<std::optional<std::string_view>> Hash::get(std::string_view name) const {
  if (!is_spread()) {
    FLUX_TRY(const PackedField field, find_packed(name));
    return field.size > 0 ? std::optional(field.value) : std::nullopt;
  }
  FLUX_TRY(const bool exists, context().store.get_part(part_key(place_of_field(name), name), part_));
  if (!exists) return std::optional<std::string_view>();
  FLUX_RETURN_IF_ERROR(check_part_flags(part_));
  return std::optional(std::string_view(part_).substr(1));
}

Status Hash::walk(uint32_t from, Visitor visit) const {
  if (!is_spread()) return from == 0 ? walk_packed(packed(), visit) : Status();
  const std::string prefix = home_of(key_) + generation_ + kFieldTag;
  Status status;
  const auto take_part = [&](std::string_view key, std::string_view part) {
    status = check_part_flags(part);
    return status.ok() && visit_part(key.substr(prefix.size()), part, visit);
  };
  FLUX_RETURN_IF_ERROR(context().store.walk_parts(part_key(from, {}), api::after_prefix(prefix), take_part));
  return status;
}

// A piece ends only between places, because the cursor cannot tell the fields of one place apart.
std::string Hash::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  std::string next;
  uint32_t last = 0;
  uint64_t fields = 0;
  const auto take_field = [&](uint32_t place, std::string_view name, std::string_view value) {
    const bool is_full = contents.size() + name.size() + value.size() > bytes || fields >= bytes / 8;
    if (fields++ > 0 && place != last && is_full) return next = std::to_string(place), false;
    last = place;
    Encoder(contents).bytes(name);
    Encoder(contents).bytes(value);
    return true;
  };
  context().fail(walk(static_cast<uint32_t>(parse_integer(cursor).value_or(0)), take_field));
  return next;
}

Result<std::string> Hash::list(Listed listed, size_t bytes_max) const {
  std::string out;
  FLUX_RETURN_IF_ERROR(walk(0, [&](uint32_t, std::string_view name, std::string_view value) {
    if (listed != Listed::kValues) Encoder(out).bytes(name);
    if (listed != Listed::kNames) Encoder(out).bytes(value);
    return out.size() <= bytes_max;
  }));
  if (out.size() <= bytes_max) return out;
  return Status(ErrorCode::kTooLarge,
                fmt::format("the hash has more than {} MiB; read it with HSCAN", bytes_max / 1_MiB));
}

Status Hash::check(std::string_view name, std::string_view value) const {
  // The field may spread the hash, so the packed names must fit into part keys, too.
  if (home_of(key_).size() + std::max(name.size(), kPackedStringBytesMax) > kHomeAndNameBytesMax ||
      name.size() > api::kKeyBytesMax) {
    return {ErrorCode::kTooLarge,
            fmt::format("the name of a field is over the limit of {} bytes, which in a range keyspace includes the key",
                        api::kKeyBytesMax)};
  }
  return check_string_size(value.size());
}

Result<bool> Hash::set(std::string_view name, std::string_view value) {
  PackedField field;
  std::optional<std::string_view> old;
  if (is_spread()) {
    FLUX_TRY(old, get(name));
  } else {
    FLUX_TRY(field, find_packed(name));
    if (field.size > 0) old = field.value;
  }
  count_ += old ? 0U : 1U;
  bytes_ = (old ? bytes_ - old->size() : bytes_ + name.size()) + value.size();
  const bool fits_head = count_ <= kPackedFieldsMax && bytes_ <= kPackedBytesMax &&
                         std::max(name.size(), value.size()) <= kPackedStringBytesMax;
  if (!is_spread() && !fits_head) FLUX_RETURN_IF_ERROR(spread());
  if (is_spread()) {
    put_part(name, value);
  } else {
    const std::string_view pair[] = {name, value};
    replace_packed(field, pair);
  }
  note(api::HashEdit::Kind::kSet, name, value);
  return !old;
}

Result<int64_t> Hash::set_pairs(std::string_view list, bool only_new) {
  FLUX_TRY(const api::Strings& pairs, api::read_strings(list, 2 * api::kFieldsPerCommandMax));
  if (pairs.empty() || pairs.size() % 2 != 0) return invalid_argument("a hash needs pairs of names and values");
  for (size_t i = 0; i < pairs.size(); i += 2) FLUX_RETURN_IF_ERROR(check(pairs[i], pairs[i + 1]));
  int64_t added = 0;
  for (size_t i = 0; i < pairs.size(); i += 2) {
    if (only_new) {
      FLUX_TRY(const std::optional<std::string_view> old, get(pairs[i]));
      if (old) continue;
    }
    FLUX_TRY(const bool is_new, set(pairs[i], pairs[i + 1]));
    added += is_new ? 1 : 0;
  }
  return added;
}

Result<bool> Hash::erase(std::string_view name) {
  FLUX_TRY(const std::optional<std::string_view> old, get(name));
  if (!old) return false;
  --count_;
  bytes_ -= name.size() + old->size();
  if (is_spread()) {
    context().store.erase_part(key_, part_key(place_of_field(name), name));
  } else {
    FLUX_TRY(const PackedField field, find_packed(name));
    replace_packed(field, {});
  }
  note(api::HashEdit::Kind::kDelete, name);
  return true;
}

Status Hash::spread() {
  const std::string fields(packed());
  stored_ = {};
  changed_.reset();
  generation_ = context().store.new_generation();
  for (Decoder decoder(fields); decoder.remaining() > 0;) {
    const std::string_view name = decoder.bytes();
    put_part(name, decoder.bytes());
    if (!decoder.ok()) return decoder.finish("a hash");
  }
  return {};
}

void Hash::put_part(std::string_view name, std::string_view value) {
  context().store.put_part(key_, part_key(place_of_field(name), name), std::string(1, '\0').append(value));
}

}  // namespace flux::types
