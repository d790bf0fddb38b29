#include "kv/queries.h"

#include <fmt/core.h>

#include <algorithm>
#include <vector>

#include "base/glob.h"
#include "base/rng.h"
#include "kv/bits.h"
#include "types/hash.h"

namespace flux::kv {
namespace {

using api::Aspect;
using types::Hash;

// Aspect::kPiece returns about so many bytes.
constexpr size_t kPieceBytes = 256_KiB;

// A sample is drawn from at least this many neighbouring fields, so that uneven gaps between places hardly matter.
constexpr uint64_t kSampledFieldsMin = 128;

template <typename T>
Result<T> read_arguments(const api::Query& query) {
  Result<T> arguments = read_fields<T>(query.arguments, "the arguments of a read");
  return arguments.ok() ? arguments : invalid_argument(arguments.status().message());
}

std::string one_number(auto number) { return write_fields(api::Numbers(1, static_cast<int64_t>(number))); }

Status check_answer_size(size_t bytes, size_t bytes_max) {
  if (bytes <= bytes_max) return {};
  return {ErrorCode::kTooLarge,
          fmt::format("the reply would have more than {} MiB; ask for fewer fields", bytes_max / 1_MiB)};
}

Result<std::string> values_of(const Hash& hash, const api::Query& query, const api::SizeLimits& limits) {
  FLUX_TRY(const api::Strings& names, api::read_strings(query.arguments, limits.fields));
  std::string out;
  FieldWriter writer(out);
  writer(names.size());
  for (const std::string_view name : names) {
    FLUX_TRY(const std::optional<std::string_view> value, hash.get(name));
    writer(value);
    FLUX_RETURN_IF_ERROR(check_answer_size(out.size(), limits.answer_bytes));
  }
  return out;
}

// A page ends only between places, because the cursor cannot tell the fields of one place apart.
Result<std::string> page_of(const Hash& hash, const api::Query& query, const api::SizeLimits& limits) {
  FLUX_TRY(const api::HashScan scan, read_arguments<api::HashScan>(query));
  if (scan.pattern && scan.pattern->size() > kPatternBytesMax) {
    return invalid_argument(fmt::format("the pattern is over the limit of {} bytes", kPatternBytesMax));
  }
  const uint64_t fields_max = std::min<uint64_t>(scan.count, api::kScanKeysMax);
  std::string pairs;
  size_t seen = 0, bytes = 0;
  uint32_t last = 0, next = 0;
  const auto take_field = [&](uint32_t place, std::string_view name, std::string_view value) {
    // A match may take the product of both sizes.
    bytes += name.size() * (1 + (scan.pattern ? scan.pattern->size() : 0)) + value.size();
    if (seen > 0 && place != last && (seen >= fields_max || bytes > api::kScanBytesTarget)) {
      next = place;
      return false;
    }
    ++seen;
    last = place;
    if (!scan.pattern || glob_match(*scan.pattern, name)) Encoder(pairs).bytes(name), Encoder(pairs).bytes(value);
    return pairs.size() <= limits.piece_bytes();
  };
  FLUX_RETURN_IF_ERROR(hash.walk(hash.is_spread() ? static_cast<uint32_t>(scan.cursor) : 0, take_field));
  FLUX_RETURN_IF_ERROR(check_answer_size(pairs.size(), limits.piece_bytes()));
  return write_fields(std::to_string(next)) + pairs;
}

// Returns the names of `count` neighbours from a place on. The first field follows the last one.
Result<std::vector<std::string>> neighbours_of(const Hash& hash, uint32_t start, uint64_t count, size_t bytes_max) {
  std::vector<std::string> names;
  size_t bytes = 0;
  const auto take_name = [&](uint32_t, std::string_view name, std::string_view) {
    bytes += names.emplace_back(name).size();
    return names.size() < count && bytes <= bytes_max;
  };
  FLUX_RETURN_IF_ERROR(hash.walk(start, take_name, false));
  if (names.size() < count) FLUX_RETURN_IF_ERROR(hash.walk(0, take_name, false));
  FLUX_RETURN_IF_ERROR(check_answer_size(bytes, bytes_max));
  if (names.empty() || names.size() < count) return Status(ErrorCode::kCorruption, "a hash lacks some of its fields");
  return names;
}

Result<std::string> sample_of(const Hash& hash, const api::Query& query, const api::SizeLimits& limits) {
  FLUX_TRY(const api::HashSample sample, read_arguments<api::HashSample>(query));
  const uint64_t count = sample.may_repeat ? sample.count : std::min(sample.count, hash.count());
  if (count > limits.fields) {
    return Status(ErrorCode::kTooLarge,
                  fmt::format("value is out of range: a sample has at most {} fields", limits.fields));
  }
  Rng rng(sample.seed);
  // The fields of a packed hash have no places at which a stretch could begin.
  const uint64_t candidates =
      hash.is_spread() ? std::min(hash.count(), std::max(2 * count, kSampledFieldsMin)) : hash.count();
  FLUX_TRY(std::vector<std::string> names,
           neighbours_of(hash, static_cast<uint32_t>(rng.next()), candidates, limits.answer_bytes));
  std::string out;
  for (size_t i = 0; i < count; ++i) {
    if (!sample.may_repeat && count < names.size()) names[i].swap(names[rng.between(i, names.size() - 1)]);
    const std::string& name = names[sample.may_repeat ? rng.below(names.size()) : i];
    Encoder(out).bytes(name);
    if (sample.with_values) {
      FLUX_TRY(const std::optional<std::string_view> value, hash.get(name));
      Encoder(out).bytes(value.value_or(""));
    }
    FLUX_RETURN_IF_ERROR(check_answer_size(out.size(), limits.answer_bytes));
  }
  return out;
}

Result<std::string> ask_hash(const Hash& hash, const api::Query& query, const api::SizeLimits& limits) {
  switch (query.aspect) {
    case Aspect::kHashCount:
      return one_number(hash.count());
    case Aspect::kHashGet:
      return values_of(hash, query, limits);
    case Aspect::kHashValueSize: {
      FLUX_TRY(const std::optional<types::StoredField> field, hash.look_at(query.arguments));
      return field ? one_number(field->bytes) : write_fields(api::Numbers(1));
    }
    case Aspect::kHashNames:
      return hash.list(Hash::Listed::kNames, limits.answer_bytes);
    case Aspect::kHashValues:
      return hash.list(Hash::Listed::kValues, limits.answer_bytes);
    case Aspect::kHashPairs:
      return hash.list(Hash::Listed::kPairs, limits.answer_bytes);
    case Aspect::kHashScan:
      return page_of(hash, query, limits);
    case Aspect::kHashSample:
      return sample_of(hash, query, limits);
    default:
      return api::wrong_type();
  }
}

Result<std::string> ask_string(const types::String& string, const api::Query& query, const api::SizeLimits& limits) {
  switch (query.aspect) {
    case Aspect::kStringSize:
      return one_number(string.size());
    case Aspect::kStringRange: {
      FLUX_TRY(const api::StringRange range, read_arguments<api::StringRange>(query));
      const auto [offset, count] = range.within(string.size());
      if (count <= limits.read_string_bytes) return string.read(offset, count);
      return Status(ErrorCode::kTooLarge, fmt::format("the reply would have more than {} MiB; ask for fewer bytes",
                                                      limits.read_string_bytes / 1_MiB));
    }
    case Aspect::kBitCount:
    case Aspect::kBitPosition: {
      FLUX_TRY(const api::BitRange range, read_arguments<api::BitRange>(query));
      return one_number(query.aspect == Aspect::kBitCount ? count_bits(string, range) : find_bit(string, range));
    }
    case Aspect::kBitFields: {
      FLUX_TRY(const api::BitFields fields, read_bit_fields(query.arguments));
      api::Numbers numbers;
      for (const api::BitField& field : fields) numbers.emplace_back(get_bit_field(string, field));
      return write_fields(numbers);
    }
    default:
      return api::wrong_type();
  }
}

Result<std::string> ask_any(types::Context& context, types::Value& value, const api::Query& query) {
  if (query.aspect == Aspect::kEncoding) return std::string(value.encoding());
  if (query.aspect == Aspect::kContents) return types::contents_of(context, value, context.limits().answer_bytes);
  std::string contents;
  const std::string cursor = value.export_piece(query.arguments, kPieceBytes, contents);
  FLUX_RETURN_IF_ERROR(
      check_answer_size(contents.size(), std::max(api::kReadBytesMax, context.limits().piece_bytes() + kPieceBytes)));
  return write_fields(cursor) + contents;
}

Result<std::string> ask(types::Context& context, std::string_view encoded_key, const Record& record,
                        const api::Query& query) {
  if (query.aspect == Aspect::kMemory) return one_number(types::memory_of(encoded_key, record));
  if (query.aspect == Aspect::kIsDocument) return one_number(record.is_document ? 1 : 0);
  const bool is_of_any =
      query.aspect == Aspect::kEncoding || query.aspect == Aspect::kPiece || query.aspect == Aspect::kContents;
  if (record.is_string()) {
    types::String string(context, encoded_key, &record);
    return is_of_any ? ask_any(context, string, query) : ask_string(string, query, context.limits());
  }
  if (is_of_any) return ask_any(context, *types::Value::open(record.type, context, encoded_key, &record), query);
  return record.type == Hash::kType ? ask_hash(Hash(context, encoded_key, &record), query, context.limits())
                                    : api::wrong_type();
}

}  // namespace

Result<std::string_view> answer_query(Draft& draft, std::string_view encoded_key, const Record& record,
                                      const api::Query& query, WallMillis clock, std::string& buffer) {
  if (query.aspect == Aspect::kUse) return std::string_view();
  if (query.aspect == Aspect::kNothing || (query.aspect == Aspect::kIfString && !record.is_string()))
    return std::string_view();
  if (record.is_string() && query.aspect <= Aspect::kContents)
    return types::whole_string(draft, encoded_key, record, buffer);
  types::Context context{.store = draft, .now = clock};
  Result<std::string> answer = ask(context, encoded_key, record, query);
  FLUX_RETURN_IF_ERROR(context.failure);
  FLUX_TRY(buffer, std::move(answer));
  return std::string_view(buffer);
}

Status ask_operation(Draft& draft, std::string_view query, api::KeyspaceRef keyspace,
                     std::span<const std::string_view> keys, WallMillis clock, const types::Observer& observers,
                     std::string& answer, api::Item& item) {
  const std::string key_list = api::write_strings(keys);
  FLUX_TRY(const api::Operation operation, types::operation_of(query, key_list));
  types::Context context{.store = draft, .now = clock};
  FLUX_TRY(const types::Outcome outcome, types::run(operation, context, observers, keyspace, {}, answer));
  item = {.found = true, .value = answer, .version = outcome.first_version};
  return {};
}

}  // namespace flux::kv
