// A loop whose time moves only when a test moves it, and connections whose other end the test holds. For tests of doors
// and parsers, which must not depend on how their input is split. Deterministic; for one thread.
//
// Streams deliver input as the real ones do (env/net.h): input that a handler leaves is passed again with more behind
// it, a stream that resumes delivers its kept input again, and input over the limit closes the stream.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "env/net.h"
#include "env/timers.h"

namespace flux::env::testing {

class FakeStream;
class FakeWire;

class FakeLoop final : public Loop {
 public:
  MonoTime now() const override { return now_; }
  WallMillis wall_now() const override { return WallMillis(static_cast<uint64_t>(now_.since_start().count() / 1000)); }
  MonoTime precise_now() const override { return now_; }
  void post(Task task) override { posted_.push_back(std::move(task)); }
  TimerId call_at(MonoTime when, Task task) override { return timers_.add(when, std::move(task)); }
  void cancel(TimerId timer) override { timers_.cancel(timer); }
  void set_turn_end(Task hook) override { turn_end_ = std::move(hook); }

  // Runs turns until there is nothing left to do at the current time.
  void settle();
  // Moves the time forward, and runs every timer at its own time.
  void advance(Micros by);
  // Moves the time forward as one long turn does, so that timers run late.
  void hold(Micros time) { now_ = now_ + time, settle(); }

 private:
  friend class FakeStream;
  friend class FakeWire;
  bool turn();

  MonoTime now_{Micros(1'000'000)};
  Timers timers_;
  std::vector<Task> posted_;
  Task turn_end_;
  std::vector<std::weak_ptr<FakeWire>> to_flush_;
};

// The other end of a stream, held by the test.
class FakeWire final : public std::enable_shared_from_this<FakeWire> {
 public:
  // Delivers the bytes in one piece, in their own turn.
  void give(std::string_view bytes);
  // Delivers the bytes in pieces of at most `piece_max` bytes. The seed decides their sizes. 0: in one piece.
  void give_in_pieces(std::string_view bytes, uint64_t seed, size_t piece_max);
  // Sends no more, as a program does that closes the connection or only its sending side.
  void hang_up();
  // Takes no more bytes from the stream, until this is called with false.
  void stall(bool stalled);
  // The bytes that the stream has sent since the last take().
  const std::string& sent() const { return sent_; }
  // Returns sent() and clears it.
  std::string take() { return std::exchange(sent_, {}); }
  // True if either side has closed the stream.
  bool closed() const { return closed_; }
  // The largest number of unconsumed bytes that the stream ever kept for its handler.
  size_t kept_bytes_max() const { return kept_bytes_max_; }

 private:
  friend class FakeStream;
  friend class FakeLoop;
  friend class FakeNetwork;
  FakeWire(FakeLoop& loop, const StreamOptions& options) : loop_(loop), options_(options) {}
  void pump();
  void deliver();
  void flush();
  void finish(Status reason);

  FakeLoop& loop_;
  const StreamOptions options_;
  FakeStream* stream_ = nullptr;
  StreamHandler* handler_ = nullptr;
  std::string arrived_;     // not yet given to the handler
  std::string unconsumed_;  // given to the handler, but not consumed
  std::string outbox_;
  std::string sent_;
  size_t kept_bytes_max_ = 0;
  bool paused_ = false;
  bool stalled_ = false;
  bool was_high_ = false;   // the outbox exceeded the high-water mark, so on_drained() must follow
  bool redeliver_ = false;  // reading was resumed after the handler last saw unconsumed_
  bool closing_ = false;
  bool hung_up_ = false;
  bool ended_ = false;  // the handler knows that the input has ended
  bool closed_ = false;
};

class FakeStream final : public Stream {
 public:
  explicit FakeStream(std::shared_ptr<FakeWire> wire) : wire_(std::move(wire)) { wire_->stream_ = this; }
  ~FakeStream() override;
  void set_handler(StreamHandler* handler) override;
  std::string& outbox() override { return wire_->outbox_; }
  void wrote() override { wire_->loop_.to_flush_.push_back(wire_); }
  size_t unsent_bytes() const override { return wire_->outbox_.size(); }
  void pause_reading() override { wire_->paused_ = true; }
  void resume_reading() override;
  void close_after_flush() override;
  std::string peer_address() const override { return "far:1"; }
  std::string local_address() const override { return "near:1"; }

 private:
  std::shared_ptr<FakeWire> wire_;
};

class FakeNetwork final : public Network {
 public:
  Result<std::unique_ptr<Listener>> listen(const std::vector<Loop*>& loops, const Address& address,
                                           const StreamOptions& options, AcceptFn on_accept) override;
  // Always succeeds. The far end of each new connection is appended to `dialled`.
  void connect(Loop& loop, const Address& address, const StreamOptions& options, Micros timeout,
               ConnectFn done) override;

  // Connects to the newest listener.
  std::shared_ptr<FakeWire> dial();
  std::vector<std::shared_ptr<FakeWire>> dialled;

 private:
  FakeLoop* loop_ = nullptr;
  StreamOptions options_;
  AcceptFn on_accept_;
};

}  // namespace flux::env::testing
