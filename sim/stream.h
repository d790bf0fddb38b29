// One end of a simulated connection.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>

#include "world.h"

namespace flux::sim {

// The two ends refer to each other weakly. An end lives as long as its facade, or as long as bytes are on the way to
// it.
class SimStream final : public std::enable_shared_from_this<SimStream> {
 public:
  SimStream(SimLoop& loop, uint64_t peer_host, const env::StreamOptions& options)
      : world_(loop.world()), slot_(loop.slot()), host_(loop.host()), peer_host_(peer_host), options_(options) {}

  void pair_with(const std::shared_ptr<SimStream>& other) { other_ = other; }
  void set_facade(env::Stream* facade) { facade_ = facade; }
  void set_handler(env::StreamHandler* handler);
  std::string& outbox() { return outbox_; }
  void wrote();
  void flush();
  void pause() { paused_ = true; }
  void resume();
  void close_after_flush();
  // Called when the facade is destroyed.
  void detach();
  // Breaks the connection in the middle of the next data that arrives.
  void arm_reset() { reset_armed_ = true; }
  bool between(uint64_t one, uint64_t other) const {
    return (host_ == one && peer_host_ == other) || (host_ == other && peer_host_ == one);
  }

 private:
  struct Segment {
    std::string bytes;
    bool end;
    MonoTime arrival;
  };
  SimLoop* loop() const { return world_.loop(slot_); }
  void send(std::string bytes, bool end);
  size_t room_in_window() const;
  void tell_room();
  void schedule_pump(MonoTime when);
  void pump();
  void take_due();
  void deliver();
  void end_input();
  void schedule_delivery();
  void close_both(Status reason);
  // Breaks the connection once the network can report that the other end is gone.
  void break_later();
  void finish(Status reason);
  void tell_closed(Status reason);

  World& world_;
  const size_t slot_;
  const uint64_t host_;
  const uint64_t peer_host_;
  const env::StreamOptions options_;
  env::Stream* facade_ = nullptr;
  env::StreamHandler* handler_ = nullptr;
  std::weak_ptr<SimStream> other_;
  std::deque<Segment> in_flight_;  // towards this end
  bool pumping_ = false;           // an event is scheduled that will look at in_flight_
  MonoTime last_arrival_;          // of the data sent from this end
  std::string unconsumed_;
  std::string outbox_;
  std::optional<Status> early_end_;  // the connection ended before there was a handler to call
  bool queued_ = false;
  bool awaits_room_ = false;
  bool was_high_ = false;  // since the outbox was last empty
  bool paused_ = false;
  bool input_ended_ = false;  // and the handler was not told
  bool closing_ = false;
  bool closed_ = false;
  bool breaking_ = false;
  bool reset_armed_ = false;
};

// The object that a process holds. Destroying it closes the connection.
class StreamFacade final : public env::Stream {
 public:
  StreamFacade(std::shared_ptr<SimStream> end, std::string local, std::string peer)
      : end_(std::move(end)), local_(std::move(local)), peer_(std::move(peer)) {
    end_->set_facade(this);
  }
  ~StreamFacade() override { end_->detach(); }
  void set_handler(env::StreamHandler* handler) override { end_->set_handler(handler); }
  std::string& outbox() override { return end_->outbox(); }
  void wrote() override { end_->wrote(); }
  size_t unsent_bytes() const override { return end_->outbox().size(); }
  void pause_reading() override { end_->pause(); }
  void resume_reading() override { end_->resume(); }
  void close_after_flush() override { end_->close_after_flush(); }
  std::string peer_address() const override { return peer_; }
  std::string local_address() const override { return local_; }

 private:
  const std::shared_ptr<SimStream> end_;
  const std::string local_;
  const std::string peer_;
};

}  // namespace flux::sim
