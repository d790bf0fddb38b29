#include "server/etcd/call.h"

namespace flux::server::etcd {
namespace {

// The fields of a request that has no values, without its password.
std::string fields_of(const Method& method, const std::string& bytes) {
  const std::unique_ptr<google::protobuf::Message> request(method.request->New());
  if (!request->ParseFromString(bytes)) return {};
  request->DiscardUnknownFields();
  for (const char* const name : {"password", "hashedPassword"}) {
    if (const auto* const field = request->GetDescriptor()->FindFieldByName(name))
      request->GetReflection()->ClearField(request.get(), field);
  }
  return request->ShortDebugString();
}

}  // namespace

void Call::start(Context& context, ExchangePtr exchange, std::string_view request, const Method& method,
                 Handler handler) {
  exchange->count_received(request.size());
  if (request.size() > context.options.tuning.request_bytes_max) return exchange->finish(errors::kRequestTooLarge);
  if (exchange->caller().wants_leader && !context.facts.has_leader) return exchange->finish(errors::kNoLeader);
  if (handler == nullptr) handler = method.handle;
  std::make_shared<Call>(context, std::move(exchange), request, method, std::move(handler))->run();
}

void Call::run() {
  context_.logins.check_keyspace();
  rules_ = context_.logins.revision();
  const Policy& policy = method_.policy;
  if (policy.right.kind() == kEtcdRoot && !log_in_as_root()) return;
  if (policy.right.kind() == kAnyUser && log_in() == nullptr) return;
  if (policy.audit.kind == AuditRule::Kind::kEach || policy.audit.kind == AuditRule::Kind::kCounted)
    audit(policy.audit);
  handler_(shared_from_this());
}

void Call::audit(const AuditRule& rule, std::string_view details) {
  access::AuditLine& line = exchange_->line();
  access::Client by = context_.client_of(exchange_->caller());
  // The handler runs again by newer rules, which may know the user.
  if (line) return line.set_user(by.user);
  line = begin_line(rule, context_.audit_log(), context_.loop.wall_now(), std::move(by));
  const std::string fields = details.empty() ? fields_of(method_, request_) : std::string(details);
  line.add_details((fields.empty() ? "" : fields + " ") + context_.store_text());
}

void Call::fail(rpc::CallStatus why) {
  if (why.code == rpc::Code::kPermissionDenied && !exchange_->line()) {
    const std::string action(method_.policy.audit.action);
    context_.audit_refusal(exchange_->caller(), action.empty() ? "etcd " + std::string(method_.route) : action);
  }
  exchange_->fail(std::move(why));
}

bool Call::check_room() {
  FLUX_CHECK(method_.policy.growth == kAddsData, "{}", method_.path);
  return context_.is_over_quota() ? (fail(errors::kNoSpace), false) : true;
}

void Call::run_with_new_rules() {
  constexpr uint32_t kRefreshesMax = 100;
  if (++refreshes_ > kRefreshesMax) return fail(errors::kTooManyRequests);
  Logins::Refreshed again = [self = shared_from_this()](const rpc::CallStatus& status) {
    if (!is_ok(status)) return self->fail(status);
    if (self->exchange_->is_open()) self->run();
  };
  context_.logins.catch_up(freshness_, std::move(again));
}

void Call::pin(store::Moment before) {
  const MonoTime now = context_.loop.now();
  pin_ ? pin_->use(now, before.revision - 1) : void(pin_.emplace(context_.facts.pins, before.revision - 1, now));
}

bool Call::parse(google::protobuf::MessageLite& request) {
  if (request.ParseFromString(request_)) return true;
  return fail(errors::kMalformed), false;
}

void Call::deny(rpc::CallStatus why) { refreshes_ > 0 ? fail(std::move(why)) : run_with_new_rules(); }

const Rights* Call::log_in() {
  rpc::CallStatus why;
  const Rights* const rights = context_.logins.identify(exchange_->caller(), why);
  if (rights == nullptr) deny(std::move(why));
  return rights;
}

bool Call::log_in_as_root() {
  const Rights* const rights = log_in();
  return rights != nullptr && check_right(rights->is_root());
}

bool Call::check_right(bool has_it) {
  if (!has_it) deny(errors::kDenied);
  return has_it;
}

struct Call::LeaseCheck {
  std::vector<int64_t> unread;
  size_t unjudged = 0;
  env::Task then;  // null once the call has failed, or runs again
};

void Call::check_leases(std::vector<int64_t> ids, env::Task then) {
  // One after another, the reads for a stream of renewals would take longer than its leases last.
  constexpr size_t kReadsAtOnce = 64;
  if (ids.empty() || log_in()->is_root()) return then();
  const size_t count = ids.size();
  const auto check = std::make_shared<LeaseCheck>(LeaseCheck{std::move(ids), count, std::move(then)});
  for (size_t i = 0; i < std::min(count, kReadsAtOnce); ++i) check_next_lease(check);
}

void Call::check_next_lease(const std::shared_ptr<LeaseCheck>& check) {
  check_lease_keys(check, check->unread.back(), "");
  check->unread.pop_back();
}

void Call::check_lease_keys(const std::shared_ptr<LeaseCheck>& check, int64_t id, const std::string& from) {
  auto judge = [this, self = shared_from_this(), check, id](const Outcome& outcome, const store::LeasePage& page) {
    env::Task then = std::exchange(check->then, nullptr);
    if (then == nullptr || !note(outcome)) return;
    if (!outcome.ok() && outcome.refusal != store::Refusal::kLeaseNotFound) return fail(outcome.status);
    const Rights* const rights = log_in();
    const auto is_allowed = [&](const std::string& key) { return rights->allows(Use::kWrite, {key}); };
    if (rights == nullptr || !check_right(std::ranges::all_of(page.keys, is_allowed))) return;
    if (!page.has_more && --check->unjudged == 0) return then();
    check->then = std::move(then);
    if (page.has_more) return check_lease_keys(check, id, page.keys.back() + '\0');
    if (!check->unread.empty()) check_next_lease(check);
  };
  context_.link.ask(store::ReadLease{.id = id, .keys_from = from}, terms(), std::move(judge));
}

bool Call::note(const Outcome& outcome) {
  if (outcome.refusal == store::Refusal::kOldRules) return run_with_new_rules(), false;
  newest_ = outcome;
  return true;
}

bool Call::hold(size_t bytes, size_t instead_of) {
  constexpr size_t kSmallAnswerBytes = 8_MiB;
  share_.set(held_bytes_ += bytes - instead_of);
  if (held_bytes_ <= kSmallAnswerBytes || !share_.is_budget_exceeded()) return true;
  return fail(errors::kTooManyRequests), false;
}

void Call::answer(std::string_view fields) {
  const std::string first = header();
  exchange_->begin_message(first.size() + fields.size());
  exchange_->append(first);
  exchange_->append(fields);
  exchange_->finish({});
}

}  // namespace flux::server::etcd
