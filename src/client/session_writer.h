// Carries out writes in exactly-once sessions (docs/reference/guarantees.md), which it opens itself. So a write takes
// effect once, however often the client must send it until an answer comes.
//
// Each session belongs to one group. A group that does not answer holds up only the writes of its own keys, and a
// session does not expire because the program writes to other groups.
//
// Owned by the client's loop.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "client/client.h"

namespace flux::client {

class SessionWriter {
 public:
  // `client` must outlive the writer.
  SessionWriter(env::Loop& loop, Client& client, Rng rng) : loop_(loop), client_(client), rng_(rng) {}
  // The callbacks of open requests are dropped, not called.
  ~SessionWriter() { *alive_ = false; }
  SessionWriter(const SessionWriter&) = delete;
  SessionWriter& operator=(const SessionWriter&) = delete;

  // As api::KvService::write(). Sends a request as it is if it names a session, or if its keys may lie in different
  // shards some day.
  void write(const api::WriteRequest& request, api::WriteDone done);

 private:
  struct Session {
    uint64_t client = 0;
    uint64_t next = 1;  // the next sequence number
    MonoTime used;
  };
  // A write that is carried out in a session.
  struct Job {
    std::string bytes;  // encoded, without the session
    api::WriteDone done;
    MonoTime deadline;  // of the write, with the sessions that it opens
    GroupId group;
    size_t sessions_lost = 0;
    ReplicationMode durability = ReplicationMode::kAsync;
  };

  void begin(std::unique_ptr<Job> job);
  void open_session(std::unique_ptr<Job> job);
  void run(std::unique_ptr<Job> job, Session session);
  const api::DecodedRequest& decode(const Job& job);

  env::Loop& loop_;
  Client& client_;
  Rng rng_;
  std::map<GroupId, std::vector<Session>> idle_;  // in the order of their last use
  api::DecodedRequest decoded_;                   // its memory is reused
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux::client
