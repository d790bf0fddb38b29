// `fluxkv cdc --from amqp://...`: delivers the changes that another consumer has published to a queue of RabbitMQ.
//
//   queue -> Subscription -> Journal -> one SinkWorker for each sink
//
// A message is acknowledged as soon as the journal has it. So no outage of a sink reaches the broker's limits for
// deliveries and for their time, or holds up another sink. The queue may bring a message twice, and in another order
// after an error; an SQL archive keeps the newest value of each key all the same.
//
// While the journal cannot be written, or another reader of the queue has it, a message is acknowledged when all sinks
// have it. The reader takes the journal over as soon as it can, so no change stays behind in it.
//
//   queue -> Subscription -> SinkSet
#pragma once

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "cdc/consumer.h"
#include "cdc/sink_set.h"
#include "cdc/subscription.h"

namespace flux::cdc {

class QueueConsumer {
 public:
  // `source`: amqp://USER@HOST:PORT/VHOST?queue=NAME. kInvalidArgument says what is wrong. `options.keyspace` is not
  // used. `fs` must outlive the consumer.
  static Result<std::unique_ptr<QueueConsumer>> make(env::Fs& fs, const std::string& source, ConsumerOptions options);

  // Delivers until stop(). Returns an error if the journal is damaged, or fails while it is in use.
  Status run();
  // Any thread.
  void stop();

 private:
  QueueConsumer(env::Fs& fs, Target source, ConsumerOptions options);
  // Sets journal_ if the journal is free and can be written.
  Status open_journal();

  // Delivers until journal_ is set, or until stop().
  Status run_without_journal();
  // Moves messages to sinks_ until the subscription ends, or wait_without_journal() returns false.
  Status relay();
  Status write_to_sinks(std::vector<std::string>& messages);
  // As wait(). Also returns false once journal_ is set.
  bool wait_without_journal(Micros time);

  Status run_with_journal();
  Status start_workers();
  // Moves messages to the journal until the subscription ends. kIo: the journal cannot be used any more.
  Status follow();
  // Appends the changes and a mark to the journal.
  Status store(std::vector<std::string>& messages);

  // Returns the messages that are changes, each as one line. Keeps foreign messages in a file.
  Result<std::vector<std::string_view>> changes_in(std::vector<std::string>& messages);
  // Does what is due, and waits for so long. Returns false after stop().
  bool wait(Micros time);
  // The file places.json has the id of the journal, and the places of sinks that do not remember theirs.
  Status read_places();
  Status write_places();
  void report(const Status& problem);

  env::Fs& fs_;
  const ConsumerOptions options_;
  const std::string journal_dir_;
  Subscription subscription_;
  Leftovers foreign_;
  std::unique_ptr<Journal> journal_;
  std::vector<std::unique_ptr<SinkWorker>> workers_;
  std::string id_;
  std::map<std::string, Place> places_;  // by the name of the sink
  std::string written_places_;           // the contents of the file
  std::chrono::steady_clock::time_point kept_up_;
  std::chrono::steady_clock::time_point tried_journal_;
  std::string problem_;  // the last one in the log

  std::mutex mutex_;
  std::condition_variable changed_;
  bool stopping_ = false;           // guarded by mutex_
  std::unique_ptr<SinkSet> sinks_;  // only without a journal; the pointer changes under mutex_
};

}  // namespace flux::cdc
