// The commands plan, rebalance and balance.
#include <fmt/core.h>

#include <chrono>
#include <thread>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Result<api::PlanView> find_plan(const api::ClusterView& view, uint64_t id) {
  const api::PlanView* plan = with_id(view.plans, id);
  if (plan == nullptr) return Status(ErrorCode::kNotFound, fmt::format("there is no plan {}; see plan list", id));
  return *plan;
}

Status print_plans(const Common& common) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  if (common.format() == Format::kJson) return show_json(admin::to_json(view).at("plans"));
  const Sizes sizes(common, view);
  Rows rows = {{"PLAN", "KIND", "STATE", "STEPS", "ENDED", "COPIED"}};
  for (const api::PlanView& plan : view.plans) {
    const Totals totals = totals_of(plan, sizes);
    rows.push_back({cell(plan.id), plan.kind, plan.state, cell(totals.steps), cell(totals.ended),
                    progress_text(totals.bytes_done, totals.bytes_total, 0)});
  }
  print_table(rows);
  return {};
}

// Prints a plan. If it is running, reads it twice to compute the rate.
Status print_plan(const Common& common, uint64_t id) {
  FLUX_TRY(api::ClusterView view, cluster_view(common));
  FLUX_TRY(api::PlanView plan, find_plan(view, id));
  if (common.format() == Format::kJson) return show_json(admin::to_json(plan));
  const Sizes sizes(common, view);
  std::vector<Rate> rates;
  Rate together;
  const auto first = std::chrono::steady_clock::now();
  const auto look = [&] {
    const std::chrono::duration<double> passed = std::chrono::steady_clock::now() - first;
    rates.resize(plan.steps.size());
    for (size_t i = 0; i < rates.size(); ++i) rates[i].add(passed.count(), plan.steps[i].bytes_done);
    together.add(passed.count(), totals_of(plan, sizes).bytes_done);
  };
  look();
  if (plan.state == "running") {
    std::this_thread::sleep_for(std::chrono::seconds(1));
    FLUX_TRY(view, cluster_view(common));
    FLUX_TRY(plan, find_plan(view, id));
    look();
  }
  const Totals totals = totals_of(plan, sizes);
  fmt::print("plan {} {}, {}: {} of {} steps, {}\n\n", id, plan.kind, plan.state, totals.ended, totals.steps,
             progress_text(totals.bytes_done, totals.bytes_total, together.per_second()));
  Rows rows = {{"STEP", "WHAT", "PHASE", "KEYS", "COPIED", "REASON"}};
  for (size_t i = 0; i < rates.size(); ++i) {
    const api::StepView& step = plan.steps[i];
    rows.push_back({cell(i + 1), step.what, step.phase, step.shard != ShardId() ? cell(step.keys_done) : "-",
                    progress_text(step.bytes_done, sizes.of(step), rates[i].per_second()), step.reason});
  }
  print_table(rows);
  return {};
}

struct Arguments {
  uint64_t plan = 0;
  api::PlanLimits limits;
  ChangeOptions options;
};

Status plan_limits(const Common& common, const Arguments& given) {
  if (given.limits.moves + given.limits.moves_per_group + given.limits.member_changes > 0) {
    return change(common, api::SetLimits{given.limits}, given.options, "Changed.");
  }
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  if (view.limits.moves == 0) return Status(ErrorCode::kUnsupported, "the node does not report limits");
  if (common.format() == Format::kJson) return show_json(admin::to_json(view).at("limits"));
  print_table({{"AT ONCE", "LIMIT"},
               {"moves of shards", cell(view.limits.moves)},
               {"moves from or to one group", cell(view.limits.moves_per_group)},
               {"groups that change members", cell(view.limits.member_changes)}});
  return {};
}

}  // namespace

void add_plan_commands(CLI::App& app, const Common& common, Run& run) {
  auto given = std::make_shared<Arguments>();
  CLI::App* plan = app.add_subcommand("plan", "Show and control plans: moves of shards and changes of replicas");
  plan->require_subcommand(1);
  add_command(*plan, run, "list", "Show the plans", [&common] { return print_plans(common); });
  add_command(*plan, run, "show", "Show every step of a plan, with its speed and remaining time",
              [&common, given] { return print_plan(common, given->plan); })
      ->add_option("plan", given->plan, "Number of the plan")
      ->required();
  for (const auto& [name, help, answer] :
       {std::tuple{"pause", "Begin no more steps", "Paused."},
        std::tuple{"resume", "Continue; failed steps are tried again", "Resumed."},
        std::tuple{"cancel", "Give up the steps that are not handed over yet", "Cancelled."}}) {
    CLI::App* command =
        add_command(*plan, run, name, help, [&common, given, verb = std::string(name), done = std::string(answer)] {
          return change(common, api::ControlPlan{given->plan, verb}, given->options, done);
        });
    command->add_option("plan", given->plan, "Number of the plan")->required();
    add_change_flags(*command, given->options, {});
  }

  CLI::App* limits = add_command(*plan, run, "limits", "Show or change how much plans may do at once",
                                 [&common, given] { return plan_limits(common, *given); });
  const CLI::Range allowed(1, 1000);
  limits->add_option("--moves", given->limits.moves, "Shards that move at once")->check(allowed);
  limits
      ->add_option("--moves-per-group", given->limits.moves_per_group, "Shards that move from or to one group at once")
      ->check(allowed);
  limits->add_option("--member-changes", given->limits.member_changes, "Groups that change members at once")
      ->check(allowed);
  add_change_flags(*limits, given->options, {});

  add_change(app, common, run, api::Rebalance());
  add_change(app, common, run, api::SetBalance());
}

}  // namespace flux::main::ctl
