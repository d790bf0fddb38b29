#include "client/session_writer.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "api/limits.h"
#include "base/probe.h"

namespace flux::client {
namespace {

// A session that was idle for longer than this may expire before its next request arrives.
constexpr Micros kSessionAgeMax = Micros(api::kSessionIdleMax) / 2;
// A write gives up after it has found this many sessions expired.
constexpr size_t kSessionsLostMax = 5;

// Whether the request may be made in a session: it has keys, and all of them always stay in the same shard.
bool fits_session(const api::WriteRequest& request) {
  const bool has_keys = std::all_of(request.commands.begin(), request.commands.end(), [](const api::Command& command) {
    return !std::holds_alternative<api::OpenSession>(command) &&
           api::scope_of(command).kind == api::CommandScope::Kind::kKeys;
  });
  api::WriteRequest in_session = request;
  in_session.session = {.client = 1, .sequence = 1};
  return has_keys && !request.commands.empty() && check_session(in_session).ok();
}

}  // namespace

void SessionWriter::write(const api::WriteRequest& request, api::WriteDone done) {
  std::string bytes;
  if (request.session.client != 0 || !fits_session(request) || !api::append_request(bytes, request).ok()) {
    return client_.write(request, std::move(done));
  }
  begin(std::make_unique<Job>(Job{.bytes = std::move(bytes),
                                  .done = std::move(done),
                                  .deadline = client_.new_deadline(),
                                  .group = kNoGroup,
                                  .durability = request.durability}));
}

const api::DecodedRequest& SessionWriter::decode(const Job& job) {
  FLUX_CHECK(api::decode_one_request(job.bytes, decoded_).ok());
  return decoded_;
}

void SessionWriter::begin(std::unique_ptr<Job> job) {
  job->group = client_.group_of(decode(*job).view());
  std::vector<Session>& idle = idle_[job->group];
  // Take the session that was used last. If it is too old, so are all others.
  if (idle.empty() || loop_.now() - idle.back().used >= kSessionAgeMax) {
    idle.clear();
    return open_session(std::move(job));
  }
  const Session session = idle.back();
  idle.pop_back();
  run(std::move(job), session);
}

void SessionWriter::open_session(std::unique_ptr<Job> job) {
  Session session;
  while (session.client == 0) session.client = rng_.next();
  const api::DecodedRequest& request = decode(*job);
  const api::CommandScope scope = api::scope_of(request.commands.front());
  const api::Command open = api::OpenSession{.client = session.client, .opened = {}, .key = scope.keys().front().key};
  const MonoTime deadline = job->deadline;
  client_.write({.commands = std::span(&open, 1), .keyspace = request.keyspace}, deadline,
                [this, alive = alive_, job = std::move(job), session](const api::WriteReply& reply) mutable {
                  if (!*alive) return;
                  if (reply.status.ok()) return run(std::move(job), session);
                  const ErrorCode code = reply.status.code();
                  // A session that nobody uses does no harm: open another one.
                  if (is_indeterminate(code) && loop_.now() < job->deadline) return open_session(std::move(job));
                  // Even if the outcome is unknown, the error is definite for the caller: its write has not been sent.
                  job->done({.status = Status(is_indeterminate(code) ? ErrorCode::kUnavailable : code,
                                              "a session could not be opened: " + reply.status.message())});
                });
}

void SessionWriter::run(std::unique_ptr<Job> job, Session session) {
  api::WriteRequest request = decode(*job).view();
  request.session = {.client = session.client, .sequence = session.next++};
  request.durability = job->durability;
  const MonoTime deadline = job->deadline;
  client_.write(request, deadline,
                [this, alive = alive_, job = std::move(job), session](api::WriteReply reply) mutable {
                  if (!*alive) return;
                  if (reply.status.code() == ErrorCode::kSessionExpired && ++job->sessions_lost < kSessionsLostMax) {
                    // The write has not run. The group may have forgotten the session, or the keys are in another group
                    // now.
                    FLUX_PROBE("a client opens another session for a write");
                    return open_session(std::move(job));
                  }
                  session.used = loop_.now();
                  if (reply.status.code() != ErrorCode::kSessionExpired) idle_[job->group].push_back(session);
                  job->done(std::move(reply));
                });
}

}  // namespace flux::client
