// The calls of `fluxkv backup` and `fluxkv restore` (docs/formats/backup.md). Any node takes them. A call that comes
// twice does no harm.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "api/command.h"
#include "api/keyspace.h"
#include "api/upkeep.h"
#include "base/cluster_version.h"
#include "base/codec.h"
#include "base/crc32c.h"
#include "base/rng.h"

namespace flux {
constexpr EntryType last_of(EntryType) { return EntryType::kConfig; }
}  // namespace flux

namespace flux::api {

// One life of a group: ids of groups are used again.
struct GroupLife {
  GroupId group;
  ConfigNum born;
  static void fields(auto& self, auto& io) { io(self.group, self.born); }
  auto operator<=>(const GroupLife&) const = default;
};

// A state that a power failure of all nodes could have left, if its entries get committed.
struct Cut {
  TimelineId timeline;  // 0 under cluster version 1
  WallMillis time;      // the cut has every write that was acknowledged before
  ClusterVersion version;
  bool is_torn = false;  // a recovery has not ended, so groups may be missing or may contradict each other
  std::map<GroupLife, EntryId> last;
  static void fields(auto& self, auto& io) {
    io(fixed(self.timeline), self.time, self.version, self.is_torn, self.last);
  }
  bool operator==(const Cut&) const = default;
};

// --- Tool::kBackup

// Returns a Cut.
struct TakeCut {
  bool may_be_torn = false;
  static void fields(auto& self, auto& io) { io(self.may_be_torn); }
};

// Returns the next committed entries as LoggedEntries; none if they are not committed yet. kNotFound: the log no
// longer continues `after`.
struct ReadLog {
  TimelineId timeline;
  GroupLife life;
  EntryId after;
  std::optional<uint32_t> after_crc;  // of that entry's data. Nodes whose disks were rolled back use its id again
  Index through;
  static void fields(auto& self, auto& io) {
    io(fixed(self.timeline), self.life, self.after, self.after_crc, self.through);
  }
};
struct LoggedEntry {
  Term term;
  EntryType type = EntryType::kNoop;
  std::string_view data;
  static void fields(auto& self, auto& io) { io(self.term, from_zero(self.type), self.data); }
};
using LoggedEntries = std::vector<LoggedEntry>;

// Makes a snapshot file of a group ready to be read. Returns an OpenedBase.
struct OpenBase {
  TimelineId timeline;
  GroupLife life;
  uint64_t id = 0;  // random
  Index at_least;
  static void fields(auto& self, auto& io) { io(fixed(self.timeline), self.life, fixed(self.id), self.at_least); }
};
struct OpenedBase {
  NodeId node;
  EntryId last;
  uint64_t bytes = 0;  // an estimate
  static void fields(auto& self, auto& io) { io(self.node, self.last, self.bytes); }
};

// Returns the next bytes of the file; none if they are not ready. The footer frame ends them. kNotFound: the base is
// not open any more.
struct ReadBase {
  NodeId node;
  uint64_t id = 0;
  uint64_t offset = 0;
  static void fields(auto& self, auto& io) { io(self.node, fixed(self.id), self.offset); }
};

struct CloseBase {
  NodeId node;
  uint64_t id = 0;
  static void fields(auto& self, auto& io) { io(self.node, fixed(self.id)); }
};

// The node fills in BackupReport::reported.
struct SendReport {
  RepositoryId repository;
  BackupReport report;
  static void fields(auto& self, auto& io) { io(fixed(self.repository), self.report); }
};

// Returns a Work: about how long a replica took to apply the entries in (after, through], as far as it remembers them.
// Since cluster version 3.
struct CountWork {
  GroupLife life;
  Index after;
  Index through;
  static void fields(auto& self, auto& io) { io(self.life, self.after, self.through); }
};
struct Work {
  uint64_t millis = 0;
  static void fields(auto& self, auto& io) { io(self.millis); }
};

// The order is the format.
using BackupCall = std::variant<TakeCut, ReadLog, OpenBase, ReadBase, CloseBase, SendReport, CountWork>;

// --- Tool::kRestore

// Returns the newest state of the controller, as ctrl::encode_state() writes it.
struct GetState {
  static void fields(auto&, auto&) {}
};

// Proposes an encoded ctrl::NoteRestore, EndRestore, NoteImport, EndImport, SetFeed, SetEviction, SetQuota or
// CreateIndex. The node sets the time. Answers when all groups know whether to refuse clients.
struct SubmitCommand {
  std::string command;
  static void fields(auto& self, auto& io) { io(self.command); }
};

// As api::CreateKeyspace.
struct MakeKeyspace {
  std::string name;
  KeyspaceKind kind = KeyspaceKind::kHash;
  uint32_t replication = 0;
  uint32_t shards = 0;
  std::vector<std::string> split_at;
  static void fields(auto& self, auto& io) { io(self.name, self.kind, self.replication, self.shards, self.split_at); }
};

// Carries out an encoded request of Load commands, and returns LoadCounts. While a restore is cancelled, it may be a
// DeleteRange instead. An import may also open sessions, and send the commands of clients in them.
struct LoadKeys {
  std::string_view request;
  uint32_t import = 0;        // OpenImport::id. kPrecondition if the keyspace has another import, or none
  uint64_t import_steps = 0;  // the node gives it to each Load of an import; see Load::Mode::kImport
  static void fields(auto& self, auto& io) { io(self.request, self.import, self.import_steps); }
};
constexpr Load::Outcome last_of(Load::Outcome) { return Load::Outcome::kFenced; }
using LoadCounts = std::map<Load::Outcome, uint64_t>;

// Adds scripts to the catalog, by their SHA-1s.
struct LoadScripts {
  std::map<std::string, std::string> scripts;
  static void fields(auto& self, auto& io) { io(self.scripts); }
};

// Returns the number of keys, a uint64_t.
struct CountKeys {
  KeyspaceRef keyspace;
  static void fields(auto& self, auto& io) { io(self.keyspace.id, self.keyspace.kind); }
};

// Replaces the libraries of functions.
struct LoadLibraries {
  std::string stored;  // the value of kLibrariesKey (api/functions.h)
  static void fields(auto& self, auto& io) { io(self.stored); }
};

// As LoadKeys of a restore, but returns LoadOutcomes: one for each command.
struct LoadEachKey {
  std::string_view request;
  static void fields(auto& self, auto& io) { io(self.request); }
};
using LoadOutcomes = std::vector<Load::Outcome>;

// Returns KeyDigests: one for each key, and none if the key is absent.
struct DigestKeys {
  static constexpr size_t kKeysMax = 100;
  KeyspaceRef keyspace;
  std::vector<std::string> keys;
  bool reads_values = false;  // false: no digest has a checksum
  static void fields(auto& self, auto& io) { io(self.keyspace.id, self.keyspace.kind, self.keys, self.reads_values); }
};
struct KeyDigest {
  ValueType type = ValueType::kString;
  std::optional<uint32_t> crc;  // none, and no type, if the node could not read all of the value
  static void fields(auto& self, auto& io) { io(from_zero(self.type), self.crc); }
  bool operator==(const KeyDigest&) const = default;
};
// Takes Aspect::kContents. The order of members and fields depends on their history, so their checksums are added.
// A CRC is linear, so each is scrambled first: two fields that swap their values would keep the sum too often.
inline KeyDigest digest_of_contents(ValueType type, std::string_view contents) {
  if (type != ValueType::kSet && type != ValueType::kHash) return {type, crc32c(contents)};
  uint32_t sum = 0;
  for (Decoder elements(contents); elements.ok() && !elements.done();) {
    const std::string_view name = elements.bytes();
    const bool has_value = type == ValueType::kHash && !elements.done();
    const uint32_t crc =
        crc32c(has_value ? elements.bytes() : "", crc32c(name, static_cast<uint32_t>(name.size()) + 1));
    sum += static_cast<uint32_t>(Rng(crc).next());
  }
  return {type, sum};
}
// For a value that is too large for one read: takes its pieces in order, wherever they are cut. So it leaves out the
// deadlines of fields, which each piece of a hash lists at its end.
inline void add_piece(KeyDigest& digest, ValueType type, std::string_view contents) {
  if (type == ValueType::kHash) {
    size_t after_pairs = contents.size();
    for (Decoder elements(contents); elements.ok() && !elements.done();) {
      elements.bytes();
      if (!elements.done()) elements.bytes(), after_pairs = elements.remaining();
    }
    contents.remove_suffix(after_pairs);
  }
  const uint32_t before = digest.crc.value_or(0);
  const bool has_order = type != ValueType::kSet && type != ValueType::kHash;
  digest = {type, has_order ? crc32c(contents, before) : before + digest_of_contents(type, contents).crc.value_or(0)};
}
using KeyDigests = std::vector<std::optional<KeyDigest>>;

// Passes an index::GroupQuestion to a group, and returns its index::GroupAnswer. kNotFound: the group is gone.
struct AskIndex {
  KeyspaceRef keyspace;
  GroupId group;
  std::string question;
  static void fields(auto& self, auto& io) { io(self.keyspace.id, self.keyspace.kind, self.group, self.question); }
};

// Runs a command of an etcd store (types/etcd/requests.h), and returns its answer.
struct AskStore {
  KeyspaceId keyspace;
  uint16_t number = 0;
  std::string_view arguments;
  static void fields(auto& self, auto& io) { io(self.keyspace, self.number, self.arguments); }
};

// The order is the format.
using RestoreCall = std::variant<GetState, SubmitCommand, MakeKeyspace, LoadKeys, LoadScripts, CountKeys, LoadLibraries,
                                 LoadEachKey, DigestKeys, AskIndex, AskStore>;

}  // namespace flux::api
