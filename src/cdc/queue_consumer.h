// `fluxkv cdc --from amqp://...`: delivers the changes that another consumer has published to a queue of RabbitMQ.
//
//   queue -> Subscription -> Journal -> one SinkWorker for each sink
//
// A message is acknowledged as soon as the journal has it. So no outage of a sink reaches the broker's limits for
// deliveries and for their time, or holds up another sink. The queue may bring a message twice, and in another order
// after an error; an SQL archive keeps the newest value of each key all the same.
#pragma once

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "cdc/consumer.h"
#include "cdc/subscription.h"

namespace flux::cdc {

class QueueConsumer {
 public:
  // `source`: amqp://USER@HOST:PORT/VHOST?queue=NAME. kInvalidArgument says what is wrong. `options.keyspace` is not
  // used. `fs` must outlive the consumer.
  static Result<std::unique_ptr<QueueConsumer>> make(env::Fs& fs, const std::string& source, ConsumerOptions options);

  // Delivers until stop(). Returns an error if the journal cannot be used.
  Status run();
  // Any thread.
  void stop();

 private:
  QueueConsumer(env::Fs& fs, Target source, ConsumerOptions options);
  std::string journal_dir() const { return options_.journal.dir + "/queue"; }
  Status start();
  // Moves messages to the journal until the subscription ends. kIo: the journal cannot be used any more.
  Status follow();
  // Appends the changes and a mark to the journal. Keeps foreign messages in a file.
  Status store(std::vector<std::string>& messages);
  // Does what is due, and waits for so long. Returns false after stop().
  bool wait(Micros time);
  // The file places.json has the id of the journal, and the places of sinks that do not remember theirs.
  Status read_places();
  Status write_places();
  void report(const Status& problem);

  env::Fs& fs_;
  const ConsumerOptions options_;
  Subscription subscription_;
  Leftovers foreign_;
  std::unique_ptr<Journal> journal_;
  std::vector<std::unique_ptr<SinkWorker>> workers_;
  std::string id_;
  std::map<std::string, Place> places_;  // by the name of the sink
  std::string written_places_;           // the contents of the file
  std::chrono::steady_clock::time_point kept_up_;
  std::string problem_;  // the last one in the log

  std::mutex mutex_;
  std::condition_variable changed_;
  bool stopping_ = false;  // guarded by mutex_
};

}  // namespace flux::cdc
