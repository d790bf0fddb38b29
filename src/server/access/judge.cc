#include "server/access/judge.h"

#include <absl/container/inlined_vector.h>

#include <array>

#include "acl/commands.h"
#include "api/command_scope.h"
#include "api/functions.h"
#include "base/overloaded.h"
#include "server/script_call.h"
#include "types/table.h"

namespace flux::server::access {
namespace {

// Looked up once: requests are many.
template <size_t size>
struct Name {
  constexpr Name(const char (&text)[size]) { std::copy(text, text + size, value); }  // NOLINT
  char value[size];
};
template <Name name>
acl::CommandId id() {
  static const acl::CommandId kId = acl::find_command(name.value);
  return kId;
}

Status check_keyspace(Principal& principal, api::KeyspaceRef keyspace, std::string_view name) {
  return keyspace.is_default() ? Status() : principal.check({.command = id<"select">(), .first_argument = name});
}

// Empty if the name is not known.
std::string_view database_of(api::KeyspaceRef keyspace, std::string_view name) {
  return keyspace.is_default() ? api::kDefaultKeyspaceName : name;
}

// Only an operator gets as far as the error for a number without a row.
acl::CommandId command_of_row(uint16_t number) {
  const types::Row* const row = types::find_row(number);
  return row != nullptr ? acl::find_command(row->name) : id<"flux.cluster">();
}

// The oldest rows of JSON.SET and JSON.DEL take only the root, so they tell nothing about a document.
uint8_t access_of_row(uint16_t number) {
  const types::Row* const row = types::find_row(number);
  const bool is_at_root =
      row != nullptr && row->version == kVersion2 && (row->name == "json.set" || row->name == "json.del");
  return is_at_root ? acl::kWrites : acl::Use::kAsListed;
}

// The command of Redis that shows as much of a key as the query does.
acl::CommandId command_of(const api::Query& query) {
  switch (query.aspect) {
    case api::Aspect::kOperation: {
      const Result<api::Operation> operation = types::operation_of(query.arguments, {});
      return command_of_row(operation.ok() ? operation->number : 0);
    }
    case api::Aspect::kAwait:
      return id<"blpop">();
    case api::Aspect::kPiece:
      return id<"dump">();
    case api::Aspect::kString:
      break;
    case api::Aspect::kStringSize:
      return id<"strlen">();
    case api::Aspect::kStringRange:
      return id<"getrange">();
    case api::Aspect::kNothing:
    case api::Aspect::kVersionSince:
      return id<"exists">();
    case api::Aspect::kIfString:
      return id<"mget">();
    case api::Aspect::kContents:
      return id<"dump">();
    case api::Aspect::kUse:
      return id<"object|idletime">();
    case api::Aspect::kIsDocument:
      return id<"type">();
    case api::Aspect::kEncoding:
      return id<"object|encoding">();
    case api::Aspect::kMemory:
      return id<"memory|usage">();
    case api::Aspect::kBitCount:
      return id<"bitcount">();
    case api::Aspect::kBitPosition:
      return id<"bitpos">();
    case api::Aspect::kBitFields:
      return id<"bitfield_ro">();
    case api::Aspect::kHashCount:
      return id<"hlen">();
    case api::Aspect::kHashGet:
      return id<"hmget">();
    case api::Aspect::kHashValueSize:
      return id<"hstrlen">();
    case api::Aspect::kHashNames:
      return id<"hkeys">();
    case api::Aspect::kHashValues:
      return id<"hvals">();
    case api::Aspect::kHashPairs:
      return id<"hgetall">();
    case api::Aspect::kHashScan:
      return id<"hscan">();
    case api::Aspect::kHashSample:
      return id<"hrandfield">();
  }
  return id<"get">();
}

bool reads_any_key(const api::Query& query) {
  if (query.aspect != api::Aspect::kOperation) return false;
  const Result<api::Operation> operation = types::operation_of(query.arguments, {});
  return operation.ok() && operation->has(api::Operation::kReadsAnyKey);
}

// nullopt: the bytes are malformed, and the leader will refuse them.
std::optional<ScriptCall> call_of(const api::Script& script) {
  Decoder decoder(script.bytes);
  FieldReader reader(decoder);
  std::string_view sha, text;
  ScriptCall call;
  if (script.head == nullptr) reader(sha, text);
  reader(call);
  return reader.ok() ? std::optional(std::move(call)) : std::nullopt;
}

// The leader judges each command that the script calls, by the rules of its user.
Status check_script(Principal& principal, const api::Script& script, std::string_view database) {
  const AccountPtr account = principal.account();
  if (account != nullptr && script.bytes.empty()) return {};
  if (account != nullptr && script.user != principal.name()) {
    return {ErrorCode::kPermissionDenied, "a script runs with the rights of the user who sends it"};
  }
  const std::optional<ScriptCall> call = call_of(script);
  // The commands of the script are judged in the keyspace that it names.
  if (account != nullptr && call && call->keyspace != database && !account->user.named_databases().empty())
    return {ErrorCode::kPermissionDenied, "the script names another keyspace than its request"};
  // A script can select any database of its user, so the one in which it begins does not matter.
  const auto use = [](acl::CommandId way) { return acl::Use{.command = way, .is_in_any_database = true}; };
  if (call && call->is_function) return principal.check(use(call->is_read_only ? id<"fcall_ro">() : id<"fcall">()));
  for (const acl::CommandId way : {id<"evalsha">(), id<"eval_ro">(), id<"evalsha_ro">()}) {
    if (account != nullptr && account->user.may(use(way))) return {};
  }
  return principal.check(use(id<"eval">()));
}

using Commands = absl::InlinedVector<acl::CommandId, 6>;

// A gateway sends the operation of a command, and not its name. So the right to any command suffices with which a user
// could have the same effect and learn as much.
Commands commands_like(const api::Query& query) {
  switch (query.aspect) {
    case api::Aspect::kString:
      return {id<"get">(), id<"getrange">(), id<"substr">()};
    case api::Aspect::kNothing:
      return {id<"type">(),       id<"touch">(),       id<"ttl">(),   id<"pttl">(),
              id<"expiretime">(), id<"pexpiretime">(), id<"watch">(), id<"object|idletime">()};
    case api::Aspect::kIfString:
      return {id<"lcs">()};  // of a key with itself
    case api::Aspect::kMemory:
      return {id<"strlen">()};
    case api::Aspect::kStringRange:
      return {id<"substr">()};
    case api::Aspect::kBitFields:
      return {id<"getbit">(), id<"bitfield">()};
    case api::Aspect::kUse:
      return {id<"object|freq">()};
    case api::Aspect::kHashGet:
      return {id<"hget">()};
    case api::Aspect::kHashValueSize:
      return {id<"hexists">()};
    case api::Aspect::kAwait:  // it tells whether a key has elements
      return {id<"brpop">(),    id<"blmove">(), id<"brpoplpush">(), id<"blmpop">(),    id<"bzpopmin">(),
              id<"bzpopmax">(), id<"bzmpop">(), id<"xread">(),      id<"xreadgroup">()};
    default:
      return {};
  }
}

Commands commands_like(const api::Command& command) {
  using Kind = api::Expiry::Kind;
  using enum api::Condition;
  return std::visit(Overloaded{
                        [](const api::Put& c) -> Commands {
                          if (c.expiry.kind == Kind::kIn && c.condition == kAlways && !c.return_old)
                            return {id<"setex">(), id<"psetex">()};
                          if (c.expiry.kind != Kind::kClear) return {};
                          if (c.return_old) return c.condition == kAlways ? Commands{id<"getset">()} : Commands();
                          if (c.condition == kIfAbsent) return {id<"setnx">(), id<"msetnx">()};
                          return c.condition == kAlways ? Commands{id<"mset">()} : Commands();
                        },
                        [](const api::Delete& c) { return c.return_old ? Commands() : Commands{id<"unlink">()}; },
                        [](const api::Increment& c) -> Commands {
                          if (c.delta == 1 || c.delta == -1)
                            return {id<"decrby">(), c.delta == 1 ? id<"incr">() : id<"decr">()};
                          return {id<"decrby">()};
                        },
                        [](const api::SetExpiry& c) -> Commands {
                          if (c.return_value || c.expiry.kind == Kind::kKeep) return {id<"getex">()};
                          if (c.expiry.kind == Kind::kClear) return {id<"persist">()};
                          return {id<"pexpire">(), id<"expireat">(), id<"pexpireat">()};
                        },
                        [](const api::Copy& c) -> Commands {
                          if (!c.remove_source || c.replace) return {};
                          return c.source == c.destination ? Commands{id<"renamenx">(), id<"move">()}
                                                           : Commands{id<"renamenx">()};
                        },
                        [](const api::Compare&) { return Commands{id<"watch">(), id<"msetnx">()}; },
                        [](const api::Look& c) { return commands_like(c.query); },
                        [](const api::HashPut& c) { return c.only_new ? Commands() : Commands{id<"hmset">()}; },
                        [](const api::SetBits&) { return Commands{id<"setbit">()}; },
                        [](const auto&) { return Commands(); },
                    },
                    command);
}

// A refusal names the command of `use`.
Status check_any(Principal& principal, const acl::Use& use, const Commands& others) {
  const AccountPtr& account = principal.account();
  for (const acl::CommandId other : others) {
    acl::Use instead = use;
    instead.command = other;
    if (account != nullptr && account->user.may(instead)) return {};
  }
  return principal.check(use);
}

// The names of the keyspaces of a command, as the commands before it in its request have chosen them.
struct Databases {
  std::string_view name;
  std::optional<std::string_view> of_destination = {};
};

Status check_command(Principal& principal, const api::Command& command, const Databases& in) {
  const auto one = [&](acl::CommandId of, std::string_view key, uint8_t access = acl::Use::kAsListed) {
    return check_any(principal, {.command = of, .database = in.name, .keys = {&key, 1}, .access = access},
                     commands_like(command));
  };
  return std::visit(
      Overloaded{
          [&](const api::Put& c) {
            return one(id<"set">(), c.key, c.return_old ? acl::kReads | acl::kWrites : acl::kWrites);
          },
          [&](const api::Delete& c) { return one(c.return_old ? id<"getdel">() : id<"del">(), c.key); },
          [&](const api::Increment& c) { return one(id<"incrby">(), c.key); },
          [&](const api::IncrementFloat& c) { return one(id<"incrbyfloat">(), c.key); },
          [&](const api::Append& c) { return one(id<"append">(), c.key); },
          [&](const api::SetRange& c) { return one(id<"setrange">(), c.key); },
          [&](const api::SetExpiry& c) {
            const bool changes = c.expiry.kind != api::Expiry::Kind::kKeep;
            if (!changes) return one(id<"get">(), c.key);
            return one(c.return_value ? id<"getex">() : id<"expire">(), c.key);
          },
          [&](const api::Copy& c) {
            const std::array keys = {c.source, c.destination};
            return check_any(principal,
                             {.command = c.remove_source ? id<"rename">() : id<"copy">(),
                              .database = in.name,
                              .other_database = in.of_destination,
                              .keys = keys},
                             commands_like(command));
          },
          [&](const api::Compare& c) {
            return c.condition == api::Condition::kAlways ? Status() : one(id<"exists">(), c.key);
          },
          [&](const api::Look& c) {
            return check_any(principal,
                             {.command = command_of(c.query),
                              .database = in.name,
                              .keys = {&c.key, 1},
                              .reads_any_key = reads_any_key(c.query)},
                             commands_like(command));
          },
          [&](const api::HashPut& c) { return one(c.only_new ? id<"hsetnx">() : id<"hset">(), c.key); },
          [&](const api::HashDelete& c) { return one(id<"hdel">(), c.key); },
          [&](const api::HashIncrement& c) { return one(c.is_float ? id<"hincrbyfloat">() : id<"hincrby">(), c.key); },
          [&](const api::SetBits& c) { return one(id<"bitfield">(), c.key, acl::kReads | acl::kWrites); },
          [&](const api::Restore& c) { return one(id<"restore">(), c.key); },
          [&](const api::CombineBits&) {
            const api::CommandScope scope = api::scope_of(command);
            std::vector<std::string_view> keys;
            for (const api::KeyAccess& each : scope.keys()) keys.push_back(each.key);
            return principal.check({.command = id<"bitop">(), .database = in.name, .keys = keys});
          },
          [&](const api::Operation& c) {
            FLUX_TRY(const api::Strings keys, api::read_strings(c.keys, api::kCommandsPerRequestMax));
            return principal.check({.command = command_of_row(c.number),
                                    .database = in.name,
                                    .keys = keys,
                                    .access = access_of_row(c.number),
                                    .reads_any_key = c.has(api::Operation::kReadsAnyKey)});
          },
          [&](const api::DeleteAll&) { return principal.check({.command = id<"flushall">()}); },
          [&](const api::DeleteRange&) {
            return check_any(principal, {.command = id<"flushdb">(), .database = in.name}, {id<"flushall">()});
          },
          [&](const api::OpenSession&) { return principal.check_session(); },
          [&](const api::CloseSession&) { return principal.check_session(); },
          [&](const api::Script& c) { return check_script(principal, c, in.name); },
          [&](const api::KillScript&) {
            return check_any(principal, {.command = id<"script|kill">()}, {id<"function|kill">()});
          },
          // The door has checked that the name is that of the keyspace.
          [&](const api::UseKeyspace& c) { return check_keyspace(principal, c.keyspace, c.name); },
          // These are never for clients.
          [&](const api::Load&) { return principal.check({.command = id<"flux.restore">()}); },
          [&](const api::Effects&) { return principal.check({.command = id<"flux.cluster">()}); },
          [&](const api::ExpireDue&) { return principal.check({.command = id<"flux.cluster">()}); },
          [&](const api::Control&) { return principal.check({.command = id<"flux.cluster">()}); },
          [&](const api::ShardChange&) { return principal.check({.command = id<"flux.cluster">()}); },
          [&](const api::TxnStep&) { return principal.check({.command = id<"flux.cluster">()}); },
      },
      command);
}

// Whether the keyspace of a command may depend on the outcome of a comparison.
bool may_skip_keyspace(const api::WriteRequest& request) {
  size_t skipped = 0;
  for (const api::Command& command : request.commands) {
    if (std::holds_alternative<api::UseKeyspace>(command) && (skipped > 0 || request.branches.otherwise > 0))
      return true;
    const auto* const compare = std::get_if<api::Compare>(&command);
    skipped = std::max<size_t>(skipped > 0 ? skipped - 1 : 0, compare != nullptr ? compare->skips : 0);
  }
  return false;
}

// A text with which all keys of a scan begin. The keys of a hash keyspace have no order that a client could use.
std::string_view prefix_of(const api::ScanRequest& scan, api::KeyspaceRef keyspace) {
  const std::string before = api::keyspace_prefix(keyspace);
  if (keyspace.kind != api::KeyspaceKind::kRange || !scan.start.starts_with(before)) return {};
  const std::string_view end = scan.end.starts_with(before) ? scan.end.substr(before.size()) : std::string_view();
  return acl::prefix_of_range(scan.start.substr(before.size()), end);
}

}  // namespace

Status check_write(Principal& principal, const api::WriteRequest& request, std::string_view keyspace) {
  const AccountPtr& account = principal.account();
  if (account != nullptr && account->user.may_everything()) return {};
  FLUX_RETURN_IF_ERROR(check_keyspace(principal, request.keyspace, keyspace));
  if (account != nullptr && may_skip_keyspace(request) && !account->user.named_databases().empty())
    return {ErrorCode::kPermissionDenied, "a request of this user cannot choose its keyspace by a comparison"};
  Databases in{.name = database_of(request.keyspace, keyspace)};
  for (const api::Command& command : request.commands) {
    FLUX_RETURN_IF_ERROR(check_command(principal, command, in));
    in.of_destination.reset();
    const auto* const use = std::get_if<api::UseKeyspace>(&command);
    if (use != nullptr && use->is_for_destination) in.of_destination = database_of(use->keyspace, use->name);
    if (use != nullptr && !use->is_for_destination) in.name = database_of(use->keyspace, use->name);
  }
  return {};
}

Status check_get(Principal& principal, std::string_view keyspace, std::span<const std::string_view> keys,
                 bool is_batch) {
  const std::string_view database = keyspace.empty() ? api::kDefaultKeyspaceName : keyspace;
  if (is_batch)
    return check_any(principal, {.command = id<"mget">(), .database = database, .keys = keys}, {id<"get">()});
  return principal.check({.command = id<"get">(), .database = database, .keys = keys});
}

Status check_listing(Principal& principal, const api::ReadRequest& request, std::string_view keyspace) {
  FLUX_RETURN_IF_ERROR(check_keyspace(principal, request.keyspace, keyspace));
  const std::string_view database = database_of(request.keyspace, keyspace);
  if (std::holds_alternative<api::RandomKeyRequest>(request.what))
    return principal.check({.command = id<"randomkey">(), .database = database});
  const auto* const scan = std::get_if<api::ScanRequest>(&request.what);
  if (scan == nullptr || scan->values) return invalid_argument("the read lists no keys, or their values, too");
  return check_any(principal, {.command = id<"scan">(), .database = database}, {id<"keys">()});
}

Status check_script_read(Principal& principal, const api::ReadRequest& request, std::string_view) {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (get == nullptr) return invalid_argument("scripts are read by their SHA-1");
  if (request.keyspace == api::kLibrariesKeyspace) {
    return check_any(principal, {.command = id<"function|list">(), .is_in_any_database = true},
                     {id<"fcall">(), id<"fcall_ro">(), id<"function|dump">(), id<"function|stats">()});
  }
  if (!request.keyspace.is_default()) return invalid_argument("scripts have no keyspace");
  if (!get->values) return principal.check({.command = id<"script|exists">()});
  return check_any(principal, {.command = id<"evalsha">(), .is_in_any_database = true}, {id<"evalsha_ro">()});
}

Status check_read(Principal& principal, const api::ReadRequest& request, std::string_view keyspace) {
  const AccountPtr& account = principal.account();
  if (account != nullptr && account->user.may_everything()) return {};
  FLUX_RETURN_IF_ERROR(check_keyspace(principal, request.keyspace, keyspace));
  const std::string_view database = database_of(request.keyspace, keyspace);
  const auto all = [&](acl::CommandId of, std::string_view prefix) {
    return principal.check(
        {.command = of, .database = database, .keys = {&prefix, 1}, .access = acl::kReads, .are_prefixes = true});
  };
  return std::visit(
      Overloaded{
          [&](const api::GetRequest& get) {
            const api::Aspect aspect = get.wanted().aspect;
            const acl::CommandId of =
                aspect == api::Aspect::kString && get.keys.size() != 1 ? id<"mget">() : command_of(get.wanted());
            return check_any(
                principal,
                {.command = of, .database = database, .keys = get.keys, .reads_any_key = reads_any_key(get.wanted())},
                commands_like(get.wanted()));
          },
          [&](const api::ScanRequest& scan) { return all(id<"flux.scan">(), prefix_of(scan, request.keyspace)); },
          [&](const api::CountRequest&) { return principal.check({.command = id<"dbsize">(), .database = database}); },
          [&](const api::RandomKeyRequest&) { return all(id<"randomkey">(), {}); },
          [&](const api::FeedRequest& feed) { return all(id<"flux.watch">(), feed.prefix); },
          [&](const api::IndexRequest&) { return principal.check({.command = id<"flux.cluster">()}); },
          // A gateway also asks for the durability of a change of the scripts.
          [&](const api::CopiesRequest&) {
            return check_any(principal, {.command = id<"wait">()},
                             {id<"waitaof">(), id<"script|load">(), id<"script|flush">()});
          },
      },
      request.what);
}

}  // namespace flux::server::access
