// The service Lease.
#include <etcd/kv.pb.h>

#include "server/etcd/methods.h"

namespace flux::server::etcd {
namespace {

void handle_grant(const CallPtr& call) {
  etcdpb::LeaseGrantRequest request;
  if (!call->parse(request)) return;
  if (request.ttl() > store::kLeaseSecondsMax) return call->fail(errors::kLongLease);
  if (!call->check_room()) return;
  const store::Grant grant{
      .id = request.id() != 0 ? request.id() : static_cast<int64_t>(call->context().options.entropy() >> 1 | 1),
      .seconds = std::max(request.ttl(), kLeaseSecondsMin)};
  call->ask(grant, [call, grant](store::Nothing&) {
    etcdpb::LeaseResponse response;
    response.set_id(grant.id);
    response.set_ttl(grant.seconds);
    call->answer(response);
  });
}

// The store judges the keys, because clients may attach more at any time.
void handle_revoke(const CallPtr& call) {
  etcdpb::LeaseRequest request;
  if (!call->parse(request)) return;
  const Rights* const rights = call->log_in();
  if (rights == nullptr) return;
  call->try_ask(store::Revoke{request.id(), rights->writable()}, [call](const Outcome& outcome, store::Nothing&) {
    if (outcome.refusal == store::Refusal::kTooManyKeys) return call->fail(errors::kLargeLease);
    outcome.ok() ? call->answer() : call->fail(outcome.status);
  });
}

// `response` has the keys of the earlier pages.
void tell_time_to_live(const CallPtr& call, etcdpb::LeaseTimeToLiveResponse response, const store::ReadLease& read) {
  call->try_ask(read, [call, response = std::move(response), id = read.id](const Outcome& outcome,
                                                                           store::LeasePage& page) mutable {
    if (!outcome.ok() && outcome.refusal != store::Refusal::kLeaseNotFound) return call->fail(outcome.status);
    const Rights* const rights = call->log_in();
    if (rights == nullptr) return;
    for (std::string& key : page.keys) {
      if (!call->check_right(rights->allows(Use::kRead, {key})) || !call->hold(sizeof(key) + key.size(), 0)) return;
      response.add_keys(std::move(key));
    }
    if (call->held_bytes() > INT32_MAX)
      return call->fail(Error{rpc::Code::kResourceExhausted, "the keys of the lease have over 2 GiB"});
    if (page.has_more) {
      const std::string from = *response.keys().rbegin() + '\0';
      return tell_time_to_live(call, std::move(response), {.id = id, .keys_from = from});
    }
    if (!outcome.ok()) response.clear_keys();
    // Some of the present tick has passed. Like etcd's, the seconds are rounded down.
    const uint64_t ticks = page.lease.due - std::min(page.lease.due, outcome.head.tick + 2);
    response.set_id(id);
    response.set_ttl(outcome.ok() ? static_cast<int64_t>(ticks / store::kTicksInSecond) : -1);
    response.set_grantedttl(page.lease.seconds);
    call->answer(response);
  });
}

void handle_time_to_live(const CallPtr& call) {
  etcdpb::LeaseTimeToLiveRequest request;
  if (!call->parse(request) || call->log_in() == nullptr) return;
  store::ReadLease read{.id = request.id()};
  if (request.keys()) read.keys_from = "";
  tell_time_to_live(call, {}, read);
}

using Leases = std::vector<store::LeaseInfo>;

// The lease that ends first comes first, as at etcd.
void add_leases(const CallPtr& call, Leases all, const Leases& next) {
  if (!next.empty()) {
    all.insert(all.end(), next.begin(), next.end());
    return call->ask_more(store::ReadLeases{next.back().id}, [call, all = std::move(all)](const Leases& more) mutable {
      add_leases(call, std::move(all), more);
    });
  }
  std::ranges::stable_sort(all, {}, &store::LeaseInfo::due);
  etcdpb::LeaseLeasesResponse response;
  for (const store::LeaseInfo& lease : all) response.add_leases()->set_id(lease.id);
  call->answer(response);
}

void handle_leases(const CallPtr& call) {
  call->ask(store::ReadLeases(), [call](const Leases& leases) { add_leases(call, {}, leases); });
}

// The renewals that arrive during one command share the next.
class KeepAliveStream final : public std::enable_shared_from_this<KeepAliveStream> {
 public:
  KeepAliveStream(Context& context, ExchangePtr exchange) : context_(context), exchange_(std::move(exchange)) {}

  void on_message(std::string_view message) {
    constexpr size_t kWaitingMax = 1'000'000;
    exchange_->count_received(message.size());
    etcdpb::LeaseRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size())))
      return exchange_->finish(errors::kMalformed);
    if (waiting_.size() == kWaitingMax) return exchange_->finish(errors::kTooManyRequests);
    waiting_.push_back(request.id());
    go_on();
  }
  void on_end() { has_ended_ = true, go_on(); }

 private:
  void go_on() {
    constexpr size_t kRenewalsMax = 1'000;
    if (is_busy_) return;
    if (waiting_.empty()) return has_ended_ ? exchange_->finish({}) : void();
    is_busy_ = true;
    const auto end = waiting_.begin() + static_cast<ptrdiff_t>(std::min(waiting_.size(), kRenewalsMax));
    const store::Renew renew{{waiting_.begin(), end}};
    waiting_.erase(waiting_.begin(), end);
    static const Method& kMethod = method_at("/etcdserverpb.Lease/LeaseKeepAlive");
    Call::start(context_, exchange_, {}, kMethod, [self = shared_from_this(), renew](const CallPtr& call) {
      if (call->log_in() == nullptr) return;
      call->check_leases(renew.ids, [self, call, renew] {
        call->ask(renew,
                  [self, call, renew](const auto& seconds) { self->answer(call->header(), renew.ids, seconds); });
      });
    });
  }

  void answer(const std::string& header, const std::vector<int64_t>& ids, const std::vector<int64_t>& seconds) {
    etcdpb::LeaseResponse response;
    for (size_t i = 0; i < seconds.size(); ++i) {
      response.set_id(ids[i]);
      response.set_ttl(seconds[i]);
      exchange_->add_message(header + response.SerializeAsString());
    }
    exchange_->flush();
    exchange_->when_writable([self = shared_from_this()] { self->is_busy_ = false, self->go_on(); });
  }

  Context& context_;
  const ExchangePtr exchange_;
  std::deque<int64_t> waiting_;
  bool is_busy_ = false;
  bool has_ended_ = false;
};

std::unique_ptr<rpc::Receiver> receive_keep_alive(Context& context, const ExchangePtr& exchange) {
  const auto stream = std::make_shared<KeepAliveStream>(context, exchange);
  return context.streams.add(exchange, stream) ? std::make_unique<WeakReceiver<KeepAliveStream>>(stream) : nullptr;
}

}  // namespace

Methods lease_methods() {
  using namespace etcdpb;  // NOLINT(google-build-using-namespace)
  return {
      method<LeaseGrantRequest, LeaseResponse>("/etcdserverpb.Lease/LeaseGrant", "lease/grant",
                                               {kAnyUser, kNoLine, kAddsData}, handle_grant),
      method<LeaseRequest, HeaderResponse>("/etcdserverpb.Lease/LeaseRevoke", "lease/revoke",
                                           {kRightsOfRequest, kNoLine, kAddsNothing}, handle_revoke),
      method<LeaseRequest, LeaseResponse>("/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive",
                                          {kRightsOfRequest, kNoLine, kAddsNothing}, receive_keep_alive),
      method<LeaseTimeToLiveRequest, LeaseTimeToLiveResponse>("/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive",
                                                              {kRightsOfRequest, kNoLine, kAddsNothing},
                                                              handle_time_to_live),
      method<EmptyRequest, LeaseLeasesResponse>("/etcdserverpb.Lease/LeaseLeases", "lease/leases",
                                                {kAnyUser, kNoLine, kAddsNothing}, handle_leases),
  };
}

}  // namespace flux::server::etcd
