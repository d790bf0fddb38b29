#include "tool/common.h"

#include <fmt/core.h>

namespace flux::tool {
namespace {

using client::HttpReply;
using client::parse_endpoints;

struct ErrorAnswer {
  std::string code;
  std::string message;
};
void describe(ErrorAnswer& error, admin::Fields& io) {
  io.field("code", error.code);
  io.field("message", error.message);
}

Result<std::string> body_or_error(const Common& common, HttpReply reply) {
  if (reply.status == 200) return std::move(reply.body);
  if (reply.status == 401) {
    return Status(ErrorCode::kUnauthenticated,
                  common.login.password.empty()
                      ? "the cluster wants a user and a password: --user and --password-file, or FLUXCTL_PASSWORD"
                      : "the user or the password is wrong, or the user is off");
  }
  std::optional<ErrorAnswer> error;
  if (admin::Fields::read_answer(reply.body, [&](admin::Fields& io) { io.field("error", error); }).ok() && error) {
    const bool exists = error->code == to_string(ErrorCode::kAlreadyExists);
    return Status(exists ? ErrorCode::kAlreadyExists : ErrorCode::kPrecondition, error->message);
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
    Result<HttpReply> reply = client::http(*common.network, endpoint, method, path, body, common.timeout(),
                                           common.login, requires_leader ? "Flux-Require: leader\r\n" : "");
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

Result<api::NodeStatus> node_status(const Common& common) {
  return get_view(common, "/status", api::NodeStatus{.cluster_version = kVersion0});
}

namespace {

// The addresses that the nodes have announced for one of their doors.
Result<std::vector<env::Address>> told_endpoints(const Common& common, std::string_view protocol) {
  FLUX_TRY(const api::NodeStatus status, node_status(common));
  std::vector<env::Address> out;
  for (const api::NodeRecord& node : status.nodes) {
    const std::string_view address = node.address(protocol);
    if (address.empty()) continue;
    FLUX_TRY(env::Address parsed, env::Address::parse(address));
    out.push_back(std::move(parsed));
  }
  return out;
}

}  // namespace

Result<std::vector<env::Address>> resp_endpoints(const Common& common) {
  if (!common.resp.empty()) return parse_endpoints(common.resp);
  FLUX_TRY(std::vector<env::Address> out, told_endpoints(common, api::protocol::kResp));
  if (!out.empty()) return out;
  return Status(ErrorCode::kUnavailable, "the nodes have not announced their RESP addresses yet; use --resp");
}

Result<std::vector<env::Address>> wire_endpoints(const Common& common) {
  FLUX_TRY(std::vector<env::Address> out, told_endpoints(common, api::protocol::kWire));
  if (!out.empty()) return out;
  return Status(ErrorCode::kUnavailable,
                "no node has announced an address for the wire protocol; start nodes with --listen-wire");
}

}  // namespace flux::tool
