// fluxsim: simulates whole clusters from seeds. Exit codes: 0 if no seed failed, 1 if one failed, 2 for a wrong command
// line.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <string>
#include <vector>

#include "campaign.h"
#include "trial.h"

namespace {

using namespace flux::sim;

void print_line(flux::MonoTime when, uint64_t host, std::string_view line) {
  const int64_t us = when.since_start().count();
  const std::string who = host == 0 ? "--" : host < 1000 ? fmt::format("n{}", host) : fmt::format("c{}", host - 1000);
  fmt::print("{:>4}.{:06} {:<4} {}\n", us / 1'000'000, us % 1'000'000, who, line);
  // Flush, so that no line is lost if the process crashes.
  std::fflush(stdout);
}

int compare_two_runs(TrialOptions options) {
  std::vector<std::string> runs[2];
  for (std::vector<std::string>& lines : runs) {
    options.narrator = [&lines](flux::MonoTime when, uint64_t host, std::string_view line) {
      lines.push_back(fmt::format("{} us, host {}: {}", when.since_start().count(), host, line));
    };
    const uint64_t story = run_trial(options).story;
    lines.push_back(fmt::format("the end of story {:016x}", story));
  }
  const auto [first, second] = std::ranges::mismatch(runs[0], runs[1]);
  if (first == runs[0].end()) return fmt::print("both runs are the same\n"), 0;
  fmt::print("the runs part at:\n  {}\n  {}\n", *first, *second);
  return 1;
}

int replay(const TrialOptions& options) {
  fmt::print("seed {}: {}\n", options.seed, describe_seed(options));
  const TrialOutcome outcome = run_trial(options);
  fmt::print("story {:016x}, {} events, {} entries, {} ok, {} failed, {} unknown\n", outcome.story, outcome.events,
             outcome.entries, outcome.operations.ok, outcome.operations.failed, outcome.operations.unknown);
  if (outcome.problem.empty()) return 0;
  fmt::print("FAILED: {}\n", outcome.problem);
  return 1;
}

}  // namespace

int main(int argc, char** argv) {
  CLI::App app("Simulates whole FluxKV clusters with clients and faults");
  TrialOptions options;
  CampaignOptions campaign;
  bool trace = false;
  bool minimize_it = false;
  std::vector<std::string> without;
  auto* seed = app.add_option("--seed", options.seed, "Replay one seed and print the hash of its events");
  app.add_option("--seeds", campaign.seeds, "Number of seeds to run");
  app.add_option("--from", campaign.from, "The first seed");
  app.add_option("--jobs", campaign.jobs, "Number of processes")->check(CLI::Range(1, 256));
  app.add_flag("--stop-at-failure", campaign.stop_at_failure, "Stop at the first seed that fails");
  app.add_flag("--probes", campaign.list_probes, "Print how many seeds took each rare branch of the code");
  app.add_flag_callback(
      "--coverage", [&] { campaign.list_features = campaign.list_probes = true; },
      "Print how many seeds had each feature, each pair of features, and each rare branch");
  app.add_flag("--every-probe", campaign.every_probe, "Fail if no seed took some rare branch");
  app.add_option("--seconds", options.seconds, "Simulated seconds for each seed")->check(CLI::Range(1, 100'000));
  app.add_option("--without", without, "Features and kinds of faults to leave out, separated by commas")
      ->delimiter(',');
  std::vector<std::string> with;
  app.add_option("--with", with, "Skip the seeds that lack one of these features")->delimiter(',');
  app.add_flag("--trace", trace, "With --seed: print all events: faults, and the logs of all nodes");
  app.add_flag("--minimize", minimize_it,
               "With --seed: find fewer faults and a shorter time with which it still fails");
  bool twice = false;
  app.add_flag("--twice", twice, "With --seed: run it twice, and print where the runs begin to differ");
  app.add_flag("--canary", options.canary, "Leave an acknowledged write out of the history: must fail");
  for (const char* name : {"--trace", "--minimize", "--twice"}) app.get_option(name)->needs(seed);
  for (const char* name : {"--seeds", "--from", "--with", "--probes", "--coverage", "--every-probe"})
    app.get_option(name)->excludes(seed);
  for (const char* name : {"--seed", "--seeds", "--from"})
    app.get_option(name)->check(CLI::Range(int64_t{0}, int64_t{1} << 62));
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : 2;
  }
  for (const std::string& name : without) {
    if (const std::optional<Feature> feature = feature_named(name)) {
      options.without_features.insert(*feature);
      continue;
    }
    const std::optional<FaultKind> kind = fault_named(name);
    if (!kind) {
      fmt::print(stderr, "fluxsim: there is no feature or fault '{}'\n", name);
      return 2;
    }
    options.without.insert(*kind);
  }
  for (const std::string& name : with) {
    const std::optional<Feature> feature = feature_named(name);
    if (!feature) return fmt::print(stderr, "fluxsim: there is no feature '{}'\n", name), 2;
    campaign.with.insert(*feature);
  }
  campaign.trial = options;
  if (seed->count() == 0) return run_campaign(campaign);
  if (minimize_it) return minimize(options);
  if (twice) return compare_two_runs(options);
  if (trace) options.narrator = print_line;
  return replay(options);
}
