#include "backup/group_replay.h"

#include <fmt/core.h>

#include "backup/base_file.h"
#include "kv/entry_codec.h"
#include "node/replica/stored_membership.h"

namespace flux::backup {
namespace {

Status wait_for_disk(engine::Engine& engine) { return engine.is_behind() ? engine.flush() : Status(); }

// Engine::load() on disk would fetch the base twice, to keep old data that this engine does not have.
Status fill(engine::Engine& engine, engine::SnapshotReader& reader) {
  engine::Batch batch;
  for (engine::SnapshotReader::Record record;;) {
    FLUX_TRY(const bool has_more, reader.next(record));
    if (has_more) batch.put(record.family, record.key, record.value, engine::Existed::kNo);
    if (!has_more || batch.bytes() >= 1_MiB) FLUX_RETURN_IF_ERROR(engine.write(std::exchange(batch, {})));
    if (!has_more) return {};
    if (batch.empty()) FLUX_RETURN_IF_ERROR(wait_for_disk(engine));
  }
}

}  // namespace

GroupReplay::GroupReplay(const Base& base, std::unique_ptr<engine::Engine> engine, const api::StateLimits& limits)
    : base_(base),
      engine_(std::move(engine)),
      control_(limits.control_log_bytes_max),
      machine_(base.life.group, *engine_, limits, base.life.group == kControlGroup ? &control_ : nullptr,
               base.life.group == kControlGroup ? kv::Sharding::kOff : kv::Sharding::kOn) {}

Result<std::unique_ptr<GroupReplay>> GroupReplay::load(const Repository& repository, const Base& base,
                                                       Workspace& workspace, Meter& meter) {
  FLUX_TRY(std::unique_ptr<engine::Engine> engine, workspace.make_engine());
  FLUX_TRY(const std::unique_ptr<engine::SnapshotReader> reader, open_base(repository, base, meter));
  FLUX_RETURN_IF_ERROR(workspace.is_on_disk() ? fill(*engine, *reader) : engine->load(*reader));
  std::unique_ptr<GroupReplay> group(new GroupReplay(base, std::move(engine), workspace.limits()));
  FLUX_RETURN_IF_ERROR(group->machine_.load());
  if (group->machine_.applied() == base.last) return group;
  return Status(ErrorCode::kCorruption, fmt::format("{} has the state after entry {}, not {}", base_folder(base),
                                                    group->machine_.applied(), base.last));
}

Status GroupReplay::apply(const Run& run, Index through) {
  FLUX_TRY(const api::LoggedEntries entries, read_fields<api::LoggedEntries>(run.entries, "a run of entries"));
  EntryId previous = run.after;
  for (const api::LoggedEntry& logged : entries) {
    const EntryId id{previous.index + 1, logged.term};
    if (id.index > machine_.applied().index && id.index <= through) {
      if (previous != machine_.applied() || id.term < previous.term) {
        return {ErrorCode::kCorruption, fmt::format("the stored log of group {} goes on with {} after {}",
                                                    run.life.group, id, machine_.applied())};
      }
      const Entry entry{
          .index = id.index, .term = id.term, .type = logged.type, .data = SharedBytes(std::string(logged.data))};
      stamp_ = kv::EntryReader(logged.data).stamp();
      FLUX_RETURN_IF_ERROR(machine_.apply(entry, nullptr));
      if (entry.type == EntryType::kConfig) FLUX_RETURN_IF_ERROR(node::store_membership(machine_, entry).status());
    }
    previous = id;
  }
  FLUX_RETURN_IF_ERROR(machine_.write_changes());
  return wait_for_disk(*engine_);
}

}  // namespace flux::backup
