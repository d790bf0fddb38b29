// One call of a client, whether it comes over gRPC, as JSON, or from another method of the door. Its messages are
// always protobuf's bytes.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "rpc/call.h"
#include "server/access/audit_line.h"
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
  virtual ~Exchange() = default;
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;

  const Caller& caller() const { return caller_; }
  virtual bool is_open() const = 0;

  // As those of rpc::Call.
  virtual void begin_message(size_t size) = 0;
  virtual void append(std::string_view bytes) = 0;
  virtual void flush() = 0;
  void finish(rpc::CallStatus status) {
    if (line_) line_.end_as(outcome_of(status));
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

 private:
  virtual void end(rpc::CallStatus status) = 0;

  const Caller caller_;
  access::AuditLine line_;
  bool has_written_ = false;
};

using ExchangePtr = std::shared_ptr<Exchange>;

}  // namespace flux::server::etcd
