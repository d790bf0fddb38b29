// The commands scrub and snapshot diff: compare the replicas of groups, and repair those that differ.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <optional>

#include "base/text.h"
#include "base/values.h"
#include "env/posix/posix_fs.h"
#include "main/ctl/change.h"
#include "main/ctl/snapshot_diff.h"

namespace flux::main::ctl {
namespace {

struct ScrubOptions {
  std::optional<uint64_t> group;
  std::string every;
  std::string trust;
  ChangeOptions change;
  std::string file_a;
  std::string file_b;
  size_t shown_max = 1'000;
};

using admin::Scrubs;

// GET /cluster/scrubs, with only one group if `wanted` is set.
Result<Scrubs> get_scrubs(const Common& common, std::optional<uint64_t> wanted) {
  FLUX_TRY(Scrubs scrubs, tool::get_view<Scrubs>(common, "/cluster/scrubs"));
  std::erase_if(scrubs.groups, [&](const Scrubs::Group& group) { return wanted && group.id != GroupId(*wanted); });
  return scrubs;
}

// The names of the nodes of a comparison for which condition(node, hash) holds; empty if there are none.
std::string replicas_that(const api::ClusterView& view, const api::ScrubRecord& record, auto condition) {
  std::vector<NodeId> ids;
  for (const auto& [node, hash] : record.hashes) {
    if (condition(node, hash)) ids.push_back(node);
  }
  return ids.empty() ? "" : node_names(view, ids);
}

struct ScrubVerdict {
  std::string text;
  bool is_good = false;
};

// The names of the nodes that have a copy of the group now, and no hash in its comparison.
std::string absent_from(const api::ClusterView& view, const Scrubs::Group& group) {
  std::vector<NodeId> absent;
  if (const api::GroupView* const members = with_id(view.groups, group.id)) {
    absent = members->voters;
    absent.insert(absent.end(), members->learners.begin(), members->learners.end());
  } else {
    for (const api::NodeView& node : view.nodes) {
      if (node.state != "removed") absent.push_back(node.record.id);
    }
  }
  std::erase_if(absent, [&](NodeId node) { return group.record.hashes.contains(node); });
  return absent.empty() ? "" : node_names(view, absent);
}

ScrubVerdict verdict_of(const api::ClusterView& view, const Scrubs::Group& group) {
  const api::ScrubRecord& record = group.record;
  if (record.time == WallMillis()) return {"-"};
  if (!record.wrong.empty())
    return {"DIVERGED: repairing " + node_names(view, {record.wrong.begin(), record.wrong.end()})};
  if (group.has_diverged) {
    return {record.trusted ? "DIVERGED: a repair is pending" : "DIVERGED: no majority; see 'fluxctl scrub repair'"};
  }
  if (!record.trusted) return {"too few answers"};
  const std::string others = replicas_that(view, record, [&](NodeId, uint64_t hash) { return hash != record.trusted; });
  if (!others.empty()) return {"repaired " + others};
  const std::string damaged =
      replicas_that(view, record, [&](NodeId node, uint64_t) { return !record.damage.at(node).empty(); });
  if (!damaged.empty()) return {"equal; damaged files on " + damaged};
  const std::string absent = absent_from(view, group);
  return {absent.empty() ? "equal" : "equal; not compared: " + absent, absent.empty()};
}

// The hash of each replica, and the damage that it has found.
void print_scrub_details(const api::ClusterView& view, const Scrubs::Group& group) {
  for (const auto& [node, hash] : group.record.hashes) {
    const std::string damage = escape(group.record.damage.at(node));
    fmt::print("group {} on {}: hash {}{}{}\n", group.id, node_name(view, node), admin::hex_id(hash),
               damage.empty() ? "" : "; ", damage);
  }
}

void print_scrubs(const Common& common, const api::ClusterView& view, const Scrubs& scrubs) {
  if (common.format() == Format::kJson) return fmt::print("{}\n", json::serialize(admin::to_json(scrubs)));
  const auto seconds_of = [](uint64_t millis) { return static_cast<double>(millis) / 1000; };
  const double now = std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count();
  fmt::print("Replicas are compared {}.\n",
             scrubs.every_ms == 0 ? "only on request" : "every " + human_duration(seconds_of(scrubs.every_ms)));
  if (scrubs.groups.empty()) return fmt::print("No group was compared yet; see 'fluxctl scrub now'.\n");
  Rows rows = {{"GROUP", "COMPARED", "INDEX", "ANSWERED", "REPAIRS", "RESULT"}};
  for (const Scrubs::Group& group : scrubs.groups) {
    const api::ScrubRecord& record = group.record;
    const uint64_t at = record.time.value();
    const std::string age = at == 0 ? "never" : human_duration(std::max(0.0, now - seconds_of(at))) + " ago";
    const std::string answered = replicas_that(view, record, [](NodeId, uint64_t) { return true; });
    rows.push_back({cell(group.id), age + (record.is_requested ? ", requested" : ""), cell(record.index),
                    answered.empty() ? "-" : answered, cell(record.repairs), verdict_of(view, group).text});
  }
  print_table(rows);
  for (const Scrubs::Group& group : scrubs.groups) {
    if (!verdict_of(view, group).is_good) print_scrub_details(view, group);
  }
}

Status show_scrubs(const Common& common) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  FLUX_TRY(const Scrubs scrubs, get_scrubs(common, std::nullopt));
  print_scrubs(common, view, scrubs);
  return {};
}

Result<Scrubs> await_scrubs(const Common& common, std::optional<uint64_t> wanted) {
  constexpr int kFailuresMax = 150;  // nodes may restart meanwhile
  int failures = 0;
  Result<Scrubs> scrubs = Scrubs();
  FLUX_RETURN_IF_ERROR(wait_until({.pause = Millis(200), .quiet = Millis(30'000)}, [&]() -> Obstacle {
    scrubs = get_scrubs(common, wanted);
    failures = scrubs.ok() ? 0 : failures + 1;
    if (!scrubs.ok()) return failures < kFailuresMax ? Obstacle(scrubs.status().message()) : scrubs.status();
    const auto left =
        std::ranges::count_if(scrubs->groups, [](const auto& group) { return group.record.is_requested; });
    return left == 0 ? ""
                     : fmt::format("{} left, and each one needs a leader",
                                   tool::counted(static_cast<uint64_t>(left), "group"));
  }));
  return scrubs;
}

Status scrub_now(const Common& common, const ScrubOptions& options) {
  const api::RequestScrub request{options.group ? GroupId(*options.group) : kNoGroup};
  if (!options.change.wait)
    return change(common, request, {}, "The comparison runs in the background: fluxctl scrub status");
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  FLUX_RETURN_IF_ERROR(request_change(common, request).status());
  FLUX_TRY(const Scrubs scrubs, await_scrubs(common, options.group));
  print_scrubs(common, view, scrubs);
  for (const Scrubs::Group& group : scrubs.groups) {
    const ScrubVerdict verdict = verdict_of(view, group);
    if (!verdict.is_good) return {ErrorCode::kDataLoss, fmt::format("group {}: {}", group.id, verdict.text)};
  }
  return {};
}

Status scrub_every(const Common& common, const std::string& every) {
  const std::string word = lower(trimmed(every));
  const std::optional<Micros> time = word == "off" || word == "never" ? Micros(0) : parse_duration(every);
  if (!time) return invalid_argument(fmt::format("'{}' is no time such as 24h or 7d", escape(every)));
  const int64_t millis = std::chrono::ceil<std::chrono::milliseconds>(*time).count();
  return change(
      common, api::SetScrub{static_cast<uint64_t>(millis)}, {},
      millis == 0 ? "Replicas are compared only on request."
                  : fmt::format("Replicas are compared every {}.", human_duration(static_cast<double>(millis) / 1000)));
}

Status repair_by_trust(const Common& common, const ScrubOptions& options) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  FLUX_TRY(const NodeId node, node_id(view, options.trust));
  FLUX_TRY(const Scrubs scrubs, get_scrubs(common, options.group));
  const Scrubs::Group* const group = with_id(scrubs.groups, GroupId(*options.group));
  if (group == nullptr || !group->has_diverged) {
    return {ErrorCode::kPrecondition,
            fmt::format("no replicas of group {} are known to differ; see 'fluxctl scrub status'", *options.group)};
  }
  const api::ScrubRecord& record = group->record;
  const std::string name = node_name(view, node);
  if (!record.hashes.contains(node))
    return {ErrorCode::kPrecondition, name + " took no part in the newest comparison of the group"};
  const std::string replaced =
      replicas_that(view, record, [&](NodeId, uint64_t hash) { return hash != record.hashes.at(node); });
  FLUX_RETURN_IF_ERROR(confirm(
      common, api::TrustReplica{group->id, node}, options.change,
      fmt::format("The state of group {} on {} is replaced by that on {}.", *options.group, replaced, name), view));
  return change(common, api::TrustReplica{group->id, node}, options.change,
                "The repair runs in the background: fluxctl scrub status");
}

Status show_snapshot_diff(const Common& common, const ScrubOptions& options) {
  env::PosixFs fs;
  FLUX_TRY(const SnapshotDiff diff, diff_snapshots(fs, options.file_a, options.file_b, options.shown_max));
  Rows rows = {{"DIFFERENCE", "IN", "KEY"}};
  json::array differences;
  for (const SnapshotDiff::Difference& each : diff.first) {
    rows.push_back({std::string(each.what), each.where, each.key});
    differences.push_back(json::object{{"difference", each.what}, {"in", each.where}, {"key", each.key}});
  }
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(json::object{{"index_a", diff.index_a.value()},
                                                    {"index_b", diff.index_b.value()},
                                                    {"count", diff.count},
                                                    {"written_since", diff.written_since},
                                                    {"differences", std::move(differences)}}));
    return {};
  }
  fmt::print("A is at index {}, B at index {}.\n", diff.index_a, diff.index_b);
  if (diff.index_a != diff.index_b) {
    fmt::print("Left out: internal records, and {} keys that were written between them.\n", diff.written_since);
  }
  if (!diff.first.empty()) print_table(rows);
  fmt::print("Differences: {}{}\n", diff.count, diff.count > diff.first.size() ? "; --limit shows more" : "");
  return {};
}

}  // namespace

void add_scrub_commands(CLI::App& app, const Common& common, Run& run) {
  const auto options = std::make_shared<ScrubOptions>();
  const auto add_group = [&](CLI::App& command, const char* help) {
    const auto take = [options](const uint64_t& group) { options->group = group; };
    return command.add_option_function<uint64_t>("--group", take, help)
        ->check(CLI::Range(uint64_t{0}, kNoGroup.value() - 1).description(""));
  };
  CLI::App& family = *app.add_subcommand("scrub", "Compare the replicas of each group, and repair those that differ");
  family.require_subcommand(1);
  add_command(family, run, "status", "Show the newest comparison of each group",
              [&common] { return show_scrubs(common); });
  CLI::App& now = *add_command(family, run, "now", "Compare the replicas now",
                               [&common, options] { return scrub_now(common, *options); });
  add_group(now, "Only this group");
  now.add_flag("--wait", options->change.wait,
               "Wait for the results; fail unless the replicas are equal and undamaged");
  add_command(family, run, "every", "Set the time between two comparisons of a group",
              [&common, options] { return scrub_every(common, options->every); })
      ->add_option("time", options->every, "Such as 24h")
      ->required();
  add_command(family, run, "off", "Compare only on request", [&common] { return scrub_every(common, "off"); });
  CLI::App& repair = *add_command(family, run, api::TrustReplica(), options->change,
                                  [&common, options] { return repair_by_trust(common, *options); });
  add_group(repair, "The group whose replicas differ")->required();
  repair.add_option("--trust", options->trust, "The node whose state replaces the others")
      ->type_name("NODE")
      ->required();

  CLI::App& snapshot = *app.add_subcommand("snapshot", "Inspect snapshot files; needs no running node");
  snapshot.require_subcommand(1);
  CLI::App& diff = *add_command(snapshot, run, "diff", "Name the keys in which two snapshot files of a group differ",
                                [&common, options] { return show_snapshot_diff(common, *options); });
  diff.add_option("a", options->file_a, "A snapshot file")->type_name("FILE")->required();
  diff.add_option("b", options->file_b, "Another one")->type_name("FILE")->required();
  diff.add_option("--limit", options->shown_max, "Name at most this many keys")->capture_default_str();
}

}  // namespace flux::main::ctl
