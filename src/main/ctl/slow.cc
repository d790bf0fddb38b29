// The command slow: the newest slow requests of all nodes.
#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "base/progress.h"
#include "main/ctl/answers.h"

namespace flux::main::ctl {
namespace {

std::string millis(Micros time) {
  return time == Micros(0) ? "-" : fmt::format("{:.1f}", static_cast<double>(time.count()) / 1000);
}

std::vector<std::string> row_of(const admin::SlowRequests::Request& request) {
  const api::SlowRequest& slow = request.slow;
  const std::string time = date_time_text(slow.at);
  return {time.substr(0, time.find('.')) + "Z",
          request.node,
          slow.door,
          slow.command,
          slow.key.empty() ? "-" : api::key_text(slow.key),
          request.outcome,
          millis(slow.took),
          millis(slow.queued),
          millis(slow.synced),
          millis(slow.replicated),
          millis(slow.answered),
          request.wait.empty() ? "-" : fmt::format("{}:{}", request.wait, millis(Micros(slow.wait.micros)))};
}

Status print_slow(const Common& common, size_t count) {
  FLUX_TRY(const api::NodeStatus first, node_status(common));
  admin::SlowRequests all;
  std::vector<std::string> silent;
  for (const api::NodeRecord& node : first.nodes) {
    Common one = common;
    one.endpoints = http_address(node);
    const Result<admin::SlowRequests> there = tool::get_view<admin::SlowRequests>(one, "/debug/slow");
    if (!there.ok()) {
      silent.push_back(fmt::format("{}: {}", node.name, there.status().message()));
      continue;
    }
    for (const auto& request : there->requests) all.requests.emplace_back(request).node = node.name;
  }
  if (silent.size() == first.nodes.size())
    return {ErrorCode::kUnavailable, "no node has shown its slow requests. " + (silent.empty() ? "" : silent.front())};
  std::ranges::sort(all.requests, std::greater<>(), [](const auto& request) { return request.slow.at; });
  all.requests.resize(std::min(count, all.requests.size()));
  if (common.format() == Format::kJson) {
    FLUX_RETURN_IF_ERROR(show_json(admin::to_json(all).at("requests")));
  } else if (all.requests.empty()) {
    fmt::print("No request was slow{}.\n", silent.empty() ? "" : " at the nodes that have answered");
  } else {
    Rows rows = {
        {"TIME", "NODE", "DOOR", "COMMAND", "KEY", "OUTCOME", "MS", "QUEUE", "SYNC", "REPLICATE", "ANSWER", "WAIT"}};
    for (const auto& request : all.requests) rows.push_back(row_of(request));
    print_table(rows);
  }
  for (const std::string& node : silent) fmt::print(stderr, "no answer from {}\n", node);
  return {};
}

}  // namespace

void add_slow_command(CLI::App& app, const Common& common, Run& run) {
  CLI::App* slow = app.add_subcommand("slow", "Show the newest slow requests of all nodes, and where their time went");
  auto count = std::make_shared<size_t>(20);
  slow->add_option("--count", *count, "How many to show")->capture_default_str();
  slow->callback([&common, &run, count] { run = [&common, count] { return print_slow(common, *count); }; });
}

}  // namespace flux::main::ctl
