// One gRPC call, as its handler sees it.
//
// A call belongs to the loop of its connection. A handler keeps it as long as it wants: after the client has gone, the
// call is closed, and all functions that answer do nothing.
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/functional/function_ref.h>

#include <boost/smart_ptr/intrusive_ptr.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "env/loop.h"
#include "env/task.h"

namespace flux::rpc {

// The status codes that the protocol and its clients here use. Numbers are those of google.rpc.Code.
enum class Code : uint8_t {
  kOk = 0,
  kCancelled = 1,
  kUnknown = 2,
  kInvalidArgument = 3,
  kDeadlineExceeded = 4,
  kNotFound = 5,
  kPermissionDenied = 7,
  kResourceExhausted = 8,
  kFailedPrecondition = 9,
  kOutOfRange = 11,
  kUnimplemented = 12,
  kInternal = 13,
  kUnavailable = 14,
  kUnauthenticated = 16,
};
inline constexpr Code kLastCode = Code::kUnauthenticated;

// How a call ends.
struct CallStatus {
  Code code = Code::kOk;
  std::string message = {};  // for people; only its first KiB is sent
  std::string details = {};  // an encoded google.rpc.Status, or empty
};

using Metadata = std::vector<std::pair<std::string, std::string>>;

// Receives the messages of a call whose client sends a stream of them.
class Receiver {
 public:
  virtual ~Receiver() = default;
  virtual void on_message(std::string_view message) = 0;
  // The client has sent all of its messages.
  virtual void on_end() = 0;
};

class Connection;

class Call final {
 public:
  // --- The request
  std::string_view path() const;
  // The metadata of the client, without the fields of HTTP/2 and gRPC. Names are in lower case. nullopt: there is none.
  std::optional<std::string_view> metadata(std::string_view name) const;
  // Whether the client had compressed the message that is being handled.
  bool message_was_compressed() const { return was_compressed_; }
  env::Loop& loop() const;
  std::string peer_address() const;
  // env::Stream::peer_name()
  std::string peer_name() const;
  // Time at which the client stops waiting; infinite if it has set no deadline. The call is closed then.
  MonoTime deadline() const { return deadline_; }

  // Data that the guard of the connection keeps with the call.
  std::shared_ptr<void> context;

  // --- The answer
  // False: the client has cancelled the call, its deadline has passed, or the answer is complete.
  bool is_open() const { return open_; }
  // Adds metadata. A header must be added before the first message.
  void add_header(std::string name, std::string value) { headers_.emplace_back(std::move(name), std::move(value)); }
  void add_trailer(std::string name, std::string value) { trailers_.emplace_back(std::move(name), std::move(value)); }
  // `write` gets the place for the `size` bytes of a message.
  using Write = absl::FunctionRef<void(char* to)>;
  void send(size_t size, Write write);
  void finish(CallStatus status = {});
  // Sends one message and ends the call with success.
  void answer(size_t size, Write write);

  // These send a message in pieces, which leave at flush() or finish(). No limit holds for them, so the handler must
  // heed is_writable().
  void begin_message(size_t size);
  void append(std::string_view bytes);
  void flush();

  bool is_writable() const;
  // Bytes of messages that the client has not taken yet.
  size_t unsent_bytes() const { return out_.size() - out_sent_; }
  // Runs `task` once, as soon as few bytes are unsent. Drops it if the call ends before. At most one at a time.
  void when_writable(env::Task task);
  // Runs `task` if the call ends before finish(). At most one.
  void when_cancelled(env::Task task) { cancelled_ = std::move(task); }
  // While paused, the receiver gets no message, and soon the client can send no more.
  void pause_messages() { paused_ = true; }
  void resume_messages();

 private:
  friend class Connection;
  friend void intrusive_ptr_add_ref(Call* call) { ++call->references_; }
  friend void intrusive_ptr_release(Call* call) {
    if (--call->references_ == 0) destroy(call);
  }
  Call(Connection& connection, int32_t stream);
  ~Call();
  static void destroy(Call* call);
  bool add_message(size_t size, Write write);

  size_t references_ = 0;
  const boost::intrusive_ptr<Connection> connection_;
  const int32_t stream_;
  const std::pair<const std::string, struct Method>* method_ = nullptr;  // an element of Methods
  MonoTime deadline_ = MonoTime::infinite();
  env::TimerId deadline_timer_;
  Metadata metadata_;

  // The request
  Status refusal_;                   // why the call ends before its handler runs
  int http_refusal_ = 0;             // the HTTP status of a request that is not gRPC
  size_t counted_header_bytes_ = 0;  // in the input of the connection
  size_t header_bytes_ = 0;          // as HTTP/2 counts them
  bool is_post_ = false;
  bool is_grpc_ = false;      // by its content type
  bool admitted_ = false;     // by the guard
  bool input_ended_ = false;  // the client has sent all
  bool was_compressed_ = false;
  bool paused_ = false;
  bool giving_ = false;    // the receiver is being called
  bool told_end_ = false;  // the receiver knows that the client has sent all
  std::string in_;         // the part of the messages that has arrived and was not passed on
  size_t held_ = 0;        // bytes that the client may send again only after resume_messages()
  MonoTime begun_;         // when the header began to arrive
  std::unique_ptr<Receiver> receiver_;

  // The answer
  bool open_ = true;
  bool answering_ = false;  // the header of the answer was submitted
  bool waits_ = false;      // libnghttp2 has taken all of `out_` and waits for more
  Metadata headers_;
  Metadata trailers_;
  CallStatus status_;
  std::string out_;
  size_t out_sent_ = 0;
  env::Task writable_;
  env::Task cancelled_;
};

using CallPtr = boost::intrusive_ptr<Call>;

// Decides which calls of one connection may run, and learns how they end. Belongs to the loop of the connection.
class Guard {
 public:
  virtual ~Guard() = default;
  // Calls `done` once, now or later. With an error the call ends, and its messages are not read.
  using Done = absl::AnyInvocable<void(CallStatus)>;
  virtual void admit(const CallPtr& call, Done done) = 0;
  // Called for each call that was admitted, when its answer is complete or its client has gone.
  virtual void ended(const Call& call, Code code) = 0;
  // Whether the connection may stay although it has made no call. `peer_name`: that of the stream.
  virtual bool may_stay(std::string_view peer_name) = 0;
};

// The handler of a method. Exactly one of the two is set.
struct Method {
  // For methods whose client sends one message, which is valid during this function. The answer may be a stream.
  std::function<void(const CallPtr& call, std::string_view request)> take;
  // For methods whose client sends a stream. The call owns the receiver, so the receiver must not keep a CallPtr as a
  // member. Null if the call was refused.
  std::function<std::unique_ptr<Receiver>(Call& call)> receive;
  // The largest message; 0: that of ServerOptions.
  size_t bytes_max = 0;
};

}  // namespace flux::rpc
