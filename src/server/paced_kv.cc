#include "server/paced_kv.h"

#include "api/command_scope.h"
#include "api/rate_refusal.h"
#include "api/read_codec.h"
#include "api/request_codec.h"

namespace flux::server {

Result<std::optional<MonoTime>> PacedKv::reserve(api::KeyspaceRef keyspace, uint64_t requests, uint64_t lane) {
  constexpr size_t kHeldBytesMax = 256_MiB;
  api::RateLimit* const limit = gate_.limit_of(keyspace.id);
  const Micros wait = limit != nullptr ? limit->reserve(requests, loop_.now(), kWaitMax) : Micros(0);
  const auto earlier = lanes_.find(lane);
  if (wait == Micros(0) && earlier == lanes_.end()) return std::optional<MonoTime>();
  if (wait > kWaitMax || held_bytes_ > kHeldBytesMax) return api::rate_refusal();
  const MonoTime due = loop_.now() + api::whole_beats(loop_.now(), wait);
  return std::optional(earlier != lanes_.end() ? std::max(due, earlier->second.last) : due);
}

void PacedKv::hold(MonoTime until, Held request) {
  constexpr size_t kBytesOfCall = 512;
  if (request.lane != 0) lanes_[request.lane].last = until, ++lanes_[request.lane].held;
  held_bytes_ += request.bytes += kBytesOfCall;
  if (!held_.contains(until)) loop_.call_after(until - loop_.now(), [this, until] { release(until); });
  held_.emplace(until, std::move(request));
}

void PacedKv::release(MonoTime until) {
  while (!held_.empty() && held_.begin()->first <= until) {
    Held request = std::move(held_.extract(held_.begin()).mapped());
    held_bytes_ -= request.bytes;
    if (request.lane != 0 && --lanes_[request.lane].held == 0) lanes_.erase(request.lane);
    request.send();
  }
}

void PacedKv::write(const api::WriteRequest& request, api::WriteDone done) {
  if (!gate_.is_watched() && lanes_.empty()) return next_.write(request, std::move(done));
  const auto requests = request.mixed_run ? request.commands : request.commands.first(!request.commands.empty());
  for (size_t i = 0; i < requests.size() && gate_.busy_keys().is_on(); ++i) {
    const api::CommandScope scope = api::scope_of(requests[i]);
    if (!scope.keys().empty()) gate_.busy_keys().note(request.keyspace.id, scope.keys().front().key, loop_.now());
  }
  const Result<std::optional<MonoTime>> due = reserve(request.keyspace, requests.size(), request.lane);
  if (due.ok() && !*due) return next_.write(request, std::move(done));
  std::string bytes;
  if (Status status = due.ok() ? api::append_request(bytes, request) : due.status(); !status.ok())
    return loop_.post([done = std::move(done), status = std::move(status)]() mutable { done({.status = status}); });
  const size_t size = bytes.size();
  auto send = [this, later = request, bytes = std::move(bytes), done = std::move(done)]() mutable {
    api::DecodedRequest decoded;
    if (Status status = api::decode_one_request(bytes, decoded); !status.ok())
      return done({.status = std::move(status)});
    later.commands = decoded.commands;
    next_.write(later, std::move(done));
  };
  hold(due->value_or(MonoTime()), {request.lane, size, std::move(send)});
}

void PacedKv::read(const api::ReadRequest& request, api::ReadDone done) {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  // The others wait for something, or are parts of a request.
  const bool counts = get != nullptr ? get->query.aspect != api::Aspect::kAwait
                                     : std::holds_alternative<api::ScanRequest>(request.what);
  if (!counts || !gate_.is_watched()) return next_.read(request, std::move(done));
  if (get != nullptr && !get->keys.empty() && gate_.busy_keys().is_on())
    gate_.busy_keys().note(request.keyspace.id, get->keys.front(), loop_.now());
  const Result<std::optional<MonoTime>> due =
      reserve(request.keyspace, get != nullptr && !get->run.empty() ? get->run.size() : 1, 0);
  if (!due.ok())
    return loop_.post([done = std::move(done), status = due.status()]() mutable { done({.status = status}); });
  if (!*due) return next_.read(request, std::move(done));
  size_t bytes = get != nullptr ? get->query.arguments.size() : 0;
  for (size_t i = 0; get != nullptr && i < get->keys.size(); ++i) bytes += get->keys[i].size();
  auto send = [this, owned = api::OwnedRead(request), level = request.cross_group, deadline = request.deadline,
               done = std::move(done)]() mutable {
    std::vector<std::string_view> keys;
    api::ReadRequest later = owned.view(keys);
    later.cross_group = level, later.deadline = deadline;
    next_.read(later, std::move(done));
  };
  hold(due->value_or(MonoTime()), {0, bytes, std::move(send)});
}

}  // namespace flux::server
