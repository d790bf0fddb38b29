// Puts the pieces of a large value (api::Load) into their order again. A tool sends several at once, on connections of
// their own, and a group would refuse one that comes early. This only saves work, so in doubt a piece passes.
//
// Owned by one loop.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

#include "env/scoped_timer.h"

namespace flux::node {

class PieceOrder {
 public:
  static constexpr Micros kWaitMax = Millis(200);
  // The limit of waiting pieces, and that of the values whose next piece is known.
  static constexpr size_t kKeptMax = 32;

  explicit PieceOrder(env::Loop& loop) : timer_(loop) {}

  // Calls `send` after that of the piece before it, or after kWaitMax.
  void add(uint64_t attempt, uint32_t piece, env::Task send);

 private:
  void send_all();

  std::map<uint64_t, uint32_t> next_pieces_;                         // by attempt
  std::multimap<std::pair<uint64_t, uint32_t>, env::Task> waiting_;  // by attempt and piece
  env::ScopedTimer timer_;                                           // runs while a piece waits
};

}  // namespace flux::node
