// An actor's connection to a server, from a host of its own. The calls block.
#pragma once

#include "actors/actor.h"

namespace flux::sim {

inline constexpr uint64_t kFirstActorHost = 5'000;

class Socket final : env::StreamHandler {
 public:
  explicit Socket(Actor& actor);

  // Closes the former connection. Returns whether there is a new one.
  bool open(const env::Address& address);
  void close();
  bool is_open() const { return stream_ != nullptr && !has_ended_; }
  // REQUIRES: is_open().
  void send(std::string bytes);
  // Returns whether more bytes have come in time.
  bool await_more(MonoTime until);
  // Sleeps, and takes no bytes meanwhile.
  void stop_reading(Micros time);
  // The caller removes the bytes that it has used.
  std::string& received() { return received_; }
  SimLoop& loop() { return loop_; }

 private:
  size_t on_data(env::Stream&, std::string_view data) override { return received_ += data, data.size(); }
  void on_closed(env::Stream&, const Status&) override { has_ended_ = true; }

  Actor& actor_;
  const Clock clock_;
  SimLoop loop_;
  std::unique_ptr<env::Stream> stream_;
  std::string received_;
  bool has_ended_ = false;
};

}  // namespace flux::sim
