#include "server/resp/nodes/one_server.h"

#include <memory>
#include <utility>

#include "base/log.h"
#include "server/index_calls.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

void call_sessions(DoorView& door, env::Loop& home, const ClientCall& call, ClientsDone done) {
  const auto report = std::make_shared<ClientReport>();
  door.visit_sessions(
      home, [call, report](Session& each) { apply_call(call, each, *report); },
      [report, done = std::move(done)]() mutable { done(std::move(*report)); });
}

// The node also reaches the connections of this gateway, but may not know the newest ones yet.
void call_through_node(Session& session, const ClientCall& call, ClientReport own,
                       absl::AnyInvocable<void(Result<ClientReport>)> done) {
  const std::string bytes = write_fields(call);
  relay_of(session)->send(
      {.subscriber = 0, .words = {kRelayedClientCall, bytes}},
      [own = std::move(own), done = std::move(done)](const Result<std::string_view>& answer) mutable {
        Result<ClientReport> others = answer.ok() ? read_fields<ClientReport>(*answer, "a report") : answer.status();
        if (!others.ok()) return done(others.status());
        own.lines.merge(others->lines);
        done(std::move(own));
      });
}

bool reaches_other_nodes(const SessionContext& context) {
  return context.proxy != nullptr ? context.admin.cluster_version() >= kVersion3 : context.one_server != nullptr;
}

}  // namespace

void OneServer::call_own_clients(const ClientCall& call, ClientsDone done) {
  ReportParts parts(std::move(done));
  call_sessions(door_, loop, call, parts.add());
  if (!call.has_news() || call.may_concern_gateways()) rosters.call(call, parts.add());
  parts.end();
}

void OneServer::confirm(DoorRequest kind, env::Task done) {
  if (kind == DoorRequest::kDelivery) return commit_order.await_delivery(std::move(done));
  kind == DoorRequest::kPrograms ? commit_order.await_programs(std::move(done)) : done();
}

void OneServer::call_all_clients(env::Loop& home, ClientCall call, ClientsDone done) {
  loop.post([this, &home, call = std::move(call), done = std::move(done)]() mutable {
    ReportParts parts([&home, done = std::move(done)](ClientReport report) mutable {
      home.post([done = std::move(done), report = std::move(report)]() mutable { done(std::move(report)); });
    });
    const std::string body = write_fields(call);
    for (const NodeId node : doors.nodes()) {
      if (call.has_news() && !call.may_concern(node)) continue;
      doors.ask(node, DoorRequest::kClients, body,
                [part = parts.add(), node, action = call.action](const Result<std::string>& answer) mutable {
                  if (!answer.ok() && action == ClientCall::Action::kClose)
                    log::warn("node {} has not confirmed CLIENT KILL: {} -> its clients may stay", node,
                              answer.status().message());
                  Result<ClientReport> report =
                      answer.ok() ? read_fields<ClientReport>(*answer, "a report") : answer.status();
                  part(report.ok() ? *std::move(report) : ClientReport());
                });
    }
    call_own_clients(call, parts.add());
    parts.end();
  });
}

void OneServer::read_cursor_at(NodeId node, std::string call, api::CallDone done) {
  loop.post([this, node, call = std::move(call), done = std::move(done)]() mutable {
    if (!std::ranges::contains(doors.nodes(), node))
      return done(Status(ErrorCode::kNotFound, std::string(kUnknownCursor)));
    doors.call_slowly(node, DoorRequest::kCursor, call, std::move(done));
  });
}

bool covers_cluster(Session& session) {
  const SessionContext& context = session.context();
  return !session.settings().covers_only_node && context.owners == nullptr && reaches_other_nodes(context);
}

void call_clients(Session& session, ClientCall call, absl::AnyInvocable<void(Result<ClientReport>)> done) {
  SessionContext& context = session.context();
  const bool is_local = !covers_cluster(session) || (call.has_news() && !session.has_version(kVersion4));
  if (is_local) return call_sessions(context.door, context.loop, call, std::move(done));
  if (context.proxy == nullptr)
    return context.one_server->call_all_clients(context.loop, std::move(call), std::move(done));
  call_sessions(context.door, context.loop, call,
                [self = SessionPtr(&session), call, done = std::move(done)](ClientReport own) mutable {
                  if (self->closed() || (!call.ids.empty() && own.lines.size() == call.ids.size()))
                    return done(std::move(own));
                  call_through_node(*self, call, std::move(own), std::move(done));
                });
}

void when_known_everywhere(Session& session, env::Task done) {
  SessionContext& context = session.context();
  if (!reaches_other_nodes(context)) return done();
  if (context.proxy == nullptr) return context.one_server->audiences.when_known(context.loop, std::move(done));
  relay_of(session)->send({.subscriber = 0, .words = {kRelayedAudience}},
                          [done = std::move(done)](const auto&) mutable { done(); });
}

}  // namespace flux::server::resp
