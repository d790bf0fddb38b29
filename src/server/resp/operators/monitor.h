// MONITOR: shows the commands that the clients of this node send.
#pragma once

#include <atomic>
#include <string>

#include "server/resp/command.h"
#include "server/resp/pubsub/subscriptions.h"

namespace flux::server::resp {

// The arguments of a request as a monitor sees them: quoted, without secrets, and cut if they are long.
std::string monitored_words(const Command& command, Arguments arguments);

// The monitors of all loops. Thread-safe as PubSub is.
class Monitors {
 public:
  explicit Monitors(std::vector<env::Loop*> loops) : lines_(std::move(loops)) {}

  bool any() const { return count_.load(std::memory_order_relaxed) != 0; }
  void show(size_t loop, std::string line);

 private:
  friend class Monitor;
  PubSub lines_;
  std::atomic<size_t> count_ = 0;
};

// Sends the lines to one connection for as long as it exists. Disconnects a client that does not read them, or whose
// user loses the right to them.
class Monitor final : private Subscriber {
 public:
  // The lines follow the reply with the number `after`. `waiting_bytes` may be null.
  Monitor(Monitors& all, size_t loop, SubscriberConnection& connection, uint64_t after,
          const ByteBudget* waiting_bytes);
  ~Monitor() override;

 private:
  void receive(Handout& handout, const std::string* pattern) override;
  void disconnect() override;

  Monitors& all_;
  const size_t loop_;
  SubscriberConnection& connection_;
  const uint64_t after_;
  const ByteBudget* const waiting_bytes_;
};

}  // namespace flux::server::resp
