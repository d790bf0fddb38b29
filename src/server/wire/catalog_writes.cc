#include "server/wire/catalog_writes.h"

#include <utility>

#include "acl/commands.h"
#include "api/system_keys.h"
#include "base/text.h"
#include "server/access/judge.h"
#include "server/audited_requests.h"

namespace flux::server::wire {
namespace {

// The default keyspace of the catalog has the scripts.
constexpr api::KeyspaceRef kRateKeyspace{.id = KeyspaceId(2), .kind = api::KeyspaceKind::kHash};

Status not_for_the_catalog() { return invalid_argument("the request is no change of scripts or of a counter"); }

void count_requests(api::KvService& catalog, access::Principal& principal, const api::Increment& increment,
                    api::WriteDone done) {
  const std::string_view key = increment.key;
  if (!key.starts_with(api::kRateKeyPrefix) || !parse_integer(key.substr(api::kRateKeyPrefix.size()))) {
    return done({.status = not_for_the_catalog()});
  }
  const api::Command commands[] = {
      increment, api::SetExpiry{.key = key, .expiry = {.kind = api::Expiry::Kind::kIn, .millis = api::kRateKeyLifeMs}}};
  // The rights are those for a key of that name.
  if (Status status = access::check_write(principal, {.commands = commands}); !status.ok()) {
    return done({.status = std::move(status)});
  }
  catalog.write({.commands = commands, .keyspace = kRateKeyspace}, std::move(done));
}

acl::CommandId command_of_change(const api::LibraryChange& change) {
  if (change.loads()) return acl::find_command("function|load");
  if (change.restores()) return acl::find_command("function|restore");
  return acl::find_command(change.kind == api::LibraryChange::Kind::kDelete ? "function|delete" : "function|flush");
}

void change_libraries(env::Loop& loop, const ScriptControl& scripts, access::Principal& principal,
                      std::string_view bytes, api::WriteDone done) {
  Result<api::LibraryChange> change = read_fields<api::LibraryChange>(bytes, "a change of libraries");
  if (!change.ok()) return done({.status = invalid_argument(change.status().message())});
  if (Status status = principal.check({.command = command_of_change(*change)}); !status.ok()) {
    return done({.status = std::move(status)});
  }
  if (!scripts.change_libraries) return done({.status = {ErrorCode::kUnsupported, "this node has no libraries"}});
  const std::string details = change->loads()      ? library_details(change->argument)
                              : change->restores() ? ""
                                                   : change->argument;
  done = with_audit(principal.audit(access::action_of(acl::commands()[command_of_change(*change)].name), details),
                    std::move(done));
  scripts.change_libraries(loop, *std::move(change),
                           [done = std::move(done)](const Result<std::string>& loaded) mutable {
                             api::WriteReply reply{.status = loaded.status()};
                             if (loaded.ok())
                               reply.results.push_back({.applied = true, .had_value = true, .value = *loaded});
                             done(std::move(reply));
                           });
}

}  // namespace

void write_catalog(const LoopServices& services, const ScriptControl& scripts, access::Principal& principal,
                   const api::WriteRequest& request, api::WriteDone done) {
  if (services.catalog == nullptr || !scripts.load) {
    return done({.status = {ErrorCode::kUnsupported, "this node has no catalog"}});
  }
  if (request.commands.empty()) return done({.status = not_for_the_catalog()});
  const api::Command& first = request.commands.front();
  if (const auto* increment = std::get_if<api::Increment>(&first)) {
    return count_requests(*services.catalog, principal, *increment, std::move(done));
  }
  const auto* const load = std::get_if<api::Put>(&first);
  if (load != nullptr && load->key == api::kLibrariesKey) {
    return change_libraries(*services.loop, scripts, principal, load->value, std::move(done));
  }
  if (load == nullptr && !std::holds_alternative<api::DeleteAll>(first)) return done({.status = not_for_the_catalog()});
  const acl::CommandId command = acl::find_command(load != nullptr ? "script|load" : "script|flush");
  if (Status status = principal.check({.command = command}); !status.ok()) return done({.status = std::move(status)});
  api::AdminDone answer = [done = std::move(done)](Status status) mutable {
    api::WriteReply reply{.status = std::move(status)};
    if (reply.status.ok()) reply.results.emplace_back();
    done(std::move(reply));
  };
  if (load == nullptr)
    return scripts.flush(*services.loop, with_audit(principal.audit("SCRIPT FLUSH"), std::move(answer)));
  scripts.load(*services.loop, load->value, std::move(answer));
}

}  // namespace flux::server::wire
