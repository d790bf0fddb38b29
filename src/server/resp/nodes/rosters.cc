#include "server/resp/nodes/rosters.h"

#include <algorithm>
#include <vector>

#include "server/resp/operators/client_filter.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// The node answers an idle roster so often, which lets the gateway end it. It waits as long for the next request.
constexpr Micros kRosterPause = Millis(10'000);
constexpr Micros kRosterRetryPause = Millis(1'000);
// Less than the patience of the node that may have asked this one.
constexpr Micros kRosterPatience = Millis(300);
constexpr size_t kRosterQuestionsMax = 1'024;
constexpr size_t kRostersOfConnectionMax = 2'048;

void answer_once(ClientsDone& done, ClientReport report) {
  if (done != nullptr) std::exchange(done, nullptr)(std::move(report));
}

bool is_line_of(const std::string& user, uint64_t id, const std::string& line) {
  const auto is_printable = [](char c) { return static_cast<unsigned char>(c) >= ' '; };
  if (id < first_client_id_from(0)) return false;  // it would pass for a client of a node
  return line.empty() || (std::ranges::all_of(line, is_printable) && client_field(line, "user") == user &&
                          client_field(line, "id") == std::to_string(id));
}

}  // namespace

// --- In a gateway ----------------------------------------------------------------------------------------------------

void OwnRosters::open(const CallerPtr& caller) {
  if (caller == nullptr) return;
  const auto [entry, is_new] = rosters_.try_emplace(caller.get(), context_.loop, caller, ++last_number_);
  if (is_new) report(entry->second, {});
}

bool OwnRosters::can_relay(const Roster& roster) const {
  return roster.caller->account() != nullptr && context_.admin.cluster_version() >= kVersion3;
}

void OwnRosters::report(Roster& roster, const ClientReport& report) {
  const auto retry = [this, &roster] {
    roster.retry.start(kRosterRetryPause, [this, &roster] { answer(roster, std::nullopt); });
  };
  if (!can_relay(roster)) return retry();
  const std::string bytes = write_fields(report);
  roster.caller->services().relay->send({.subscriber = roster.number, .words = {kRelayedRoster, bytes}},
                                        lifetime_.guard([this, &roster, retry](const Result<std::string_view>& text) {
                                          if (!text.ok()) return retry();
                                          const Result<ClientCall> call = read_fields<ClientCall>(*text, "a call");
                                          answer(roster, call.ok() ? std::optional(*call) : std::nullopt);
                                        }));
}

void OwnRosters::answer(Roster& roster, const std::optional<ClientCall>& call) {
  ClientReport found;
  bool is_used = false;
  context_.door.visit_sessions_of(context_.loop, [&](Session& each) {
    if (each.principal().caller() != roster.caller) return;
    is_used = true;
    if (call) apply_call(*call, each, found);
  });
  if (is_used) return report(roster, found);
  if (can_relay(roster))
    roster.caller->services().relay->send({.subscriber = roster.number, .words = {kRelayedRoster}}, [](const auto&) {});
  rosters_.erase(roster.caller.get());
}

// --- In a node -------------------------------------------------------------------------------------------------------

void GatewayRosters::take(Id id, const std::string& user, ClientReport report, RelayDone done) {
  if (!rosters_.contains(id)) {
    const auto others = std::distance(rosters_.lower_bound({id.first, 0}), rosters_.lower_bound({id.first + 1, 0}));
    if (static_cast<size_t>(others) >= kRostersOfConnectionMax)
      return done(Status(ErrorCode::kOverloaded, "too many users of this gateway have connections"));
  }
  Roster& roster = rosters_.try_emplace(id, loop_).first->second;
  if (roster.request != nullptr) return done(invalid_argument("another request of this roster is open"));
  roster.request = std::move(done);
  std::shared_ptr<ClientsDone> asker;
  if (std::exchange(roster.is_asked, false)) {
    asker = roster.questions.front().done;
    roster.questions.pop_front();
  }
  go_on(id, roster);
  std::erase_if(report.lines, [&](const auto& each) { return !is_line_of(user, each.first, each.second); });
  if (asker != nullptr) answer_once(*asker, std::move(report));
}

void GatewayRosters::go_on(Id id, Roster& roster) {
  if (roster.request == nullptr) return;
  if (roster.questions.empty()) {
    return roster.timer.start(kRosterPause, [this, id, &roster] {
      std::exchange(roster.request, nullptr)(std::string_view());
      roster.timer.start(kRosterPause, [this, id] { end(id); });
    });
  }
  roster.is_asked = true;
  roster.timer.start(kRosterPause, [this, id] { end(id); });
  std::exchange(roster.request, nullptr)(std::string_view(*roster.questions.front().call));
}

void GatewayRosters::end(Id id) {
  const auto ended = rosters_.extract(id);
  if (ended.empty()) return;
  for (const Question& question : ended.mapped().questions) answer_once(*question.done, {});
  if (ended.mapped().request != nullptr) ended.mapped().request(Status(ErrorCode::kCancelled, "the roster has ended"));
}

void GatewayRosters::end_all_of(uint64_t connection) {
  for (auto next = rosters_.lower_bound({connection, 0}); next != rosters_.end() && next->first.first == connection;)
    end(next++->first);
}

void GatewayRosters::call(const ClientCall& call, ClientsDone done) {
  const auto bytes = std::make_shared<const std::string>(write_fields(call));
  ReportParts parts(std::move(done));
  std::vector<std::shared_ptr<ClientsDone>> awaited;
  for (auto& [id, roster] : rosters_) {
    if (roster.questions.size() >= kRosterQuestionsMax) continue;
    const bool is_late = !roster.questions.empty() && loop_.now() - roster.questions.front().began >= kRosterPatience;
    awaited.push_back(std::make_shared<ClientsDone>(is_late ? nullptr : parts.add()));
    roster.questions.push_back({.call = bytes, .done = awaited.back(), .began = loop_.now()});
    go_on(id, roster);
  }
  parts.end();
  if (awaited.empty()) return;
  loop_.call_after(kRosterPatience, [awaited = std::move(awaited)] {
    for (const auto& each : awaited) answer_once(*each, {});
  });
}

}  // namespace flux::server::resp
