#include "kv/hash.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/crc32c.h"
#include "kv/collection_format.h"

namespace flux::kv {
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

Result<Hash> Hash::open(Draft& draft, std::string_view encoded_key, const Record* record) {
  FLUX_RETURN_IF_ERROR(check_type(record, api::ValueType::kHash));
  Hash hash(draft, encoded_key);
  if (record == nullptr) {
    hash.note({.kind = api::HashEdit::Kind::kClear});
    return hash;
  }
  FLUX_TRY(const CollectionHead stored, read_head(*record));
  hash.count_ = stored.count;
  hash.bytes_ = stored.bytes;
  if (record->is_spread) hash.generation_ = stored.body;
  if (!record->is_spread) hash.stored_ = stored.body;
  return hash;
}

std::string Hash::head() const {
  const std::string_view body = is_spread() ? generation_ : packed();
  std::string out;
  out.reserve(body.size() + kHeadNumbersBytes);
  append_fields(out, CollectionHead{.count = count_, .bytes = bytes_, .body = body});
  return out;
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
  FLUX_TRY(std::optional<std::string> part,
           draft_->get_raw(engine::Family::kParts, part_key(place_of_field(name), name)));
  if (!part) return std::optional<std::string_view>();
  FLUX_RETURN_IF_ERROR(check_part_flags(*part));
  part_ = *std::move(part);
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
  FLUX_RETURN_IF_ERROR(draft_->walk_parts(part_key(from, {}), api::after_prefix(prefix), take_part));
  return status;
}

Status Hash::walk(const engine::Snapshot& snapshot, std::string_view encoded_key, const Record& record, Visitor visit) {
  FLUX_TRY(const CollectionHead stored, read_head(record));
  if (!record.is_spread) return walk_packed(stored.body, visit);
  const std::string prefix = parts_prefix(encoded_key, record) + kFieldTag;
  const auto part = snapshot.iterate(engine::Family::kParts, prefix, api::after_prefix(prefix));
  for (; part->valid(); part->next()) {
    FLUX_RETURN_IF_ERROR(check_part_flags(part->value()));
    if (!visit_part(part->key().substr(prefix.size()), part->value(), visit)) break;
  }
  return part->status();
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
  note({.kind = api::HashEdit::Kind::kSet, .name = name, .value = value});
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
    draft_->erase_part(key_, part_key(place_of_field(name), name));
  } else {
    FLUX_TRY(const PackedField field, find_packed(name));
    replace_packed(field, {});
  }
  note({.kind = api::HashEdit::Kind::kDelete, .name = name});
  return true;
}

Status Hash::spread() {
  const std::string fields(packed());
  stored_ = {};
  changed_.reset();
  generation_ = draft_->new_generation();
  for (Decoder decoder(fields); decoder.remaining() > 0;) {
    const std::string_view name = decoder.bytes();
    put_part(name, decoder.bytes());
    if (!decoder.ok()) return decoder.finish("a hash");
  }
  return {};
}

void Hash::put_part(std::string_view name, std::string_view value) {
  draft_->put_part(key_, part_key(place_of_field(name), name), std::string(1, '\0').append(value));
}

void Hash::note(const api::HashEdit& edit) {
  if (draft_->is_heard() && edits_.size() <= api::kHashEditsBytesMax) append_fields(edits_, edit);
}

std::string_view Hash::edits() const {
  return edits_.size() <= api::kHashEditsBytesMax ? std::string_view(edits_) : api::unlisted_edits();
}

}  // namespace flux::kv
