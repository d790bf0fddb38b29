// Learns which keys of a server change, without changing its configuration.
//
// It asks for the invalidations of client-side caching, which need no setting. If the server refuses them, it
// subscribes to the keyspace notifications, which the operator may have turned on. Neither tells of all changes to the
// consumer groups of a stream. A thread reads the events, so that the server's buffer for them stays small.
#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "transfer/databases.h"
#include "transfer/source.h"

namespace flux::transfer {

// Thread-safe.
class KeyEvents {
 public:
  // An invalidation does not name the database.
  static constexpr uint64_t kAnyDatabase = UINT64_MAX;
  struct Changes {
    KeysByDatabase keys;
    bool are_unknown = false;  // any key may have changed: there was a flush, or there were too many keys
  };

  static Result<std::unique_ptr<KeyEvents>> listen(std::unique_ptr<tool::RespClient> server);

  // Whether the server is known to tell of each key that a command changes.
  bool are_complete() const { return are_complete_; }
  // Returns the changes since the last call, with all that the server had made before this one. After an error events
  // are lost for good.
  Result<Changes> take();

 private:
  KeyEvents(std::unique_ptr<tool::RespClient> server, bool are_complete);
  void run(const std::stop_token& stop);
  Status read_until_now();
  void note(const tool::RespReply& message);
  void note(uint64_t database, std::string_view key);

  const std::unique_ptr<tool::RespClient> server_;
  const bool are_complete_;
  std::mutex mutex_;
  std::condition_variable_any has_changed_;
  Changes changes_;        // guarded by mutex_
  size_t bytes_ = 0;       // likewise; about the memory of changes_
  uint64_t asked_ = 0;     // likewise; calls of take()
  uint64_t answered_ = 0;  // likewise
  Status failure_;         // likewise
  std::jthread thread_;
};

}  // namespace flux::transfer
