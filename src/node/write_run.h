// Writes of one command each that follow each other in a lane, and go to the same group. They travel as one request,
// and each keeps its own version and its own answer (docs/design/0002-read-write-order.md).
//
// Owned by one loop.
#pragma once

#include <absl/container/inlined_vector.h>

#include <string>
#include <vector>

#include "api/kv_service.h"
#include "api/request_codec.h"
#include "node/replica/requests.h"
#include "node/written_keys.h"

namespace flux::node {

class WriteRun {
 public:
  // Whether a write may be part of a run.
  static bool takes(const api::WriteRequest& request);

  // The run is for writes like `first`, and has none yet.
  WriteRun(GroupId group, const api::WriteRequest& first);
  // Takes `done`. Returns false if the write needs another run. REQUIRES: takes(request).
  bool add(const api::WriteRequest& request, api::WriteDone& done);

  GroupId group() const { return group_; }
  uint64_t lane() const { return lane_; }
  bool erases_only() const { return erases_only_; }
  size_t size() const { return dones_.size(); }

  // Returns the encoded request. REQUIRES: there is a write. No other one may follow.
  std::string finish();
  // Returns the writes that must be sent again, each by itself: the group does not serve their keys, or knows no runs.
  // They have only their requests, their callbacks, and their places within the run.
  std::vector<WaitingWrite> take_refused(const api::WriteReply& reply);
  // The keys of the other writes.
  WrittenKeys keys_left() const;
  // The place of the last of these within the run. REQUIRES: there is one.
  size_t last_left() const;
  // Answers them.
  void answer(api::WriteReply reply);

 private:
  const GroupId group_;
  const uint64_t lane_;
  const api::KeyspaceRef keyspace_;
  const bool erases_only_;  // a node above its memory limit takes only such writes
  api::RunEncoder encoder_;
  std::string request_;
  absl::InlinedVector<api::WriteDone, api::RunEncoder::kCommandsMax> dones_;
};

}  // namespace flux::node
