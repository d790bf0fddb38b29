// The commands recover and timeline list.
#include "main/ctl/recover.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

using backup::RecoveryReport;
using Fate = backup::GroupFate::Kind;

// A survivor waits for a second for its peers, or for a commit, before it answers.
constexpr Micros kCallTimeoutMin = Millis(5'000);
constexpr Micros kProbeTimeout = Millis(500);

struct RecoverFlags {
  std::vector<std::string> keep;
  std::vector<uint64_t> drop;
  bool ignores_halted = false;
  bool yes = false;
};

Status login_refused(const Common& common) {
  return {ErrorCode::kUnauthenticated,
          common.login.password.empty()
              ? "the cluster wants a user and a password: --user and --password-file, or FLUXCTL_PASSWORD"
              : "the user or the password is wrong; a survivor may have missed their last change"};
}

}  // namespace

Result<std::vector<env::Address>> survivor_endpoints(const Common& common) {
  FLUX_TRY(const std::vector<env::Address> endpoints, parse_endpoints(common.endpoints));
  std::vector<std::future<Status>> probes;
  probes.reserve(endpoints.size());
  for (const env::Address& address : endpoints) {
    probes.push_back(std::async(std::launch::async, [&] {
      const auto connection = backup::connect_to_one_node(common.network, address, common.login, kProbeTimeout);
      return connection->call(api::Tool::kRecovery, write_fields(node::RecoveryCall(node::SurveyCall()))).status();
    }));
  }
  std::vector<env::Address> first, last;
  for (size_t i = 0; i < endpoints.size(); ++i) (probes[i].get().ok() ? first : last).push_back(endpoints[i]);
  first.insert(first.end(), last.begin(), last.end());
  return first;
}

backup::Recovery::Dial survivor_dial(const Common& common) {
  return [&common](const env::Address& address) {
    return backup::connect_to_one_node(common.network, address, common.login,
                                       std::max(common.timeout(), kCallTimeoutMin));
  };
}

Result<RecoveryReport> examine(const Common& common, backup::Recovery& recovery) {
  Result<RecoveryReport> report = recovery.examine();
  if (report.status().code() == ErrorCode::kUnauthenticated) return login_refused(common);
  return report;
}

std::string time_text(uint64_t millis) { return millis == 0 ? "-" : date_time_text(WallMillis(millis)); }

std::string name_in(const RecoveryReport& report, NodeId id) {
  return report.nodes.contains(id) ? report.nodes.at(id).name : fmt::format("{}", id);
}

namespace {

// The time up to which every group keeps its writes; none if no transaction over groups can be torn.
std::optional<WallMillis> torn_after(const RecoveryReport& report) {
  std::optional<WallMillis> earliest;
  size_t groups = 0;
  for (const auto& [id, fate] : report.groups) {
    if (id == kControlGroup) continue;
    ++groups;
    if (fate.kind == Fate::kHasQuorum || (fate.kind == Fate::kForked && fate.fork.verdict == api::Verdict::kNoLoss))
      continue;
    earliest = std::min(earliest.value_or(fate.fork.time), fate.fork.time);
  }
  return groups > 1 ? earliest : std::nullopt;
}

}  // namespace

void print_torn_transactions(const RecoveryReport& report) {
  const std::optional<WallMillis> after = torn_after(report);
  if (!after) return;
  fmt::print(
      "The groups end at different moments, so a transaction over groups {}may be TORN: kept in one group and lost in "
      "another. 'fluxctl wal lost' names the lost parts.\n",
      *after == WallMillis() ? "" : fmt::format("from {} on ", time_text(after->value())));
}

void print_json(const RecoveryReport& report) {
  constexpr const char* kKinds[] = {"has_quorum", "forked", "dropped", "lost"};
  json::array groups, lost;
  for (const auto& [id, fate] : report.groups) {
    json::object group{{"id", id.value()}, {"fate", kKinds[static_cast<size_t>(fate.kind)]}};
    if (fate.kind == Fate::kForked) {
      group["node"] = name_in(report, fate.fork.node);
      group["index"] = fate.fork.last.index.value();
      group["term"] = fate.fork.last.term.value();
      group["time_ms"] = fate.fork.time.value();
      group["verdict"] = api::name_of(fate.fork.verdict);
      group["missing_entries"] = fate.fork.missing;
      group["last_contact_ms"] = fate.fork.last_contact.value();
    }
    groups.push_back(std::move(group));
  }
  for (const NodeId id : report.lost) lost.emplace_back(name_in(report, id));
  json::object all{{"state", report.has_ended   ? "ended"
                             : report.has_begun ? "begun"
                                                : "planned"},
                   {"timeline", nullptr},
                   {"groups", std::move(groups)},
                   {"lost_nodes", std::move(lost)},
                   {"plan", report.plan.value()}};
  if (report.has_begun) all["timeline"] = fmt::format("{:016x}", report.timeline.value());
  if (const std::optional<WallMillis> after = torn_after(report))
    all["transactions_may_be_torn_from_ms"] = after->value();
  if (report.has_lost_keyspaces) all["has_lost_keyspaces"] = true;
  if (report.has_ended) all["mode"] = to_string(report.mode);
  fmt::print("{}\n", json::serialize(all));
}

namespace {

void print_groups(const RecoveryReport& report) {
  Rows rows = {{"GROUP", "KEPT LOG", "INDEX", "TERM", "NEWEST WRITE", "LOSS"}};
  for (const auto& [id, fate] : report.groups) {
    const std::string group = fmt::format("{}", id);
    const api::Fork& fork = fate.fork;
    switch (fate.kind) {
      case Fate::kHasQuorum:
        rows.push_back({group, "-", "-", "-", "-", "none: it has a quorum"});
        break;
      case Fate::kForked:
        rows.push_back({group, escape(name_in(report, fork.node)), fmt::format("{}", fork.last.index),
                        fmt::format("{}", fork.last.term), time_text(fork.time.value()),
                        id == kControlGroup ? "any later change of the cluster or its users" : "any later write"});
        break;
      case Fate::kDropped:
        rows.push_back({group, "-", "-", "-", "-", "all keys: it is dropped"});
        break;
      case Fate::kLost:
        rows.push_back({group, "-", "-", "-", "-", "all keys: no survivor has it; needs --drop-group " + group});
        break;
    }
  }
  print_table(rows);
  print_torn_transactions(report);
}

void print_preview(const RecoveryReport& report) {
  if (report.has_begun) fmt::print("Recovery {:016x} has begun, and not ended.\n", report.timeline.value());
  std::vector<std::string> names;
  for (const NodeId id : report.lost) names.push_back(escape(name_in(report, id)));
  if (!names.empty()) fmt::print("These nodes are removed and refused for good: {}.\n\n", fmt::join(names, ", "));
  print_groups(report);
  if (report.knows_cluster) return;
  fmt::print("\nNo survivor has applied the whole log of the controller. More nodes and groups may be lost.\n");
}

void print_next_steps(const RecoveryReport& report) {
  fmt::print("\nThe cluster serves on timeline {:016x}. Keep the old data directories of the lost nodes offline.\n",
             report.timeline.value());
  if (report.plan != ctrl::PlanId()) {
    fmt::print("The other survivors become voters in the background: fluxctl plan show {}\n", report.plan);
  }
  for (const auto& [id, fate] : report.groups) {
    if (fate.kind != Fate::kDropped) continue;
    fmt::print(
        "The shards of group {0} are empty. Refill them from the backup that FLUXKV_BACKUP_REPOSITORY names: fluxkv "
        "restore --group {0}\n",
        id);
  }
  if (report.lost.empty() && report.lacks_copies.empty()) return;
  fmt::print("To bring the lost nodes back, add them:\n");
  for (const NodeId id : report.lost) {
    const api::NodeRecord& record = report.nodes.at(id);
    const std::string_view address = record.address(api::protocol::kPeer);
    if (!address.empty()) fmt::print("    fluxctl node add {}={}\n", escape(record.name), escape(address));
  }
  if (report.lost.empty()) fmt::print("    fluxctl node add NAME=HOST:PORT\n");
  fmt::print("Start each with its usual flags and an empty data directory.\n");
  if (!report.lacks_copies.empty()) fmt::print("Then restore the copies:\n");
  for (const auto& [name, replication] : report.lacks_copies) {
    fmt::print("    fluxctl keyspace replication {} {} --wait\n", name, replication);
  }
}

Status recover(const Common& common, const RecoverFlags& flags) {
  backup::RecoveryOptions options;
  FLUX_TRY(options.endpoints, survivor_endpoints(common));
  options.ignores_halted = flags.ignores_halted;
  options.keep.insert(flags.keep.begin(), flags.keep.end());
  for (const uint64_t id : flags.drop) options.drop.insert(GroupId(id));
  if (options.keep.empty()) return {ErrorCode::kInvalidArgument, "--keep must name a node"};
  backup::Recovery recovery(survivor_dial(common), std::move(options));
  const bool is_json = common.format() == Format::kJson;
  FLUX_TRY(const RecoveryReport found, examine(common, recovery));
  if (!flags.yes && !found.has_ended) {
    is_json ? print_json(found) : print_preview(found);
    std::fflush(stdout);
    return {ErrorCode::kPrecondition,
            "nothing was changed; make sure that the lost nodes stay down, and add --yes to do it"};
  }
  FLUX_TRY(const RecoveryReport done, recovery.carry_out());
  if (is_json) return print_json(done), Status();
  if (found.has_ended) fmt::print("The recovery had ended already.\n\n");
  print_groups(done);
  print_next_steps(done);
  return {};
}

Status list_timelines(const Common& common) {
  FLUX_TRY(const std::string body, ask(common, "GET", "/cluster/timelines", ""));
  if (common.format() == Format::kJson) return fmt::print("{}", body), Status();
  FLUX_TRY(const json::object answer, parse_object(body));
  Rows rows = {{"TIMELINE", "CAUSE", "BEGAN", "GROUP", "INDEX", "TERM", "NEWEST WRITE"}};
  for (const json::value& each : list(answer, "timelines")) {
    const json::object& timeline = each.as_object();
    const size_t first = rows.size();
    const auto add_row = [&](std::string group, std::string index, std::string term, std::string time) {
      rows.push_back({text(timeline, "id"), text(timeline, "cause"), time_text(number(timeline, "began_at_ms")),
                      std::move(group), std::move(index), std::move(term), std::move(time)});
    };
    for (const json::value& value : list(timeline, "forks")) {
      const json::object& fork = value.as_object();
      add_row(text(fork, "group"), text(fork, "index"), text(fork, "term"), time_text(number(fork, "time_ms")));
    }
    for (const json::value& group : list(timeline, "dropped_groups"))
      add_row(json::serialize(group), "dropped", "-", "-");
    if (rows.size() == first) add_row("-", "-", "-", "-");
  }
  if (rows.size() == 1) return fmt::print("The cluster has had no backup, restore or recovery.\n"), Status();
  print_table(rows);
  return {};
}

}  // namespace

void add_recover_commands(CLI::App& app, const Common& common, Run& run) {
  auto flags = std::make_shared<RecoverFlags>();
  CLI::App& command = *add_command(app, run, "recover", "Serve again after a quorum is lost for good; may lose writes",
                                   [&common, flags] { return recover(common, *flags); });
  command.add_option("--keep", flags->keep, "Names of all nodes that have survived, separated by commas")
      ->type_name("NAME")
      ->delimiter(',')
      ->required();
  command.add_option("--drop-group", flags->drop, "A group that no survivor has; its shards begin empty")
      ->type_name("GROUP")
      ->delimiter(',');
  command.add_flag("--ignore-halted", flags->ignores_halted, "Give up the replicas that have halted on survivors");
  command.add_flag("--yes", flags->yes, "Carry it out; without this flag, only show what would happen");

  CLI::App& family = *app.add_subcommand("timeline", "Show the restores and recoveries of the cluster");
  family.require_subcommand(1);
  add_command(family, run, "list", "List the timelines, and where each recovery has ended the logs of groups",
              [&common] { return list_timelines(common); });
}

}  // namespace flux::main::ctl
