// Keeps a master from relying on the import as on a replica.
//
// A master sends its stream only to connections that it lists as replicas. A link that confirms nothing is safe from
// WAIT and from being chosen by FAILOVER. Three things remain, so the guard asks the master ten times a second:
//
//   min-replicas-to-write  counts the link. The link must end while it would make the difference.
//   SHUTDOWN               waits for the link to confirm. The link must end once it has the whole stream.
//   FAILOVER               is refused without a replica, but with only the link it would pause writes for good. The
//                          guard aborts it.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>
#include <thread>

#include "transfer/source.h"

namespace flux::transfer {

struct ListedReplica {
  std::string address;  // HOST:PORT
  bool is_import = false;
  bool is_online = false;
  int64_t lag_seconds = 0;
};
// Parses the lines "slave0:ip=HOST,port=0,state=online,offset=1,lag=0" of INFO.
std::vector<ListedReplica> replicas_in(const std::map<std::string, std::string>& facts);

class ReplicaGuard {
 public:
  // The host that a link announces. It has no address, so Sentinel does not list the link.
  static constexpr const char* kAnnouncedHost = "fluxkv-import.invalid";

  // `source` must outlive the guard.
  ReplicaGuard(const Source& source, env::Address master) : source_(source), master_(std::move(master)) {}

  // Whether a link may be opened. See ReplicationLink::open() for the errors. REQUIRES: the guard does not watch yet.
  Status check();
  // Starts a thread, which calls `end_link` once when there is an objection.
  void watch(std::function<void()> end_link);
  // Thread-safe.
  void note_received(uint64_t offset) { received_ = offset; }
  Status objection() const;

 private:
  using Facts = std::map<std::string, std::string>;
  enum class Link : uint8_t { kPlanned, kOpen };

  // Returns the objection, which may be OK. An error means that the master could not be asked.
  Status look(Link link, Status& objection);
  Status weigh_minimum(Facts& facts, Link link, Status& objection);
  void abort_hopeless_failover(Facts& facts);

  const Source& source_;
  const env::Address master_;
  std::unique_ptr<tool::RespClient> server_;
  bool had_replicas_ = false;  // other than imports, before a failover began
  bool has_warned_ = false;
  std::atomic<uint64_t> received_ = 0;
  mutable std::mutex mutex_;
  Status objection_;  // guarded by mutex_
  std::jthread thread_;
};

}  // namespace flux::transfer
