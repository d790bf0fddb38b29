// Copies a base from its node to the repository, and checks every byte on the way. One piece is stored while the next
// one is fetched.
#pragma once

#include "backup/connection.h"
#include "backup/repository.h"

namespace flux::backup {

class BaseCopy {
 public:
  // A piece ends with the first frame that makes it this large. So every copy of a base makes the same pieces.
  static constexpr size_t kPieceBytes = 8_MiB;

  static constexpr int kNiceness = 10;

  // `offset`: the beginning of a piece; all pieces before it are stored.
  BaseCopy(Connection& connection, const Repository& repository, const Base& base, uint64_t offset)
      : connection_(connection), repository_(repository), base_(base), begin_(offset) {}

  enum class Step : uint8_t { kWaits, kGoesOn, kFinished };
  // kNotFound: the base cannot be finished. After any other error the next step goes on.
  Result<Step> step();
  // The bytes that were fetched so far.
  uint64_t bytes() const { return begin_ + buffer_.size(); }

 private:
  Status store_checked();
  Status await_stored();

  Connection& connection_;
  const Repository& repository_;
  const Base base_;
  std::string buffer_;
  uint64_t begin_;      // the offset of buffer_
  size_t checked_ = 0;  // whole frames in buffer_
  uint64_t storing_at_ = 0;
  std::future<Status> storing_;
};

}  // namespace flux::backup
