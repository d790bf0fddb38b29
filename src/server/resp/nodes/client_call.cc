#include "server/resp/nodes/client_call.h"

#include <algorithm>
#include <utility>

#include "server/resp/session.h"

namespace flux::server::resp {

void apply_call(const ClientCall& call, Session& session, ClientReport& report) {
  using enum ClientCall::Action;
  const uint64_t id = session.info().id;
  const bool is_for_all = call.action == kDescribe && call.ids.empty();
  if (!is_for_all && !std::ranges::binary_search(call.ids, id)) return;
  env::Loop& loop = session.context().loop;
  if (call.action == kDescribe) return void(report.lines[id] = client_line(session.describe(), loop.now()));
  if (call.action == kClose) return report.lines.try_emplace(id), session.close_soon();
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
