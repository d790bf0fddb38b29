// Lets the large requests and replies of one connection wait for memory (base/memory_room.h), and its writes for those
// of other connections (write_window.h).
//
// Owned by the connection.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "api/request_memory.h"
#include "base/memory_room.h"
#include "base/portion.h"
#include "server/resp/session_context.h"

namespace flux::server::resp {

class ClientRoom {
 public:
  // The context must outlive the room, or its detach().
  explicit ClientRoom(SessionContext& context) : context_(context), writes_(context.write_window) {}

  // A smaller request never waits for memory.
  static bool is_large_request(size_t bytes) { return bytes > waiting_budget(api::kUnclaimedBytesMax); }

  WriteWindow::Share& writes() { return writes_; }

  // A request as far as it is known, and as it will probably end.
  struct Size {
    size_t bytes = 0;
    size_t arguments = 0;
    size_t expected_bytes = 0;
    size_t buffer_bytes = 0;  // not 0: the request has arrived, in buffers that take so much memory
  };
  // Claims the memory of the next request. Returns whether it may go on, or the error that it must be refused with.
  Result<bool> claim(const Size& size);
  bool has_claim() const { return claim_ != nullptr; }
  // The claim ends with the result.
  std::unique_ptr<MemoryRoom::Claim> take_claim() { return std::move(claim_); }

  // Whether a reply of so many bytes should wait, because other clients hold the memory. `own_bytes`: the replies and
  // requests that wait in this connection. After half a minute, no reply waits any more.
  bool reply_must_wait(size_t bytes, size_t own_bytes);

  // Whether the client has read nothing of its large replies since earlier calls, for long.
  bool has_stalled(size_t unread_bytes);
  // Call it when the client has taken a piece of a reply.
  void note_progress() { seen_unread_bytes_ = 0; }

  // Runs the task when it is time to ask again.
  void retry_later(env::Task task);
  void detach();

 private:
  SessionContext& context_;
  WriteWindow::Share writes_;
  std::unique_ptr<MemoryRoom::Claim> claim_;
  MonoTime claimed_at_;
  std::optional<MonoTime> reply_waits_since_;
  MonoTime looked_at_readers_;
  size_t seen_unread_bytes_ = 0;
  MonoTime seen_since_;
  std::map<uint64_t, env::TimerId> timers_;
  uint64_t next_timer_ = 0;
};

}  // namespace flux::server::resp
