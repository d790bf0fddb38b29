#include "node/snapshot_transfers.h"

#include "base/log.h"
#include "base/probe.h"

namespace flux::node {

// Sends one snapshot to a peer: announces it, then sends its chunks, a few of them at a time.
class SnapshotTransfers::Sending : public std::enable_shared_from_this<Sending> {
 public:
  struct Sender {
    GroupId group;
    uint64_t starts = 0;  // Replica::starts()
  };

  Sending(SnapshotTransfers& owner, Sender sender, const raft::SnapshotRequest& request, SavedSnapshot snapshot,
          Sent ended)
      : owner_(owner),
        alive_(owner.lifetime_.watch()),
        group_(sender.group),
        starts_(sender.starts),
        to_(request.to),
        term_(request.term),
        chunk_bytes_(owner.parts_.options().snapshot_chunk_bytes),
        fs_(owner.parts_.shared.world.fs),
        snapshot_(std::move(snapshot)),
        ended_(std::move(ended)) {}

  void start() {
    if (Status status = check_sender(); !status.ok()) return finish(status);
    Result<std::unique_ptr<env::File>> file = fs_.open(snapshot_.path, env::OpenMode::kRead);
    if (!file.ok()) return finish(file.status());
    file_ = std::move(file).value();
    const SnapshotOpen open{.group = group_, .term = term_, .last = snapshot_.meta.last, .bytes = snapshot_.bytes};
    call(PeerMessage::kSnapshotOpen, write_fields(open), [this](std::string_view body) {
      Decoder decoder(body);
      next_ = acked_ = decoder.varint();
      if (Status status = decoder.finish("the answer to a snapshot announcement"); !status.ok()) return finish(status);
      log::info("group {}: sending snapshot {} to node {} from byte {} of {}", group_, snapshot_.meta.last, to_, next_,
                snapshot_.bytes);
      owner_.events_.progressed(group_, to_, acked_, snapshot_.bytes);
      send_more();
    });
  }

 private:
  // On a long link more chunks are under way, but each call adds at most this many, so that it does not hold the loop.
  static constexpr size_t kChunksAtOnce = 4;

  // A replica that has stopped may have a wrong state, which must not spread (etcd#14828).
  Status check_sender() const {
    const Replica* const replica = owner_.parts_.replicas.find(group_);
    if (replica != nullptr && replica->running() && replica->starts() == starts_) return {};
    return {ErrorCode::kUnavailable, "the replica has stopped"};
  }

  void send_more() {
    if (done_) return;
    if (acked_ >= snapshot_.bytes) return finish({});
    if (Status status = check_sender(); !status.ok()) return finish(status);
    const uint64_t window = raft::window_bytes(owner_.distances_.to(to_), kChunksAtOnce * chunk_bytes_);
    for (size_t sent = 0; sent < kChunksAtOnce && next_ - acked_ < window && next_ < snapshot_.bytes; ++sent) {
      const Result<std::string> bytes =
          file_->read_at(next_, std::min<uint64_t>(chunk_bytes_, snapshot_.bytes - next_));
      if (!bytes.ok() || bytes->empty()) {
        return finish(bytes.ok() ? Status(ErrorCode::kCorruption, "the snapshot file has become shorter")
                                 : bytes.status());
      }
      const SnapshotChunk chunk{.group = group_, .last = snapshot_.meta.last, .offset = next_, .bytes = *bytes};
      next_ += bytes->size();
      call(PeerMessage::kSnapshotChunk, write_fields(chunk), [this, size = bytes->size()](std::string_view) {
        acked_ += size;
        owner_.events_.progressed(group_, to_, acked_, snapshot_.bytes);
        send_more();
      });
    }
  }

  void call(PeerMessage type, const std::string& body, std::function<void(std::string_view)> on_ok) {
    owner_.parts_.peers.call(to_, type, body,
                             [self = shared_from_this(), on_ok = std::move(on_ok)](Result<std::string_view> answer) {
                               if (!*self->alive_ || self->done_) return;
                               if (!answer.ok()) return self->finish(answer.status());
                               std::string_view body_left = *answer;
                               if (Status status = take_status(body_left); !status.ok()) return self->finish(status);
                               on_ok(body_left);
                             });
  }

  void finish(const Status& status) {
    if (std::exchange(done_, true)) return;
    log::info("group {}: sending snapshot {} to node {} ended: {}", group_, snapshot_.meta.last, to_,
              status.to_string());
    ended_(snapshot_.meta.last.index, status);
  }

  SnapshotTransfers& owner_;
  const Lifetime::Watch alive_;
  const GroupId group_;
  const uint64_t starts_;
  const NodeId to_;
  const Term term_;
  const uint64_t chunk_bytes_;
  env::Fs& fs_;
  const SavedSnapshot snapshot_;
  const Sent ended_;
  std::unique_ptr<env::File> file_;
  uint64_t next_ = 0;
  uint64_t acked_ = 0;
  bool done_ = false;
};

void SnapshotTransfers::send(Replica& replica, const raft::SnapshotRequest& request, const Sent& done) {
  const auto begin = [this, id = replica.id(), starts = replica.starts(), request, done](Result<SavedSnapshot> found) {
    if (!found.ok()) {
      log::warn("group {}: cannot send a snapshot to node {}: {}", id, request.to, found.status().to_string());
      return done(request.index_min, found.status());
    }
    std::make_shared<Sending>(*this, Sending::Sender{id, starts}, request, std::move(found).value(), done)->start();
  };
  find_snapshot(replica, request.index_min, begin);
}

void SnapshotTransfers::send_for_core(Replica& replica, const raft::SnapshotRequest& request) {
  const auto report = [this, id = replica.id(), starts = replica.starts(), to = request.to](Index index,
                                                                                            const Status& status) {
    if (!status.ok()) events_.failed(id, to, status);
    Replica* const sender = parts_.replicas.find(id);
    if (sender == nullptr || sender->starts() != starts) return;
    sender->step(raft::SnapshotSent{.to = to, .index = index, .ok = status.ok()});
  };
  send(replica, request, report);
}

void SnapshotTransfers::find_snapshot(Replica& replica, Index index_min, Snapshots::Done done) {
  // This verifies the whole file. On the loop it would keep the leader from its heartbeats.
  auto search = std::make_shared<Result<std::optional<SavedSnapshot>>>(std::optional<SavedSnapshot>());
  parts_.shared.world.background.submit(
      parts_.loop, [this, search, id = replica.id()] { *search = parts_.shared.snapshots.newest(id); }, [] {},
      lifetime_.guard([this, search, id = replica.id(), index_min, done = std::move(done)]() mutable {
        Replica* const found = parts_.replicas.find(id);
        if (found == nullptr) return done(Status(ErrorCode::kUnavailable, "the replica was removed"));
        Result<std::optional<SavedSnapshot>>& newest = *search;
        if (!newest.ok()) log::error("{} -> taking a new snapshot", newest.status().to_string());
        if (newest.ok() && newest->has_value() && (*newest)->meta.last.index >= index_min) {
          return done(std::move(**newest));
        }
        snapshots_.take(*found, std::move(done));
      }));
}

void SnapshotTransfers::on_complete(GroupId id, EntryId last, Verdict done) {
  struct Verify {
    Result<ReceivedSnapshot> received = Status(ErrorCode::kCancelled, "not verified");
  };
  auto verify = std::make_shared<Verify>();
  parts_.shared.world.background.submit(
      parts_.loop, [this, verify, id, last] { verify->received = parts_.shared.snapshots.verify_incoming(id, last); },
      [] {}, lifetime_.guard([this, verify, id, last, done = std::move(done)]() mutable {
        Replica* replica = parts_.replicas.find(id);
        Status status = verify->received.status();
        if (status.ok() && replica == nullptr) status = Status(ErrorCode::kNotLeader, "no such group here");
        if (status.ok() && verify->received->term == Term(0)) {
          status = events_.received_for_repair(*replica, verify->received->meta);
        } else if (status.ok()) {
          const ReceivedSnapshot& received = *verify->received;
          replica->offer({.meta = received.meta, .from = received.from, .term = received.term});
        } else {
          log::warn("group {}: the received snapshot {} is not used: {}", id, last, status.to_string());
        }
        done(status);
      }));
}

// Loading may take long, so it runs in the background. Until then the replica neither applies nor reads anything, so
// nothing else uses its engine.
void SnapshotTransfers::install(Replica& replica) {
  if (snapshots_.is_saving(replica.id())) return;  // it is being installed, or comes when a snapshot is saved
  snapshots_.begin_saving(replica.id());
  struct Install {
    raft::SnapshotMeta meta;
    Status adopted;
    Result<uint64_t> loaded = uint64_t{0};  // the size
  };
  auto loading = std::make_shared<Install>();
  loading->meta = *replica.install();
  engine::Engine& engine = replica.engine();
  parts_.shared.world.background.submit(
      parts_.loop,
      [this, loading, &engine, id = replica.id()] {
        // First make the file ours and durable. From then on a restart finds the new state, with or without the old
        // log.
        const Result<SavedSnapshot> saved = parts_.shared.snapshots.adopt(id, loading->meta.last);
        loading->adopted = saved.status();
        if (saved.ok()) loading->loaded = parts_.shared.snapshots.load(saved->path, engine);
        if (!saved.ok() || !loading->loaded.ok()) return;
        // The flush covers all groups, so it may lack space although the snapshot fits. It only spares a restart from
        // loading the file again.
        Status flushed = engine.flush();
        if (flushed.code() == ErrorCode::kNoSpace) {
          log::error("group {}: cannot flush: {}", id, flushed.to_string());
        } else if (!flushed.ok()) {
          loading->loaded = std::move(flushed);
        }
      },
      [] {}, lifetime_.guard([this, loading, id = replica.id()] {
        snapshots_.end_installing(id);
        Replica* found = parts_.replicas.find(id);
        if (found == nullptr || !found->running()) return;
        // A newer snapshot has begun to arrive since this one was verified.
        if (loading->adopted.code() == ErrorCode::kPrecondition) {
          FLUX_PROBE("a newer snapshot overtakes an installation");
          return found->install_declined(loading->meta, loading->adopted);
        }
        Status status = loading->adopted.ok() ? loading->loaded.status() : loading->adopted;
        if (status.ok()) found->record().snapshot_bytes = *loading->loaded;
        if (status.ok()) status = parts_.shared.wal.reset(id, loading->meta.last);
        if (status.ok()) parts_.shared.persister.kick(parts_.loop);
        found->installed(loading->meta, std::move(status));
      }));
}

}  // namespace flux::node
