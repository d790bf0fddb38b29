// The newest position in each group, of the answers that a connection has had. Not thread-safe.
#pragma once

#include <span>
#include <vector>

#include "api/kv_service.h"

namespace flux::server::resp {

class Positions {
 public:
  // Ignores a position without an index. Those of two timelines stay apart, since a failover may have lost the older
  // one.
  void note(const api::Position& position);
  void note(std::span<const api::Position> positions) {
    for (const api::Position& position : positions) note(position);
  }
  // Call it after kLost: keeps only the positions of the newest timeline, and none if there is no other.
  void forget_lost();
  // Ascending by group.
  std::span<const api::Position> all() const { return newest_; }
  // False once a position was dropped because of api::kPositionsMax.
  bool is_complete() const { return is_complete_; }

 private:
  std::vector<api::Position> newest_;
  bool is_complete_ = true;
};

}  // namespace flux::server::resp
