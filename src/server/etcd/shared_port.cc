#include "server/etcd/shared_port.h"

#include "env/scoped_timer.h"

namespace flux::server::etcd {

// A stream whose first bytes have not come yet.
class SharedPort::Undecided final : public env::StreamHandler {
 public:
  Undecided(SharedPort& port, env::Loop& loop, uint64_t id, std::unique_ptr<env::Stream> stream)
      : port_(port), loop_(loop), id_(id), stream_(std::move(stream)), timer_(loop) {
    constexpr Micros kFirstBytesTime = Millis(30'000);
    stream_->set_handler(this);
    timer_.start(kFirstBytesTime, [this] { end(); });
  }

  size_t on_data(env::Stream&, std::string_view data) override {
    constexpr std::string_view kPreface = "PRI ";
    if (data.size() < kPreface.size()) return 0;
    // The next handler may destroy the stream, which it must not do inside this call.
    stream_->pause_reading();
    timer_.start(Micros(0), [this, is_http2 = data.starts_with(kPreface)] {
      stream_->resume_reading();
      (is_http2 ? port_.on_http2_ : port_.on_other_)(loop_, std::move(stream_));
      end();
    });
    return 0;
  }
  void on_closed(env::Stream&, const Status&) override { end(); }

 private:
  void end() {
    --port_.undecided_;
    port_.per_loop_.at(&loop_).streams.erase(uint64_t{id_});
  }

  SharedPort& port_;
  env::Loop& loop_;
  const uint64_t id_;
  std::unique_ptr<env::Stream> stream_;
  env::ScopedTimer timer_;
};

SharedPort::SharedPort(env::Network& inner, env::AcceptFn on_other, size_t undecided_max)
    : inner_(inner), on_other_(std::move(on_other)), undecided_max_(undecided_max) {}

SharedPort::~SharedPort() = default;

Result<std::unique_ptr<env::Listener>> SharedPort::listen(const std::vector<env::Loop*>& loops,
                                                          const env::Address& address,
                                                          const env::StreamOptions& options, env::AcceptFn on_accept) {
  on_http2_ = std::move(on_accept);
  for (env::Loop* const loop : loops) per_loop_.try_emplace(loop);
  return inner_.listen(loops, address, options, [this](env::Loop& loop, std::unique_ptr<env::Stream> stream) {
    if (undecided_ >= undecided_max_) return;  // this drops the stream and so closes it
    ++undecided_;
    PerLoop& here = per_loop_.at(&loop);
    const uint64_t id = here.next_id++;
    here.streams.emplace(id, std::make_unique<Undecided>(*this, loop, id, std::move(stream)));
  });
}

}  // namespace flux::server::etcd
