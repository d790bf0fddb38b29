// Saves, loads and receives the snapshot files of a node.
//
//   DIR/snapshots/group-1/<index>-<term>.snap            complete, synced; the newest few are kept
//   DIR/snapshots/group-1/<index>-<term>.snap.incoming   being received from a peer, in order
//
// Every engine can load the files (docs/formats/snapshot.md). Their meta data is a raft::SnapshotMeta. A file is
// verified as a whole before it is loaded.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "engine/engine.h"
#include "env/fs.h"
#include "raft/membership.h"

namespace flux::node {

// A snapshot file that a leader is about to send.
struct SnapshotOpen {
  GroupId group;
  Term term;     // of the leader; 0: the receiver has asked for the file, to repair its state
  EntryId last;  // the newest entry that the snapshot covers; it names the file
  uint64_t bytes = 0;

  static void fields(auto& self, auto& io) { io(self.group, self.term, self.last.index, self.last.term, self.bytes); }
};

struct SnapshotChunk {
  GroupId group;
  EntryId last;
  uint64_t offset = 0;
  std::string_view bytes;  // valid during the call

  static void fields(auto& self, auto& io) { io(self.group, self.last.index, self.last.term, self.offset, self.bytes); }
};

struct SavedSnapshot {
  raft::SnapshotMeta meta;
  std::string path;
  uint64_t bytes = 0;
};

// A complete, verified file from a leader.
struct ReceivedSnapshot {
  raft::SnapshotMeta meta;
  NodeId from;
  Term term;  // of the leader
};

// Thread-safe.
class SnapshotStore {
 public:
  SnapshotStore(env::Fs& fs, std::string dir) : fs_(fs), dir_(std::move(dir)) {}

  // Loads the newest undamaged snapshot into the engine, unless the engine has newer data. Returns its size; 0 if none
  // was loaded. It begins with remove_incomplete().
  Result<uint64_t> restore(GroupId group, engine::Engine& engine);
  // Removes the files that a crash has left incomplete.
  Status remove_incomplete(GroupId group);
  // Writes a snapshot, syncs it, and removes old ones. Slow.
  Result<SavedSnapshot> save(GroupId group, const engine::SnapshotSource& snapshot, const raft::SnapshotMeta& meta);
  // Returns the newest complete snapshot that is not damaged. On kIo an older one is not tried, because it would not
  // help.
  Result<std::optional<SavedSnapshot>> newest(GroupId group);
  // Returns the path of the newest complete snapshot, without reading it. kNotFound if there is none.
  Result<std::string> newest_path(GroupId group);

  // Frees the disk of all snapshots but the newest one that is not damaged. Slow. REQUIRES: no snapshot of the group is
  // being saved or adopted.
  Status drop_fallback(GroupId group);
  // The same for all complete snapshots.
  Status drop_all(GroupId group) { return keep_only(group, EntryId()); }

  // --- Receiving -----------------------------------------------------------------------------------------------------
  // Prepares to receive a snapshot from a leader. Returns the offset at which the leader must begin or continue.
  Result<uint64_t> open_incoming(NodeId from, const SnapshotOpen& open);
  // Stores the next bytes. Returns true if the file is complete now, and should be verified and offered to the replica.
  Result<bool> receive(const SnapshotChunk& chunk);
  // Syncs and verifies a complete file. Deletes it if it is damaged. Slow.
  Result<ReceivedSnapshot> verify_incoming(GroupId group, EntryId last);
  // Makes a verified incoming file a snapshot of this node. Durable on return.
  enum class Others : uint8_t { kKeepNewest, kRemove };  // the other snapshots of the group
  Result<SavedSnapshot> adopt(GroupId group, EntryId last, Others others = Others::kKeepNewest);
  void discard_incoming(GroupId group, EntryId last);
  void discard_incoming(GroupId group) { discard_overtaken(group, {.index = Index(UINT64_MAX), .term = Term()}); }

  // Removes all files of a group, durably. Otherwise a later group with the same id would start with them.
  Status remove(GroupId group);

  // Loads a file into an engine. Returns its size. Slow.
  Result<uint64_t> load(const std::string& path, engine::Engine& engine);

 private:
  struct Incoming {
    EntryId last;
    NodeId from;  // the leader that sends it; of several, the one with the newest term
    Term term;    // of that leader
    uint64_t bytes_total = 0;
    uint64_t bytes_here = 0;
    bool offered_again = false;  // the file is complete; the peer repeats the last byte to repeat its offer
    bool is_verified = false;
    std::shared_ptr<env::File> file;  // shared, so that it can be synced without the mutex
  };
  std::string group_dir(GroupId group) const;
  std::string path_of(GroupId group, EntryId last) const;
  std::string incoming_path(GroupId group, EntryId last) const { return path_of(group, last) + ".incoming"; }
  // Removes all complete snapshots but the newest.
  void forget_older(GroupId group);
  // Removes all complete snapshots but one, durably.
  Status keep_only(GroupId group, EntryId last);
  // Removes an incoming file that is not newer than a snapshot of the replica's own: the replica has caught up without
  // it.
  void discard_overtaken(GroupId group, EntryId saved);
  void discard(std::map<GroupId, Incoming>::iterator it);  // REQUIRES: mutex_ is held

  env::Fs& fs_;
  const std::string dir_;
  std::mutex mutex_;
  std::map<GroupId, Incoming> incoming_;  // guarded by mutex_
};

}  // namespace flux::node
