// The command slow: the newest slow requests of all nodes.
#include <fmt/core.h>

#include <algorithm>

#include "base/progress.h"
#include "main/ctl/answers.h"
#include "main/ctl/client.h"

namespace flux::main::ctl {
namespace {

std::string millis(const json::object& request, std::string_view field) {
  const uint64_t micros = number(request, field);
  return micros == 0 ? "-" : fmt::format("{:.1f}", static_cast<double>(micros) / 1000);
}

std::vector<std::string> row_of(const std::string& node, const json::object& request) {
  const std::string time = date_time_text(WallMillis(number(request, "at_ms")));
  return {time.substr(0, time.find('.')) + "Z",
          node,
          text(request, "door"),
          text(request, "command"),
          text(request, "key").empty() ? "-" : text(request, "key"),
          text(request, "outcome"),
          millis(request, "took_us"),
          millis(request, "queued_us"),
          millis(request, "synced_us"),
          millis(request, "replicated_us"),
          millis(request, "answered_us")};
}

Status print_slow(const Common& common, size_t count) {
  FLUX_TRY(const json::object first, node_status(common));
  json::array all;
  std::vector<std::string> silent;
  for (const json::value& each : list(first, "nodes")) {
    const json::object& node = each.as_object();
    Common one = common;
    one.endpoints = text(node, "http_address");
    const Result<std::string> answer = ask(one, "GET", "/debug/slow", "");
    Result<json::object> slow = answer.ok() ? parse_object(*answer) : Result<json::object>(answer.status());
    if (!slow.ok()) {
      silent.push_back(fmt::format("{}: {}", text(node, "name"), slow.status().message()));
      continue;
    }
    for (const json::value& request : list(*slow, "requests")) {
      json::object with_node = request.as_object();
      with_node["node"] = text(node, "name");
      all.push_back(std::move(with_node));
    }
  }
  std::sort(all.begin(), all.end(), [](const json::value& a, const json::value& b) {
    return number(a.as_object(), "at_ms") > number(b.as_object(), "at_ms");
  });
  if (all.size() > count) all.resize(count);
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(all));
  } else if (all.empty()) {
    fmt::print("No request was slow.\n");
  } else {
    Rows rows = {{"TIME", "NODE", "DOOR", "COMMAND", "KEY", "OUTCOME", "MS", "QUEUE", "SYNC", "REPLICATE", "ANSWER"}};
    for (const json::value& request : all) {
      rows.push_back(row_of(text(request.as_object(), "node"), request.as_object()));
    }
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
