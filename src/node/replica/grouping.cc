#include "node/replica/grouping.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace flux::node {
namespace {

// With so many requests, groups that overlap cost more than they gain, whatever the clients do.
constexpr size_t kAlwaysGatherFrom = 16;
constexpr Micros kGroupWaitMax = Millis(100);
// How long clients may take to come back, as a multiple of the time that they waited for their answers, and at most.
constexpr int kReturnFactor = 3;
constexpr Micros kReturnMax = Millis(5);

// The other way is tried for so many groups.
constexpr size_t kTrialGroups = 8;
// The time between two trials, as a multiple of that which a trial takes: short until a trial has confirmed the choice,
// longer with each that does.
constexpr int kPauseFactorMin = 4;
constexpr int kPauseFactorMax = 128;
constexpr Micros kPauseMax = Millis(10'000);
// The measurement starts again after so much time without a group.
constexpr Micros kSilence = Millis(50);

}  // namespace

// Requests wait no longer than the log takes for two syncs: otherwise writes would meet one sync and need another. So
// distant followers delay nobody.
MonoTime Grouping::waits_for_group_until(size_t requests, Micros log_cycle) const {
  if (!patient_ && requests < kAlwaysGatherFrom) return {};
  return begun_at_ + std::min(2 * log_cycle, kGroupWaitMax);
}

MonoTime Grouping::waits_for_clients_until(size_t gathered) const {
  if (!patient_ || gathered >= expected_) return {};
  return std::min(answered_at_ + kReturnFactor * took_, first_answer_at_ + kReturnMax);
}

void Grouping::answered(MonoTime now, size_t requests, size_t gathered) {
  if (requests == 0) return;
  if (now - answered_at_ > kSilence) {
    measured_ = {.began = now};
    patient_ = gain_ > 0;
  }
  if (!is_answered_) first_answer_at_ = now;
  // The answers to one group come in parts if it went to several Raft groups.
  const bool is_first_part = !std::exchange(is_answered_, true) && now != answered_at_;
  expected_ = requests + (is_first_part ? gathered : expected_);
  answered_at_ = now;
  took_ = now - begun_at_;
  measured_.requests += static_cast<double>(requests);
  const Micros at_least = is_trial() ? Micros(1) : std::max(pause_, Micros(1));
  if (is_first_part) ++measured_.groups;
  if (measured_.groups >= kTrialGroups && now - measured_.began >= at_least) compare(now);
}

void Grouping::waiting(MonoTime now, size_t requests) {
  measured_.waited_us += static_cast<double>(requests_) * static_cast<double>((now - counted_at_).count());
  counted_at_ = now;
  requests_ = requests;
}

void Grouping::compare(MonoTime now) {
  const Micros time = now - measured_.began;
  const double throughput = measured_.requests / static_cast<double>(time.count());
  const double response_time = std::max(measured_.waited_us, 1.0) / measured_.requests;
  const double power = throughput / response_time;
  measured_ = {.began = now};
  if (!is_trial()) {
    usual_power_ = power;
    patient_ = !patient_;
    return;
  }
  const double better = std::clamp(std::log(power / usual_power_), -1.0, 1.0);
  pause_factor_ = better < 0 ? std::clamp(2 * pause_factor_, kPauseFactorMin, kPauseFactorMax) : kPauseFactorMin;
  pause_ = std::min(pause_factor_ * time, kPauseMax);
  gain_ += ((patient_ ? better : -better) - gain_) / 4;
  patient_ = gain_ > 0;
}

}  // namespace flux::node
