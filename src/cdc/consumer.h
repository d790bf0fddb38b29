// `fluxkv cdc`: delivers the changes of a keyspace to sinks.
//
//   cluster -> Source -> Journal -> one SinkWorker for each sink
//
// One of the consumers with the same stream name delivers: the owner. The others wait, and one of them takes over when
// the owner has been silent for ten seconds. A consumer that still thinks that it is the owner cannot do harm: its
// changes are old, and the databases know the newest owner.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "cdc/sink_worker.h"
#include "cdc/source.h"
#include "cdc/stream_store.h"

namespace flux::cdc {

struct ConsumerOptions {
  std::string stream{"default"};
  std::string keyspace{"default"};
  std::vector<std::string> sinks;  // as SinkOptions::target
  Journal::Options journal;
};

class Consumer {
 public:
  // kInvalidArgument: a sink cannot be used as it is written. `fs` must outlive the consumer.
  static Result<std::unique_ptr<Consumer>> make(env::Fs& fs, Cluster cluster, ConsumerOptions options);

  // Waits to become the owner and delivers, until stop(). Returns an error if the journal cannot be used.
  Status run();
  // Any thread.
  void stop();

 private:
  Consumer(env::Fs& fs, Cluster cluster, ConsumerOptions options);
  std::string key(std::string_view name) const { return options_.stream + "/" + std::string(name); }

  // Waits until this consumer is the owner. Returns whether it is; otherwise it was stopped. kInvalidArgument: the
  // stream has the changes of another keyspace.
  Result<bool> acquire();
  // Delivers until this consumer is stopped, or is no longer the owner.
  Status deliver();
  Status open_journal();
  Status start();
  void end_delivery();
  // Does what is due: renews the ownership, tells the state, obeys orders.
  void keep_up();
  void renew();
  void obey();
  void tell_state();
  std::string state() const;
  // Reads what the last owner has told: the keyspace, the timeline, and where the sinks were.
  Status read_state();
  // Writes a key of the stream that only its owner changes, and updates `version`. kPrecondition: there is another
  // owner.
  Status write(std::string_view name, const std::string& value, Version& version, Micros time_to_live = {});
  // Ends the delivery, because `why`. kPrecondition: there is another owner.
  void lose(const Status& why);
  // Whether no other owner was noticed.
  bool is_owner();
  // Waits for so long, or until the consumer is to do something else. Returns whether it may go on.
  bool wait(Micros time);

  env::Fs& fs_;
  const Cluster cluster_;
  const ConsumerOptions options_;
  const std::string identity_;  // differs from that of all other consumers
  StreamStore store_;

  // As the owner:
  Version epoch_;      // grows with each owner
  Version ownership_;  // the version of the key that says who is the owner
  uint64_t renewals_ = 0;
  std::chrono::steady_clock::time_point renewed_;
  Version state_version_;
  std::string told_;                        // the state that was told last
  std::string known_keyspace_;              // of the stream; empty: it is new
  std::map<std::string, Place> places_;     // of the sinks, by name
  std::optional<StreamTimeline> timeline_;  // as the last owner has told it
  bool paused_ = false;
  std::unique_ptr<Journal> journal_;
  std::unique_ptr<Source> source_;
  std::vector<std::unique_ptr<SinkWorker>> workers_;

  std::mutex mutex_;
  std::condition_variable changed_;
  // Guarded by mutex_.
  bool stopping_ = false;
  Status lost_;  // why the delivery has to end; OK: it goes on
};

}  // namespace flux::cdc
