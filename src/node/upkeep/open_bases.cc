#include "node/upkeep/open_bases.h"

#include <fmt/core.h>

#include "base/log.h"
#include "node/upkeep/cutter.h"
#include "node/upkeep/snapshot_bytes.h"

namespace flux::node {
namespace {

constexpr size_t kOpenBasesMax = 64;
constexpr size_t kReadsOfBaseMax = 2;  // that wait for the executor
// An agent that was killed has this long to come back and go on.
constexpr Micros kBaseIdleMax = Millis(600'000);
constexpr Micros kBaseLook = Millis(100);

// How much the memory of a node may grow while it keeps a snapshot there.
uint64_t growth_allowed(uint64_t used, uint64_t limit) {
  const uint64_t room = limit == 0 ? UINT64_MAX : limit - std::min(limit, used);
  return std::min<uint64_t>(std::max<uint64_t>(used / 4, 64_MiB), std::max<uint64_t>(room / 2, 16_MiB));
}

}  // namespace

struct OpenBases::Base {
  GroupId group;
  std::unique_ptr<SnapshotBytes> bytes;    // for the background executor
  std::optional<uint64_t> memory_at_open;  // while the snapshot is in memory
  uint64_t size = 0;                       // an estimate
  size_t reads = 0;
  MonoTime used;
};

OpenBases::OpenBases(const UpkeepParts& parts) : parts_(parts) {
  SnapshotBytes::remove_leftovers(parts.shared.world.fs, parts.shared.options.data_dir);
}

void OpenBases::open(const api::OpenBase& call, api::CallDone done) {
  const BasePtr base = std::make_shared<Base>(Base{.group = call.life.group});
  done = parts_.back_home([this, id = call.id, base, done = std::move(done)](Result<std::string> answer) mutable {
    if (answer.ok()) add(id, base);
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
  if (replica->has_paused_entry()) {
    return replica->between_entries([this, call, base, until, done = std::move(done)]() mutable {
      open_when_ready(call, base, until, std::move(done));
    });
  }
  const Index applied = replica->state_machine().applied().index;
  if (replica->is_readable() && applied >= call.at_least && applied == replica->core().applied_index()) {
    const raft::SnapshotMeta meta = *replica->snapshot_meta();
    base->bytes = std::make_unique<SnapshotBytes>(replica->engine().snapshot(), meta);
    api::OpenedBase opened{.node = parts_.shared.identity.node, .last = meta.last};
    opened.bytes = stored_bytes(replica->engine());
    base->size = opened.bytes;
    return done(write_fields(opened));
  }
  if (worker.loop().now() >= until) return refuse("is behind");
  worker.loop().call_after(Millis(2), [this, call, base, until, done = std::move(done)]() mutable {
    open_when_ready(call, base, until, std::move(done));
  });
}

void OpenBases::add(uint64_t id, const BasePtr& base) {
  close(id);
  if (bases_.size() >= kOpenBasesMax) {
    close(std::ranges::min_element(bases_, {}, [](const auto& each) { return each.second->used; })->first);
  }
  base->used = parts_.home().loop().now();
  if (parts_.shared.options.engine == EngineKind::kMemory) base->memory_at_open = parts_.shared.admission.memory_used();
  bases_[id] = base;
  look_after(id);
}

void OpenBases::read(const api::ReadBase& call, api::CallDone done) {
  const auto found = bases_.find(call.id);
  if (found == bases_.end()) return done(Status(ErrorCode::kNotFound, "the node has closed the snapshot"));
  const BasePtr base = found->second;
  env::Loop& loop = parts_.home().loop();
  base->used = loop.now();
  if (base->reads == kReadsOfBaseMax) return done(std::string());
  ++base->reads;
  const auto piece = std::make_shared<Result<std::string>>(std::string());
  env::Executor& background = parts_.shared.world.background;
  background.submit(
      loop, [base, piece, offset = call.offset] { *piece = base->bytes->read_at(offset); }, [] {},
      [base, piece, done = std::move(done)]() mutable {
        --base->reads;
        if (!piece->ok()) *piece = Status(ErrorCode::kNotFound, "no snapshot: " + piece->status().message());
        done(std::move(*piece));
      });
  background.submit(loop, [base] { base->bytes->read_ahead(); }, [] {}, [] {});
}

void OpenBases::close(uint64_t id) {
  auto closed = bases_.extract(id);
  if (closed.empty()) return;
  // The snapshot may be the last reference to much memory.
  parts_.shared.world.background.submit(
      parts_.home().loop(), [base = std::move(closed.mapped())] { base->bytes.reset(); }, [] {}, [] {});
}

void OpenBases::look_after(uint64_t id) {
  const auto found = bases_.find(id);
  if (found == bases_.end()) return;
  const BasePtr base = found->second;
  env::Loop& loop = parts_.home().loop();
  if (loop.now() >= base->used + kBaseIdleMax) return close(id);
  loop.call_after(kBaseLook, [this, id] { look_after(id); });
  if (!base->memory_at_open) return;
  const Admission& admission = parts_.shared.admission;
  if (admission.memory_used() <=
      *base->memory_at_open + growth_allowed(*base->memory_at_open, admission.memory_bytes_max()))
    return;
  base->memory_at_open.reset();
  // The log and the replicas' own snapshots need the room more.
  if (parts_.shared.wal.free_bytes() < 3 * base->size + 2 * parts_.shared.options.wal_segment_bytes) {
    log::warn("group {}: neither memory nor disk has room for the snapshot of a backup -> closing it", base->group);
    return close(id);
  }
  log::info("group {}: the snapshot for a backup may take too much memory -> moving it to the disk", base->group);
  parts_.shared.world.background.submit(
      loop, [this, base] { base->bytes->move_to_disk(parts_.shared.world.fs, parts_.shared.options.data_dir); }, [] {},
      [] {});
}

}  // namespace flux::node
