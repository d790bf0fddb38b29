// One HTTP request as one gRPC call. A call that surely never began is repeated once, at another instance if there is
// one.
//
// A stream becomes lines of {"result":...}, and a last line {"error":...} if it fails. The HTTP status waits up to a
// second for the first message, so that a call that fails at once gets the status of its error.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "env/scoped_timer.h"
#include "server/http/message.h"
#include "upstream/upstream.h"

namespace flux::upstream {

// Belongs to its loop. Its creator owns it until it responds; the response then owns the exchange of a stream.
// Destroying it cancels the call.
class Exchange : public std::enable_shared_from_this<Exchange> {
 public:
  // REQUIRES: `method` is of the present catalog of the upstream.
  Exchange(env::Loop& loop, std::shared_ptr<Upstream> upstream, const Method& method, rpc::ClientRequest request);

  // `respond` runs once, now or later, and may release the exchange.
  void start(server::http::Respond respond);

 private:
  void attempt();
  void on_answer(const rpc::CallEnd& end, std::string_view message);
  void on_message(std::string_view message);
  void on_end(const rpc::CallEnd& end);
  // Tells the instance and the breaker how the call went. A stream counts as a success from its first message.
  void record(bool failed);
  // Begins the response of a stream, or passes on the lines if the HTTP client is ready for them.
  void flush();
  void next_piece(server::http::TakePiece take);

  const std::shared_ptr<Upstream> upstream_;
  const std::shared_ptr<const Schema> schema_;
  const Method& method_;
  const rpc::ClientRequest request_;
  server::http::Respond respond_;                 // null once it has run
  std::optional<Upstream::Admission> admission_;  // nullopt once it is recorded
  std::shared_ptr<Upstream::Instance> instance_;
  std::unique_ptr<rpc::ClientCall> call_;  // null after the end
  bool may_retry_ = true;
  std::string lines_;
  server::http::TakePiece take_;  // set while the HTTP client waits for lines
  env::ScopedTimer timer_;
};

}  // namespace flux::upstream
