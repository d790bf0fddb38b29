// The commands status and transfer-leader. They use HTTP.
#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "base/cluster_version.h"
#include "main/ctl/answers.h"
#include "main/ctl/client.h"

namespace flux::main::ctl {
namespace {

// With more groups than this, each node is one row.
constexpr size_t kGroupsShownMax = 20;

std::string state_of(const json::object& status) {
  for (const json::value& group : list(status, "groups")) {
    if (group.as_object().contains("halted")) return "HALTED";
  }
  return text(status, "draining") == "true" ? "draining" : "up";
}

// Adds one row for each group of a node.
void add_group_rows(Rows& rows, const json::object& node, const json::object& status) {
  for (const json::value& each : list(status, "groups")) {
    const json::object& group = each.as_object();
    rows.push_back({text(node, "id"), text(node, "name"), text(node, "http_address"),
                    group.contains("halted")             ? "HALTED"
                    : text(status, "draining") == "true" ? "draining"
                                                         : "up",
                    text(group, "id"), text(group, "role"), text(group, "term"), text(group, "leader"),
                    text(group, "commit_index"), text(group, "applied_index"), text(group, "keys"),
                    text(status, "engine")});
  }
}

// Adds one row for a node, with sums over its groups.
void add_node_row(Rows& rows, const json::object& node, const json::object& status) {
  size_t leading = 0;
  size_t leaderless = 0;
  uint64_t keys = 0;
  uint64_t behind = 0;
  for (const json::value& each : list(status, "groups")) {
    const json::object& group = each.as_object();
    if (text(group, "role") == "leader") ++leading;
    if (number(group, "leader") == 0) ++leaderless;
    keys += number(group, "keys");
    behind += number(group, "commit_index") - std::min(number(group, "commit_index"), number(group, "applied_index"));
  }
  rows.push_back({text(node, "id"), text(node, "name"), text(node, "http_address"), state_of(status),
                  std::to_string(list(status, "groups").size()), std::to_string(leading), std::to_string(leaderless),
                  std::to_string(behind), std::to_string(keys), text(status, "engine")});
}

Status print_status(const Common& common) {
  if (common.format() == Format::kJson) {
    FLUX_TRY(const std::string body, ask(common, "GET", "/status", ""));
    fmt::print("{}", body);
    return {};
  }
  // Every node is asked for its own status; the first endpoint knows the others.
  FLUX_TRY(const json::object first, node_status(common));
  fmt::print("cluster {}\n\n", text(first, "cluster_id"));
  std::vector<std::pair<json::object, Result<json::object>>> answers;
  std::set<uint64_t> groups;
  for (const json::value& each : list(first, "nodes")) {
    const json::object& node = each.as_object();
    Common one = common;
    one.endpoints = text(node, "http_address");
    const bool self = text(node, "id") == text(first, "node_id");
    Result<json::object> status = self ? Result<json::object>(first)
                                  : one.endpoints.empty()
                                      ? Result<json::object>(Status(ErrorCode::kUnavailable, "address not known yet"))
                                      : node_status(one);
    if (status.ok()) {
      for (const json::value& group : list(*status, "groups")) groups.insert(number(group.as_object(), "id"));
    }
    answers.emplace_back(node, std::move(status));
  }
  const bool by_group = groups.size() <= kGroupsShownMax;
  Rows rows = {by_group ? Rows::value_type{"NODE", "NAME", "HTTP", "STATE", "GROUP", "ROLE", "TERM", "LEADER", "COMMIT",
                                           "APPLIED", "KEYS", "ENGINE"}
                        : Rows::value_type{"NODE", "NAME", "HTTP", "STATE", "GROUPS", "LEADING", "LEADERLESS", "BEHIND",
                                           "KEYS", "ENGINE"}};
  for (const auto& [node, status] : answers) {
    if (!status.ok()) {
      rows.push_back({text(node, "id"), text(node, "name"), text(node, "http_address"), "unreachable"});
    } else if (by_group && !list(*status, "groups").empty()) {
      add_group_rows(rows, node, *status);
    } else if (by_group) {
      rows.push_back({text(node, "id"), text(node, "name"), text(node, "http_address"), state_of(*status), "-"});
    } else {
      add_node_row(rows, node, *status);
    }
  }
  print_table(rows);
  for (const json::value& warning : list(first, "warnings")) {
    fmt::print("\nwarning: {}\n", std::string(warning.as_string()));
  }
  // This goes to standard error, so that scripts find the same table as before the upgrade.
  if (first.contains("cluster_version") && number(first, "cluster_version") < kNewestVersion.value()) {
    fmt::print(stderr, "The upgrade is not finalized; see 'fluxctl upgrade status'.\n");
  }
  return {};
}

Result<std::string> body_or_error(const Common& common, HttpReply reply) {
  if (reply.status == 200) return std::move(reply.body);
  if (reply.status == 401) {
    return Status(ErrorCode::kUnauthenticated,
                  common.login.password.empty()
                      ? "the cluster wants a user and a password: --user and --password-file, or FLUXCTL_PASSWORD"
                      : "the user or the password is wrong, or the user is off");
  }
  const Result<json::object> error = parse_object(reply.body);
  if (error.ok() && error->contains("error") && error->at("error").is_object()) {
    const json::object& details = error->at("error").get_object();
    const bool exists = text(details, "code") == to_string(ErrorCode::kAlreadyExists);
    return Status(exists ? ErrorCode::kAlreadyExists : ErrorCode::kPrecondition, text(details, "message"));
  }
  return Status(ErrorCode::kPrecondition, fmt::format("HTTP {}: {}", reply.status, reply.body));
}

}  // namespace

Result<Common> learning_nodes(Common common) {
  FLUX_TRY(std::vector<env::Address> given, parse_endpoints(common.endpoints));
  common.known = std::make_shared<client::KnownNodes>(common.network, std::move(given), common.login);
  common.known->start();
  return common;
}

Result<std::vector<env::Address>> endpoints_of(const Common& common) {
  FLUX_TRY(std::vector<env::Address> given, parse_endpoints(common.endpoints));
  // A copy with other endpoints means those nodes alone.
  return common.known != nullptr && common.known->given() == given ? common.known->all() : given;
}

Result<std::string> ask(const Common& common, std::string_view method, std::string_view path, std::string_view body) {
  FLUX_TRY(std::vector<env::Address> endpoints, endpoints_of(common));
  // A node that is cut off, or that the cluster refuses, knows an old state and can change nothing. It answers 421 if
  // a leader is required, and is asked again after all others.
  const size_t given = endpoints.size();
  Status last(ErrorCode::kUnavailable, "no endpoint was given");
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const env::Address endpoint = endpoints[i];
    const bool requires_leader = given > 1 && i < given;
    Result<HttpReply> reply = http(*common.network, endpoint, method, path, body, common.timeout(), common.login,
                                   requires_leader ? "Flux-Require: leader\r\n" : "");
    if (!reply.ok()) {
      last = reply.status();
      // Another node would carry the change out a second time.
      if (method == "POST" && last.code() == ErrorCode::kOutcomeUnknown) {
        return last.with("it is not known whether the change was made; look before you repeat it");
      }
      continue;
    }
    if (reply->status != 421 || !requires_leader) return body_or_error(common, std::move(reply).value());
    endpoints.push_back(endpoint);
  }
  return last.with(fmt::format("no endpoint answers (--endpoints names the nodes' HTTP addresses{})",
                               common.tls.ca.empty() ? "; nodes with TLS need --tls-ca" : ""));
}

namespace {

// The addresses that the nodes have announced for one of their doors.
Result<std::vector<env::Address>> told_endpoints(const Common& common, std::string_view field) {
  FLUX_TRY(const json::object status, node_status(common));
  std::vector<env::Address> out;
  for (const json::value& each : list(status, "nodes")) {
    const std::string address = text(each.as_object(), field);
    if (address.empty()) continue;
    FLUX_TRY(env::Address parsed, env::Address::parse(address));
    out.push_back(std::move(parsed));
  }
  return out;
}

}  // namespace

Result<std::vector<env::Address>> resp_endpoints(const Common& common) {
  if (!common.resp.empty()) return parse_endpoints(common.resp);
  FLUX_TRY(std::vector<env::Address> out, told_endpoints(common, "resp_address"));
  if (!out.empty()) return out;
  return Status(ErrorCode::kUnavailable, "the nodes have not announced their RESP addresses yet; use --resp");
}

Result<std::vector<env::Address>> wire_endpoints(const Common& common) {
  FLUX_TRY(std::vector<env::Address> out, told_endpoints(common, "wire_address"));
  if (!out.empty()) return out;
  return Status(ErrorCode::kUnavailable,
                "no node has announced an address for the wire protocol; start nodes with --listen-wire");
}

void add_status_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App* status = app.add_subcommand("status", "Show every node with its role and progress");
  status->callback([&] { run = [&common] { return print_status(common); }; });

  struct Arguments {
    std::string node;
    uint64_t group = 1;
  };
  auto arguments = std::make_shared<Arguments>();
  CLI::App* transfer = app.add_subcommand("transfer-leader", "Transfer the leadership of a group");
  transfer->add_option("--to", arguments->node, "Id or name of the new leader; default: the most up-to-date follower");
  transfer->add_option("--group", arguments->group, "Number of the group")->capture_default_str();
  transfer->callback([&common, &run, arguments] {
    run = [&common, arguments]() -> Status {
      uint64_t target = 0;
      if (!arguments->node.empty()) {
        FLUX_TRY(const json::object answer, node_status(common));
        FLUX_TRY(target, node_id(answer, arguments->node));
      }
      const json::object body{{"group", arguments->group}, {"target", target}};
      FLUX_TRY(const std::string reply, ask(common, "POST", "/leader/transfer", json::serialize(body)));
      fmt::print("{}\n", common.format() == Format::kJson ? reply : "Leadership has moved.");
      return {};
    };
  });
}

}  // namespace flux::main::ctl
