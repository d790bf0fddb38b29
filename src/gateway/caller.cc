#include "gateway/caller.h"

#include <utility>

namespace flux::gateway {

Caller::Caller(const CallerContext& context, client::IdentityPtr login)
    : context_(context),
      client_(context.client, std::move(login)),
      scripts_(context.client, client_.login()),
      breaking_(client_, std::bind_front(&Caller::probe, this), context.breakers),
      coalescer_(*context.services.loop, breaking_, context.stats),
      cache_(*context.services.loop, coalescer_, context.cache, context.stats),
      feeds_(*context.services.loop, *this,
             [admin = context.services.admin](api::KeyspaceRef keyspace) { return admin->groups_of(keyspace); }),
      services_(context.services) {
  services_.kv = this;
  services_.relay = this;
  services_.feeds = &feeds_;
  services_.catalog = &scripts_;
  // Before the first answer of a node, a client should hear that the cluster is away, not that he must log in.
  if (client_.login()->is_anonymous()) set_account(std::string(api::kDefaultUser), "on nopass ~* &* +@all -@admin");
}

server::Quota Caller::admit() {
  const server::Quota quota = bucket_->take(services_.loop->now());
  if (!quota.is_granted) ++context_.stats.limited_users;
  return quota;
}

void Caller::identify(absl::AnyInvocable<void(const Status&)> done) {
  context_.client.identify(client_.login(), [self = shared_from_this(),
                                             done = std::move(done)](const Result<net::LoginAnswer>& answer) mutable {
    const bool is_refused = answer.status().code() == ErrorCode::kUnauthenticated;
    if (answer.ok()) self->set_account(answer->user, answer->rules);
    if (is_refused) self->account_ = nullptr;
    if (answer.ok() || is_refused) self->is_identified_ = true;
    done(answer.status());
  });
}

void Caller::refresh() {
  if (!std::exchange(is_refreshing_, true)) identify([this](const Status&) { is_refreshing_ = false; });
}

void Caller::probe(const api::ReadRequest& request, api::ReadDone done) {
  if (!context_.client.nodes_have_version_2()) return client_.read(request, std::move(done));
  context_.client.probe(request, client_.login(), std::move(done));
}

void Caller::set_account(const std::string& user, const std::string& rules) {
  if (account_ != nullptr && account_->text == rules && account_->user.name() == user) return;
  account_ = server::access::account_from_public_rules(user, rules);
  bucket_ = context_.buckets.of(user);
}

void Caller::write(const api::WriteRequest& request, api::WriteDone done) {
  cache_.write(request, [self = shared_from_this(), done = std::move(done)](api::WriteReply reply) mutable {
    done(std::move(reply));
  });
}

std::optional<GroupId> Caller::group_for_run(api::KeyspaceRef keyspace, std::string_view key) const {
  const GroupId group =
      context_.client.group_of(api::ReadRequest{.what = api::GetRequest{.keys = {&key, 1}}, .keyspace = keyspace});
  return group != kNoGroup ? std::optional(group) : std::nullopt;
}

void Caller::read(const api::ReadRequest& request, api::ReadDone done) {
  api::KvService& first = is_identified_ ? static_cast<api::KvService&>(cache_) : coalescer_;
  first.read(request,
             [self = shared_from_this(), done = std::move(done)](const api::ReadReply& reply) mutable { done(reply); });
}

}  // namespace flux::gateway
