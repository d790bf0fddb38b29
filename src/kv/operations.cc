// Runs the commands of src/types, and makes and copies collections of any type.
#include <fmt/core.h>

#include "api/errors.h"
#include "kv/collection_format.h"
#include "kv/executor.h"
#include "types/hash.h"
#include "types/table.h"

namespace flux::kv {
namespace {

// A field that is copied counts as this many written bytes beside its own, for the time that it takes.
// From cluster version 3 on, a hash with the most fields stays within the limits of a request.
constexpr size_t copied_field_bytes(ClusterVersion rules) { return rules < kVersion3 ? 512 : 64; }

Status check_copy(api::ValueType type, const CollectionHead& head, const api::SizeLimits& limits) {
  const bool is_hash = type == api::ValueType::kHash;
  const size_t elements_max = is_hash ? limits.fields : api::kElementsPerCommandMax;
  const size_t bytes_max = is_hash ? limits.copied_hash_bytes : limits.copied_bytes;
  if ((head.count <= elements_max || type == api::ValueType::kString) && head.bytes <= bytes_max) return {};
  if (type == api::ValueType::kString) {
    return {ErrorCode::kTooLarge,
            fmt::format("a string of more than {} MiB cannot be copied, and can be renamed only within its slot",
                        bytes_max / 1_MiB)};
  }
  return {ErrorCode::kTooLarge,
          fmt::format("a {} of more than {} {} or {} MiB cannot be copied, and can be renamed only within its slot",
                      api::name_of(type), elements_max, is_hash ? "fields" : "elements", bytes_max / 1_MiB)};
}

// Whether a hash or a packed collection must be copied element by element. Cluster version 3 does that for all of them.
// A feed needs the elements, and in a range keyspace each name must be checked against the length of the new key.
bool must_rebuild(const GroupState& state, api::ValueType type, std::string_view destination_key) {
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(destination_key);
  return state.rules() < kVersion4 || type == api::ValueType::kEtcd || !keyspace ||
         keyspace->kind != api::KeyspaceKind::kHash || state.has_feed(keyspace->id);
}

// Returns the generation of the copies.
Result<std::string> copy_parts(Draft& draft, const std::string& prefix, std::string_view destination_key) {
  std::vector<std::pair<std::string, std::string>> parts;
  FLUX_RETURN_IF_ERROR(
      draft.walk_parts(prefix, api::after_prefix(prefix), [&](std::string_view key, std::string_view part) {
        return parts.emplace_back(key.substr(prefix.size()), part), true;
      }));
  std::string generation = draft.new_generation();
  const std::string to = home_of(destination_key) + generation;
  if (to.size() + 8 > kPartKeyBytesMax) return Status(ErrorCode::kTooLarge, "the key is too long for a collection");
  for (const auto& [key, part] : parts) draft.put_page(destination_key, to + key, part);
  return generation;
}

}  // namespace

Status Executor::apply_operation(const api::Operation& operation, Version version, api::CommandResult& result) {
  types::Context context = new_context();
  const auto ignore = [](std::string_view, const Record&) {};
  const auto may_read = [this](std::string_view key) { return admit_unnamed(key); };
  FLUX_TRY(const types::Outcome outcome,
           types::run(operation, context, {ignore, may_read}, keyspace_, version, result.value));
  result.applied = outcome.has_changed;
  result.had_value = true;
  // A draft keeps only the last state of a page, and has its own limit.
  if (evaluator_ == nullptr) state_.entry.written_bytes += context.work_bytes;
  return {};
}

Status Executor::create_collection(std::string_view encoded_key, api::ValueType type, std::string_view contents,
                                   Version version, std::optional<WallMillis> deadline) {
  if (type != api::ValueType::kHash && home_of(encoded_key).size() > types::kHomeAndNameBytesMax) {
    return {ErrorCode::kTooLarge, "the key is too long for a collection"};
  }
  if (type == api::ValueType::kHash && state_.rules() < kVersion2) {  // fields have no deadlines yet
    FLUX_TRY(const api::Strings pairs, api::read_strings(contents, 2 * state_.draft.limits().fields));
    if (pairs.size() % 2 != 0) return invalid_argument("a hash needs pairs of names and values");
  }
  types::Context context = new_context();
  const std::unique_ptr<types::Value> value = types::Value::open(type, context, encoded_key, nullptr);
  value->import_piece(contents);
  FLUX_RETURN_IF_ERROR(context.failure);
  std::optional<Record> record = value->finish();
  if (!record) return invalid_argument("a collection needs an element");
  if (record->is_spread) {
    FLUX_TRY(const CollectionHead head, read_head(*record));
    state_.entry.written_bytes += type == api::ValueType::kHash
                                      ? contents.size() + head.count * copied_field_bytes(state_.rules())
                                      : context.work_bytes;
  }
  state_.entry.written_bytes += record->value.size();
  record->version = version;
  record->deadline = deadline;
  FLUX_TRY(const std::optional<Record> old, state_.draft.find(encoded_key));
  state_.draft.store(encoded_key, *record, old, value->edits());
  return {};
}

Status Executor::copy_collection(std::string_view source_key, const Record& source, std::string_view destination_key,
                                 Version version) {
  FLUX_TRY(CollectionHead head, read_head(source));
  types::Context context = new_context();
  // Fields that have expired are not copied. How many bytes they have, only a walk can tell.
  const bool has_expired = source.first_field_deadline <= now_;
  if (has_expired) head = {.count = types::Hash(context, source_key, &source).count()};
  FLUX_RETURN_IF_ERROR(check_copy(source.type, head, context.limits()));
  const bool is_hash = source.type == api::ValueType::kHash;
  if ((is_hash || !source.is_spread) && (has_expired || must_rebuild(state_, source.type, destination_key))) {
    FLUX_TRY(const std::string contents,
             types::contents_of(context, *types::Value::open(source.type, context, source_key, &source),
                                has_expired ? context.limits().copied_hash_bytes : SIZE_MAX / 2));
    return create_collection(destination_key, source.type, contents, version, source.deadline);
  }
  // Heads and parts do not know their key, so they are copied as they are.
  Record record = source;
  record.version = version;
  std::string value;
  if (source.is_spread) {
    if (state_.rules() >= kVersion4 && home_of(destination_key).size() > types::kHomeAndNameBytesMax)
      return {ErrorCode::kTooLarge, "the key is too long for a collection"};
    FLUX_TRY(const std::string generation, copy_parts(state_.draft, parts_prefix(source_key, source), destination_key));
    head.body = generation;
    types::append_head(value, head);
    record.value = value;
    state_.entry.written_bytes += head.bytes + (is_hash ? head.count * copied_field_bytes(state_.rules()) : 0);
  } else {
    state_.entry.written_bytes += record.value.size();
  }
  FLUX_TRY(const std::optional<Record> old, state_.draft.find(destination_key));
  state_.draft.store(destination_key, record, old, api::unlisted_edits());
  return {};
}

}  // namespace flux::kv
