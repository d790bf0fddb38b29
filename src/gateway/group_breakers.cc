#include "gateway/group_breakers.h"

#include <memory>
#include <utility>

#include "api/command_scope.h"
#include "api/errors.h"
#include "base/log.h"
#include "client/split.h"

namespace flux::gateway {

using client::CircuitBreaker;

template <typename Reply>
absl::AnyInvocable<void(Reply)> GroupBreakers::admit(GroupId group, absl::AnyInvocable<void(Reply)> done,
                                                     env::Task when_slow) {
  if (group == kNoGroup) return done;
  const auto [breaker, is_new] = breakers_.try_emplace(group);
  if (is_new) stats_.set_breaker(group, false);
  const CircuitBreaker::Admission admission = breaker->second.admit(loop_.now());
  if (admission == CircuitBreaker::Admission::kRefused) {
    loop_.post([group, done = std::move(done)]() mutable {
      done({.status = Status(ErrorCode::kUnavailable,
                             fmt::format("group {} fails, so its circuit breaker is open; try again later", group))});
    });
    return nullptr;
  }
  struct Watch {
    env::TimerId timer;
    bool has_failed = false;
  };
  auto watch = std::make_unique<Watch>();
  const auto judge = [this, group, admission, began = loop_.now(), &watch = *watch] {
    watch.has_failed = health_[group].answered <= began;
    if (watch.has_failed) record(group, admission, true);
  };
  constexpr Micros kHalf = CircuitBreaker::kPatience / 2;
  watch->timer =
      loop_.call_after(kHalf, [this, judge, kHalf, &watch = *watch, when_slow = std::move(when_slow)]() mutable {
        watch.timer = loop_.call_after(kHalf, judge);
        if (when_slow) when_slow();
      });
  return [this, group, admission, watch = std::move(watch), done = std::move(done)](Reply reply) mutable {
    loop_.cancel(watch->timer);
    if (reply.status.ok()) health_[group].answered = loop_.now();
    const bool is_outage = api::is_outage(reply.status.code()) && !api::is_reply_not_kept(reply.status);
    if (!watch->has_failed) record(group, admission, is_outage);
    done(std::forward<Reply>(reply));
  };
}

env::Task GroupBreakers::probing(const Probe& send_probe, GroupId group, api::KeyspaceRef keyspace,
                                 std::string_view key) {
  return [this, &send_probe, group, keyspace, kept = std::string(key)] {
    Health& health = health_[group];
    if (loop_.now() - std::max(health.answered, health.probed) < CircuitBreaker::kPatience / 4) return;
    health.probed = loop_.now();
    const std::string_view probed = kept;
    send_probe({.what = api::GetRequest{.keys = {&probed, 1}, .values = false},
                .keyspace = keyspace,
                .consistency = api::Consistency::kLinearizable},
               [this, &health](const api::ReadReply& reply) {
                 if (reply.status.ok()) health.answered = loop_.now();
               });
  };
}

void GroupBreakers::record(GroupId group, CircuitBreaker::Admission admission, bool failed) {
  CircuitBreaker& breaker = breakers_.at(group);
  const bool was_open = breaker.is_open();
  breaker.record(loop_.now(), admission, failed);
  if (breaker.is_open() == was_open) return;
  stats_.set_breaker(group, !was_open);
  was_open
      ? log::info("group {} answers again -> its circuit breaker is closed", group)
      : log::warn("half of the requests for group {} fail -> its circuit breaker is open; see 'fluxctl status'", group);
}

void GroupBreakers::write(api::KvService& next, const Probe& send_probe, const api::WriteRequest& request,
                          api::WriteDone done) {
  const GroupId group = routes_.empty() ? kNoGroup : client::single_group(routes_, request);
  env::Task when_slow;
  if (group != kNoGroup) {
    const api::CommandScope scope = api::scope_of(request.commands.front());
    if (!scope.keys().empty()) when_slow = probing(send_probe, group, request.keyspace, scope.keys().front().key);
  }
  done = admit(group, std::move(done), std::move(when_slow));
  if (done) next.write(request, std::move(done));
}

void GroupBreakers::read(api::KvService& next, const Probe& send_probe, const api::ReadRequest& request,
                         api::ReadDone done) {
  using enum api::Consistency;
  const auto* get = std::get_if<api::GetRequest>(&request.what);
  const bool needs_quorum =
      request.consistency == kDefault || request.consistency == kLinearizable || request.consistency == kLease;
  if (get != nullptr && get->query.aspect != api::Aspect::kAwait && needs_quorum && !routes_.empty()) {
    const GroupId group = client::single_group(routes_, request.keyspace, *get);
    env::Task when_slow;
    if (!get->keys.empty()) when_slow = probing(send_probe, group, request.keyspace, get->keys.front());
    done = admit(group, std::move(done), std::move(when_slow));
  }
  if (done) next.read(request, std::move(done));
}

}  // namespace flux::gateway
