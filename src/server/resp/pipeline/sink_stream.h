// Stands for the stream of a client that has left, while its last requests run. It drops all output.
#pragma once

#include <functional>

#include "env/net.h"

namespace flux::server::resp {

class SinkStream final : public env::Stream {
 public:
  // Both callbacks run inside the calls of the stream, so they should only post their work.
  SinkStream(std::function<void()> on_drained, std::function<void()> on_close)
      : on_drained_(std::move(on_drained)), on_close_(std::move(on_close)) {}

  void set_handler(env::StreamHandler*) override {}
  std::string& outbox() override { return outbox_; }
  void wrote() override {
    if (outbox_.empty()) return;
    outbox_.clear();
    on_drained_();
  }
  size_t unsent_bytes() const override { return 0; }
  void pause_reading() override {}
  void resume_reading() override {}
  void close_after_flush() override { on_close_(); }
  std::string peer_address() const override { return {}; }
  std::string local_address() const override { return {}; }

 private:
  const std::function<void()> on_drained_;
  const std::function<void()> on_close_;
  std::string outbox_;
};

}  // namespace flux::server::resp
