// The changes of libraries that one connection has asked for (commands_function.cc).
#pragma once

#include <list>
#include <optional>

#include "api/functions.h"
#include "server/resp/command.h"
#include "server/resp/pending_reply.h"

namespace flux::server::resp {

// Belongs to the session that its functions get.
class LibraryChanges {
 public:
  // Makes the change in its turn, or when the connection has closed.
  void add(Session& session, api::LibraryChange change);
  // REQUIRES: the connection has closed.
  void finish(Session& session);

 private:
  // `pending` is empty if the connection has closed.
  void make_next(Session& session, std::optional<PendingReply> pending);

  std::list<api::LibraryChange> waiting_;
  bool is_changing_ = false;
};

}  // namespace flux::server::resp
