// Writes the changes of a keyspace to the journal of its stream, in a thread of its own.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "cdc/journal.h"
#include "cdc/stream_store.h"
#include "client/blocking/watch_connection.h"

namespace flux::cdc {

// The timeline that a stream follows. Places do not name it, since archives store them.
struct StreamTimeline {
  uint64_t number = 0;
  Version since;  // the places up to here are of an earlier one
};

class Source {
 public:
  // `failed` is called, on the source's thread, if the journal cannot be written any more. `journal` must outlive the
  // source. `timeline`: what timeline() of the last owner has returned.
  Source(Cluster cluster, std::string keyspace, Journal& journal, std::optional<StreamTimeline> timeline,
         std::function<void(const Status&)> failed);
  ~Source() { stop(); }
  Source(const Source&) = delete;
  Source& operator=(const Source&) = delete;

  // Ends the thread. A batch that has come is still written.
  void stop();

  // Any thread.
  // Puts all keys into the stream, then the changes go on. They begin behind a mark for which is_before_all_keys()
  // holds.
  void read_all_keys();
  void pause(bool on);
  // How often changes were missing.
  uint64_t gaps() const { return gaps_; }
  // The newest problem; empty: there is none.
  std::string problem() const;
  // nullopt: no node has told it yet.
  std::optional<StreamTimeline> timeline() const;

 private:
  void run();
  // If all keys are wanted, notes it in the journal, so that the next request has them, also after a restart.
  Status note_wish();
  // Reads from one node until something ends it.
  Status follow(const env::Address& node);
  Status append(const std::vector<client::WatchEvent>& events);
  // `before`: the version that the journal had reached without the mark.
  void note_timeline(const client::WatchEvent& mark, Version before);
  void set_problem(std::string problem);
  // Waits for so long, or until stop().
  void wait(Micros time);
  // Ends the connection, so that run() looks at what is wanted.
  void interrupt();

  const Cluster cluster_;
  const std::string keyspace_;
  Journal& journal_;
  const std::function<void(const Status&)> failed_;
  std::atomic<uint64_t> gaps_ = 0;
  std::optional<uint64_t> timeline_at_end_;  // of the journal; used by the thread only

  mutable std::mutex mutex_;
  std::condition_variable changed_;
  // Guarded by mutex_.
  bool stopping_ = false;
  bool paused_ = false;
  bool wants_all_keys_ = false;
  std::string problem_;
  std::optional<StreamTimeline> timeline_;
  std::shared_ptr<client::WatchConnection> connection_;  // null: there is none

  std::thread thread_;  // comes last, because it uses the others
};

}  // namespace flux::cdc
