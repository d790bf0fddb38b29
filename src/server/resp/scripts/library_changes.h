// The changes of libraries that one connection has asked for (commands_function.cc).
#pragma once

#include <list>

#include "api/functions.h"
#include "server/resp/command.h"

namespace flux::server::resp {

// Belongs to the session that its functions get.
class LibraryChanges {
 public:
  // Makes the change in its turn, or when the connection has closed.
  void add(Session& session, api::LibraryChange change);
  // REQUIRES: the connection has closed.
  void finish(Session& session);

 private:
  void make_next(Session& session, uint64_t slot);

  std::list<api::LibraryChange> waiting_;
  bool is_changing_ = false;
};

}  // namespace flux::server::resp
