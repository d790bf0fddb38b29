#include "server/door_call.h"
#include "server/read_as_of.h"
#include "server/resp/call_link.h"
#include "server/resp/session.h"

namespace flux::server::resp {

bool CallLink::has_version_2() { return session_.has_version(kVersion2); }

Status CallLink::check_version(ClusterVersion version) {
  if (version <= kVersion2 && has_version_2()) return {};
  return check_version_of_command(session_.context().admin, session_.keyspace(), version);
}

bool CallLink::may_fetch_value(std::string_view key) {
  static const acl::CommandId kGet = acl::find_command("get");
  if (session_.principal().caller() == nullptr) return true;
  const access::AccountPtr& account = session_.principal().account();
  return account == nullptr ||
         account->user.may({.command = kGet, .database = session_.keyspace_name(), .keys = {&key, 1}});
}

bool CallLink::is_subscriber() { return session_.is_subscriber(); }

void CallLink::wait_for_element(const types::Row& row, Arguments arguments) {
  session_.blocking().begin(session_, row, arguments);
}

// Later requests wait, so that a connection searches one feed at a time.
void CallLink::read_as_of(std::string_view key, std::string_view at) {
  const Status allowed = session_.principal().check(
      {.command = acl::find_command("flux.watch"), .database = session_.keyspace_name(), .keys = {&key, 1}});
  if (!allowed.ok()) return session_.reply([&](Reply& reply) { reply.error(allowed); });
  SessionContext& context = session_.context();
  server::read_as_of({.loop = &context.loop, .kv = &session_.kv(), .admin = &context.admin, .feeds = context.feeds},
                     session_.keyspace(), key, std::string(at),
                     [pending = session_.defer(Wait::kFeed)](const Result<std::optional<PastValue>>& past) mutable {
                       pending.finish(past.status(),
                                      [&](Reply& reply) { *past ? reply.bulk((*past)->value) : reply.null(); });
                     });
}

}  // namespace flux::server::resp
