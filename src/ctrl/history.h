// The history of configurations: one whole configuration, and the changes that lead from each to the next. A value
// type; not thread-safe.
//
// The history is bounded: beyond kHistoryConfigsMax changes, or kHistoryBytesMax of them, the oldest are folded into
// the whole configuration and can no longer be queried. If the next configuration that a group needs was folded, the
// group takes the oldest one that is kept. It misses nothing: in between, its shards have changed at most once, by the
// change that it has not settled yet (ctrl/state.h).
#pragma once

#include <deque>

#include "ctrl/config_delta.h"

namespace flux::ctrl {

inline constexpr size_t kHistoryConfigsMax = 10'000;
inline constexpr size_t kHistoryBytesMax = 4_MiB;

class History {
 public:
  struct Limits {
    size_t configs = kHistoryConfigsMax;
    size_t bytes = kHistoryBytesMax;
  };

  const Config& newest() const { return newest_; }
  ConfigNum oldest() const { return base_.num; }
  // kNotFound for a number that was folded away or does not exist yet.
  Result<Config> query(ConfigNum num) const;
  // The change from configuration num - 1 to num, encoded as in docs/formats/ctrl.md. A cache follows the history by
  // these. kNotFound as for query(), and for the oldest configuration.
  Result<std::string_view> delta(ConfigNum num) const;
  // The same, decoded. REQUIRES: delta() finds it.
  ConfigDelta change_to(ConfigNum num) const;

  // REQUIRES: next.num == newest().num + 1, and next is valid.
  void push(Config next, Limits limits);
  void push(Config next) { push(std::move(next), Limits()); }
  // The same, given the result that diff() would have. It copies no configuration.
  void push_change(const ConfigDelta& change);

  static void fields(auto& self, auto& io) { io(self.base_bytes_, self.deltas_); }
  // Rebuilds the other members after fields() has read the encoded ones.
  Status restore();

 private:
  void keep(const ConfigDelta& change, Limits limits);
  void fold_oldest();

  Config base_;
  std::string base_bytes_ = encode_config(Config());  // Invariant: the encoding of base_.
  std::deque<std::string> deltas_;                    // Invariant: deltas_[n] leads to configuration base_.num + n + 1.
  size_t bytes_ = 0;                                  // total size of deltas_
  Config newest_;
};

}  // namespace flux::ctrl
