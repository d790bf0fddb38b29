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
  FLUX_TRY(const json::object answer, parse_object(*body));
  const json::array& findings = list(answer, "findings");
  if (common.format() == Format::kJson) {
    fmt::print("{}\n",
               json::serialize(json::object{
                   {"state", text(answer, "state")}, {"summary", text(answer, "summary")}, {"findings", findings}}));
  } else {
    fmt::print("{}\n{}", text(answer, "summary"), findings.empty() ? "There are no findings.\n" : "");
    for (size_t rank = 0; const json::value& each : findings) {
      const json::object& finding = each.as_object();
      fmt::print("\n{}. {}: {}\n   {}\n       {}\n", ++rank, text(finding, "severity"), text(finding, "title"),
                 text(finding, "cause"), text(finding, "command"));
    }
  }
  const auto is_critical = [](const json::value& each) { return text(each.as_object(), "severity") == "critical"; };
  if (std::ranges::none_of(findings, is_critical)) return {};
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
