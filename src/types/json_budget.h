// Bounds the work of one command on JSON. A short path can visit a document very often, and nothing stops a log entry.
//
// The count decides whether a command fails, so all replicas must count alike: a step's price belongs to the meaning of
// the rows, and never changes.
#pragma once

#include <cstdint>
#include <string_view>

#include "types/keys.h"

namespace flux::types::json {

// The first failure stays. Afterwards the functions that have this budget return early, with any result.
class Budget {
 public:
  static constexpr uint64_t kStepsMax = 100'000'000;

  // For work outside a command.
  explicit Budget(uint64_t steps) : left_(steps) {}
  // The command also counts the steps, and shares its failure with the budget.
  explicit Budget(Keys& keys) : keys_(&keys) {}
  Budget(const Budget&) = delete;

  // These return ok(). A step is the visit of one value, or of kStepBytes.
  bool spend(uint64_t steps = 1) {
    if (keys_ != nullptr) keys_->count(steps);
    if (steps <= left_) return left_ -= steps, ok();
    fail({ErrorCode::kTooLarge, "the command takes too many steps in the JSON document; use a simpler path"});
    return false;
  }
  bool spend_on(std::string_view bytes) { return spend(1 + bytes.size() / kStepBytes); }

  void fail(Status why) {
    if (keys_ != nullptr) keys_->check(why);
    if (failure_.ok()) failure_ = std::move(why);
  }
  bool ok() const { return keys_ != nullptr ? keys_->ok() : failure_.ok(); }
  ClusterVersion cluster_version() const { return keys_ != nullptr ? keys_->cluster_version() : kNewestVersion; }
  // The first argument of fail().
  const Status& failure() const { return failure_; }

 private:
  static constexpr size_t kStepBytes = 32;

  Keys* const keys_ = nullptr;
  uint64_t left_ = kStepsMax;
  Status failure_;
};

}  // namespace flux::types::json
