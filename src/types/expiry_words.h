// The times of expiry among the words of a command.
#pragma once

#include <fmt/core.h>

#include "types/args.h"

namespace flux::types {

struct ExpiryTime {
  enum class Unit : uint8_t { kSecondsFromNow, kMillisFromNow, kSecondsUnix, kMillisUnix };

  uint64_t millis = 0;
  bool is_relative = false;
  static void fields(auto& self, auto& io) { io(self.millis, self.is_relative); }

  // `least`: the smallest number that the command takes.
  static ExpiryTime parse(Args& args, Unit unit, int64_t least) {
    // The present time takes 42 bits.
    constexpr int64_t kRelativeMax = INT64_MAX - (int64_t{1} << 42);
    const int64_t number = args.integer();
    const int64_t scale = unit == Unit::kSecondsFromNow || unit == Unit::kSecondsUnix ? 1'000 : 1;
    const bool from_now = unit <= Unit::kMillisFromNow;
    if (number < least || number > (from_now ? kRelativeMax : INT64_MAX) / scale) {
      args.fail(fmt::format("invalid expire time in '{}' command", args.name()));
    }
    return {.millis = args.ok() ? static_cast<uint64_t>(number * scale) : 0, .is_relative = from_now};
  }
  // Takes EX, PX, EXAT or PXAT with its time, if one of them comes next.
  static std::optional<ExpiryTime> parse_option(Args& args, int64_t least) {
    constexpr std::string_view kNames[] = {"ex", "px", "exat", "pxat"};
    for (size_t unit = 0; unit < std::size(kNames); ++unit) {
      if (args.option(kNames[unit], 1)) return parse(args, static_cast<Unit>(unit), least);
    }
    return std::nullopt;
  }

  WallMillis deadline(WallMillis now) const {
    constexpr uint64_t kLatest = INT64_MAX;
    return WallMillis(std::min(std::min(millis, kLatest) + (is_relative ? now.value() : 0), kLatest));
  }
};

// [NX | XX]
struct Presence {
  bool only_absent = false;
  bool only_present = false;
  static void fields(auto& self, auto& io) { io(flags(self.only_absent, self.only_present)); }
  // Returns whether it has taken a word.
  bool parse_option(Args& args, std::string_view absent = "nx", std::string_view present = "xx") {
    if (!only_present && args.option(absent)) return only_absent = true;
    if (!only_absent && args.option(present)) return only_present = true;
    return false;
  }
  bool any() const { return only_absent || only_present; }
  bool allows(bool exists) const { return exists ? !only_absent : !only_present; }
};

// [EX seconds | PX milliseconds | EXAT time | PXAT time | KEEPTTL]
struct NewExpiry {
  std::optional<ExpiryTime> time;
  bool keeps = false;
  static void fields(auto& self, auto& io) { io(self.time, self.keeps); }
  // Returns whether it has taken words.
  bool parse_option(Args& args, int64_t least) {
    if (time) return false;
    if (args.option("keepttl")) return keeps = true;
    return !keeps && (time = ExpiryTime::parse_option(args, least)).has_value();
  }
};

}  // namespace flux::types
