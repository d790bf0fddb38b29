// The services Lock and Election. They use the keys that etcd's clients use when they do this themselves, so both
// exclude each other: a candidate has the key NAME/LEASE, and the oldest key under NAME/ wins.
#include <etcd/services.pb.h>
#include <fmt/core.h>

#include "api/keyspace.h"
#include "server/etcd/inner_client.h"
#include "server/etcd/methods.h"
#include "server/etcd/wire.h"

namespace flux::server::etcd {
namespace {

using etcdpb::TxnRequest;
using etcdpb::TxnResponse;

// For a candidate that brings none.
constexpr int64_t kDefaultLeaseSeconds = 60;
constexpr const char* kSessionExpired = "mutex: session is expired";

rpc::CallStatus failure(const char* text) { return {rpc::Code::kUnknown, text}; }

InnerClient client_of(const CallPtr& call) {
  return {call->context(), call->exchange(), [call](const rpc::CallStatus& why) { call->fail(why); }};
}

void answer_after(const CallPtr& call, const TxnResponse& last, std::string_view fields = {}) {
  call->exchange()->add_message(
      call->context().header(last.header().revision(), Term(last.header().raft_term())).append(fields));
  call->exchange()->finish({});
}

TxnRequest if_created_at(const std::string& key, int64_t revision) {
  TxnRequest txn;
  etcdpb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(etcdpb::Compare::CREATE);
  compare.set_create_revision(revision);
  return txn;
}

void set_put(etcdpb::RequestOp& operation, const etcdpb::LeaderKey& leader, const std::string& value) {
  etcdpb::PutRequest& put = *operation.mutable_request_put();
  put.set_key(leader.key());
  put.set_value(value);
  put.set_lease(leader.lease());
}

// Lets the transaction read the oldest candidate.
etcdpb::RangeRequest& add_oldest(TxnRequest& txn, const std::string& name) {
  etcdpb::RangeRequest& range = *txn.add_success()->mutable_request_range();
  range.set_key(name + '/');
  range.set_range_end(api::after_prefix(range.key()));
  range.set_sort_target(etcdpb::RangeRequest::CREATE);
  range.set_limit(1);
  return range;
}

const etcdpb::KeyValue* first_key_of(const TxnResponse& response) {
  const auto& keys = response.responses(0).response_range().kvs();
  return keys.empty() ? nullptr : &keys[0];
}

class Candidate final : public std::enable_shared_from_this<Candidate> {
 public:
  // A candidate without a value wants a lock.
  Candidate(CallPtr call, const std::string& name, std::optional<std::string> value)
      : call_(std::move(call)), value_(std::move(value)) {
    own_.set_name(name);
  }

  void enter(int64_t lease) {
    if (lease == 0)
      return client().grant(kDefaultLeaseSeconds, [self = shared_from_this()](int64_t id) { self->enter(id); });
    own_.set_lease(lease);
    own_.set_key(fmt::format("{}/{:x}", own_.name(), lease));
    TxnRequest txn = if_created_at(own_.key(), 0);
    set_put(*txn.add_success(), own_, value_.value_or(""));
    txn.add_failure()->mutable_request_range()->set_key(own_.key());
    set_put(*txn.add_failure(), own_, value_.value_or(""));
    client().txn(txn, [self = shared_from_this()](const TxnResponse& response) {
      self->own_.set_rev(response.succeeded() ? response.header().revision()
                                              : first_key_of(response)->create_revision());
      self->entered_at_ = response.header().revision();
      self->look_for_predecessor(self->entered_at_);
    });
  }

 private:
  InnerClient client() {
    return {call_->context(), call_->exchange(), [self = shared_from_this()](const auto& why) { self->give_up(why); }};
  }

  // `woken_at`: the revision of this call's entry, or at which its predecessor left; 0 if that is unknown.
  void look_for_predecessor(int64_t woken_at) {
    TxnRequest txn = if_created_at(own_.key(), own_.rev());
    etcdpb::RangeRequest& newest = add_oldest(txn, own_.name());
    newest.set_sort_order(etcdpb::RangeRequest::DESCEND);
    newest.set_max_create_revision(own_.rev() - 1);
    newest.set_keys_only(true);
    etcdpb::RangeRequest& own_then = *txn.add_failure()->mutable_request_range();
    own_then.set_key(own_.key());
    own_then.set_revision(woken_at);
    client().txn(txn, [self = shared_from_this(), woken_at](const TxnResponse& response) {
      if (!response.succeeded()) return self->on_key_lost(woken_at, first_key_of(response) != nullptr);
      if (first_key_of(response) != nullptr) self->predecessor_ = *first_key_of(response);
      if (!self->call_->exchange()->is_open()) return self->give_up(errors::kStopped);
      if (first_key_of(response) == nullptr) return self->win(response);
      etcdpb::WatchCreateRequest watch;
      watch.set_key(first_key_of(response)->key());
      watch.set_start_revision(response.header().revision() + 1);
      watch.add_filters(etcdpb::WatchCreateRequest::NOPUT);
      self->client().await_event(watch, [self](int64_t left_at) { self->look_for_predecessor(left_at); });
    });
  }

  // An abandoned call of the same client may have taken the key out of the queue; then this one enters again. But if
  // the key has outlived the predecessor, another call may have won and unlocked, and nobody would free a new lock.
  void on_key_lost(int64_t woken_at, bool had_key_then) {
    if (!call_->exchange()->is_open()) return;
    const bool may_have_won = woken_at == 0 || (had_key_then && woken_at != entered_at_);
    may_have_won ? call_->fail(failure(kSessionExpired)) : enter(own_.lease());
  }

  void win(const TxnResponse& last) {
    std::string fields;
    wire::add_bytes(fields, 2, value_ ? own_.SerializeAsString() : own_.key());
    answer_after(call_, last, fields);
  }

  // Deletes the key of a client that has left, unless a later call has put it again. A client that is told of an error
  // keeps its place.
  void give_up(const rpc::CallStatus& why) {
    if (own_.rev() != 0 && why.code == rpc::Code::kNotFound) return call_->fail(failure(kSessionExpired));
    if (call_->exchange()->is_open() || own_.rev() == 0) return call_->fail(why);
    // The call that has made the key may have won. So a repeated call deletes it only while another key is before it.
    const bool is_repeated = own_.rev() != entered_at_;
    if (is_repeated && !predecessor_) return;
    TxnRequest txn = is_repeated ? if_created_at(predecessor_->key(), predecessor_->create_revision()) : TxnRequest();
    etcdpb::Compare& is_untouched = *txn.add_compare();
    is_untouched.set_key(own_.key());
    is_untouched.set_target(etcdpb::Compare::MOD);
    is_untouched.set_mod_revision(entered_at_);
    txn.add_success()->mutable_request_delete_range()->set_key(own_.key());
    client_of(call_).txn(txn, [](const TxnResponse&) {});
  }

  const CallPtr call_;
  const std::optional<std::string> value_;
  etcdpb::LeaderKey own_;
  int64_t entered_at_ = 0;
  std::optional<etcdpb::KeyValue> predecessor_;
};

void handle_lock(const CallPtr& call) {
  etcdpb::LockRequest request;
  if (call->parse(request)) std::make_shared<Candidate>(call, request.name(), std::nullopt)->enter(request.lease());
}

void handle_unlock(const CallPtr& call) {
  etcdpb::UnlockRequest request;
  if (!call->parse(request)) return;
  TxnRequest txn;
  txn.add_success()->mutable_request_delete_range()->set_key(request.key());
  client_of(call).txn(txn, [call](const TxnResponse& response) { answer_after(call, response); });
}

void handle_campaign(const CallPtr& call) {
  etcdpb::CampaignRequest request;
  if (call->parse(request)) std::make_shared<Candidate>(call, request.name(), request.value())->enter(request.lease());
}

void handle_proclaim(const CallPtr& call) {
  etcdpb::ProclaimRequest request;
  if (!call->parse(request)) return;
  if (!request.has_leader()) return call->fail(failure(R"("leader" field must be provided)"));
  if (request.leader().rev() == 0) return call->fail(failure("election: not leader"));
  TxnRequest txn = if_created_at(request.leader().key(), request.leader().rev());
  set_put(*txn.add_success(), request.leader(), request.value());
  client_of(call).txn(txn, [call](const TxnResponse& response) {
    response.succeeded() ? answer_after(call, response) : call->fail(failure("election: not leader"));
  });
}

void handle_resign(const CallPtr& call) {
  etcdpb::ResignRequest request;
  if (!call->parse(request)) return;
  if (!request.has_leader()) return call->fail(failure(R"("leader" field must be provided)"));
  TxnRequest txn = if_created_at(request.leader().key(), request.leader().rev());
  txn.add_success()->mutable_request_delete_range()->set_key(request.leader().key());
  client_of(call).txn(txn, [call](const TxnResponse& response) { answer_after(call, response); });
}

std::string leader_field(const etcdpb::KeyValue& leader) {
  std::string fields;
  return wire::add_bytes(fields, 2, leader.SerializeAsString()), fields;
}

void handle_leader(const CallPtr& call) {
  etcdpb::LeaderRequest request;
  if (!call->parse(request)) return;
  TxnRequest txn;
  add_oldest(txn, request.name());
  client_of(call).txn(txn, [call](const TxnResponse& response) {
    const etcdpb::KeyValue* const leader = first_key_of(response);
    leader != nullptr ? answer_after(call, response, leader_field(*leader))
                      : call->fail(failure("election: no leader"));
  });
}

// Reads the leader at the revision of each event, so that the client misses no proclamation. `told`: the revision of
// the last one that it has got.
void observe(const CallPtr& call, const std::string& name, int64_t revision, int64_t told) {
  TxnRequest txn;
  add_oldest(txn, name).set_revision(revision);
  const InnerClient client(call->context(), call->exchange(), [=](const rpc::CallStatus& why) {
    why.code == rpc::Code::kOutOfRange&& revision != 0 ? observe(call, name, 0, told) : call->fail(why);
  });
  client.txn(txn, [=](const TxnResponse& response) {
    const int64_t read_at = revision != 0 ? revision : response.header().revision();
    const etcdpb::KeyValue* const leader = first_key_of(response);
    const int64_t newest = leader != nullptr ? leader->mod_revision() : told;
    if (newest != told) {
      call->exchange()->add_message(call->context().header(read_at, Term(response.header().raft_term())) +
                                    leader_field(*leader));
      call->exchange()->flush();
    }
    etcdpb::WatchCreateRequest watch;
    watch.set_key(name + '/');
    watch.set_range_end(api::after_prefix(watch.key()));
    watch.set_start_revision(read_at + 1);
    call->exchange()->when_writable([=] {
      client_of(call).await_event(watch, [=](int64_t changed_at) { observe(call, name, changed_at, newest); });
    });
  });
}

void handle_observe(const CallPtr& call) {
  etcdpb::LeaderRequest request;
  if (call->parse(request)) observe(call, request.name(), 0, 0);
}

}  // namespace

Methods lock_methods() {
  using namespace etcdpb;  // NOLINT(google-build-using-namespace)
  return {
      method<LockRequest, LockResponse>("/v3lockpb.Lock/Lock", "lock/lock", {kRightsOfRequest, kNoLine, kAddsData},
                                        handle_lock),
      method<UnlockRequest, HeaderResponse>("/v3lockpb.Lock/Unlock", "lock/unlock",
                                            {kRightsOfRequest, kNoLine, kAddsNothing}, handle_unlock),
      method<CampaignRequest, CampaignResponse>("/v3electionpb.Election/Campaign", "election/campaign",
                                                {kRightsOfRequest, kNoLine, kAddsData}, handle_campaign),
      method<ProclaimRequest, HeaderResponse>("/v3electionpb.Election/Proclaim", "election/proclaim",
                                              {kRightsOfRequest, kNoLine, kAddsData}, handle_proclaim),
      method<ResignRequest, HeaderResponse>("/v3electionpb.Election/Resign", "election/resign",
                                            {kRightsOfRequest, kNoLine, kAddsNothing}, handle_resign),
      method<LeaderRequest, LeaderResponse>("/v3electionpb.Election/Leader", "election/leader",
                                            {kRightsOfRequest, kNoLine, kAddsNothing}, handle_leader),
      method<LeaderRequest, LeaderResponse>("/v3electionpb.Election/Observe", "election/observe",
                                            {kRightsOfRequest, kNoLine, kAddsNothing}, handle_observe, true),
  };
}

}  // namespace flux::server::etcd
