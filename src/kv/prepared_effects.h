// Effects that travel to their group ahead of the Decide, in pieces (docs/design/0033-transactions.md). So the size of
// a log entry does not limit a transaction.
#pragma once

#include <absl/functional/function_ref.h>

#include <span>
#include <string>
#include <vector>

#include "kv/draft.h"
#include "kv/txn_step.h"

namespace flux::kv {

// Encodes the effects of one group: some for Prepares, and the others for its Share.
class ShareWriter {
 public:
  // A piece has about `piece_bytes`, or one effect. 0: there are no pieces.
  explicit ShareWriter(size_t piece_bytes) : piece_bytes_(piece_bytes) {}

  void add(const Effect& effect);
  std::string_view share() const { return share_; }
  size_t piece_count() const { return pieces_.size(); }
  // Takes the oldest piece. REQUIRES: there is another one, or no effect follows.
  std::string take_piece() {
    std::string piece = std::move(pieces_.front());
    pieces_.erase(pieces_.begin());
    return piece;
  }

 private:
  const size_t piece_bytes_;
  std::string share_;
  std::vector<std::string> pieces_;
  bool is_piece_open_ = false;
};

// The pieces that a group has stored for one batch. Their numbers have no gaps.
class PreparedEffects {
 public:
  PreparedEffects(Draft& draft, const BatchId& id) : draft_(draft), id_(id) {}

  // Returns false, and stores nothing, if the piece before this one is missing.
  Result<bool> store(uint64_t number, std::string_view effects);
  // Whether all pieces are here that a share stands for. Only a recovery loses one.
  Result<bool> has_all(std::span<const Effect> share);
  // Visits the effects of a share and of its pieces in order, and erases the pieces. REQUIRES: has_all().
  Status take_all(std::span<const Effect> share, absl::FunctionRef<Status(const Effect&)> visit);
  Status drop_all();

 private:
  std::string key_of(uint64_t number) const;
  Result<bool> has(uint64_t number);

  Draft& draft_;
  const BatchId id_;
};

}  // namespace flux::kv
