// Commands that change data, and their results. The log alone decides what a command does, when it is applied.
//
// Keys are users' keys in the keyspace that the request names. Views must stay valid during the call to which they are
// passed, and no longer. A command for one type of value fails with kWrongType on a key of another type. Lists and
// operations on bits are encoded as in api/elements.h.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "api/keyspace.h"
#include "api/query.h"
#include "base/hlc.h"
#include "base/status.h"

namespace flux::api {

// A condition on a key. If it does not hold, the command changes nothing.
enum class Condition : uint8_t {
  kAlways = 0,
  kIfAbsent = 1,
  kIfPresent = 2,
  kIfVersion = 3,  // the key exists and has exactly Command's if_version
  // Only for a guard of a transaction without a session and without `otherwise`: the key is absent, and has been since
  // if_version. The leader checks the past (kv/erasures.h), and the log only the present.
  kIfAbsentSince = 4,
};

// Sets, keeps or removes the expiry of a key. The log's clock decides whether a deadline has passed.
struct Expiry {
  enum class Kind : uint8_t {
    kClear = 0,  // no expiry from now on
    kKeep = 1,   // unchanged
    kIn = 2,     // `millis` after the command's own time in the log
    kAt = 3,     // `millis` since 1970-01-01 UTC
  };
  Kind kind = Kind::kClear;
  int64_t millis = 0;  // zero, negative or in the past: the key is deleted at once
  bool operator==(const Expiry&) const = default;
};

// Sets a value. SET, SETNX, GETSET, MSET.
struct Put {
  std::string_view key;
  std::string_view value;
  Expiry expiry;
  Condition condition = Condition::kAlways;
  Version if_version;
  bool return_old = false;  // return the old value, even if the condition fails
};

// DEL, GETDEL.
struct Delete {
  std::string_view key;
  Condition condition = Condition::kAlways;  // kIfVersion or kAlways
  Version if_version;
  bool return_old = false;
};

// INCR and similar commands. A missing key counts as 0. kNotInteger if the value is not an integer or the sum exceeds
// 64 bits.
struct Increment {
  std::string_view key;
  int64_t delta = 0;
};

// INCRBYFLOAT. kNotFloat if the value is not a number or the sum is not finite.
struct IncrementFloat {
  std::string_view key;
  std::string_view delta;  // decimal text, checked at the door and again at apply
};

// APPEND. kTooLarge if the value would exceed its limit.
struct Append {
  std::string_view key;
  std::string_view value;
};

// SETRANGE: overwrites the value from `offset` on, and fills a gap with zero bytes. kTooLarge as for Append.
struct SetRange {
  std::string_view key;
  uint64_t offset = 0;
  std::string_view value;
};

// EXPIRE and similar commands, PERSIST, GETEX. Affects only keys that exist.
struct SetExpiry {
  // Bits of `only`. The command takes effect only if the key
  static constexpr uint8_t kIfNone = 1;     // NX: has no expiry
  static constexpr uint8_t kIfSome = 2;     // XX: has one
  static constexpr uint8_t kIfLater = 4;    // GT: would expire later than before (no expiry counts as never)
  static constexpr uint8_t kIfEarlier = 8;  // LT: would expire earlier than before
  std::string_view key;
  Expiry expiry;  // kKeep: changes nothing
  uint8_t only = 0;
  bool return_value = false;
};

// COPY, and RENAME if `remove_source` is set. kNotFound if the source does not exist.
struct Copy {
  std::string_view source;
  std::string_view destination;
  bool replace = false;  // if false and the destination exists, nothing changes
  bool remove_source = false;
};

// Compares a key, and changes nothing. `applied` says whether the condition holds.
struct Compare {
  std::string_view key;
  Condition condition = Condition::kIfPresent;
  Version if_version;
  uint32_t skips = 0;  // so many of the next commands do not run unless it holds: MSETNX in a transaction
};
// A guard that always holds. It keeps its request whole, in the group of the key, and a slow script latches the key.
inline Compare declared(std::string_view key) { return {.key = key, .condition = Condition::kAlways}; }
// A guard: holds if the key still has this version, or is still absent if that is 0.
inline Compare unchanged(std::string_view key, Version version) {
  return {key, version == Version() ? Condition::kIfAbsent : Condition::kIfVersion, version};
}

// Reads a key at its place in the request, after the changes of earlier commands. `applied` is always false.
// OwnedReadReply::assign() turns the result into the reply of a read.
struct Look {
  std::string_view key;
  Query query;
  static void fields(auto& self, auto& io) { io(self.key, self.query); }
};

// HSET, HSETNX. The result's integer counts the new fields.
struct HashPut {
  std::string_view key;
  std::string_view pairs;  // a list
  bool only_new = false;   // fields that exist keep their values
  static void fields(auto& self, auto& io) { io(self.key, self.pairs, self.only_new); }
};

// HDEL. The result's integer counts the deleted fields. The key is deleted with its last field.
struct HashDelete {
  std::string_view key;
  std::string_view names;  // a list
  static void fields(auto& self, auto& io) { io(self.key, self.names); }
};

// HINCRBY, HINCRBYFLOAT, with the errors of Increment and IncrementFloat. The result has the sum.
struct HashIncrement {
  std::string_view key;
  std::string_view name;
  std::string_view delta;  // decimal text
  bool is_float = false;
  static void fields(auto& self, auto& io) { io(self.key, self.name, self.delta, self.is_float); }
};

// SETBIT, BITFIELD. The result's value is Numbers, one for each operation. kTooLarge as for Append.
struct SetBits {
  std::string_view key;
  std::string_view operations;  // BitFields
  static void fields(auto& self, auto& io) { io(self.key, self.operations); }
};

// BITOP. The result's integer is the size of the new value. An empty value deletes the destination.
struct CombineBits {
  enum class Operation : uint8_t { kAnd = 1, kOr = 2, kXor = 3, kNot = 4 };
  friend constexpr Operation last_of(Operation) { return Operation::kNot; }
  Operation operation = Operation::kAnd;
  std::string_view destination;
  std::string_view sources;  // a list of keys; one for kNot
  static void fields(auto& self, auto& io) { io(self.operation, self.destination, self.sources); }
};

// RESTORE: sets a key to a value of any type. kAlreadyExists if the key exists and `replace` is not set.
struct Restore {
  std::string_view key;
  ValueType type = ValueType::kString;
  std::string_view contents;  // as Aspect::kContents returns them
  Expiry expiry;
  bool replace = false;
  bool is_document = false;  // a string that is JSON becomes a document, as by JSON.SET. From cluster version 4 on
};

// Sets a key to its value in a backup. The result's integer is an Outcome. A large value comes in several pieces,
// one after the other; the key changes with the last one. A command that comes twice does no harm.
struct Load {
  enum class Mode : uint8_t {
    kKeep = 1,     // a key that exists stays
    kReplace = 2,  // a key that exists is replaced
    kExact = 3,    // as kKeep, but the key gets `version`. Only during a whole restore
    kImport = 4,   // as kKeep, but `version` is the Upkeep::import_steps that the sender has seen
  };
  friend constexpr Mode last_of(Mode) { return Mode::kImport; }
  enum class Outcome : uint8_t {
    kStored = 1,
    kKept = 2,
    kExpired = 3,
    kStaged = 4,        // the next piece may come
    kBroken = 5,        // the earlier pieces are gone; begin again with piece 0
    kNotRestoring = 6,  // see kExact
    kFenced = 7,        // kImport, and the group knows of a later step
  };

  std::string_view key;
  Mode mode = Mode::kKeep;
  ValueType type = ValueType::kString;
  bool is_last = true;
  uint32_t piece = 0;
  uint64_t attempt = 0;  // the same random number in all pieces of a collection
  Version version;
  std::optional<WallMillis> deadline;
  std::string_view contents;  // as Aspect::kContents returns them
  bool is_fragment = false;   // the contents end anywhere, and the next piece continues them. From cluster version 4 on
  uint32_t zeros = 0;         // a string has so many before the contents. Likewise, and never in a fragment
  bool is_document = false;   // as in Restore. Only in the last piece, and not with `zeros`
};

// A command of src/types, as that library has parsed it. The result's value is a types::Answer.
struct Operation {
  // Bits of `traits`. They follow from the command's row and arguments, so that routers and clients need no table.
  static constexpr uint8_t kWrites = 1;
  static constexpr uint8_t kGrows = 2;         // it is refused above the memory limit
  static constexpr uint8_t kReturnsMuch = 4;   // its answer may be larger than its arguments
  static constexpr uint8_t kWorksMuch = 8;     // it may visit all elements of its keys
  static constexpr uint8_t kReadsAnyKey = 16;  // it may also read keys of the group that it does not name
  uint16_t number = 0;
  uint8_t traits = 0;
  std::string_view keys;       // a list of at least one key
  std::string_view arguments;  // the fields of the command's struct
  bool has(uint8_t trait) const { return (traits & trait) != 0; }
  static void fields(auto& self, auto& io) { io(self.number, self.traits, self.keys, self.arguments); }
};

// FLUSHALL: deletes all keys of all keyspaces. The router sends each group a DeleteRange for the ranges that it should
// serve. A group refuses ranges that it does not serve, so shards that have just moved are deleted too.
struct DeleteAll {};

// Deletes all keys in a range of encoded keys. The group must serve the whole range.
struct DeleteRange {
  std::string_view start;  // encoded key
  std::string_view end;    // encoded key, excluded; empty: no upper bound
};

// Deletes a key whose deadline has passed, or such fields of a hash. Only the leader itself proposes this.
struct ExpireDue {
  std::string_view encoded_key;
  WallMillis deadline;
};

// A command for the system state machine on the group's log (kv/system_state_machine.h); in group 0 this is the
// controller. Its answer is the value of the result.
struct Control {
  std::string_view bytes;
};

// Changes the shards of a group: which ones it owns, gives away and receives (kv/shard_command.h).
struct ShardChange {
  std::string_view bytes;
};

// A step of a transaction over groups (kv/txn_step.h). Must be the only command of its request.
struct TxnStep {
  std::string_view bytes;
  bool grows = false;  // it is refused above the memory limit
  static void fields(auto& self, auto& io) { io(self.grows, self.bytes); }
};

// Sets the keyspace of the commands that follow. A request with this command is a transaction over groups, however many
// there are. It may stand among the comparisons, and always holds.
struct UseKeyspace {
  std::string_view name;  // for the rights of the user
  KeyspaceRef keyspace;
  bool is_for_destination = false;  // it holds only for the destination of the next command, which is a Copy
  static void fields(auto& self, auto& io) {
    io(self.name, self.keyspace.id, self.keyspace.kind, self.is_for_destination);
  }
};

using SharedText = std::shared_ptr<const std::string>;

// A script (api/script_engine.h). The leader runs its request and puts the effects into the log. Not for sessions.
struct Script {
  std::string_view key;    // its group runs the script
  std::string_view user;   // whose rights it has
  std::string_view bytes;  // the first 32 identify its text. Empty: it only makes the leader run its request
  // If set, the bytes of the script are these, followed by `bytes`. A leader on this node does not copy them.
  const SharedText* head = nullptr;
};

// Stops the slow script of each group. `applied` says whether there was one. Must be the only command of its request.
struct KillScript {};

// The last command of a request that a leader has made from one with scripts (kv/speculation.h). The commands before it
// run by the `clock` of the scripts, and the reply has these `results` (encode_results) instead of theirs.
struct Effects {
  WallMillis clock;
  std::string_view results;
};

// Opens or closes an exactly-once session. `client` is 64 random bits that the client chooses. A session must be open
// before requests name it. An expired session must be opened again, so that no forgotten request runs twice. The node
// that takes the request sets `opened`, so that all groups know the session by the same time.
struct OpenSession {
  uint64_t client = 0;
  WallMillis opened;
  // If set, only the group that owns this key knows the session. Otherwise all groups do, and all must answer.
  std::optional<std::string_view> key;
};
struct CloseSession {
  uint64_t client = 0;
};

using Command = std::variant<Put, Delete, Increment, IncrementFloat, Append, SetRange, SetExpiry, Copy, DeleteAll,
                             ExpireDue, OpenSession, CloseSession, Control, ShardChange, DeleteRange, Compare, Script,
                             KillScript, Effects, Look, HashPut, HashDelete, HashIncrement, SetBits, CombineBits,
                             Restore, Load, Operation, TxnStep, UseKeyspace>;

// The result of one command.
struct CommandResult {
  ErrorCode code = ErrorCode::kOk;  // an error means that this command changed nothing
  bool applied = false;             // the condition held and something changed
  bool had_value = false;           // `value` is set, to the old or the requested value
  int64_t integer = 0;              // the new integer, length or count
  std::string value;
  bool operator==(const CommandResult&) const = default;
};

}  // namespace flux::api
