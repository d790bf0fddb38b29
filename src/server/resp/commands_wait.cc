// WAIT and WAITAOF: how many replicas besides the leaders have the earlier writes of a connection on their disks.
#include <algorithm>

#include "api/copies.h"
#include "base/text.h"
#include "server/resp/scripts/running_script.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr Millis kWaitTimeMax = std::chrono::hours(24 * 365);
// A client that has closed its side may still read, as `nc` does.
constexpr Millis kWaitAfterHangup{1'000};
constexpr Millis kCatalogCopiesWait{5'000};
constexpr api::Position kWholeCatalog{.group = kControlGroup, .index = Index(1), .version = {}};

struct CopiesWait {
  bool is_for_aof = false;
  uint32_t copies = 0;
  std::optional<Millis> time;  // nullopt: as long as the client stays
};

// Answers with an error unless the arguments are numbers, of which the last two are the replicas and a timeout.
std::optional<CopiesWait> parse_wait(Call& call, Arguments arguments) {
  const std::optional<int64_t> timeout = parse_integer(arguments.back());
  std::string_view error = !timeout       ? "ERR timeout is not an integer or out of range"
                           : *timeout < 0 ? "ERR timeout is negative"
                                          : "";
  int64_t copies = 0;
  for (const std::string_view word : arguments.subspan(1, arguments.size() - 2)) {
    const std::optional<int64_t> count = parse_integer(word);
    if (!count) error = kNotInteger;
    copies = count.value_or(0);
  }
  if (!error.empty() || !timeout) return call.reply_error(error), std::nullopt;
  CopiesWait wait{.is_for_aof = arguments.size() == 4,
                  .copies = static_cast<uint32_t>(std::clamp<int64_t>(copies, 0, UINT32_MAX)),
                  .time = {}};
  if (*timeout != 0) wait.time = std::min(Millis(*timeout), kWaitTimeMax);
  return wait;
}

// A cluster of version 1 cannot count. Every write that it has answered is on a quorum.
uint64_t followers_in_quorum(const api::NodeStatus& status) {
  const auto group =
      std::ranges::find_if(status.groups, [](const api::GroupStatus& each) { return each.id != kControlGroup; });
  return group != status.groups.end() ? group->voters.size() / 2 : 0;
}

void write_copies(Reply& reply, const CopiesWait& wait, uint64_t copies, bool are_synced) {
  if (!wait.is_for_aof) return reply.integer(static_cast<int64_t>(copies));
  reply.array(2);
  reply.integer(are_synced ? 1 : 0);  // the local disk is that of the leader
  reply.integer(are_synced ? static_cast<int64_t>(copies) : 0);
}

// A script cannot wait. Its client gets the reply only after the commit, which is on a quorum.
void wait_in_script(Call& call, Arguments arguments) {
  const std::optional<CopiesWait> wait = parse_wait(call, arguments);
  const api::CommitCopies copies = script_of(call).store().commit_copies();
  if (wait) write_copies(script_of(call).reply(), *wait, copies.followers, copies.are_synced);
}

void answer_wait(PendingReply pending, const CopiesWait& wait, const api::CopiesFound& found) {
  // Behind a gateway, a node of version 1 takes the question for malformed.
  if (found.status.code() == ErrorCode::kUnsupported || found.status.code() == ErrorCode::kInvalidArgument) {
    api::AdminService& admin = pending->context().admin;
    return admin.status([pending = std::move(pending), wait](const api::NodeStatus& status) mutable {
      answer_wait(std::move(pending), wait,
                  {.status = {}, .copies = followers_in_quorum(status), .are_synced = status.fsync == "always"});
    });
  }
  const bool is_lost = found.status.code() == ErrorCode::kLost;
  if (is_lost) pending->history().written.forget_lost();  // the client is told once
  pending->watch_for_hangup(false);
  pending.finish([&](Reply& reply) {
    is_lost ? reply.error(found.status) : write_copies(reply, wait, found.copies, found.are_synced);
  });
}

void await(PendingReply pending, const CopiesWait& wait) {
  const SessionPtr session(&*pending);
  SessionContext& context = session->context();
  const std::span<const api::Position> written = session->history().written.all();
  api::CopiesWanted wanted{.positions = {written.begin(), written.end()},
                           .copies = wait.copies,
                           .deadline = wait.time ? context.loop.now() + *wait.time : MonoTime::infinite()};
  if (session->history().has_written_catalog) wanted.positions.push_back(kWholeCatalog);
  if (wanted.positions.empty()) {
    const std::vector<GroupId> groups = context.admin.groups_of(session->keyspace());
    if (groups.empty()) return answer_wait(std::move(pending), wait, {.status = {ErrorCode::kUnsupported, "no group"}});
    wanted.positions.push_back({.group = groups.front(), .index = {}, .version = {}});
  }
  session->watch_for_hangup(true);
  const auto now = [session, until = MonoTime::infinite()]() mutable {
    if (session->closed()) return MonoTime::infinite();
    const MonoTime time = session->context().loop.now();
    if (session->is_closing() || session->has_input_ended()) until = std::min(until, time + kWaitAfterHangup);
    return time < until ? time : MonoTime::infinite();
  };
  api::await_copies(session->kv(), wanted, now,
                    [pending = std::move(pending), wait](const api::CopiesFound& found) mutable {
                      if (found.has_count || pending->history().written.all().empty())
                        return answer_wait(std::move(pending), wait, found);
                      pending->history().written = {};
                      await(std::move(pending), wait);
                    });
}

}  // namespace

void after_catalog_write(Session& session, const Status& status, absl::AnyInvocable<void(const Status&)> done) {
  session.history().has_written_catalog = session.history().has_written_catalog || status.ok();
  if (!status.ok() || session.settings().durability == ReplicationMode::kAsync || session.closed()) return done(status);
  api::await_copies(
      session.kv(),
      {.positions = {kWholeCatalog},
       .durability = session.settings().durability,
       .deadline = session.context().loop.now() + kCatalogCopiesWait},
      [self = SessionPtr(&session)] { return self->closed() ? MonoTime::infinite() : self->context().loop.now(); },
      [done = std::move(done)](const api::CopiesFound& found) mutable {
        done(found.are_enough ? Status()
                              : Status(ErrorCode::kOutcomeUnknown,
                                       "the change is committed, but the standbys did not confirm it in time"));
      });
}

static void cmd_wait(Session& session, Arguments arguments) {
  std::optional<CopiesWait> wait = parse_wait(session, arguments);
  if (!wait) return;
  if (session.is_in_exec()) wait->time = Millis(0);  // as in Redis
  session.in_turn(Wait::kCopies, [wait = *wait](PendingReply pending) { await(std::move(pending), wait); });
}

void add_wait_commands(Rows& rows) {
  constexpr Rules kRules = kOfConnection.with(Effect::kWrite).with(InPause::kWaitsAsWrite).with(InScript::kRuns);
  rows.group = "generic";
  add_command<cmd_wait>(rows, "wait", "replicas timeout", 3, kNoKeys, kRules,
                        "Returns how many replicas have the earlier writes.", {.run_in_script = wait_in_script});
  add_command<cmd_wait>(rows, "waitaof", "local replicas timeout", 4, kNoKeys, kRules,
                        "Returns how many disks have the earlier writes.", {.run_in_script = wait_in_script});
}

}  // namespace flux::server::resp
