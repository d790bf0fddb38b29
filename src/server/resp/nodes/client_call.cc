#include "server/resp/nodes/client_call.h"

#include <algorithm>
#include <utility>

#include "server/resp/session.h"

namespace flux::server::resp {

bool ClientCall::may_concern(NodeId node) const {
  const auto first = std::ranges::lower_bound(ids, first_client_id_at(node));
  return may_concern_gateways() || (first != ids.end() && *first < first_client_id_at(NodeId(node.value() + 1)));
}

void apply_call(const ClientCall& call, Session& session, ClientReport& report) {
  using enum ClientCall::Action;
  const uint64_t id = session.info().id;
  const bool is_for_all = call.action == kDescribe && call.ids.empty();
  if (!is_for_all && !std::ranges::binary_search(call.ids, id)) return;
  env::Loop& loop = session.context().loop;
  if (call.action == kDescribe) return void(report.lines[id] = client_line(session.describe(), loop.now()));
  if (call.action == kClose) return report.lines.try_emplace(id), session.close_soon();
  if (call.action == kInvalidate) {
    const bool is_at_node = id < first_client_id_from(0);
    std::string birth = is_at_node ? std::to_string((session.info().connected - MonoTime()).count()) : "";
    if (!call.news.target_birth.empty() && call.news.target_birth != birth) return;
    report.lines.try_emplace(id, std::move(birth));
    return session.tracking_link().hear(call.news);
  }
  if (call.action == kCatchUp) {
    if (session.tracking_link().catch_up_for(call.news)) report.lines.try_emplace(id);
    return;
  }
  if (!session.blocking().is_blocked()) return;
  report.lines.try_emplace(id);
  Status why = call.action == kUnblock ? Status()
                                       : Status(ErrorCode::kCancelled, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
  loop.post([self = SessionPtr(&session), why = std::move(why)] {
    if (self->blocking().is_blocked()) self->blocking().unblock(why);
  });
}

ClientsDone ReportParts::add() {
  ++whole_->open;
  return [whole = whole_](ClientReport part) {
    whole->report.lines.merge(part.lines);
    finish_one(*whole);
  };
}

void ReportParts::finish_one(Whole& whole) {
  if (--whole.open == 0) std::exchange(whole.done, nullptr)(std::move(whole.report));
}

}  // namespace flux::server::resp
