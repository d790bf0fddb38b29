// The effects of the commands of a restore.
//
// A value that comes in several pieces is built beside its key. Until the last piece, its head is in a part that
// no generation owns. So the head moves with the shard and is erased with the shard's keys, as the other parts are.
// Fragments wait in such parts, too, until the piece that completes them.
#include "base/fields.h"
#include "kv/collection_format.h"
#include "kv/executor.h"
#include "types/byte_string.h"

namespace flux::kv {
namespace {

// A version that is further ahead of the log's clock does not move that clock.
constexpr uint64_t kAheadMaxMs = 60'000;
// Beyond this limit versions could run out.
constexpr Version kLoadedVersionMax{UINT64_MAX / 2};

struct Staged {
  uint64_t attempt = 0;
  uint32_t next_piece = 0;
  bool is_spread = false;
  std::string head;
  api::ValueType type = api::ValueType::kHash;
  static void fields(auto& self, auto& io) {
    io(fixed(self.attempt), self.next_piece, self.is_spread, self.head, from_zero(self.type));
  }
  Record record() const { return {.value = head, .type = type, .is_spread = is_spread}; }
};

// No generation begins with 0xFF. The home of a range keyspace has the key already.
std::string staged_key(api::KeyspaceRef keyspace, std::string_view encoded_key) {
  const bool is_shared = keyspace.kind == api::KeyspaceKind::kHash;
  return (home_of(encoded_key) + '\xFF').append(is_shared ? api::decoded_key(encoded_key) : std::string_view());
}

std::string fragment_key(api::KeyspaceRef keyspace, std::string_view encoded_key, uint32_t piece) {
  std::string key = staged_key(keyspace, encoded_key);
  key[home_of(encoded_key).size()] = '\xFE';
  Encoder(key).u32(piece);
  return key;
}

// Passes the fragments that have come just before `piece` to `visit`, from the last to the first.
Status visit_fragments(Draft& draft, api::KeyspaceRef keyspace, std::string_view encoded_key, uint32_t piece,
                       absl::FunctionRef<Status(const std::string& part_key, std::string fragment)> visit) {
  for (; piece > 0 && draft.cluster_version() >= kVersion4; --piece) {
    const std::string key = fragment_key(keyspace, encoded_key, piece - 1);
    FLUX_TRY(std::optional<std::string> fragment, draft.get_raw(engine::Family::kParts, key));
    if (!fragment) break;
    FLUX_RETURN_IF_ERROR(visit(key, *std::move(fragment)));
  }
  return {};
}

// Returns the contents of a piece behind its fragments; nothing if it has none.
Result<std::string> join_fragments(Draft& draft, api::KeyspaceRef keyspace, std::string_view encoded_key,
                                   const api::Load& last) {
  std::vector<std::string> fragments;
  size_t bytes = last.contents.size();
  FLUX_RETURN_IF_ERROR(visit_fragments(draft, keyspace, encoded_key, last.piece, [&](const auto&, std::string each) {
    bytes += fragments.emplace_back(std::move(each)).size();
    return check_string_size(bytes, api::kLargeRequestBytesMax);
  }));
  std::string joined;
  if (fragments.empty()) return joined;
  joined.reserve(bytes);
  for (; !fragments.empty(); fragments.pop_back()) joined += fragments.back();
  joined += last.contents;
  return joined;
}

Status tell(api::CommandResult& result, api::Load::Outcome outcome) {
  result.integer = static_cast<int64_t>(outcome);
  result.applied = outcome == api::Load::Outcome::kStored || outcome == api::Load::Outcome::kStaged;
  return {};
}

}  // namespace

Status Executor::apply_load(const api::Load& command, Version version, api::CommandResult& result) {
  using enum api::Load::Outcome;
  const bool is_exact = command.mode == api::Load::Mode::kExact;
  if (is_exact && !state_.epoch.is_restoring()) return tell(result, kNotRestoring);
  if (command.mode == api::Load::Mode::kImport && command.version.value() < state_.epoch.import_steps) {
    return tell(result, kFenced);
  }
  if (is_exact && (command.version == Version() || command.version > kLoadedVersionMax)) {
    return invalid_argument("the version of a loaded key is out of range");
  }
  if (command.is_fragment && (command.is_last || command.contents.empty()))
    return invalid_argument("a fragment of a value must have bytes, and another piece after it");
  if (command.zeros != 0 && command.type != api::ValueType::kString)
    return invalid_argument("only a string can be loaded with a gap");
  if (command.is_document && (command.type != api::ValueType::kString || !command.is_last))
    return invalid_argument("only the last piece of a string can make it a document");
  encode_key(command.key);
  if (command.piece != 0 || !command.is_last || command.zeros != 0) return load_piece(command, version, result);
  FLUX_TRY(const Current now, current(key_));
  if (const auto obstacle = obstacle_to(command, now)) return tell(result, *obstacle);
  if (command.type != api::ValueType::kString) {
    const Version stored = is_exact ? command.version : version;
    FLUX_RETURN_IF_ERROR(create_collection(key_, command.type, command.contents, stored, command.deadline));
  } else {
    FLUX_RETURN_IF_ERROR(check_string_size(command.contents.size()));
    const Version stored = is_exact ? command.version : version;
    if (command.is_document) {
      FLUX_RETURN_IF_ERROR(store_document(command.contents, stored, command.deadline, now.stored));
    } else {
      store(key_, stored, command.deadline, command.contents, now.stored);
    }
  }
  if (is_exact) raise_version_to(command.version);
  return tell(result, kStored);
}

std::optional<api::Load::Outcome> Executor::obstacle_to(const api::Load& command, const Current& now) const {
  if (command.deadline && *command.deadline <= now_) return api::Load::Outcome::kExpired;
  if (now.live && command.mode != api::Load::Mode::kReplace) return api::Load::Outcome::kKept;
  return std::nullopt;
}

Status Executor::load_piece(const api::Load& command, Version version, api::CommandResult& result) {
  using enum api::Load::Outcome;
  const std::string place = staged_key(keyspace_, key_);
  // Version 3 counts the mark in it, too, and so refuses the longest key that a client can write.
  if (place.size() > types::kHomeAndNameBytesMax + (state_.rules() < kVersion4 ? 0 : 1))
    return {ErrorCode::kTooLarge, "the key is too long for a collection"};
  std::optional<Staged> staged;
  FLUX_TRY(const std::optional<std::string> bytes, state_.draft.get_raw(engine::Family::kParts, place));
  if (bytes) {
    FLUX_TRY(staged, read_fields<Staged>(*bytes, "a collection that is being loaded"));
  }
  const bool is_ours = staged && staged->attempt == command.attempt && staged->type == command.type;
  if (is_ours && command.piece < staged->next_piece) return tell(result, kStaged);  // it came twice
  if (command.piece != (is_ours ? staged->next_piece : 0)) return tell(result, kBroken);
  const Record before = staged ? staged->record() : Record();
  const auto erase_fragments = [&] {
    return visit_fragments(
        state_.draft, keyspace_, key_, staged ? staged->next_piece : 0,
        [&](const std::string& key, const auto&) { return state_.draft.erase_part(key_, key), Status(); });
  };
  const auto discard = [&] {
    if (staged) state_.draft.erase_part(key_, place);
    if (before.is_spread) state_.draft.erase_parts(key_, parts_prefix(key_, before));
    return erase_fragments();
  };
  const auto stage = [&](const Record& head) {
    const Staged next{command.attempt, command.piece + 1, head.is_spread, std::string(head.value), command.type};
    return state_.draft.put_part(key_, place, write_fields(next)), tell(result, kStaged);
  };
  FLUX_TRY(const Current now, current(key_));
  if (const auto obstacle = obstacle_to(command, now)) {
    FLUX_RETURN_IF_ERROR(discard());
    return tell(result, *obstacle);
  }
  if (command.is_fragment) {
    if (!is_ours) FLUX_RETURN_IF_ERROR(discard());
    state_.entry.written_bytes += command.contents.size();
    state_.draft.put_part(key_, fragment_key(keyspace_, key_, command.piece), command.contents);
    return stage(is_ours ? before : Record());
  }
  FLUX_TRY(const std::string joined, join_fragments(state_.draft, keyspace_, key_, command));
  types::Context context = new_context();
  context.packed_string_bytes_max = types::kPackedStringBytesMax;  // each piece would copy all earlier ones
  context.lists_string_edits = false;                              // no feed sees a piece
  // If only fragments have come, there is no head yet.
  const bool has_head = is_ours && (joined.empty() || !before.value.empty());
  const std::unique_ptr<types::Value> value =
      types::Value::open(command.type, context, key_, has_head ? &before : nullptr);
  if (command.zeros != 0) {
    auto& string = static_cast<types::String&>(*value);
    string.write(string.size() + command.zeros, {});
  }
  value->import_piece(joined.empty() ? command.contents : joined);
  if (command.is_document) static_cast<types::String&>(*value).try_as_document();
  FLUX_RETURN_IF_ERROR(context.failure);
  const std::optional<Record> built = value->finish();
  FLUX_RETURN_IF_ERROR(context.failure);
  if (!built) return invalid_argument("a collection needs an element");
  state_.entry.written_bytes += command.contents.size();
  if (!is_ours) FLUX_RETURN_IF_ERROR(discard());
  if (is_ours && built->is_document && before.is_spread) state_.draft.erase_parts(key_, parts_prefix(key_, before));
  if (!joined.empty()) FLUX_RETURN_IF_ERROR(erase_fragments());
  if (!command.is_last) return stage(*built);
  state_.draft.erase_part(key_, place);
  Record record = *built;
  record.version = command.mode == api::Load::Mode::kExact ? command.version : version;
  record.deadline = command.deadline;
  FLUX_TRY(const std::optional<Record> old, state_.draft.find(key_));
  state_.draft.store(key_, record, old, api::unlisted_edits());
  raise_version_to(record.version);
  return tell(result, kStored);
}

void Executor::raise_version_to(Version version) {
  if (version <= state_.last_version) return;
  const bool is_far_ahead = wall_of(version) > state_.clock() + kAheadMaxMs;
  if (is_far_ahead) state_.own_clock = state_.clock();
  state_.last_version = version;
  if (is_far_ahead) state_.note_versions_ahead();
}

}  // namespace flux::kv
