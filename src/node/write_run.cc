#include "node/write_run.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "base/probe.h"

namespace flux::node {

bool WriteRun::takes(const api::WriteRequest& request) {
  return request.may_join_run && request.lane != 0 && request.commands.size() == 1 &&
         api::fits_run(request.commands.front()) && !request.all_or_nothing && request.session.client == 0 &&
         !request.branches.any() && !request.trace && request.deadline == MonoTime::infinite();
}

WriteRun::WriteRun(GroupId group, const api::WriteRequest& first)
    : group_(group),
      lane_(first.lane),
      keyspace_(first.keyspace),
      erases_only_(api::erases_only(first.commands)),
      encoder_(first.keyspace) {}

bool WriteRun::add(const api::WriteRequest& request, api::WriteDone& done) {
  const bool is_alike =
      request.lane == lane_ && request.keyspace == keyspace_ && api::erases_only(request.commands) == erases_only_;
  if (!is_alike || !encoder_.add(request.commands.front())) return false;
  dones_.push_back(std::move(done));
  return true;
}

std::string WriteRun::finish() { return request_ = std::move(encoder_).finish(); }

std::vector<WaitingWrite> WriteRun::take_refused(const api::WriteReply& reply) {
  const ErrorCode code = reply.status.code();
  const bool is_refused_whole = size() > 1 && (code == ErrorCode::kWrongShard || code == ErrorCode::kPrecondition);
  const auto has_moved = [](const api::CommandResult& result) { return result.code == ErrorCode::kWrongShard; };
  std::vector<WaitingWrite> refused;
  if (!is_refused_whole && std::ranges::none_of(reply.results, has_moved)) return refused;
  FLUX_PROBE("writes of a run are sent again, each by itself");
  api::DecodedRequest run;
  Status status = api::decode_one_request(request_, run);
  for (size_t i = 0; i < size() && status.ok(); ++i) {
    if (!is_refused_whole && (i >= reply.results.size() || !has_moved(reply.results[i]))) continue;
    WaitingWrite& write = refused.emplace_back();
    write.waiter.done = std::exchange(dones_[i], nullptr);
    write.waiter.order.place = i;
    status = api::append_request(write.request, {.commands = {&run.commands[i], 1}, .keyspace = keyspace_});
  }
  FLUX_CHECK(status.ok(), "{}", status.to_string());
  return refused;
}

size_t WriteRun::last_left() const {
  size_t last = size() - 1;
  while (!dones_[last]) --last;
  return last;
}

WrittenKeys WriteRun::keys_left() const {
  api::DecodedRequest run;
  const Status status = api::decode_one_request(request_, run);
  FLUX_CHECK(status.ok(), "{}", status.to_string());
  std::vector<api::Command> left;
  for (size_t i = 0; i < size(); ++i) {
    if (dones_[i]) left.push_back(run.commands[i]);
  }
  return {keyspace_, left};
}

void WriteRun::answer(api::WriteReply reply) {
  if (reply.status.ok() && reply.results.size() != size()) {
    reply.status = {ErrorCode::kOutcomeUnknown, "the answer of the group lacks the result of the write"};
  }
  const auto reply_to = [&](size_t i) {
    api::WriteReply own{.status = reply.status, .position = reply.position, .stages = reply.stages};
    if (!reply.parts.empty()) own.parts = reply.parts;
    if (reply.status.ok()) {
      api::CommandResult& result = reply.results[i];
      own.position.version = reply.position.version - (size() - 1 - i);
      const bool is_refused = result.code == ErrorCode::kUnavailable || result.code == ErrorCode::kWrongShard;
      is_refused ? void(own.status = Status(result.code, result.value)) : own.results.push_back(std::move(result));
    }
    return own;
  };
  for (size_t i = 0; i < size(); ++i) {
    if (dones_[i]) dones_[i](reply_to(i));
  }
}

}  // namespace flux::node
