// The replies of one connection. Each request has a numbered slot, and the replies leave in the order of the slots.
//
// Owned by the connection.
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/functional/function_ref.h>

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "env/net.h"
#include "server/resp/pipeline/client_room.h"
#include "server/resp/pipeline/piecewise_reply.h"
#include "server/resp/pipeline/request_order.h"
#include "server/resp/pipeline/shared_output.h"
#include "server/resp/session_context.h"

namespace flux::server::resp {

// The size of replies that a client has not read yet. Above it, the client's requests wait.
inline constexpr size_t kUnsentBytesMax = 16_MiB;
// The same while all clients of the node have too much together.
inline constexpr size_t kUnsentBytesMin = ByteShare::kSmallBytes;

// The first part of a key, for the log of slow requests.
struct KeyStart {
  std::array<char, 31> bytes;
  uint8_t size = 0;
  void set(std::string_view key) {
    size = static_cast<uint8_t>(std::min(key.size(), bytes.size()));
    std::copy_n(key.begin(), size, bytes.begin());
  }
  std::string_view view() const { return {bytes.data(), size}; }
};
struct ReplySlot {
  // Holds the request of a read, so that it can be sent again. Then holds the reply, while it waits for earlier ones.
  std::string bytes;
  bool done = false;
  bool repeated = false;  // a read that is being sent again
  uint64_t sent = 0;      // a read: when it was sent last, as a count of the ReadPipeline
  Touch touch;
  bool has_passed = false;       // a read that was answered before an earlier one, and must follow that now
  bool is_sent_message = false;  // later turns need not wait for its reply
  bool is_queued = false;        // the MixedPipeline has the request, so the RequestOrder does not
  bool follows_in_run = false;   // it is a small request that came together with the one before
  bool is_muted = false;
  bool continues_reply = false;  // of the slot before
  bool is_in_pieces = false;
  size_t write_bytes = 0;  // the size of the request, if it is a write
  int protocol = 2;        // at the time of the request: a later HELLO in the pipeline does not change it
  WriteFormatter write_format = nullptr;
  ReadFormatter read_format = nullptr;
  int64_t extra = 0;
  const Command* command = nullptr;
  MonoTime began;
  api::Waited held = {};  // of the connection, before it has taken this request
  KeyStart key;
  std::unique_ptr<MemoryRoom::Claim> claim = {};  // of a large request, until it is done
};

class ReplyQueue {
 public:
  // The references must outlive the queue.
  ReplyQueue(SessionContext& context, const ClientInfo& client, std::unique_ptr<env::Stream> stream)
      : context_(context), client_(client), stream_(std::move(stream)), waiting_bytes_(context.waiting_bytes) {}

  // --- The stream. After close() replies are dropped, and after drop_stream() there is no stream.
  bool has_stream() const { return stream_ != nullptr; }
  env::Stream& stream() const { return *stream_; }
  void close() { closed_ = true, shared_ = {}, write_done(); }
  bool is_closed() const { return closed_; }
  void drop_stream() { stream_.reset(); }
  void replace_stream(std::unique_ptr<env::Stream> stream) { stream_ = std::move(stream), shared_ = {}; }
  // Has the stream send its outbox. While the rest of a pipeline is about to be answered, that waits for a moment.
  void flush();
  // Has the stream close when it has sent all output.
  void close_after_flush() { shared_.empty() ? stream_->close_after_flush() : void(closes_after_shared_ = true); }
  // Call it when the stream has sent its outbox. Returns whether it has all output now.
  bool refill_stream();
  // Ends all waiting. Call it before drop_stream(), and before the queue or its context is destroyed.
  void detach();

  // --- Slots, until their reply has left
  ReplySlot& add(ReplySlot&& slot) { return slots_.emplace_back(std::move(slot)); }
  ReplySlot& back() { return slots_.back(); }
  ReplySlot& at(uint64_t number) { return slots_[number - first_]; }
  uint64_t first() const { return first_; }
  uint64_t next() const { return first_ + slots_.size(); }
  size_t size() const { return slots_.size(); }
  bool empty() const { return slots_.empty(); }
  // Marks the slots after `first` as the rest of its reply, as those of an EXEC are. REQUIRES: it has not left.
  void join_from(uint64_t first) {
    for (uint64_t number = first + 1; number < next(); ++number) at(number).continues_reply = true;
  }
  bool is_inside_reply() const { return !slots_.empty() && slots_.front().continues_reply; }

  // --- Tasks that run once the requests before their slot are answered
  using Turn = absl::AnyInvocable<void(uint64_t slot)>;
  // What becomes of a task if the connection is closed before its turn.
  enum class AtClose : uint8_t { kIsDropped, kRuns };
  bool has_turn(uint64_t number) {
    answered_ = std::max(answered_, first_);
    while (answered_ < number && (at(answered_).done || at(answered_).is_sent_message)) ++answered_;
    return answered_ >= number;
  }
  void await_turn(uint64_t number, Turn task, AtClose at_close) {
    if (has_turn(number) || (closed_ && at_close == AtClose::kRuns)) return task(number);
    turns_[number] = {std::move(task), at_close};
  }
  bool awaits_turn(uint64_t number) const { return turns_.contains(number); }
  bool has_turns() const { return !turns_.empty(); }
  bool is_turn_due() { return has_turns() && has_turn(turns_.begin()->first); }
  // Not at once: a task may finish its slot, and the next task the next one. `owner` keeps the queue alive.
  template <typename Owner>
  void take_turns_soon(Owner owner) {
    constexpr size_t kTurnsAtOnce = 64;
    if (std::exchange(is_turn_posted_, true)) return;
    context_.loop.post([this, owner = std::move(owner)] {
      for (size_t taken = 0; taken < kTurnsAtOnce && is_turn_due(); ++taken) take_turn();
      is_turn_posted_ = false;
      if (is_turn_due()) take_turns_soon(owner);
    });
  }
  // REQUIRES: is_turn_due(), or the queue is closed.
  void take_turn() {
    auto turn = turns_.extract(turns_.begin());
    if (!closed_ || turn.mapped().second == AtClose::kRuns) turn.mapped().first(turn.key());
  }

  // The reply of the next slot is the outcome of this line.
  void audit_next(access::AuditLine line) { audits_[next()] = std::move(line); }

  // --- Replies
  template <typename Write>
  void write(uint64_t number, Write&& write_reply) {
    if (closed_) return audit_unsent(number, write_reply);
    ReplySlot& place = at(number);
    place.bytes.clear();
    std::string& out = number == first_ ? output() : place.bytes;
    const size_t before = out.size();
    Reply reply(out, place.protocol);
    write_reply(reply);
    if (out.size() > before && out[before] == '-') count_error(number, std::string_view(out).substr(before));
    if (place.is_muted) out.resize(before);
    context_.stats.usage.sent(out.size() - before);
  }
  // The same for the answer to a write. It also calls note_end().
  void write_answer(uint64_t number, const api::WriteReply& answer) {
    const ReplySlot& slot = at(number);
    note_end(slot, answer.status.code(), answer.stages);
    write(number, [&](Reply& reply) {
      answer.status.ok() ? slot.write_format(reply, answer, slot.extra) : reply.error(answer.status);
    });
  }
  // Instead of write(), for a slot that has the formatter of a read.
  void write_in_pieces(uint64_t number, const api::ReadReply& answer);
  // Ends the request, and calls write_done() unless a reply is leaving in pieces.
  void finish(uint64_t number);
  // Puts all replies that wait for no earlier one into the stream's outbox, up to the next piece of a large one.
  void write_done();
  // If so, call write_done() whenever the stream has sent its outbox.
  bool is_writing_in_pieces() const { return is_writing_in_pieces_; }
  // See SubscriberConnection::push(). REQUIRES: !is_closed().
  bool push(uint64_t after, int protocol, absl::FunctionRef<void(Reply&)> write_push,
            std::shared_ptr<const SharedPayload> last = nullptr);
  // Reports a request that was slow.
  void note_end(const ReplySlot& slot, ErrorCode outcome, const api::Stages& stages) {
    if (context_.requests == nullptr) return;
    // Reading the clock costs a tenth of a small request. Only commands on many keys can be slow within one turn.
    const bool is_small = slot.command->first_key > 0 && slot.command->last_key == slot.command->first_key;
    const MonoTime now = is_small ? context_.loop.now() : context_.loop.precise_now();
    if (now - slot.began < context_.requests->slow_after()) return;
    report(slot, outcome, stages);
  }

  // --- Bytes that the client has yet to read
  size_t unread_bytes() const { return closed_ ? 0 : unsent_bytes() + queued_bytes_; }
  // Those that wait for no earlier reply. These three REQUIRE has_stream().
  size_t unsent_bytes() const { return stream_->unsent_bytes() + shared_.bytes(); }
  // Whether there are so many that its next requests must wait.
  bool is_full() const { return unsent_bytes() + queued_bytes_ > unsent_bytes_max(); }
  bool has_room_for(uint64_t number) const {
    return number == first_ ? unsent_bytes() <= unsent_bytes_max() : !is_full();
  }
  // Counts them in SessionContext::waiting_bytes, with so many bytes of requests.
  void count_waiting(size_t request_bytes) {
    request_bytes_ = request_bytes;
    waiting_bytes_.set(closed_ ? 0 : unread_bytes() - held_bytes_ - shared_.shared_bytes() + request_bytes);
  }
  // Whether a reply of this size can have to wait, and whether it must: see ClientRoom::reply_must_wait().
  bool may_wait_for_memory(size_t bytes) const {
    return bytes > waiting_budget(ByteShare::kSmallBytes) &&
           (bytes > waiting_budget(1_MiB) || waiting_bytes_.is_budget_tight());
  }
  bool reply_must_wait(size_t bytes) { return room_.reply_must_wait(bytes, unread_bytes() + request_bytes_); }
  bool is_budget_exceeded() const { return waiting_bytes_.is_budget_exceeded(); }
  ClientRoom& room() { return room_; }

 private:
  struct InPieces {
    std::shared_ptr<const LargeValues::Held> held;  // may be null
    std::unique_ptr<PiecewiseReply> reply;
  };
  size_t unsent_bytes_max() const { return waiting_bytes_.is_budget_tight() ? kUnsentBytesMin : kUnsentBytesMax; }
  std::string& output() { return shared_.empty() ? stream_->outbox() : shared_.end(); }
  // Returns whether the first reply is complete.
  bool write_piece();
  void count_error(uint64_t number, std::string_view reply);
  void audit_unsent(uint64_t number, absl::FunctionRef<void(Reply&)> write_reply);
  void report(const ReplySlot& slot, ErrorCode outcome, api::Stages stages) const;

  SessionContext& context_;
  const ClientInfo& client_;
  std::unique_ptr<env::Stream> stream_;
  SharedOutput shared_;  // follows the outbox of the stream
  bool closes_after_shared_ = false;
  bool closed_ = false;
  std::deque<ReplySlot> slots_;
  uint64_t first_ = 0;                                  // the number of slots_.front()
  std::map<uint64_t, std::string> pushes_;              // by the slot whose reply they follow
  std::map<uint64_t, InPieces> in_pieces_;              // by slot
  uint64_t answered_ = 0;                               // see has_turn()
  std::map<uint64_t, std::pair<Turn, AtClose>> turns_;  // by slot
  bool is_turn_posted_ = false;
  std::map<uint64_t, access::AuditLine> audits_;  // by slot
  env::TimerId flush_timer_;
  bool is_writing_in_pieces_ = false;
  size_t queued_bytes_ = 0;  // replies and pushes that wait for earlier replies
  size_t held_bytes_ = 0;    // those among them that LargeValues counts
  size_t request_bytes_ = 0;
  ByteShare waiting_bytes_;
  ClientRoom room_{context_};
};

}  // namespace flux::server::resp
