#include "node/upkeep/open_bases.h"

#include <fmt/core.h>

#include "engine/snapshot_file.h"
#include "node/upkeep/cutter.h"

namespace flux::node {
namespace {

constexpr size_t kBasePieceBytes = 2_MiB;
constexpr size_t kOpenBasesMax = 64;
// An agent that was killed has this long to come back and go on.
constexpr Micros kBaseIdleMax = Millis(600'000);

}  // namespace

// The bytes of a snapshot file that is never written.
class OpenBases::SnapshotBytes {
 public:
  SnapshotBytes(std::unique_ptr<engine::Snapshot> snapshot, std::string meta)
      : snapshot_(std::move(snapshot)), meta_(std::move(meta)) {}

  // Does a bounded amount of work, so it returns nothing if `offset` is far from the last one.
  Result<std::string> read_at(uint64_t offset) {
    if (writer_ == nullptr || offset < begin_) rewind();
    drop_before(offset);
    if (bytes_.empty() && !is_finished_) {
      FLUX_TRY(is_finished_, save_->step(kBasePieceBytes));
      if (is_finished_) FLUX_RETURN_IF_ERROR(writer_->finish().status());
      drop_before(offset);
    }
    return bytes_;
  }

 private:
  void rewind() {
    bytes_.clear();
    begin_ = 0;
    is_finished_ = false;
    writer_ = engine::SnapshotWriter::append_to(bytes_, meta_);
    save_.emplace(*snapshot_, *writer_);
  }
  void drop_before(uint64_t offset) {
    const size_t count = std::min<uint64_t>(offset - begin_, bytes_.size());
    bytes_.erase(0, count);
    begin_ += count;
  }

  const std::unique_ptr<engine::Snapshot> snapshot_;
  const std::string meta_;
  std::string bytes_;
  uint64_t begin_ = 0;  // the offset of bytes_
  bool is_finished_ = false;
  std::unique_ptr<engine::SnapshotWriter> writer_;
  std::optional<engine::SnapshotSave> save_;
};

struct OpenBases::Base {
  // The worker of the replica sets one of these, and then the loop of group 0 sets `state`.
  std::unique_ptr<env::File> file;
  std::unique_ptr<SnapshotBytes> stream;
  std::optional<Status> state;  // none: the snapshot is not ready

  bool is_being_read = false;
  MonoTime used;
};

void OpenBases::open(const api::OpenBase& call, api::CallDone done) {
  if (bases_.size() >= kOpenBasesMax) {
    bases_.erase(std::ranges::min_element(bases_, {}, [](const auto& each) { return each.second->used; }));
  }
  const BasePtr base = std::make_shared<Base>();
  base->used = parts_.home().loop().now();
  if (bases_.insert_or_assign(call.id, base).second) close_when_idle(call.id);
  done = parts_.back_home([this, id = call.id, done = std::move(done)](Result<std::string> answer) mutable {
    if (!answer.ok()) close(id);
    done(std::move(answer));
  });
  env::Loop& loop = parts_.workers.owner(call.life.group).loop();
  loop.post([this, &loop, call, base, done = std::move(done)]() mutable {
    open_when_ready(call, base, loop.now() + 2 * parts_.shared.options.heartbeat_interval, std::move(done));
  });
}

void OpenBases::open_when_ready(const api::OpenBase& call, const BasePtr& base, MonoTime until, api::CallDone done) {
  Worker& worker = parts_.workers.owner(call.life.group);
  const auto refuse = [&](std::string_view why) {
    done(Status(ErrorCode::kUnavailable, fmt::format("node {} {}", parts_.shared.identity.node, why)));
  };
  Replica* const replica = worker.find(call.life.group);
  if (replica == nullptr || !replica->running() || replica->born != call.life.born ||
      timeline_of(parts_.shared, worker) != call.timeline) {
    return refuse("has no such replica");
  }
  const Index applied = replica->state_machine().applied().index;
  if (replica->is_readable() && !worker.is_saving(call.life.group) && applied >= call.at_least &&
      applied == replica->core().applied_index()) {
    return done(snapshot(*replica, base));
  }
  if (worker.loop().now() >= until) return refuse("is behind, or is saving another snapshot");
  worker.loop().call_after(Millis(2), [this, call, base, until, done = std::move(done)]() mutable {
    open_when_ready(call, base, until, std::move(done));
  });
}

Result<std::string> OpenBases::snapshot(Replica& replica, const BasePtr& base) {
  const auto set_state = [this, base](Status state) {
    parts_.home().loop().post([base, state = std::move(state)] { base->state = state; });
  };
  const raft::SnapshotMeta meta = replica.snapshot_meta();
  api::OpenedBase opened{.node = parts_.shared.identity.node, .last = meta.last};
  for (const engine::Family family : engine::kFamilies) {
    opened.bytes += replica.engine().approximate_bytes(family, "", "");
  }
  if (parts_.shared.options.engine == EngineKind::kMemory) {
    parts_.workers.owner(replica.id()).take_snapshot(replica, [this, base, set_state](Result<SavedSnapshot> saved) {
      if (!saved.ok()) return set_state(saved.status());
      Result<std::unique_ptr<env::File>> file = parts_.shared.world.fs.open(saved->path, env::OpenMode::kRead);
      if (file.ok()) base->file = std::move(*file);
      set_state(file.status());
    });
  } else {
    std::string encoded;
    Encoder encoder(encoded);
    raft::encode(encoder, meta);
    base->stream = std::make_unique<SnapshotBytes>(replica.engine().snapshot(), std::move(encoded));
    set_state({});
  }
  return write_fields(opened);
}

void OpenBases::read(const api::ReadBase& call, api::CallDone done) {
  const auto found = bases_.find(call.id);
  if (found == bases_.end()) return done(Status(ErrorCode::kNotFound, "the node has closed the snapshot"));
  const BasePtr base = found->second;
  base->used = parts_.home().loop().now();
  if (!base->state || base->is_being_read) return done(std::string());
  if (!base->state->ok()) return done(Status(ErrorCode::kNotFound, "no snapshot: " + base->state->message()));
  base->is_being_read = true;
  const auto piece = std::make_shared<Result<std::string>>(std::string());
  parts_.shared.world.background.submit(
      parts_.home().loop(),
      [base, piece, offset = call.offset] {
        *piece = base->file != nullptr ? base->file->read_at(offset, kBasePieceBytes) : base->stream->read_at(offset);
      },
      [] {},
      [base, piece, done = std::move(done)]() mutable {
        base->is_being_read = false;
        if (!piece->ok()) *piece = Status(ErrorCode::kNotFound, "no snapshot: " + piece->status().message());
        done(std::move(*piece));
      });
}

void OpenBases::close(uint64_t id) { bases_.erase(id); }

void OpenBases::close_when_idle(uint64_t id) {
  const auto found = bases_.find(id);
  if (found == bases_.end()) return;
  env::Loop& loop = parts_.home().loop();
  if (loop.now() >= found->second->used + kBaseIdleMax) return close(id);
  loop.call_at(found->second->used + kBaseIdleMax, [this, id] { close_when_idle(id); });
}

}  // namespace flux::node
