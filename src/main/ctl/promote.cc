// The command promote: a switchover, or with --force a failover.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "main/ctl/change.h"
#include "main/ctl/recover.h"

namespace flux::main::ctl {
namespace {

using FateKind = backup::GroupFate::Kind;

struct PromoteFlags {
  std::vector<std::string> nodes;
  std::string region;
  bool is_forced = false;
  bool accepts_loss = false;
  bool ignores_halted = false;
  std::vector<uint64_t> drop;
  ChangeOptions change;
};

Result<std::set<std::string>> standbys_in(const api::ClusterView& view, const std::string& region) {
  std::set<std::string> names, regions;
  for (const api::NodeView& node : view.nodes) {
    if (node.role != api::NodeRole::kStandby || node.state == "removed" || node.site.region.empty()) continue;
    regions.insert(node.site.region);
    if (node.site.region == region) names.insert(node.record.name);
  }
  if (!names.empty()) return names;
  return Status(ErrorCode::kNotFound,
                fmt::format("no standby is known in the region '{}'; {}", escape(region),
                            regions.empty() ? "name the nodes instead"
                                            : fmt::format("there are standbys in {}", fmt::join(regions, ", "))));
}

// --- Switchover ------------------------------------------------------------------------------------------------------

Status switch_over(const Common& common, const PromoteFlags& flags) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  std::set<std::string> names(flags.nodes.begin(), flags.nodes.end());
  if (names.empty()) {
    FLUX_TRY(names, standbys_in(view, flags.region));
  }
  std::vector<NodeId> promoted, demoted;
  for (const std::string& name : names) {
    FLUX_TRY(promoted.emplace_back(), node_id(view, name));
  }
  for (const api::NodeView& node : view.nodes) {
    const bool stays = std::ranges::count(promoted, node.record.id) > 0;
    if (node.role == api::NodeRole::kVoter && node.state != "removed" && !stays) demoted.push_back(node.record.id);
  }
  FLUX_RETURN_IF_ERROR(confirm(common, api::Promote{.nodes = promoted}, flags.change,
                               fmt::format("New voters: {}. New standbys: {}. No write is lost.",
                                           node_names(view, promoted), node_names(view, demoted)),
                               view));
  return change(common, api::Promote{.nodes = promoted}, flags.change, "Switching over.");
}

// --- Failover --------------------------------------------------------------------------------------------------------

std::string_view meaning_of(api::Verdict verdict) {
  switch (verdict) {
    case api::Verdict::kNoLoss:
      return "no acknowledged write is lost, and the old primary can neither commit nor read linearizably";
    case api::Verdict::kFenced:
      return "writes after the fork are lost, and the old primary has stopped before the cluster serves again";
    case api::Verdict::kUnfenced:
      return "writes after the fork are lost. The old primary MAY GO ON SERVING until it meets a survivor: stop it "
             "first";
  }
  return {};
}

bool may_lose_writes(const backup::RecoveryReport& report) {
  return std::ranges::any_of(report.groups, [](const auto& each) {
    const backup::GroupFate& fate = each.second;
    return fate.kind == FateKind::kForked ? fate.fork.verdict != api::Verdict::kNoLoss
                                          : fate.kind != FateKind::kHasQuorum;
  });
}

// The log of a survivor may grow until the survivors are fenced.
bool have_same_forks(const backup::RecoveryReport& a, const backup::RecoveryReport& b) {
  return std::ranges::equal(a.groups, b.groups, [](const auto& x, const auto& y) {
    return x.first == y.first && x.second.kind == y.second.kind && x.second.fork.last == y.second.fork.last &&
           x.second.fork.verdict == y.second.fork.verdict;
  });
}

void print_verdicts(const backup::RecoveryReport& report) {
  Rows rows = {{"GROUP", "VERDICT", "KEPT LOG", "FORK INDEX", "NEWEST WRITE", "LAST CONTACT", "KNOWN MISSING"}};
  std::set<api::Verdict> verdicts;
  for (const auto& [id, fate] : report.groups) {
    const api::Fork& fork = fate.fork;
    if (fate.kind != FateKind::kForked) {
      const char* const what = fate.kind == FateKind::kHasQuorum ? "has a quorum"
                               : fate.kind == FateKind::kDropped ? "dropped"
                                                                 : "no copy";
      rows.push_back({fmt::format("{}", id), what, "-", "-", "-", "-", "-"});
      continue;
    }
    verdicts.insert(fork.verdict);
    rows.push_back({fmt::format("{}", id), api::name_of(fork.verdict), escape(name_in(report, fork.node)),
                    fmt::format("{}", fork.last.index), time_text(fork.time.value()),
                    time_text(fork.last_contact.value()), std::to_string(fork.missing)});
  }
  print_table(rows);
  if (verdicts.empty()) return;
  fmt::print("\n");
  for (const api::Verdict verdict : verdicts) fmt::print("{}: {}.\n", api::name_of(verdict), meaning_of(verdict));
  fmt::print("This holds unless a change was forced on the primary since the last contact.\n");
  print_torn_transactions(report);
}

void print_failover_preview(const backup::RecoveryReport& report, size_t promoted) {
  if (report.has_begun) fmt::print("Failover {:016x} has begun, and not ended.\n\n", report.timeline.value());
  print_verdicts(report);
  std::vector<std::string> lost;
  for (const NodeId id : report.lost) lost.push_back(escape(name_in(report, id)));
  if (!lost.empty()) fmt::print("These nodes are removed and refused for good: {}.\n", fmt::join(lost, ", "));
  if (!report.knows_cluster) {
    fmt::print("No survivor has applied the whole log of the controller. More nodes and groups may be lost.\n");
  }
  if (report.nodes.size() == lost.size() + promoted) fmt::print("No standby remains, so the mode becomes async.\n");
}

void print_failback_steps(const backup::RecoveryReport& report) {
  fmt::print("\nThe cluster serves on timeline {:016x}, in the mode {}{}.\n", report.timeline.value(),
             to_string(report.mode), report.has_standbys ? "" : ": it has no standby");
  if (report.has_lost_keyspaces) {
    fmt::print(
        "Group 0 has lost the creation of a keyspace or database, so its keys are gone from all groups, whatever "
        "their verdicts.\n");
  }
  if (may_lose_writes(report)) {
    fmt::print(
        "To list the lost writes, keep the data directories of the old primary:\n"
        "    fluxctl -o json timeline list > forks.json\n"
        "    fluxctl wal lost OLD-DIR --forks forks.json\n");
  }
  for (const auto& [id, fate] : report.groups) {
    if (fate.kind != FateKind::kDropped) continue;
    fmt::print(
        "The shards of group {0} are empty. Refill them from the backup that FLUXKV_BACKUP_REPOSITORY names: fluxkv "
        "restore --group {0}\n",
        id);
  }
  if (report.lost.empty()) return;
  fmt::print("To bring the old nodes back, add them, and start them with --join and an empty data directory:\n");
  for (const NodeId id : report.lost) {
    const api::NodeRecord& record = report.nodes.at(id);
    const std::string_view address = record.address(api::protocol::kPeer);
    fmt::print("    fluxctl node add {}={} --role standby\n", escape(record.name),
               address.empty() ? "HOST:PORT" : escape(address));
  }
}

Result<backup::RecoveryOptions> failover_options(const Common& common, const PromoteFlags& flags) {
  backup::RecoveryOptions options;
  FLUX_TRY(options.endpoints, survivor_endpoints(common));
  options.keep.insert(flags.nodes.begin(), flags.nodes.end());
  if (options.keep.empty()) {
    FLUX_TRY(const api::ClusterView view, cluster_view(common));
    FLUX_TRY(options.keep, standbys_in(view, flags.region));
  }
  for (const uint64_t id : flags.drop) options.drop.insert(GroupId(id));
  options.ignores_halted = flags.ignores_halted;
  options.promotes = true;
  options.accepts_loss = flags.accepts_loss;
  options.on_wait = [](Micros left) {
    fmt::print(stderr, "Waiting {:.1f} s, until the old primary cannot serve any more.\n",
               std::chrono::duration<double>(left).count());
  };
  return options;
}

Status fail_over(const Common& common, const PromoteFlags& flags) {
  FLUX_TRY(const backup::RecoveryOptions options, failover_options(common, flags));
  backup::Recovery recovery(survivor_dial(common), options);
  FLUX_TRY(const backup::RecoveryReport found, examine(common, recovery));
  const bool is_json = common.format() == Format::kJson;
  const bool only_shows = !flags.change.yes && !found.has_ended;
  if (is_json && only_shows) print_json(found);
  if (!is_json && !found.has_ended) print_failover_preview(found, options.keep.size());
  std::fflush(stdout);
  if (only_shows) {
    return {ErrorCode::kPrecondition,
            fmt::format("nothing was changed; add {}--yes to do it",
                        may_lose_writes(found) && !flags.accepts_loss ? "--accept-loss and " : "")};
  }
  FLUX_TRY(const backup::RecoveryReport done, recovery.carry_out());
  if (!is_json && (found.has_ended || !have_same_forks(found, done))) {
    fmt::print("{}\n\n", found.has_ended ? "The failover had ended already." : "\nThe final verdicts differ:");
    print_verdicts(done);
  }
  is_json ? print_json(done) : print_failback_steps(done);
  if (done.plan == ctrl::PlanId()) return {};
  if (flags.change.wait) return await_plan(common, done.plan.value());
  if (!is_json) fmt::print("The votes move in the background: fluxctl plan show {}\n", done.plan);
  return {};
}

Status promote(const Common& common, const PromoteFlags& flags) {
  if (flags.nodes.empty() == flags.region.empty()) {
    return {ErrorCode::kInvalidArgument,
            "name the standbys, as in 'promote n2,n3', or their --region; 'fluxctl node list' shows both"};
  }
  return flags.is_forced ? fail_over(common, flags) : switch_over(common, flags);
}

}  // namespace

void add_promote_command(CLI::App& app, const Common& common, Run& run) {
  auto flags = std::make_shared<PromoteFlags>();
  CLI::App& command =
      *add_command(app, run, "promote", "Make standbys the voters: a switchover, or with --force a failover",
                   [&common, flags] { return promote(common, *flags); });
  CLI::Option* const nodes =
      command.add_option("nodes", flags->nodes, "Names of the standbys, separated by commas")->delimiter(',');
  command.add_option("--region", flags->region, "Promote all standbys of this region")->excludes(nodes);
  add_change_flags(command, flags->change, {.yes = true, .wait = true});
  CLI::Option* const force =
      command
          .add_flag("--force", flags->is_forced, "The voters are lost: remove them for good, and serve without them")
          ->excludes("--expect");
  command.add_flag("--accept-loss", flags->accepts_loss, "Fail over although acknowledged writes may be lost")
      ->needs(force);
  command.add_option("--drop-group", flags->drop, "A group that no standby has; its shards begin empty")
      ->type_name("GROUP")
      ->delimiter(',')
      ->needs(force);
  command.add_flag("--ignore-halted", flags->ignores_halted, "Give up the replicas that have halted on standbys")
      ->needs(force);
}

}  // namespace flux::main::ctl
