// The commands scrub and snapshot diff: compare the replicas of groups, and repair those that differ.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <thread>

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

// GET /cluster/scrubs, with only one group if `wanted` is set.
Result<json::object> get_scrubs(const Common& common, std::optional<uint64_t> wanted) {
  FLUX_TRY(const std::string body, ask(common, "GET", "/cluster/scrubs", ""));
  FLUX_TRY(json::object scrubs, parse_object(body));
  json::array groups;
  for (const json::value& group : list(scrubs, "groups")) {
    if (!wanted || number(group.as_object(), "id") == *wanted) groups.push_back(group);
  }
  scrubs["groups"] = std::move(groups);
  return scrubs;
}

// The names of the nodes whose entry in a group's comparison meets the condition; empty if there are none.
template <typename Condition>
std::string replicas_that(const json::object& view, const json::object& group, Condition condition) {
  json::array ids;
  for (const json::value& replica : list(group, "replicas")) {
    if (condition(replica.as_object())) ids.push_back(number(replica.as_object(), "node"));
  }
  return ids.empty() ? "" : node_names(view, ids);
}

struct ScrubVerdict {
  std::string text;
  bool is_good = false;
};

// The names of the nodes that have a copy of the group now, and no hash in its comparison. `view` is of the cluster.
std::string absent_from(const json::object& view, const json::object& group) {
  json::array absent;
  const auto consider = [&](uint64_t node) {
    const auto is_it = [node](const json::value& replica) { return number(replica.as_object(), "node") == node; };
    if (std::ranges::none_of(list(group, "replicas"), is_it)) absent.push_back(node);
  };
  if (const json::object* const members = with_id(list(view, "groups"), number(group, "id"))) {
    for (const char* const kind : {"voters", "learners"}) {
      for (const json::value& node : list(*members, kind)) consider(node.to_number<uint64_t>());
    }
  } else {
    for (const json::value& node : list(view, "nodes")) {
      if (text(node.as_object(), "state") != "removed") consider(number(node.as_object(), "id"));
    }
  }
  return absent.empty() ? "" : node_names(view, absent);
}

ScrubVerdict verdict_of(const json::object& view, const json::object& group) {
  if (number(group, "checked_at_ms") == 0) return {"-"};
  const std::string waiting = replicas_that(view, group, [](const auto& each) { return flag(each, "awaits_repair"); });
  const std::string trusted = replicas_that(view, group, [](const auto& each) { return flag(each, "trusted"); });
  const std::string others = replicas_that(view, group, [](const auto& each) { return !flag(each, "trusted"); });
  if (!waiting.empty()) return {"DIVERGED: repairing " + waiting};
  if (flag(group, "diverged")) {
    return {trusted.empty() ? "DIVERGED: no majority; see 'fluxctl scrub repair'" : "DIVERGED: a repair is pending"};
  }
  if (trusted.empty()) return {"too few answers"};
  if (!others.empty()) return {"repaired " + others};
  const std::string damaged =
      replicas_that(view, group, [](const auto& each) { return !text(each, "damage").empty(); });
  if (!damaged.empty()) return {"equal; damaged files on " + damaged};
  const std::string absent = absent_from(view, group);
  return {absent.empty() ? "equal" : "equal; not compared: " + absent, absent.empty()};
}

// The hash of each replica, and the damage that it has found.
void print_scrub_details(const json::object& view, const json::object& group) {
  for (const json::value& each : list(group, "replicas")) {
    const json::object& replica = each.as_object();
    const std::string damage = escape(text(replica, "damage"));
    fmt::print("group {} on {}: hash {}{}{}\n", number(group, "id"), node_name(view, number(replica, "node")),
               text(replica, "hash"), damage.empty() ? "" : "; ", damage);
  }
}

void print_scrubs(const Common& common, const json::object& view, const json::object& scrubs) {
  if (common.format() == Format::kJson) return fmt::print("{}\n", json::serialize(scrubs));
  const auto seconds_of = [](uint64_t millis) { return static_cast<double>(millis) / 1000; };
  const double now = std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count();
  const uint64_t every = number(scrubs, "every_ms");
  fmt::print("Replicas are compared {}.\n",
             every == 0 ? "only on request" : "every " + human_duration(seconds_of(every)));
  if (list(scrubs, "groups").empty()) return fmt::print("No group was compared yet; see 'fluxctl scrub now'.\n");
  Rows rows = {{"GROUP", "COMPARED", "INDEX", "ANSWERED", "REPAIRS", "RESULT"}};
  for (const json::value& each : list(scrubs, "groups")) {
    const json::object& group = each.as_object();
    const uint64_t at = number(group, "checked_at_ms");
    const std::string age = at == 0 ? "never" : human_duration(std::max(0.0, now - seconds_of(at))) + " ago";
    const std::string answered = replicas_that(view, group, [](const auto&) { return true; });
    rows.push_back({text(group, "id"), age + (flag(group, "requested") ? ", requested" : ""), text(group, "index"),
                    answered.empty() ? "-" : answered, text(group, "repairs"), verdict_of(view, group).text});
  }
  print_table(rows);
  for (const json::value& group : list(scrubs, "groups")) {
    if (!verdict_of(view, group.as_object()).is_good) print_scrub_details(view, group.as_object());
  }
}

Status show_scrubs(const Common& common) {
  FLUX_TRY(const json::object view, cluster_view(common));
  FLUX_TRY(const json::object scrubs, get_scrubs(common, std::nullopt));
  print_scrubs(common, view, scrubs);
  return {};
}

Result<json::object> await_scrubs(const Common& common, std::optional<uint64_t> wanted) {
  constexpr auto kPollPause = std::chrono::milliseconds(200);
  constexpr int kFailuresMax = 150;  // nodes may restart meanwhile
  constexpr int kPollsUntilHint = 150;
  const auto is_requested = [](const json::value& group) { return flag(group.as_object(), "requested"); };
  for (int polls = 1, failures = 0;; ++polls, std::this_thread::sleep_for(kPollPause)) {
    Result<json::object> scrubs = get_scrubs(common, wanted);
    failures = scrubs.ok() ? 0 : failures + 1;
    if (failures >= kFailuresMax) return scrubs;
    if (!scrubs.ok()) continue;
    const auto left = std::ranges::count_if(list(*scrubs, "groups"), is_requested);
    if (left == 0) return scrubs;
    if (polls % kPollsUntilHint == 0) fmt::print(stderr, "Groups left: {}. Each one needs a leader.\n", left);
  }
}

Status scrub_now(const Common& common, const ScrubOptions& options) {
  json::object body;
  if (options.group) body["group"] = *options.group;
  if (!options.change.wait) {
    return change(common, "scrub/now", body, {}, "The comparison runs in the background: fluxctl scrub status");
  }
  FLUX_TRY(const json::object view, cluster_view(common));
  FLUX_RETURN_IF_ERROR(ask(common, "POST", "/cluster/scrub/now", json::serialize(body)).status());
  FLUX_TRY(const json::object scrubs, await_scrubs(common, options.group));
  print_scrubs(common, view, scrubs);
  for (const json::value& group : list(scrubs, "groups")) {
    const ScrubVerdict verdict = verdict_of(view, group.as_object());
    if (verdict.is_good) continue;
    return {ErrorCode::kDataLoss, fmt::format("group {}: {}", number(group.as_object(), "id"), verdict.text)};
  }
  return {};
}

Status scrub_every(const Common& common, const std::string& every) {
  const std::string word = lower(trimmed(every));
  const std::optional<Micros> time = word == "off" || word == "never" ? Micros(0) : parse_duration(every);
  if (!time) return invalid_argument(fmt::format("'{}' is no time such as 24h or 7d", escape(every)));
  const int64_t millis = std::chrono::ceil<std::chrono::milliseconds>(*time).count();
  return change(
      common, "scrub/every", {{"every_ms", millis}}, {},
      millis == 0 ? "Replicas are compared only on request."
                  : fmt::format("Replicas are compared every {}.", human_duration(static_cast<double>(millis) / 1000)));
}

Status repair_by_trust(const Common& common, const ScrubOptions& options) {
  FLUX_TRY(const json::object view, cluster_view(common));
  FLUX_TRY(const uint64_t node, node_id(view, options.trust));
  FLUX_TRY(const json::object scrubs, get_scrubs(common, options.group));
  const json::object* const group = with_id(list(scrubs, "groups"), *options.group);
  if (group == nullptr || !flag(*group, "diverged")) {
    return {ErrorCode::kPrecondition,
            fmt::format("no replicas of group {} are known to differ; see 'fluxctl scrub status'", *options.group)};
  }
  std::string hash;
  for (const json::value& each : list(*group, "replicas")) {
    if (number(each.as_object(), "node") == node) hash = text(each.as_object(), "hash");
  }
  const std::string name = node_name(view, node);
  if (hash.empty()) return {ErrorCode::kPrecondition, name + " took no part in the newest comparison of the group"};
  const std::string replaced =
      replicas_that(view, *group, [&](const auto& each) { return text(each, "hash") != hash; });
  FLUX_RETURN_IF_ERROR(confirm(
      options.change,
      fmt::format("The state of group {} on {} is replaced by that on {}.", *options.group, replaced, name), view));
  return change(common, "scrub/repair", {{"group", *options.group}, {"trust", node}}, options.change,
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
  CLI::App& repair = *add_command(family, run, "repair", "Choose the right replica if no majority agrees",
                                  [&common, options] { return repair_by_trust(common, *options); });
  add_group(repair, "The group whose replicas differ")->required();
  repair.add_option("--trust", options->trust, "The node whose state replaces the others")
      ->type_name("NODE")
      ->required();
  add_change_flags(repair, options->change, {.yes = true});

  CLI::App& snapshot = *app.add_subcommand("snapshot", "Inspect snapshot files; needs no running node");
  snapshot.require_subcommand(1);
  CLI::App& diff = *add_command(snapshot, run, "diff", "Name the keys in which two snapshot files of a group differ",
                                [&common, options] { return show_snapshot_diff(common, *options); });
  diff.add_option("a", options->file_a, "A snapshot file")->type_name("FILE")->required();
  diff.add_option("b", options->file_b, "Another one")->type_name("FILE")->required();
  diff.add_option("--limit", options->shown_max, "Name at most this many keys")->capture_default_str();
}

}  // namespace flux::main::ctl
