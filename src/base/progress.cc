#include "base/progress.h"

#include <fmt/chrono.h>

#include <algorithm>
#include <cmath>
#include <iterator>

namespace flux {

std::string date_time_text(WallMillis time) {
  constexpr uint64_t kYear10000 = 253'402'300'800;
  const auto seconds = static_cast<std::time_t>(std::min(time.value() / 1000, kYear10000 - 1));
  // Clang 19 cannot compile the formatter of dates in fmt 10.1.
  const std::tm utc = fmt::gmtime(seconds);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z", utc.tm_year + 1900, utc.tm_mon + 1, utc.tm_mday,
                     utc.tm_hour, utc.tm_min, utc.tm_sec, time.value() % 1000);
}

std::string human_bytes(double bytes) {
  static constexpr std::string_view kUnits[] = {"B", "KiB", "MiB", "GiB", "TiB"};
  size_t unit = 0;
  while (bytes >= 1024 && unit + 1 < std::size(kUnits)) bytes /= 1024, ++unit;
  return unit == 0 ? fmt::format("{:.0f} B", bytes) : fmt::format("{:.1f} {}", bytes, kUnits[unit]);
}

std::string human_duration(double seconds) {
  const auto whole = static_cast<uint64_t>(std::clamp(std::ceil(seconds), 0.0, 1e9));
  if (whole < 60) return fmt::format("{} s", whole);
  if (whole < 3600) return fmt::format("{} min {} s", whole / 60, whole % 60);
  return fmt::format("{} h {} min", whole / 3600, whole % 3600 / 60);
}

void Rate::add(double seconds, uint64_t count) {
  constexpr double kWindowSeconds = 10;
  if (!samples_.empty() && count < samples_.back().second) samples_.clear();
  samples_.emplace_back(seconds, count);
  while (samples_.size() > 2 && samples_.front().first < seconds - kWindowSeconds) samples_.pop_front();
}

double Rate::per_second() const {
  if (samples_.size() < 2) return 0;
  const double seconds = samples_.back().first - samples_.front().first;
  // The first moments of a task are mostly its preparation.
  return seconds < 1 ? 0 : static_cast<double>(samples_.back().second - samples_.front().second) / seconds;
}

uint64_t percent(uint64_t done, uint64_t total) {
  if (total == 0) return 0;
  return std::min<uint64_t>(static_cast<uint64_t>(static_cast<double>(done) * 100 / static_cast<double>(total)), 100);
}

std::string progress_text(uint64_t done, uint64_t total, double per_second) {
  std::string out = human_bytes(static_cast<double>(done));
  // The total is an estimate: new writes may make `done` larger.
  total = total == 0 ? 0 : std::max(done, total);
  if (total != 0) out += fmt::format(" of {} ({}%)", human_bytes(static_cast<double>(total)), percent(done, total));
  if (per_second <= 0) return out;
  out += fmt::format(", {}/s", human_bytes(per_second));
  if (total > done)
    out += fmt::format(", about {} left", human_duration(static_cast<double>(total - done) / per_second));
  return out;
}

}  // namespace flux
