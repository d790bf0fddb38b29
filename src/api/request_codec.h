// Write requests and their results, as bytes (docs/formats/commands.md). The bytes are the same on the wire protocol,
// between nodes and in the log, so a request is encoded only once.
//
//   request  size (4): bytes that follow | flags (1) | [client (8), sequence (varint): if flags & 2] |
//            [keyspace: if flags & 4] | [branches: if flags & 32] | [trace: if flags & 64] |
//            command count (varint) | command... | [origin: if flags & 8]
//            flags & 16: the origin does not see the log; flags & 128: it has a Script or KillScript
//   branches compares (varint) | otherwise (varint): how many commands
//   trace    id (16) | span (8)
//   keyspace id (varint) | kind (1); absent for the default keyspace
//   origin   node (4) | number (8)
//   command  op (1) | fields in the order of the structs in api/command.h: varints, and strings with a varint length
//            In a run, the last command is op 36 without fields. If there is an offer, it is op 40 with its number.
//            In a mixed run, it is op 41 with the number of firm commands. In a link of a chain, it is op 42.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/kv_service.h"
#include "api/limits.h"
#include "base/cluster_version.h"
#include "base/codec.h"
#include "base/status.h"

namespace flux::api {

// Appends one encoded request. If a key, a value or the request exceeds its limits, returns kInvalidArgument or
// kTooLarge and leaves `out` unchanged.
Status append_request(std::string& out, const WriteRequest& request);

// Appends a command without a request around it, and checks no limit.
void append_bare_command(std::string& out, const Command& command);
// Appends the commands of such bytes. They point into the bytes.
Status decode_bare_commands(std::string_view bytes, std::vector<Command>& commands);

// Encodes a run: a request whose commands take effect as if each were a request of its own, with its own version. If a
// command is refused, its result has the error.
class RunEncoder {
 public:
  static constexpr size_t kCommandsMax = 16;
  static constexpr size_t kBytesMax = 64_KiB;

  explicit RunEncoder(KeyspaceRef keyspace);
  // Returns false, and adds nothing, if the run would be too long. REQUIRES: fits_run(command).
  bool add(const Command& command);
  // With one command, the result is an ordinary request. REQUIRES: there is a command.
  std::string finish() &&;

 private:
  std::string bytes_;
  size_t count_at_;
  size_t count_ = 0;
};

// Returns the nearest request that cluster version 1 has. Its commands are in `memory`.
WriteRequest for_version_1(WriteRequest request, std::vector<Command>& memory);

// The node that forwarded a request to the leader, and the number of the request there. That node finds its requests
// again in the log by their origins. Clients send none.
struct Origin {
  NodeId node;
  uint64_t number = 0;
  // False: the node has no replica that it could use. So the other replicas remember the outcome of the request
  // (node/replica/outcomes.h).
  bool sees_log = true;
  bool operator==(const Origin&) const = default;
};

inline constexpr size_t kOriginBytes = 12;

// One decoded request. It points into the bytes from which it was decoded.
struct DecodedRequest {
  bool all_or_nothing = false;
  bool has_scripts = false;
  bool is_run = false;  // view() does not show this
  Branches branches;
  KeyspaceRef keyspace;
  SessionRef session;
  std::optional<TraceContext> trace;
  std::vector<Command> commands;
  std::optional<Origin> origin;
  uint64_t offer = 0;
  ClusterVersion version;  // the lowest one that has all its operations and flags
  std::optional<MixedRun> mixed_run = {};
  std::optional<ChainLink> link = {};

  WriteRequest view() const {
    return {.commands = commands,
            .keyspace = keyspace,
            .all_or_nothing = all_or_nothing,
            .branches = branches,
            .session = session,
            .trace = trace,
            .offer = offer,
            .mixed_run = mixed_run,
            .link = link};
  }
};

// Removes one request from the front of `bytes` and decodes it into `request`, whose memory is reused. kCorruption if
// it is malformed, kUnsupported if this build does not know its contents.
Status take_request(std::string_view& bytes, DecodedRequest& request);
// Decodes the output of one append_request(). Any bytes after it are an error.
Status decode_one_request(std::string_view bytes, DecodedRequest& request);
// Appends the commands of all requests in `bytes`.
Status decode_commands(std::string_view bytes, std::vector<Command>& commands);

// kTooLarge if a key or a value exceeds its limit.
Status check_limits(const Command& command);
// kTooLarge if an encoded request exceeds kSizeLimitsOfVersion2.
Status check_size_for_version_2(std::string_view request);
// Whether an encoded request fits an entry of the log. A larger one needs a coordinator.
constexpr bool fits_log(size_t request_bytes) { return request_bytes <= kTxnStepBytesMax + 1_KiB; }
// Whether the leader must run an encoded request before it enters the log.
inline bool has_scripts(std::string_view request) { return request.size() > 4 && (request[4] & 0x80) != 0; }

// Whether an encoded request is a lone TxnStep.
inline bool is_txn_step(std::string_view request) {
  constexpr int kOriginFlags = 0x18;
  return request.size() > 6 && request[6] == 38 && request[5] == 1 && (request[4] & ~kOriginFlags) == 0;
}

// Checks a request from outside: an error unless `bytes` are exactly one well-formed request within the limits. The
// value is the result of erases_only().
Result<bool> check_request(std::string_view bytes);

// An encoded request, which has no origin yet, together with one: `head`, `middle` and `tail`, in this order.
struct WithOrigin {
  WithOrigin(std::string_view request, const Origin& origin);
  std::string head;
  std::string_view middle;  // nearly all of the request, which is not copied
  std::string tail;
};
// Appends all three.
void append_with_origin(std::string& out, std::string_view request, const Origin& origin);
// Removes one request from the front of `bytes` and returns its origin, without decoding the rest. If the bytes are
// malformed, removes all of them.
std::optional<Origin> take_origin(std::string_view& bytes);

// True if the request only deletes data, is internal, or is a script, which checks the memory itself. Such requests are
// accepted even when memory has reached its limit.
bool erases_only(std::span<const Command> commands);
// True if a client may send this command. The others are internal.
bool is_for_clients(const Command& command);

// The trace to which an encoded request belongs.
std::optional<TraceContext> trace_of(std::string_view request);

// These are used in other encodings too. Malformed input fails the decoder.
bool read_bool(Decoder& decoder);
void append_keyspace(Encoder& encoder, KeyspaceRef keyspace);
KeyspaceRef read_keyspace(Decoder& decoder);
void append_trace(Encoder& encoder, const TraceContext& trace);
TraceContext read_trace(Decoder& decoder);

// The size of the values in the results.
size_t value_bytes_of(const WriteReply& reply);
// Whether the log has the reply to a transaction without its results, because they are large. Only its leader has them.
inline bool lacks_results(const WriteReply& logged) { return logged.status.ok() && logged.results.empty(); }
void encode_results(std::string& out, const WriteReply& reply);
Status decode_results(std::string_view bytes, WriteReply& reply);

// Appends to encoded results, or to the answer to a read, the configuration and the timeline of its position, and its
// parts. Appends nothing if there are none. REQUIRES: the receiver has cluster version 2.
void append_lineage(std::string& out, const Position& position, std::span<const Position> parts);
// Reads that, if the decoder has bytes left.
void read_lineage(Decoder& decoder, Position& position, std::vector<Position>& parts);

}  // namespace flux::api
