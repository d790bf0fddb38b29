#include "discovery/registration.h"

#include <etcd/kv.pb.h>

#include "base/log.h"

namespace flux::discovery {
namespace {

constexpr int64_t kLeaseSeconds = 10;
constexpr Micros kRenewInterval = Millis(3'000);
constexpr Micros kPutInterval = Millis(30'000);

etcdpb::LeaseRequest lease_request(int64_t id) {
  etcdpb::LeaseRequest request;
  request.set_id(id);
  return request;
}

}  // namespace

Registration::Registration(env::Loop& loop, rpc::Transport transport, EtcdConfig config,
                           std::vector<Instance> instances)
    : loop_(loop),
      instances_(std::move(instances)),
      etcd_(loop, transport, std::move(config), [this](const std::string& why) { on_failure(why); }),
      timer_(loop) {
  renew();
}

void Registration::renew() {
  const auto on_lease = [this](const etcdpb::LeaseResponse& response) {
    lease_ = response.ttl() > 0 ? response.id() : 0;
    if (lease_ == 0) return etcd_.fail("the lease is lost");
    if (loop_.now() >= next_put_) return put(0);
    timer_.start(kRenewInterval, [this] { renew(); });
  };
  if (lease_ != 0) return etcd_.call<etcdpb::LeaseResponse>("Lease/LeaseKeepAlive", lease_request(lease_), on_lease);
  etcdpb::LeaseGrantRequest request;
  request.set_ttl(kLeaseSeconds);
  etcd_.call<etcdpb::LeaseResponse>("Lease/LeaseGrant", request, on_lease);
}

void Registration::put(size_t index) {
  if (index == instances_.size()) {
    if (next_put_ == MonoTime()) log::info("registered in etcd with lease {:x}", lease_);
    next_put_ = loop_.now() + kPutInterval;
    has_warned_ = false;
    return timer_.start(kRenewInterval, [this] { renew(); });
  }
  etcdpb::PutRequest request;
  request.set_key(instances_[index].key());
  request.set_value(instances_[index].address);
  request.set_lease(lease_);
  etcd_.call<etcdpb::HeaderResponse>("KV/Put", request, [this, index](const auto&) { put(index + 1); });
}

void Registration::stop(env::Task done) {
  timer_.cancel();
  etcd_.cancel();
  stopped_ = std::move(done);
  revoke();
}

void Registration::revoke() {
  if (lease_ == 0 || revokes_left_-- == 0) return stopped_();
  etcd_.call<etcdpb::HeaderResponse>("Lease/LeaseRevoke", lease_request(lease_), [this](const auto&) { stopped_(); });
}

void Registration::on_failure(const std::string& why) {
  if (stopped_) return revoke();
  if (!std::exchange(has_warned_, true)) log::warn("{} -> trying to register again", why);
  next_put_ = {};
  timer_.start(EtcdClient::kRetryDelay, [this] { renew(); });
}

}  // namespace flux::discovery
