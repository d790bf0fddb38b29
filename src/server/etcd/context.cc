#include "server/etcd/context.h"

#include "server/etcd/wire.h"

namespace flux::server::etcd {

bool OpenStreams::add(const ExchangePtr& exchange, std::shared_ptr<void> handler) {
  if (has_ended_ || facts_.is_shut_out) return exchange->finish(errors::kStopped), false;
  if (exchange->caller().wants_leader && !facts_.has_leader) return exchange->finish(errors::kNoLeader), false;
  if (streams_.empty()) timer_.start(kTickTime, [this] { sweep(); });
  streams_.emplace_back(exchange, std::move(handler));
  return true;
}

void OpenStreams::end_all() {
  has_ended_ = true;
  for (const auto& [exchange, handler] : std::exchange(streams_, {})) exchange->finish(errors::kStopped);
}

void OpenStreams::sweep() {
  for (auto& each : std::exchange(streams_, {})) {
    Exchange& exchange = *each.first;
    if (exchange.caller().wants_leader && !facts_.has_leader) exchange.finish(errors::kNoLeader);
    // A method that has called another one learns so that its client is gone.
    exchange.is_open() && !facts_.is_shut_out ? streams_.push_back(std::move(each)) : exchange.finish(errors::kStopped);
  }
  if (!streams_.empty()) timer_.start(kTickTime, [this] { sweep(); });
}

Context::Context(const LoopServices& of_loop, const DoorOptions& of_door, Facts& shared, size_t method_count)
    : services(of_loop),
      loop(*of_loop.loop),
      options(of_door),
      facts(shared),
      calls(facts.calls.emplace_back(std::make_shared<std::vector<CallCounts>>(method_count))) {}

std::string Context::header(int64_t revision, Term term) const {
  std::string fields, header;
  wire::add_number(fields, 1, options.cluster);
  wire::add_number(fields, 2, options.node.value());
  wire::add_number(fields, 3, revision);
  wire::add_number(fields, 4, term.value());
  wire::add_bytes(header, 1, fields);
  return header;
}

access::Client Context::client_of(const Caller& caller) const {
  const Rules& rules = logins.rules();
  std::string user = caller.token.empty() || !rules.is_enabled ? caller.certified_name
                                                               : rules.read_token(caller.token).value_or(Token()).user;
  return {user.empty() ? "(no login)" : std::move(user), caller.address, {}, "etcd"};
}

void Context::audit_refusal(const Caller& caller, std::string action) const {
  access::AuditLine(audit_log(), loop.wall_now(), client_of(caller), std::move(action), store_text(),
                    access::Repeats::kCountedRefusals)
      .end_as("denied");
}

}  // namespace flux::server::etcd
