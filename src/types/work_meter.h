// Counts the work of commands as it is done, so that its caller can pause or stop long work (docs/design/0022-work.md).
//
// No result of a command may depend on the count: it differs between engines, and between releases.
//
// Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>

#include "base/portion.h"
#include "base/status.h"

namespace flux::types {

class WorkMeter {
 public:
  // A step is the visit of one element, or the copy of kStepBytes. It takes about this long, or longer.
  static constexpr uint64_t kStepsInMicro = 20;
  static constexpr size_t kStepBytes = 256;

  class Supervisor {
   public:
    // Called after every hundred steps or so, with their number. It must not use the meter, but it may take its time.
    virtual bool may_go_on(uint64_t steps) = 0;

   protected:
    ~Supervisor() = default;
  };

  // Lets a supervisor watch the meter for its own lifetime. A stop ends with it.
  class Supervision {
   public:
    Supervision(WorkMeter& meter, Supervisor& supervisor)
        : meter_(meter), before_(std::exchange(meter.supervisor_, &supervisor)) {}
    ~Supervision() { meter_.supervisor_ = before_, meter_.has_stopped_ = false; }
    Supervision(const Supervision&) = delete;
    Supervision& operator=(const Supervision&) = delete;

   private:
    WorkMeter& meter_;
    Supervisor* const before_;
  };

  // Returns false if the work must stop, and so does every later call. The result of the work is void then. Work that
  // cannot stop at this place may go on.
  bool count(uint64_t steps = 1) { return (steps_ += steps) < next_look_ || look(); }
  // Counts a record or a part that is found or stored.
  bool count_record(size_t bytes) { return count(4 + bytes / kStepBytes); }
  uint64_t steps() const { return steps_; }
  bool has_stopped() const { return has_stopped_; }
  // The error of work that has stopped.
  static Status stopped() { return {ErrorCode::kCancelled, "the work had to stop"}; }

 private:
  static constexpr size_t kStepsBetweenLooks = 256;

  [[gnu::noinline]] bool look() {
    const uint64_t steps = steps_ - std::exchange(looked_at_, steps_);
    if (!has_stopped_ && supervisor_ != nullptr && !supervisor_->may_go_on(steps)) has_stopped_ = true;
    next_look_ = has_stopped_ ? 0 : steps_ + portion(kStepsBetweenLooks);
    return !has_stopped_;
  }

  uint64_t steps_ = 0;
  uint64_t looked_at_ = 0;
  uint64_t next_look_ = 0;
  Supervisor* supervisor_ = nullptr;
  bool has_stopped_ = false;
};

}  // namespace flux::types
