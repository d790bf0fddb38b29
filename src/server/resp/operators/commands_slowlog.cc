// SLOWLOG and LATENCY: the newest slow requests of this node, from all of its doors.
#include <fmt/core.h>

#include "api/request_log.h"
#include "base/text.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

std::vector<api::SlowRequest> slow_requests(Session& session, size_t count_max = SIZE_MAX) {
  const api::RequestLog* const log = session.context().requests;
  return log != nullptr ? log->slow(count_max) : std::vector<api::SlowRequest>();
}

// The arguments of an entry are the command and its first key. fluxctl slow shows more.
void reply_entries(Session& session, const std::vector<api::SlowRequest>& slow) {
  session.reply([&](Reply& reply) {
    reply.array(slow.size());
    for (const api::SlowRequest& each : slow) {
      reply.array(6);
      reply.integer(static_cast<int64_t>(each.id));
      reply.integer(static_cast<int64_t>(each.at.value() / 1000));
      reply.integer(each.took.count());
      reply.array(each.key.empty() ? 1 : 2);
      reply.bulk(each.command);
      if (!each.key.empty()) reply.bulk(each.key);
      reply.bulk(each.client);
      reply.bulk("");
    }
  });
}

void slowlog_get(Session& session, Arguments options) {
  constexpr int64_t kShownDefault = 10;
  const std::optional<int64_t> count = options.empty() ? kShownDefault : parse_integer(options[0]);
  if (!count || *count < -1) return session.reply_error("ERR count should be greater than or equal to -1");
  reply_entries(session, slow_requests(session, *count == -1 ? SIZE_MAX : static_cast<size_t>(*count)));
}

void slowlog_len(Session& session, Arguments) {
  const api::RequestLog* const log = session.context().requests;
  session.reply([&](Reply& reply) { reply.integer(log == nullptr ? 0 : static_cast<int64_t>(log->slow_count())); });
}

void slowlog_reset(Session& session, Arguments) {
  if (api::RequestLog* const log = session.context().requests) log->forget_slow();
  reply_ok(session);
}

// COMMANDLOG has the slow log, and two logs of large requests and replies, which stay empty here.
template <SessionHandler of_slow_log>
void by_log_type(Session& session, Arguments words) {
  const std::string type = lower(shown(words.back()));
  if (type == "slow") return of_slow_log(session, words.first(words.size() - 1));
  if (type != "large-request" && type != "large-reply")
    return session.reply_error("ERR type should be one of the following: slow, large-request, large-reply");
  const std::string_view name = session.command().name;
  session.reply([&](Reply& reply) {
    name.ends_with("get") ? reply.array(0) : name.ends_with("len") ? reply.integer(0) : reply.ok();
  });
}

constexpr std::string_view kLatencyEvent = "command";

struct Spikes {
  std::map<int64_t, int64_t> millis_by_second;  // of the slowest request
  int64_t millis_max = 0;
  uint64_t next_id = 0;
};

Spikes latency_spikes(Session& session) {
  Spikes spikes;
  for (const api::SlowRequest& each : slow_requests(session)) {
    if (each.id < session.context().controls.first_latency_id) break;
    int64_t& millis = spikes.millis_by_second[static_cast<int64_t>(each.at.value() / 1000)];
    millis = std::max(millis, each.took.count() / 1000);
    spikes.millis_max = std::max(spikes.millis_max, millis);
    spikes.next_id = std::max(spikes.next_id, each.id + 1);
  }
  return spikes;
}

void latency_latest(Session& session, Arguments) {
  const Spikes spikes = latency_spikes(session);
  session.reply([&](Reply& reply) {
    if (spikes.millis_by_second.empty()) return reply.array(0);
    reply.array(1);
    reply.array(4);
    reply.bulk(kLatencyEvent);
    reply.integer(spikes.millis_by_second.rbegin()->first);
    reply.integer(spikes.millis_by_second.rbegin()->second);
    reply.integer(spikes.millis_max);
  });
}

void latency_history(Session& session, Arguments events) {
  const Spikes spikes = events[0] == kLatencyEvent ? latency_spikes(session) : Spikes();
  session.reply([&](Reply& reply) {
    reply.array(spikes.millis_by_second.size());
    for (const auto& [second, millis] : spikes.millis_by_second) {
      reply.array(2);
      reply.integer(second);
      reply.integer(millis);
    }
  });
}

void latency_reset(Session& session, Arguments events) {
  const bool is_named = events.empty() || std::ranges::count(events, kLatencyEvent) != 0;
  const uint64_t next_id = is_named ? latency_spikes(session).next_id : 0;
  if (next_id != 0) session.context().controls.first_latency_id = next_id;
  session.reply([&](Reply& reply) { reply.integer(next_id != 0 ? 1 : 0); });
}

void latency_doctor(Session& session, Arguments) {
  const Spikes spikes = latency_spikes(session);
  session.reply([&](Reply& reply) {
    if (spikes.millis_by_second.empty()) return reply.verbatim("This node has recorded no slow request.\n");
    reply.verbatim(
        fmt::format("The slowest request took {} ms. `fluxctl slow` shows where it waited.\n", spikes.millis_max));
  });
}

}  // namespace

void add_slowlog_commands(Rows& rows) {
  constexpr Rules kOfLog = kOfConnection.with(InScript::kUnsupported);
  rows.group = "server";
  rows.add_container("slowlog", kNoKeys, kOfLog, "Shows the newest slow requests of this node.");
  add_subcommand<slowlog_get>(rows, "slowlog|get", "[count]", 0, 1, kOfLog,
                              "Returns the newest slow requests: 10 by default, all for -1.");
  add_subcommand<slowlog_len>(rows, "slowlog|len", "", 0, 0, kOfLog, "Returns the number of slow requests in the log.");
  add_subcommand<slowlog_reset>(rows, "slowlog|reset", "", 0, 0, kOfLog, "Empties the log.");
  rows.add_container("commandlog", kNoKeys, kOfLog, "Valkey's name for SLOWLOG. Only the type SLOW has entries.");
  add_subcommand<by_log_type<slowlog_get>>(rows, "commandlog|get", "count type", 2, 2, kOfLog,
                                           "Returns the newest entries.");
  add_subcommand<by_log_type<slowlog_len>>(rows, "commandlog|len", "type", 1, 1, kOfLog, "Counts the entries.");
  add_subcommand<by_log_type<slowlog_reset>>(rows, "commandlog|reset", "type", 1, 1, kOfLog, "Empties a log.");
  rows.add_container("latency", kNoKeys, kOfConnection, "Shows when requests were slow on this node.");
  add_subcommand<latency_doctor>(rows, "latency|doctor", "", 0, 0, kOfConnection, "Returns a summary in words.");
  add_subcommand<latency_history>(rows, "latency|history", "event", 1, 1, kOfConnection,
                                  "Returns the slowest request of each second. The event is 'command'.");
  add_subcommand<latency_latest>(rows, "latency|latest", "", 0, 0, kOfConnection,
                                 "Returns the newest and the highest latency.");
  add_subcommand<latency_reset>(rows, "latency|reset", "[event ...]", 0, kMany, kOfConnection,
                                "Forgets the latencies so far.");
}

}  // namespace flux::server::resp
