// The effect of the commands that change a part of a string.
#include <fmt/core.h>

#include <algorithm>

#include "kv/bits.h"
#include "kv/executor.h"
#include "types/byte_string.h"

namespace flux::kv {

using types::String;

Status Executor::return_string(const Record& record, api::CommandResult& result) {
  FLUX_RETURN_IF_ERROR(check_type(&record, String::kType));
  FLUX_TRY(const std::string_view whole, types::whole_string(state_.draft, key_, record, result.value));
  if (!record.is_spread) result.value = whole;
  result.had_value = true;
  return {};
}

Status Executor::change_string(std::string_view key, Version version, api::CommandResult& result,
                               absl::FunctionRef<Status(String&)> change) {
  encode_key(key);
  FLUX_TRY(const Current now, current(key_));
  FLUX_RETURN_IF_ERROR(now.check_string());
  types::Context context = new_context();
  String string(context, key_, now.get());
  FLUX_RETURN_IF_ERROR(change(string));
  FLUX_RETURN_IF_ERROR(context.failure);
  return result.applied ? store_string(context, string, version, now.deadline(), now.stored) : Status();
}

Status Executor::store_string(types::Context& context, String& string, Version version,
                              std::optional<WallMillis> deadline, std::optional<Record> old) {
  std::optional<Record> record = string.finish();
  FLUX_RETURN_IF_ERROR(context.failure);
  if (record->is_spread) {  // storing its parts has ended the life of the old record
    FLUX_TRY(old, state_.draft.find(key_));
  }
  record->version = version;
  record->deadline = deadline;
  // A draft keeps only the last state of a part, and has its own limit.
  if (evaluator_ == nullptr) state_.entry.written_bytes += context.work_bytes;
  store(key_, *record, old, record->is_spread && string.exists() ? string.edits() : std::string_view());
  return {};
}

Status Executor::store_large_string(std::string_view value, Version version, std::optional<WallMillis> deadline,
                                    const std::optional<Record>& old) {
  if (deadline && *deadline <= now_) return store(key_, version, deadline, {}, old), Status();
  types::Context context = new_context();
  String string(context, key_, nullptr);
  string.write(0, value);
  return store_string(context, string, version, deadline, old);
}

Status Executor::store_document(std::string_view text, Version version, std::optional<WallMillis> deadline,
                                const std::optional<Record>& old) {
  types::Context context = new_context();
  String string(context, key_, nullptr);
  string.assign(std::string(text));
  string.try_as_document();
  return store_string(context, string, version, deadline, old);
}

Status Executor::apply_append(const api::Append& command, Version version, api::CommandResult& result) {
  return change_string(command.key, version, result, [&](String& string) -> Status {
    FLUX_RETURN_IF_ERROR(check_growth(string.size() + command.value.size()));
    string.write(string.size(), command.value);
    result = {.applied = true, .integer = static_cast<int64_t>(string.size())};
    return {};
  });
}

Status Executor::apply_set_range(const api::SetRange& command, Version version, api::CommandResult& result) {
  return change_string(command.key, version, result, [&](String& string) -> Status {
    result.applied = !command.value.empty();  // no bytes change nothing and create nothing, as in Redis
    if (result.applied) {
      FLUX_RETURN_IF_ERROR(check_growth(command.offset + command.value.size()));
      string.write(command.offset, command.value);
    }
    result.integer = static_cast<int64_t>(string.size());
    return {};
  });
}

Status Executor::apply_set_bits(const api::SetBits& command, Version version, api::CommandResult& result) {
  FLUX_TRY(const api::BitFields fields, read_bit_fields(command.operations));
  return change_string(command.key, version, result, [&](String& string) -> Status {
    const uint64_t size = std::max(string.size(), size_for(fields));
    FLUX_RETURN_IF_ERROR(check_growth(size));
    result.applied = size > string.size();
    if (result.applied) string.write(size, {});
    api::Numbers numbers;
    for (const api::BitField& field : fields) numbers.push_back(run_bit_field(string, field, result.applied));
    // Cluster version 1 has counted a copy of the string.
    if (!result.applied && evaluator_ == nullptr && state_.rules() < kVersion2) state_.entry.written_bytes += size;
    result.had_value = true;
    result.value = write_fields(numbers);
    return {};
  });
}

Status Executor::apply_combine_bits(const api::CombineBits& command, Version version, api::CommandResult& result) {
  using Operation = api::CombineBits::Operation;
  FLUX_TRY(const auto sources, api::read_strings(command.sources, state_.draft.limits().commands));
  const bool negates = command.operation == Operation::kNot;
  if (negates && sources.size() != 1) return invalid_argument("BITOP NOT must be called with a single source key.");
  types::Context context = new_context();
  std::string sum;
  const size_t bytes_max = state_.rules() < kVersion2 ? api::kCombinedBytesMax : api::kCombinedSourcesBytesMax;
  size_t bytes = 0, longest = 0;
  for (size_t i = 0; i < sources.size(); ++i) {
    const std::string key = api::encoded_key(keyspace_, sources[i]);
    FLUX_TRY(const Current source, current(key));
    FLUX_RETURN_IF_ERROR(source.check_string());
    const String string(context, key, source.get());
    longest = std::max<size_t>(longest, string.size());
    bytes += state_.rules() < kVersion4 ? longest : string.size();
    if (string.size() > api::kCombinedBytesMax) {
      return {ErrorCode::kTooLarge,
              fmt::format("BITOP takes strings of at most {} MiB", api::kCombinedBytesMax / 1_MiB)};
    }
    if (bytes > bytes_max)
      return {ErrorCode::kTooLarge, fmt::format("BITOP combines at most {} MiB; name fewer keys", bytes_max / 1_MiB)};
    const bool is_packed = source.live && !source.stored->is_spread;
    const std::string joined = is_packed ? std::string() : string.read(0, string.size());
    std::string_view value = is_packed ? source.stored->value : joined;
    // Beyond its shortest source an AND has only zeros, which are added once.
    if (i > 0 && command.operation == Operation::kAnd) value = value.substr(0, sum.size()), sum.resize(value.size());
    combine_bits(context, i > 0 || negates ? command.operation : Operation::kOr, sum, value);
  }
  types::grow_with_zeros(context, sum, longest);
  FLUX_RETURN_IF_ERROR(context.failure);
  encode_key(command.destination);
  FLUX_TRY(const Current now, current(key_));
  result.integer = static_cast<int64_t>(sum.size());
  result.applied = now.live || !sum.empty();
  if (sum.size() > api::kValueBytesMax) return store_large_string(sum, version, {}, now.stored);
  if (result.applied) sum.empty() ? state_.draft.erase(key_, *now.stored) : store(key_, version, {}, sum, now.stored);
  return {};
}

}  // namespace flux::kv
