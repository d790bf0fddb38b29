// The revisions at which the long reads of a door go on. Its keeper holds their history. Thread-safe.
#pragma once

#include <algorithm>
#include <list>
#include <memory>
#include <mutex>
#include <optional>

#include "base/types.h"

namespace flux::server::etcd {

class Pins {
  struct Read {
    int64_t revision = 0;
    MonoTime used;
  };
  struct Shared {
    std::mutex mutex;
    std::list<Read> reads;  // guarded by mutex
  };

 public:
  // A client that has stopped reading must not keep a full store from getting space for ever.
  static constexpr Micros kIdleMax = Millis(600'000);

  // Belongs to one read, and may outlive the pins.
  class Pin {
   public:
    Pin(const Pins& pins, int64_t revision, MonoTime now) : shared_(pins.shared_) {
      const std::lock_guard lock(shared_->mutex);
      read_ = shared_->reads.insert(shared_->reads.end(), {revision, now});
    }
    ~Pin() {
      const std::lock_guard lock(shared_->mutex);
      shared_->reads.erase(read_);
    }
    Pin(const Pin&) = delete;
    Pin& operator=(const Pin&) = delete;

    // The read goes on, and needs this revision, too.
    void use(MonoTime now, int64_t revision = INT64_MAX) {
      const std::lock_guard lock(shared_->mutex);
      *read_ = {std::min(read_->revision, revision), now};
    }

   private:
    const std::shared_ptr<Shared> shared_;
    std::list<Read>::iterator read_;
  };

  // The lowest pinned revision from `horizon` on. The reads before it are lost already.
  std::optional<int64_t> lowest(int64_t horizon, MonoTime now) const {
    const std::lock_guard lock(shared_->mutex);
    std::optional<int64_t> found;
    for (const auto& [revision, used] : shared_->reads) {
      if (revision >= horizon && now < used + kIdleMax) found = std::min(revision, found.value_or(revision));
    }
    return found;
  }

 private:
  const std::shared_ptr<Shared> shared_ = std::make_shared<Shared>();
};

}  // namespace flux::server::etcd
