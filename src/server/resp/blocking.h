// The blocking command of one connection.
#pragma once

#include <memory>

#include "server/earlier_waits.h"
#include "server/resp/command.h"

namespace flux::server {
class BlockingCall;
}  // namespace flux::server

namespace flux::server::resp {

class Blocking {
 public:
  // Answers the current request when it has an element, or its time is over. Later requests wait.
  void begin(Session& session, const types::Row& row, Arguments arguments);
  bool has_call() const { return blocked_ != nullptr; }
  // Whether the call has found nothing, and waits.
  bool is_blocked() const;
  // Ends the wait with an error, or as if its time were over. REQUIRES: is_blocked().
  void unblock(Status with);
  // Tells the call that its client has left.
  void hang_up();
  // The call never answers after this.
  void abandon();

 private:
  std::shared_ptr<BlockingCall> blocked_;
  std::unique_ptr<EarlierWaits> earlier_;  // null until the first call
};

}  // namespace flux::server::resp
