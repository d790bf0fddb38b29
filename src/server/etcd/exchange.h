// One call of a client, whether it comes over gRPC, as JSON, or from another method of the door. Its messages are
// always protobuf's bytes.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "rpc/call.h"
#include "server/access/audit_line.h"
#include "server/etcd/call_counts.h"
#include "server/etcd/errors.h"

namespace flux::server::etcd {

struct Caller {
  std::string token = {};
  std::string certified_name = {};
  std::string address = {};
  bool is_remote = false;     // it is at another machine
  bool wants_leader = false;  // it prefers an error to waiting for a leader
  MonoTime deadline = MonoTime::infinite();

  // Takes the value of the header `token` or `authorization`.
  void set_token(std::string_view header) { token = header.substr(header.starts_with("Bearer ") ? 7 : 0); }
  void set_address(std::string peer) {
    address = std::move(peer);
    is_remote = !address.starts_with("127.") && !address.starts_with("[::1]") && !address.starts_with("[::ffff:127.");
  }
};

// Belongs to one loop. Once it is closed, the functions that answer do nothing.
class Exchange {
 public:
  explicit Exchange(Caller caller) : caller_(std::move(caller)) {}
  virtual ~Exchange() {
    if (counts_ != nullptr) counts_->ended[static_cast<size_t>(rpc::Code::kCancelled)].add(1);
  }
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;

  const Caller& caller() const { return caller_; }
  virtual bool is_open() const = 0;

  // As those of rpc::Call.
  void begin_message(size_t size) {
    if (counts_ != nullptr) counts_->sent_bytes.add(size);
    begin(size);
  }
  virtual void append(std::string_view bytes) = 0;
  virtual void flush() = 0;
  void finish(rpc::CallStatus status) {
    if (line_) line_.end_as(outcome_of(status));
    if (counts_ != nullptr) count_end(status.code);
    end(std::move(status));
  }
  virtual bool is_writable() const = 0;
  virtual void when_writable(env::Task task) = 0;

  void add_message(std::string_view bytes) { begin_message(bytes.size()), append(bytes); }
  // From now on no error may say that nothing has changed.
  void note_written() { has_written_ = true; }
  void fail(rpc::CallStatus why) { finish(has_written_ ? errors::kTimedOut : std::move(why)); }

  // It ends with the exchange.
  access::AuditLine& line() { return line_; }

  void count_in(std::shared_ptr<CallCounts> counts, env::Loop& loop) {
    counts_ = std::move(counts), loop_ = &loop, began_ = loop.now();
    counts_->started.add(1);
  }
  void count_received(size_t bytes) {
    if (counts_ != nullptr) counts_->received_bytes.add(bytes);
  }

 private:
  void count_end(rpc::Code code) {
    const MonoTime now = loop_->now();
    if (!is_open()) code = now >= caller_.deadline ? rpc::Code::kDeadlineExceeded : rpc::Code::kCancelled;
    counts_->ended[static_cast<size_t>(code)].add(1);
    std::exchange(counts_, nullptr)->times.record(now - began_);
  }
  virtual void begin(size_t size) = 0;
  virtual void end(rpc::CallStatus status) = 0;

  const Caller caller_;
  access::AuditLine line_;
  bool has_written_ = false;
  std::shared_ptr<CallCounts> counts_;  // null once the end is counted, and for a call of another method
  env::Loop* loop_ = nullptr;
  MonoTime began_;
};

using ExchangePtr = std::shared_ptr<Exchange>;

}  // namespace flux::server::etcd
