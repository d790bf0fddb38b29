#include "actors/socket.h"

#include <absl/strings/escaping.h>

namespace flux::sim {

Socket::Socket(Actor& actor)
    : actor_(actor), loop_(actor.stage().world, kFirstActorHost + actor.stage().hosts_of_clients++, clock_) {}

bool Socket::open(const env::Address& address) {
  close();
  if (actor_.is_cancelled()) return false;
  const auto is_answered = std::make_shared<bool>(false);
  loop_.world().network().connect(loop_, address, {}, Millis(500),
                                  [=, this](Result<std::unique_ptr<env::Stream>> stream) {
                                    *is_answered = true;
                                    if (!stream.ok()) return;
                                    stream_ = std::move(stream).value();
                                    stream_->set_handler(this);
                                  });
  return actor_.wait(Millis(60'000), [&] { return *is_answered; }) && is_open();
}

void Socket::close() {
  received_.clear();
  has_ended_ = false;
  if (stream_ == nullptr) return;
  stream_->set_handler(nullptr);
  loop_.post([stream = std::move(stream_)] {});
}

void Socket::send(std::string bytes) {
  loop_.post([&world = loop_.world(), stream = stream_.get(), bytes = std::move(bytes)] {
    world.say("sends {}", absl::CEscape(bytes.substr(0, 400)));
    stream->send(bytes);
  });
}

void Socket::stop_reading(Micros time) {
  if (!is_open()) return;
  loop_.post([stream = stream_.get()] { stream->pause_reading(); });
  actor_.sleep(time);
  loop_.post([stream = stream_.get()] { stream->resume_reading(); });
}

bool Socket::await_more(MonoTime until) {
  const size_t before = received_.size();
  const MonoTime now = loop_.world().now();
  if (now < until) actor_.wait(until - now, [&] { return received_.size() > before || !is_open(); });
  if (received_.size() == before) return false;
  loop_.world().say("host {} gets {}", loop_.host(), absl::CEscape(received_.substr(before, 300)));
  return true;
}

}  // namespace flux::sim
