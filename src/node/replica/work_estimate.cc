#include "node/replica/work_estimate.h"

#include <algorithm>
#include <functional>

#include "api/command_scope.h"
#include "api/limits.h"
#include "base/overloaded.h"
#include "kv/bits.h"
#include "kv/collection_format.h"
#include "kv/shard_command.h"
#include "types/hash.h"
#include "types/table.h"

namespace flux::node {
namespace {

constexpr size_t kUnnotedBytesMax = 6_KiB;  // the longest decimal number fits
constexpr size_t kNotedKeysMax = 65'536;
// An element of a collection takes as long as this many bytes.
constexpr size_t kElementWorkBytes = 256;

// The first byte tells, which spares decoding the chunks of a move.
bool begins_index(const api::Command& command) {
  static const char kKind = kv::encode(kv::ShardCommand(kv::BeginIndex{})).front();
  const auto* const change = std::get_if<api::ShardChange>(&command);
  return change != nullptr && change->bytes.starts_with(kKind);
}

bool stores_copy(const api::Command& command) {
  if (const auto* const copy = std::get_if<api::Copy>(&command)) return !copy->remove_source;
  const auto* const operation = std::get_if<api::Operation>(&command);
  if (operation == nullptr) return std::holds_alternative<api::CombineBits>(command);
  return operation->has(api::Operation::kGrows) && operation->has(api::Operation::kWorksMuch) &&
         !api::only_key_of(operation->keys);
}

// Nothing after an error, too: apply meets it again, and reports it. The record points into `value`.
std::optional<kv::Record> stored_record(engine::Engine& engine, std::string_view key, engine::PinnedValue& value) {
  const Result<bool> exists = engine.get(engine::Family::kData, key, value);
  if (!exists.ok() || !*exists) return std::nullopt;
  const Result<kv::Record> record = kv::read_record(value.view());
  return record.ok() ? std::optional(*record) : std::nullopt;
}

size_t element_work_of(const kv::Record& spread, const kv::CollectionHead& head) {
  const uint64_t average = head.bytes / std::max<uint64_t>(head.count, 1);  // a hash knows no largest field
  return std::max(types::Pages::summary_of(spread).element_bytes_max, average) + kElementWorkBytes;
}

}  // namespace

ExpectedWork WorkEstimate::of(api::KeyspaceRef keyspace, std::span<const api::Command> commands) {
  const auto* const only_put = commands.size() == 1 ? std::get_if<api::Put>(&commands.front()) : nullptr;
  if (only_put != nullptr && !only_put->return_old && only_put->value.size() < kUnnotedBytesMax / 2) return {};
  if (api::is_lone_read(commands)) return {};  // the state machine refuses it if there are too many
  keyspace_ = keyspace;
  size_t bytes = 0;
  bool is_staged = commands.size() > api::kSizeLimitsOfVersion2.commands;  // see ScriptStage::fits_log()
  // A value may be larger than is noted: a small one, or one that this request builds.
  size_t unnoted = kUnnotedBytesMax;
  for (const api::Command& command : commands) {
    bytes += work_of(command, commands.size() == 1);
    if (commands.size() > 1) {
      if (const auto* const put = std::get_if<api::HashPut>(&command)) unnoted += put->pairs.size();
      if (api::writes_more(command) || api::returns_value(command)) bytes += unnoted;
    }
    const auto* const guard = std::get_if<api::Compare>(&command);
    is_staged = is_staged || (guard != nullptr && guard->condition == api::Condition::kIfAbsentSince);
    const auto* const operation = std::get_if<api::Operation>(&command);
    is_staged = is_staged || (operation != nullptr && operation->has(api::Operation::kReadsAnyKey)) ||
                (operation != nullptr && operation->keys.size() > api::kSizeLimitsOfVersion2.commands) ||
                std::holds_alternative<api::TxnStep>(command) || begins_index(command);
    if (bytes > api::kEntryWrittenBytesMax) break;
  }
  return {.bytes = static_cast<uint32_t>(std::min(bytes, api::kEntryWrittenBytesMax)),
          .is_staged = is_staged || (commands.size() > 1 && bytes >= kTriedWorkMin),
          .copies = bytes > 0 && std::ranges::any_of(commands, stores_copy)};
}

size_t WorkEstimate::of_mixed_run(const api::WriteRequest& run, absl::FunctionRef<bool()> is_late) {
  constexpr size_t kCommandsBetweenClocks = 32;
  keyspace_ = run.keyspace;
  ExpectedWork from_disk;
  add_reads(run.commands.size(), from_disk);
  if (from_disk.bytes > api::kEntryWorkTarget) return from_disk.bytes;
  size_t bytes = 0;
  for (size_t i = 0; i < run.commands.size() && bytes <= api::kEntryWorkTarget; ++i) {
    if ((i + 1) % kCommandsBetweenClocks == 0 && is_late()) return SIZE_MAX;
    const auto* const look = std::get_if<api::Look>(&run.commands[i]);
    if (look == nullptr) bytes += work_of(run.commands[i], true);
    if (look != nullptr && i < run.mixed_run->firm_commands) bytes += answer_bytes_of(*look);
  }
  return bytes;
}

size_t WorkEstimate::answer_bytes_of(const api::Look& look) {
  using enum api::Aspect;
  const std::string_view arguments = look.query.arguments;
  switch (look.query.aspect) {
    case kNothing:
    case kEncoding:
    case kMemory:
    case kBitFields:
    case kHashCount:
    case kHashValueSize:
    case kStringSize:
    case kIsDocument:
      return 0;
    case kHashGet:
      return bytes_of_fields(look.key, arguments);
    case kHashSample:
      return api::kScanBytesTarget;
    case kHashScan:
      return std::min(api::kScanBytesTarget, bytes_of_elements(look.key, UINT64_MAX));
    case kOperation: {
      const Result<api::Operation> operation = types::operation_of(arguments, {});
      if (!operation.ok() || !operation->has(api::Operation::kReturnsMuch)) return 0;
      const types::Row& row = *types::find_row(operation->number);
      const size_t bytes =
          bytes_of_elements(look.key, row.elements != nullptr ? row.elements(operation->arguments) : UINT64_MAX);
      // A sample may repeat elements, and a range cannot.
      if (row.work == types::kSome || bytes <= kUnnotedBytesMax) return bytes;
      return std::min(bytes, bytes_of_elements(look.key, UINT64_MAX));
    }
    default:
      return bytes_of_elements(look.key, UINT64_MAX);
  }
}

// A hash does not know its largest field, so the named ones are looked up.
size_t WorkEstimate::bytes_of_fields(std::string_view key, std::string_view names) {
  const auto noted = grown_.find(hash_of(key));
  const size_t coming =
      std::max({noted != grown_.end() ? noted->second : 0, growth_.of(key).largest, kElementWorkBytes});
  engine::PinnedValue value;
  const std::optional<kv::Record> record = stored_record(engine_, key_, value);
  const std::string parts = record ? kv::parts_prefix(key_, *record) : std::string();
  size_t bytes = 0;
  for (Decoder decoder(names); decoder.remaining() > 0 && bytes <= api::kEntryWorkTarget;) {
    const std::string_view name = decoder.bytes();
    const Result<bool> exists =
        parts.empty() ? false : engine_.get(engine::Family::kParts, types::field_key(parts, name), value);
    const Result<types::StoredField> field =
        exists.ok() && *exists ? types::read_field(value.view()) : types::StoredField();
    bytes += std::max(coming, field.ok() ? field->bytes : 0);
  }
  return bytes;
}

size_t WorkEstimate::bytes_of_elements(std::string_view key, uint64_t elements) {
  const auto noted = grown_.find(hash_of(key));
  size_t whole = noted != grown_.end() ? noted->second : 0;
  size_t each = std::max(whole, kElementWorkBytes);
  engine::PinnedValue value;
  if (const std::optional<kv::Record> record = stored_record(engine_, key_, value)) {
    const Result<kv::CollectionHead> head = record->is_spread ? kv::read_head(*record) : kv::CollectionHead();
    whole += value.size() + (head.ok() ? head->bytes : 0);
    if (record->is_string()) each = whole = std::max<size_t>(whole, types::size_of_string(*record));
    if (head.ok() && record->is_spread) each = std::max(each, element_work_of(*record, *head));
  }
  if (elements == UINT64_MAX) return whole + growth_.of(key).all;
  return std::min<uint64_t>(elements, api::kEntryWorkTarget) * each;
}

size_t WorkEstimate::work_of(const api::Command& command, bool is_alone) {
  // Only such long arguments can have too many fields, or too long a name.
  const auto of_fields = [&](std::string_view key, std::string_view fields) {
    return !is_alone && key.size() + fields.size() >= api::kKeyBytesMax / 2 ? kTriedWorkMin : 0;
  };
  return std::visit(
      Overloaded{
          [&](const api::Put& c) {
            const size_t old = c.return_old ? size_of(c.key) : 0;
            if (c.value.size() >= kUnnotedBytesMax / 2) note_size(c.key, std::max(size_of(c.key), c.value.size()));
            return old;
          },
          [&](const api::Delete& c) { return c.return_old ? size_of(c.key) : 0; },
          [&](const api::Append& c) { return work_of_change(c.key, size_of(c.key) + c.value.size(), 1, 0); },
          [&](const api::SetRange& c) {
            const size_t end = std::min<uint64_t>(c.offset, api::kStringBytesMax) + c.value.size();
            return work_of_change(c.key, std::max(size_of(c.key), end), 1);
          },
          [&](const api::SetBits& c) {
            const Result<api::BitFields> fields = kv::read_bit_fields(c.operations);
            if (!fields.ok()) return size_t{0};
            return work_of_change(c.key, std::max<size_t>(size_of(c.key), kv::size_for(*fields)), fields->size());
          },
          [&](const api::SetExpiry& c) { return size_of(c.key); },
          [&](const api::Copy& c) { return note_size(c.destination, size_of(c.source, true)); },
          [&](const api::Look& c) { return size_of(c.key, c.query.aspect != api::Aspect::kHashCount); },
          [&](const api::CombineBits& c) {
            const api::CommandScope scope = api::scope_of(command);
            size_t largest = 0;
            for (const api::KeyAccess& each : scope.keys()) largest = std::max(largest, size_of(each.key));
            return note_size(c.destination, largest) * scope.keys().size();
          },
          [&](const api::Operation& c) {
            const api::CommandScope scope = api::scope_of(command);
            const size_t work = work_of(c, scope);
            if (c.has(api::Operation::kGrows))
              growth_.add(scope.keys().front().key, c.arguments.size() + (stores_copy(command) ? work : 0));
            return work;
          },
          [&](const api::Restore& c) { return note_size(c.key, c.contents.size()); },
          [&](const api::HashPut& c) {
            growth_.add(c.key, c.pairs.size());
            return of_fields(c.key, c.pairs);
          },
          [&](const api::HashDelete& c) { return of_fields(c.key, c.names); },
          [&](const api::HashIncrement& c) { return of_fields(c.key, c.name); },
          [](const auto&) { return size_t{0}; },
      },
      command);
}

size_t WorkEstimate::work_of_change(std::string_view key, size_t size, size_t parts, size_t size_min) {
  const bool was_noted = grown_.contains(hash_of(key));
  note_size(key, size, size_min);
  if (size > api::kStringBytesMax) return kTriedWorkMin;  // it is refused, and so must the rest of its transaction be
  if (std::min(size, api::kValueBytesMax) <= state_machine_.packed_string_bytes_max(keyspace_.id))
    return std::min(size, api::kValueBytesMax);
  // The first change spreads a string that SET has written.
  engine::PinnedValue value;
  const Result<bool> exists = was_noted ? false : engine_.get(engine::Family::kData, key_, value);
  return (exists.ok() && *exists ? value.size() : 0) + parts * types::String::kPartBytes;
}

// An element that is not applied yet is noted as the size of its key.
size_t WorkEstimate::work_of(const api::Operation& operation, const api::CommandScope& scope) {
  const types::Row* const row =
      operation.has(api::Operation::kReturnsMuch) ? types::find_row(operation.number) : nullptr;
  if (row == nullptr) {
    const std::string_view key = scope.keys().front().key;
    if (operation.arguments.size() >= kUnnotedBytesMax / 2)
      note_size(key, std::max(size_of(key), operation.arguments.size()), 0);
    return 0;
  }
  const uint64_t elements = row->work == types::kSome ? row->elements(operation.arguments) : UINT64_MAX;
  size_t work = operation.has(api::Operation::kReadsAnyKey) ? api::kEntryWorkTarget : 0;
  for (const api::KeyAccess& each : scope.keys()) {
    const auto noted = grown_.find(hash_of(each.key));
    const size_t coming = noted != grown_.end() ? noted->second : 0;
    work += coming * std::min<uint64_t>(elements, 16);
    engine::PinnedValue value;
    const std::optional<kv::Record> record = stored_record(engine_, key_, value);
    if (record && record->is_string()) work += types::size_of_string(*record);
    if (!record || !record->is_spread || record->is_string()) continue;
    const Result<kv::CollectionHead> head = kv::read_head(*record);
    if (!head.ok()) continue;
    const uint64_t whole = head->bytes + head->count * kElementWorkBytes;
    // One more, because a trim mostly follows a push that is not applied yet.
    const uint64_t visited =
        row->elements_among != nullptr ? row->elements_among(operation.arguments, head->count) + 1 : elements;
    work += visited < head->count ? std::min(whole, visited * element_work_of(*record, *head)) : whole;
  }
  return work;
}

size_t WorkEstimate::hash_of(std::string_view key) {
  key_.clear();
  api::append_encoded_key(key_, keyspace_, key);
  return std::hash<std::string>()(key_);
}

size_t WorkEstimate::size_of(std::string_view key, bool with_parts) {
  if (const auto noted = grown_.find(hash_of(key)); noted != grown_.end()) return noted->second;
  engine::PinnedValue value;
  const std::optional<kv::Record> record = stored_record(engine_, key_, value);
  if (!record) return 0;
  if (record->is_string() && record->is_spread) return types::size_of_string(*record);
  if (!with_parts || !record->is_spread) return value.size();
  const Result<kv::CollectionHead> head = kv::read_head(*record);
  return head.ok() ? head->bytes + head->count * kElementWorkBytes : 0;
}

size_t WorkEstimate::note_size(std::string_view key, size_t size, size_t size_min) {
  if (size < size_min) return size;
  if (grown_.size() >= kNotedKeysMax) grown_.clear();
  grown_[hash_of(key)] = std::min(size, api::kStringBytesMax);
  return size;
}

}  // namespace flux::node
