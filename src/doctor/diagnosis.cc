#include "doctor/diagnosis.h"

#include <algorithm>

#include "doctor/rules.h"
#include "doctor/wording.h"

namespace flux::doctor {

Diagnosis diagnose(const Facts& facts) {
  Findings found;
  find_stopped_groups(facts, found);
  find_in_nodes(facts, found);
  find_in_upkeep(facts, found);

  Diagnosis diagnosis;
  // Within a rank, the findings keep the order of the rules.
  for (const bool stops_requests : {true, false}) {
    for (const Severity severity : {Severity::kCritical, Severity::kWarning, Severity::kNotice}) {
      for (const Finding& finding : found) {
        if (finding.stops_requests != stops_requests || finding.severity != severity) continue;
        Finding& ranked = diagnosis.findings.emplace_back(finding);
        for (std::string* const text : {&ranked.title, &ranked.cause, &ranked.command}) *text = one_line(*text);
      }
    }
  }
  if (std::ranges::any_of(found, &Finding::stops_requests)) {
    diagnosis.state = State::kUnavailable;
  } else if (std::ranges::count(found, Severity::kCritical, &Finding::severity) > 0 ||
             !std::ranges::all_of(facts.nodes, &api::NodeAnswer::answers)) {
    diagnosis.state = State::kDegraded;
  }
  diagnosis.summary = one_line(summarize(facts, diagnosis));
  return diagnosis;
}

}  // namespace flux::doctor
