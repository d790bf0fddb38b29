// The effect of the commands on hashes. Each command checks all that it can be refused for before its first change.
#include <cmath>

#include "base/text.h"
#include "kv/executor.h"
#include "types/hash.h"
#include "types/numbers.h"

namespace flux::kv {
namespace {

using types::Hash;

// One command erases so many expired fields of a hash. Each counts as this many written bytes, for the time it takes.
constexpr size_t kExpiredFieldsMax = 1'000;
constexpr size_t kExpiredFieldBytes = 512;

Result<std::string> add_integers(std::string_view stored, std::string_view added) {
  const std::optional<int64_t> value = parse_integer(stored), delta = parse_integer(added);
  if (!delta) return Status(ErrorCode::kNotInteger, "value is not an integer or out of range");
  if (!value) return Status(ErrorCode::kNotInteger, "hash value is not an integer");
  int64_t sum = 0;
  if (!__builtin_add_overflow(*value, *delta, &sum)) return std::to_string(sum);
  return Status(ErrorCode::kNotInteger, "increment or decrement would overflow");
}

Result<std::string> add_floats(std::string_view stored, std::string_view added, types::FloatBits bits) {
  const std::optional<long double> value = types::parse_float(stored, bits), delta = types::parse_float(added, bits);
  if (!delta) return Status(ErrorCode::kNotFloat, "value is not a valid float");
  if (!std::isfinite(*delta)) return Status(ErrorCode::kNotFloat, "value is NaN or Infinity");
  if (!value) return Status(ErrorCode::kNotFloat, "hash value is not a float");
  if (const long double sum = types::add_rounded(*value, *delta, bits); std::isfinite(sum))
    return types::format_float(sum);
  return Status(ErrorCode::kNotFloat, "increment would produce NaN or Infinity");
}

}  // namespace

Status Executor::store_hash(std::string_view encoded_key, Hash& hash, Version version,
                            std::optional<WallMillis> deadline, std::optional<Record> old) {
  std::optional<Record> record = hash.finish();
  FLUX_RETURN_IF_ERROR(hash.failure());
  if (old && old->first_field_deadline != types::kNever) {  // storing pages has ended the life of the record
    FLUX_TRY(old, state_.draft.find(encoded_key));
  }
  if (!record) return state_.draft.erase(encoded_key, *old), Status();
  record->version = version;
  record->deadline = deadline;
  state_.entry.written_bytes += record->counted_bytes();
  state_.draft.store(encoded_key, *record, old, hash.edits());
  return {};
}

// The fields are gone already, so an entry that has done much leaves them to a later one.
Status Executor::erase_expired_fields(std::string_view encoded_key, const Record& record, Version version,
                                      api::CommandResult& result) {
  if (state_.entry.written_bytes > api::kEntryWorkTarget) return {};
  types::Context context = new_context();
  Hash hash(context, encoded_key, &record);
  FLUX_TRY(const uint64_t erased, hash.erase_expired(kExpiredFieldsMax));
  state_.entry.written_bytes += erased * kExpiredFieldBytes;
  result.integer = static_cast<int64_t>(erased);
  state_.draft.set_cause(api::ChangeCause::kOperation, version);
  state_.draft.set_event(api::kFieldsExpiredEvent);
  return store_hash(encoded_key, hash, version, record.deadline, record);
}

Result<bool> Executor::has_lost_fields_since(WallMillis then, const Record* record) {
  if (record == nullptr || record->first_field_deadline > now_ || then >= now_) return false;
  types::Context context = new_context();
  const Hash hash(context, key_, record);
  const uint64_t left = hash.count();
  context.now = then;
  const bool has_lost = hash.count() > left;
  FLUX_RETURN_IF_ERROR(context.failure);
  return has_lost;
}

Status Executor::apply_hash_put(const api::HashPut& command, Version version, api::CommandResult& result) {
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  FLUX_RETURN_IF_ERROR(check_type(now.get(), Hash::kType));
  types::Context context = new_context();
  Hash hash(context, key_, now.get());
  FLUX_RETURN_IF_ERROR(context.failure);
  FLUX_TRY(result.integer, hash.set_pairs(command.pairs, command.only_new));
  result.applied = !command.only_new || result.integer > 0;
  if (!result.applied) return {};
  if (hash.is_spread()) state_.entry.written_bytes += command.pairs.size();
  return store_hash(key_, hash, version, now.deadline(), now.stored);
}

Status Executor::apply_hash_delete(const api::HashDelete& command, Version version, api::CommandResult& result) {
  FLUX_TRY(const auto names, api::read_strings(command.names, state_.draft.limits().fields));
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  FLUX_RETURN_IF_ERROR(check_type(now.get(), Hash::kType));
  types::Context context = new_context();
  Hash hash(context, key_, now.get());
  FLUX_RETURN_IF_ERROR(context.failure);
  for (const std::string_view name : names) {
    FLUX_TRY(const bool existed, hash.erase(name));
    result.integer += existed ? 1 : 0;
  }
  result.applied = result.integer > 0;
  return result.applied ? store_hash(key_, hash, version, now.deadline(), now.stored) : Status();
}

Status Executor::apply_hash_increment(const api::HashIncrement& command, Version version, api::CommandResult& result) {
  const auto add = [&](std::string_view stored, std::string_view added) {
    return command.is_float ? add_floats(stored, added, types::float_bits_of(state_.rules()))
                            : add_integers(stored, added);
  };
  FLUX_RETURN_IF_ERROR(add("0", command.delta).status());  // as in Redis, a bad delta comes before a wrong type
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  FLUX_RETURN_IF_ERROR(check_type(now.get(), Hash::kType));
  types::Context context = new_context();
  Hash hash(context, key_, now.get());
  FLUX_RETURN_IF_ERROR(context.failure);
  FLUX_TRY(const std::optional<Hash::Field> old, hash.find(command.name));
  FLUX_TRY(const std::string sum, add(old ? old->value : "0", command.delta));
  FLUX_RETURN_IF_ERROR(hash.check(command.name, sum));
  FLUX_RETURN_IF_ERROR(hash.set(command.name, sum, old ? old->deadline : types::kNever).status());
  FLUX_RETURN_IF_ERROR(store_hash(key_, hash, version, now.deadline(), now.stored));
  result = {.applied = true, .had_value = true, .integer = parse_integer(sum).value_or(0), .value = sum};
  return {};
}

}  // namespace flux::kv
