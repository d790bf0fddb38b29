#include "gateway/group_breakers.h"

#include <memory>
#include <utility>

#include "api/errors.h"
#include "base/log.h"
#include "client/split.h"

namespace flux::gateway {

using client::CircuitBreaker;

template <typename Reply>
absl::AnyInvocable<void(Reply)> GroupBreakers::admit(GroupId group, absl::AnyInvocable<void(Reply)> done) {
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
  auto is_late = std::make_unique<bool>(false);
  const env::TimerId timer = loop_.call_after(CircuitBreaker::kPatience, [this, group, admission, &is_late = *is_late] {
    is_late = true;
    record(group, admission, true);
  });
  return [this, group, admission, timer, is_late = std::move(is_late), done = std::move(done)](Reply reply) mutable {
    loop_.cancel(timer);
    if (!*is_late) record(group, admission, api::is_outage(reply.status.code()));
    done(std::forward<Reply>(reply));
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

void GroupBreakers::write(api::KvService& next, const api::WriteRequest& request, api::WriteDone done) {
  done = admit(routes_.empty() ? kNoGroup : client::single_group(routes_, request), std::move(done));
  if (done) next.write(request, std::move(done));
}

void GroupBreakers::read(api::KvService& next, const api::ReadRequest& request, api::ReadDone done) {
  using enum api::Consistency;
  const auto* get = std::get_if<api::GetRequest>(&request.what);
  const bool needs_quorum =
      request.consistency == kDefault || request.consistency == kLinearizable || request.consistency == kLease;
  if (get != nullptr && needs_quorum && !routes_.empty()) {
    done = admit(client::single_group(routes_, request.keyspace, *get), std::move(done));
  }
  if (done) next.read(request, std::move(done));
}

}  // namespace flux::gateway
