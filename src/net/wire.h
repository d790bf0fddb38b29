// The wire protocol for clients (docs/protocols/wire.md). Frames, greetings, calls and pings are the same as between
// nodes (net/frame.h, net/peer_link.h), but the calls have their own types. A client greets as node 0, and as cluster 0
// if it accepts any cluster.
#pragma once

#include <string>
#include <string_view>

#include "api/limits.h"
#include "base/codec.h"
#include "base/fields.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::net {

// All of these are calls. The numbers are part of the protocol, and differ from those between nodes.
enum class WireMessage : uint8_t {
  kWrite = 64,  // a request (api/request_codec.h) -> results
  kRead = 65,   // a read (api/read_codec.h) -> items
  kMap = 66,    // nothing -> a configuration (docs/formats/ctrl.md)
  kLogin = 67,  // LoginRequest -> LoginAnswer
  // As kWrite and kRead, with the number of a login before the request (varint; 0: the default user).
  kWriteAs = 68,
  kReadAs = 69,
  kRules = 70,        // the number of a login (varint) -> LoginAnswer, as the user is now
  kWithContext = 71,  // a WireContext with its length, then the type (1) and the body of another call -> its answer
  kInLane = 72,       // a lane (varint; api::WriteRequest), then the type (1) and the body of a write -> its answer
  kScriptsAs = 73,    // as kReadAs, for a read of loaded scripts by their SHA-1s, or of the libraries
  kCatalogAs = 74,    // as kWriteAs, for a change of the loaded scripts, the libraries or a counter of requests
  kProbeAs = 75,      // as kReadAs, for one key; needs no rights, and only tells whether the key's group answers
  kRelayAs = 76,      // the number of a login (varint), then a request of server/relay.h -> RelayAnswer
  kDurable = 77,      // a ReplicationMode (1), then the type (1) and the body of a write -> its answer
  kTopology = 78,     // nothing -> the fields of an api::Topology
  kAtLevel = 79,      // an api::CrossGroup (1), then the type (1) and the body of a write or a read -> its answer
};

// The circumstances of a call that a gateway passes on. Each part may be empty.
struct WireContext {
  std::string_view traceparent = {};
  std::string_view keyspace = {};  // the name of the request's keyspace, for rules such as +select|name
  std::string_view client = {};    // HOST:PORT from which a login came to the gateway
  static void fields(auto& self, auto& io) { io(self.traceparent, self.keyspace, self.client); }
};

struct LoginRequest {
  std::string_view user;  // empty: the secret is a token, which tells the user
  std::string_view secret;
  static void fields(auto& self, auto& io) { io(self.user, self.secret); }
};
struct LoginAnswer {
  uint8_t code = 0;  // ErrorCode
  std::string message;
  uint64_t number = 0;  // of the login, on this connection
  std::string user;
  std::string rules;  // of the user without his secrets, as in ACL LIST; then those of his roles, a line each
  static void fields(auto& self, auto& io) { io(self.code, self.message, self.number, self.user, self.rules); }
};

struct RelayAnswer {
  uint8_t code = 0;       // ErrorCode
  std::string_view text;  // the answer, or the message of the error
  static void fields(auto& self, auto& io) { io(self.code, self.text); }
};

// The largest request, with room for the encoding around it.
inline constexpr size_t kWireRequestFrameBytesMax = api::kLargeRequestBytesMax + 1_MiB;
inline constexpr size_t kWireAnswerFrameBytesMax = api::kLargeFrameBytesMax;
// The same for programs without cluster version 3. A frame with several messages is never larger.
inline constexpr size_t kWireRequestFrameBytesOfVersion2 = api::kRequestBytesMax + 1_MiB;
inline constexpr size_t kWireAnswerFrameBytesOfVersion2 = api::kPeerFrameBytesMax;

// The header of every answer, and its body.
struct WireAnswer {
  ConfigNum config;  // the newest that the node knows; a client with an older one should ask for it
  // The leader of the group that answered, as far as the node knows. The next request for the group should go there.
  // kNobody: not known, or no group answered.
  NodeId leader;
  std::string_view body;
};

// Writes the header of an answer. The caller appends the body.
inline void begin_wire_answer(std::string& out, ConfigNum config, NodeId leader) {
  Encoder encoder(out);
  encoder.id(config);
  encoder.id(leader);
}

inline Result<WireAnswer> decode_wire_answer(std::string_view bytes) {
  Decoder decoder(bytes);
  WireAnswer answer{.config = decoder.id<ConfigNum>(), .leader = decoder.id<NodeId>(), .body = {}};
  if (!decoder.ok()) return Status(ErrorCode::kCorruption, "an answer is cut short");
  answer.body = decoder.raw(decoder.remaining());
  return answer;
}

}  // namespace flux::net
