// What the doctor says. Value types.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace flux::doctor {

// The worst is first.
enum class Severity : uint8_t {
  kCritical,  // requests fail, or soon will
  kWarning,   // the next failure would hurt
  kNotice,
};
constexpr std::string_view name_of(Severity severity) {
  return severity == Severity::kCritical ? "critical" : severity == Severity::kWarning ? "warning" : "notice";
}

// All texts are one line, without control characters.
struct Finding {
  std::string_view kind;  // for programs
  Severity severity = Severity::kNotice;
  std::string title;    // without a full stop
  std::string cause;    // sentences
  std::string command;  // for a shell; words in capitals are for the operator to replace
  bool stops_requests = false;
};

enum class State : uint8_t {
  kWell,
  kDegraded,     // all keys are served, but a node is missing or a finding is critical
  kUnavailable,  // some requests fail
};
constexpr std::string_view name_of(State state) {
  return state == State::kWell ? "well" : state == State::kDegraded ? "degraded" : "unavailable";
}

struct Diagnosis {
  State state = State::kWell;
  std::string summary;            // one sentence
  std::vector<Finding> findings;  // the most urgent first
};

}  // namespace flux::doctor
