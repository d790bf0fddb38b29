#include "node/control/group_actions.h"

#include <string>
#include <utility>

#include "base/log.h"

namespace flux::node {
namespace {

// Pause after the controller has refused a report.
constexpr Micros kPauseAfterRefusedReport = Millis(200);

}  // namespace

void GroupActions::propose(const kv::ShardCommand& command, Proposed done) {
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  replica_.write({.commands = commands},
                 lifetime_.guard([done = std::move(done)](const api::WriteReply& reply) mutable {
                   if (!reply.status.ok()) return done(reply.status, false);
                   const api::CommandResult& result = reply.results.at(0);
                   if (result.code != ErrorCode::kOk) return done(Status(result.code, result.value), false);
                   done({}, result.applied);
                 }));
}

bool GroupActions::has_caught_up() {
  const Term term = replica_.core().term();
  if (caught_up_in_ == term) return true;
  if (std::exchange(is_catching_up_, true)) return false;
  host_.catch_up(lifetime_.guard([this, term](const Status& status) {
    is_catching_up_ = false;
    if (!status.ok()) return;
    caught_up_in_ = term;
    on_caught_up_();
  }));
  return false;
}

bool GroupActions::waits_for_entry() {
  if (!replica_.has_paused_entry()) return false;
  if (!std::exchange(waits_for_entry_, true))
    replica_.between_entries(lifetime_.guard([this] { waits_for_entry_ = false, on_caught_up_(); }));
  return true;
}

bool GroupActions::report(ctrl::CommandBody body) {
  const size_t kind = body.index();
  if (!may_report() || !reporting_.insert(kind).second) return false;
  const ctrl::Command command{.expected = {}, .body = std::move(body)};
  host_.submit(command, lifetime_.guard([this, kind, name = ctrl::name_of(command)](const ctrl::Outcome& outcome) {
    reporting_.erase(kind);
    if (outcome.status.ok()) return;
    log::debug("group {}: {}: {}", replica_.id(), name, outcome.status.to_string());
    refused_until_ = host_.loop().now() + kPauseAfterRefusedReport;
  }));
  return true;
}

}  // namespace flux::node
