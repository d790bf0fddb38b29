// Exactly-once sessions (Ongaro's dissertation, section 6.3): the replies that a client may ask for again, replicated
// with the data.
//
//   kSession  key  client (8, big endian)                        value  last use: version (8) | low sequence (8) |
//                                                                       opened: milliseconds (8)
//             key  client (8) | sequence (8), both big endian    value  the encoded reply (api::encode_results)
//
// A session keeps its newest replies, as many as its window has. Sequences may arrive in any order within that window;
// a sequence at or below `low` is stale.
//
//   kMeta     key  "sessions/forgotten"                          value  milliseconds (8); 0 if there is no record
//
// All sessions that this group has forgotten were opened before the time in "sessions/forgotten". The time also covers
// what the earlier groups of a shard had forgotten when the shard came here.
//
// When a shard moves, the destination merges the source's sessions with its own. A session may be known to one side
// only. If it was opened at or after the other side's time, the other side never forgot it, so it is kept. An older one
// may have been forgotten there together with its replies: a retry could run twice, so the session ends.
//
// The log's clock and the use of sessions decide which ones are kept, so all replicas agree.
#pragma once

#include <map>
#include <set>
#include <utility>

#include "api/kv_service.h"
#include "api/limits.h"
#include "base/cluster_version.h"
#include "kv/draft.h"
#include "kv/shard_command.h"

namespace flux::kv {

class Sessions {
 public:
  // The limits affect what commands do: they must be the same on all replicas.
  explicit Sessions(const api::StateLimits& limits) : limits_(limits) {}

  // Reads the sessions from the engine. Call it after construction and after a snapshot was loaded.
  Status load(engine::Engine& engine);

  void open(Draft& draft, uint64_t client, WallMillis opened, Version now);
  void close(Draft& draft, uint64_t client);

  enum class Verdict : uint8_t { kRun, kAnswered };
  // Decides whether to run a request. With kAnswered, `reply` holds the earlier reply, kStaleRequest or
  // kSessionExpired.
  Result<Verdict> begin(Draft& draft, const api::SessionRef& ref, Version now, api::WriteReply& reply);
  // The same without a change, so a session that was idle for too long still counts.
  Result<Verdict> look_up(Draft& draft, const api::SessionRef& ref, api::WriteReply& reply) const;
  // False if begin() would certainly answer.
  bool may_run(const api::SessionRef& ref) const {
    const auto found = by_client_.find(ref.client);
    return found != by_client_.end() && ref.sequence > found->second.low && !found->second.kept.contains(ref.sequence);
  }
  // Keeps the reply of a request for which begin() returned kRun, unless the request has ended its own session.
  // `rules`: cluster version 1 keeps no large reply.
  void finish(Draft& draft, const api::SessionRef& ref, Version now, const api::WriteReply& reply,
              ClusterVersion rules);

  // Exports sessions that move with a shard. Appends those of clients from `client` on to `out`: at least one if there
  // is any, and no more than `bytes_max` otherwise. Returns the client to go on with, or nothing after the last one.
  // REQUIRES: `engine` holds all changes.
  Result<std::optional<uint64_t>> read(engine::Engine& engine, uint64_t client, size_t bytes_max,
                                       std::vector<MovedSession>& out) const;
  // Merges the sessions of a chunk for which holds_sessions() is true. Afterwards no request can run again whose reply
  // either side keeps, or has kept. REQUIRES: no session was used later than the log's clock.
  void merge(Draft& draft, const ShardChunk& chunk);
  WallMillis forgotten() const { return forgotten_; }

  size_t size() const { return by_client_.size(); }

 private:
  struct Session {
    Version last_use;
    WallMillis opened;
    uint64_t low = 0;
    std::set<uint64_t> kept;  // sequences whose replies are stored
  };
  struct LargeReply {
    api::Position position;
    size_t bytes = 0;
  };
  void make_room_for(Draft& draft, size_t bytes);
  void erase_reply(Draft& draft, uint64_t client, uint64_t sequence);
  void merge(Draft& draft, const MovedSession& moved);
  void forgot(Draft& draft, WallMillis before);
  void keep_window(Draft& draft, uint64_t client, Session& session);
  void forget(Draft& draft, uint64_t client);
  void touch(Draft& draft, uint64_t client, Session& session, Version now);

  const api::StateLimits limits_;
  WallMillis forgotten_;
  // The sessions in the engine, without their replies.
  std::map<uint64_t, Session> by_client_;
  std::set<std::pair<Version, uint64_t>> by_use_;              // Invariant: one element per session.
  std::map<std::pair<uint64_t, uint64_t>, LargeReply> large_;  // by client and sequence
};

}  // namespace flux::kv
