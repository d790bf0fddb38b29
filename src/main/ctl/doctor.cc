// The command doctor: the findings that the console shows.
#include <fmt/core.h>

#include <algorithm>

#include "main/ctl/answers.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Status print_findings(const Common& common) {
  const Result<std::string> body = ask(common, "GET", "/cluster/findings", "");
  if (body.status().message().find("there is nothing at") != std::string::npos) {
    return {ErrorCode::kUnsupported, "the endpoint is a gateway, or a node of an older release; try 'fluxctl health'"};
  }
  if (!body.ok()) return body.status();
  FLUX_TRY(const auto answer, admin::parse_answer<admin::Diagnosis>(*body));
  if (common.format() == Format::kJson) {
    const json::value findings = admin::to_json(answer).at("findings");
    FLUX_RETURN_IF_ERROR(
        show_json(json::object{{"state", answer.state}, {"summary", answer.summary}, {"findings", findings}}));
  } else {
    fmt::print("{}\n{}", answer.summary, answer.findings.empty() ? "There are no findings.\n" : "");
    for (size_t rank = 0; const admin::Diagnosis::Finding& each : answer.findings) {
      fmt::print("\n{}. {}: {}\n   {}\n       {}\n", ++rank, each.severity, each.title, each.cause, each.command);
    }
  }
  if (std::ranges::count(answer.findings, "critical", &admin::Diagnosis::Finding::severity) == 0) return {};
  std::fflush(stdout);
  return {ErrorCode::kPrecondition, "there are critical findings"};
}

}  // namespace

void add_doctor_command(CLI::App& app, const Common& common, Run& run) {
  add_command(app, run, "doctor",
              "List what needs attention, and the commands that mend it; exit with 1 if it is critical",
              [&common] { return print_findings(common); });
}

}  // namespace flux::main::ctl
