// The handles with which a command of a connection answers later, and holds the next requests back meanwhile.
//
// Both keep their session alive. Use them on its loop.
#pragma once

#include <absl/functional/function_ref.h>

#include <boost/smart_ptr/intrusive_ptr.hpp>

#include "api/wait.h"
#include "server/resp/reply.h"

namespace flux::server::resp {

class Session;

// No later request of the connection begins until the pause is ended or destroyed.
class Pause {
 public:
  Pause();
  // api::Wait::kNone: it holds nothing back.
  Pause(Session& session, api::Wait why);
  Pause(Pause&& other) noexcept;
  Pause& operator=(Pause&& other) noexcept;
  ~Pause();

  void end();

 private:
  boost::intrusive_ptr<Session> session_;  // null: it has ended
};

// The place of a request's reply. Until finish() the request counts as under way, with the effect of its command. If
// the handle is destroyed before, the client gets an error.
class PendingReply {
 public:
  // Opens the slot of the session's current request.
  PendingReply(Session& session, api::Wait why);
  PendingReply(PendingReply&& other) noexcept;
  ~PendingReply();

  // These two REQUIRE that the reply is not finished.
  Session& operator*() const { return *session_; }
  Session* operator->() const { return session_.get(); }
  uint64_t slot() const { return slot_; }

  // Lets the later requests begin before this one is finished.
  void end_pause() { pause_.end(); }
  void finish(absl::FunctionRef<void(Reply&)> write);
  // These two answer with the error if there is one. Otherwise the first answers OK.
  void finish(const Status& status);
  void finish(const Status& status, absl::FunctionRef<void(Reply&)> write);

 private:
  boost::intrusive_ptr<Session> session_;  // null: it is finished
  uint64_t slot_;
  Pause pause_;
};

}  // namespace flux::server::resp
