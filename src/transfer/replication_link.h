// One connection on which a master sends its snapshot and its stream (PSYNC). The link confirms none of it, and ends
// when the master would rely on it (replica_guard.h). Calls end with kCancelled soon after a stop. Not thread-safe.
#pragma once

#include <stop_token>
#include <string>

#include "transfer/replica_guard.h"
#include "transfer/source.h"
#include "transfer/spool.h"

namespace flux::transfer {

class ReplicationLink {
 public:
  // Asks for the stream from this place on. kPermissionDenied: this master cannot be followed by its stream.
  // kOverloaded: not now, because the master would count the link as the replica that its writes need.
  static Result<std::unique_ptr<ReplicationLink>> open(const Source& source, const env::Address& master,
                                                       const StreamPlace& wanted, std::stop_token stop);

  // Whether the master begins with a snapshot, because it does not have the place.
  bool has_snapshot() const { return has_snapshot_; }
  // The place at which the stream begins. After a failover the same bytes have a new id.
  const StreamPlace& place() const { return place_; }

  // REQUIRES: has_snapshot().
  Status receive_snapshot(const std::string& path);
  // Appends the stream to the spool until an error. `stop` replaces the earlier one.
  Status receive_stream(Spool& spool, std::stop_token stop);

 private:
  ReplicationLink(std::unique_ptr<client::Socket> socket, std::unique_ptr<ReplicaGuard> guard, std::stop_token stop)
      : socket_(std::move(socket)), guard_(std::move(guard)), stop_(std::move(stop)) {}
  Status ask_for_stream(const StreamPlace& wanted);
  void send(const std::vector<std::string>& words);
  void send_sign_of_life();
  Result<std::string> read_line();
  // Adds to the buffer what arrives within a second.
  Status fill();

  const std::unique_ptr<client::Socket> socket_;
  const std::unique_ptr<ReplicaGuard> guard_;  // its thread uses the socket
  std::stop_token stop_;
  std::string buffer_;
  int silent_seconds_ = 0;
  bool has_snapshot_ = false;
  StreamPlace place_;
};

}  // namespace flux::transfer
