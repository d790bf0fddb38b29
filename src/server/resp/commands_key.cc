// Commands about single keys: existence, expiry, renaming.
#include <fmt/core.h>

#include "base/text.h"
#include "server/resp/expiry_arguments.h"
#include "server/resp/formatters.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

void format_count(Reply& reply, const api::WriteReply& answer, int64_t) {
  int64_t count = 0;
  for (const api::CommandResult& result : answer.results) count += result.applied ? 1 : 0;
  reply.integer(count);
}

void format_found(Reply& reply, const api::ReadReply& answer, int64_t) {
  int64_t count = 0;
  for (const api::Item& item : answer.items) count += item.found ? 1 : 0;
  reply.integer(count);
}

void count_keys(Call& call, Arguments arguments) {
  call.read({.what = api::GetRequest{.keys = arguments.subspan(1), .values = false}}, format_found);
}

void set_expiry(Call& call, Arguments arguments, ExpiryUnit unit) {
  api::SetExpiry command{.key = arguments[1]};
  for (const std::string_view option : arguments.subspan(3)) {
    using Only = api::SetExpiry;
    if (equals_ignoring_case(option, "nx")) {
      command.only |= Only::kIfNone;
    } else if (equals_ignoring_case(option, "xx")) {
      command.only |= Only::kIfSome;
    } else if (equals_ignoring_case(option, "gt")) {
      command.only |= Only::kIfLater;
    } else if (equals_ignoring_case(option, "lt")) {
      command.only |= Only::kIfEarlier;
    } else {
      return call.reply_error(fmt::format("ERR Unsupported option {}", shown(option)));
    }
  }
  using Only = api::SetExpiry;
  if ((command.only & Only::kIfNone) != 0 && command.only != Only::kIfNone) {
    return call.reply_error("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if ((command.only & Only::kIfLater) != 0 && (command.only & Only::kIfEarlier) != 0) {
    return call.reply_error("ERR GT and LT options at the same time are not compatible");
  }
  const std::string error =
      read_expiry(arguments[2], unit, Positive::kNotRequired, call.command().name, command.expiry);
  if (!error.empty()) return call.reply_error(error);
  const api::Command commands[] = {command};
  call.write(commands, format_count);
}

// The forms in which a key's expiry is returned: seconds or milliseconds, from now or absolute.
enum TimeForm : int64_t { kTtl, kPttl, kExpireTime, kPexpireTime };

void format_expiry(Reply& reply, const api::ReadReply& answer, int64_t form) {
  const api::Item& item = answer.items.front();
  if (!item.found) return reply.integer(-2);
  if (!item.deadline) return reply.integer(-1);
  const auto deadline = static_cast<int64_t>(item.deadline->value());
  const int64_t left = std::max<int64_t>(deadline - static_cast<int64_t>(answer.clock.value()), 0);
  switch (static_cast<TimeForm>(form)) {
    case kTtl:
      return reply.integer((left + 500) / 1000);
    case kPttl:
      return reply.integer(left);
    case kExpireTime:
      return reply.integer((deadline + 500) / 1000);
    case kPexpireTime:
      return reply.integer(deadline);
  }
}

void read_expiry_of(Call& call, std::string_view key, TimeForm form) {
  const std::string_view keys[] = {key};
  call.read({.what = api::GetRequest{.keys = keys, .values = false}}, format_expiry, form);
}

void rename(Call& call, Arguments arguments, bool replace, WriteFormatter format) {
  const api::Command commands[] = {
      api::Copy{.source = arguments[1], .destination = arguments[2], .replace = replace, .remove_source = true}};
  call.write(commands, format);
}

void format_copied(Reply& reply, const api::WriteReply& answer, int64_t) {
  const api::CommandResult& result = answer.results.back();
  if (result.code != ErrorCode::kOk && result.code != ErrorCode::kNotFound)
    return reply.error(Status(result.code, result.value));
  reply.integer(result.applied ? 1 : 0);
}

void copy_to(Call& call, std::string_view database, const api::Copy& copy) {
  const std::string_view name = keyspace_name(database);
  if (name == call.keyspace_name()) {
    if (copy.source == copy.destination) return call.reply_error("ERR source and destination objects are the same");
    const api::Command commands[] = {copy};
    return call.write(commands, format_copied);
  }
  const std::optional<api::KeyspaceRef> other = call.other_keyspace(database);
  if (!other) return;
  const api::Command commands[] = {api::UseKeyspace{.name = name, .keyspace = *other, .is_for_destination = true},
                                   copy};
  call.write(commands, format_copied);
}

// Asks for random keys until the user may read one of them.
struct RandomKeySearch {
  static constexpr int kReadsMax = 100;

  explicit RandomKeySearch(Session& of)
      : session(&of), keyspace(of.keyspace()), account(of.principal().account()), slot(of.open_slot()) {}

  static void next(std::unique_ptr<RandomKeySearch> search) {
    const api::ReadRequest request{.what = api::RandomKeyRequest{}, .keyspace = search->keyspace};
    api::KvService& kv = search->session->kv();
    kv.read(request, [search = std::move(search)](const api::ReadReply& answer) mutable {
      static const acl::CommandId kCommand = acl::find_command("randomkey");
      const bool is_found = answer.status.ok() && !answer.items.empty();
      const std::string_view key = is_found ? answer.items.front().key : std::string_view();
      const bool may = search->account->user.may({.command = kCommand, .keys = {&key, 1}, .access = acl::kReads});
      if (is_found && !may && ++search->reads < kReadsMax) return next(std::move(search));
      search->session->complete(search->slot, [&](Reply& reply) {
        if (!answer.status.ok()) return reply.error(answer.status);
        is_found&& may ? reply.bulk(key) : reply.null();
      });
    });
  }

  const SessionPtr session;
  const api::KeyspaceRef keyspace;
  const access::AccountPtr account;
  const uint64_t slot;
  int reads = 0;
};

}  // namespace

void cmd_del(Call& call, Arguments arguments) {
  std::vector<api::Command> commands;
  commands.reserve(arguments.size() - 1);
  for (const std::string_view key : arguments.subspan(1)) commands.push_back(api::Delete{.key = key});
  call.write(commands, format_count);
}

void cmd_exists(Call& call, Arguments arguments) { count_keys(call, arguments); }
void cmd_touch(Call& call, Arguments arguments) { count_keys(call, arguments); }

void cmd_type(Call& call, Arguments arguments) {
  call.read({.what = api::GetRequest{.keys = arguments.subspan(1), .values = false}},
            [](Reply& reply, const api::ReadReply& answer, int64_t) {
              reply.simple(answer.items.front().found ? api::name_of(answer.items.front().type) : "none");
            });
}

void cmd_expire(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kSecondsFromNow); }
void cmd_pexpire(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kMillisFromNow); }
void cmd_expireat(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kSecondsUnix); }
void cmd_pexpireat(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kMillisUnix); }

void cmd_ttl(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kTtl); }
void cmd_pttl(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kPttl); }
void cmd_expiretime(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kExpireTime); }
void cmd_pexpiretime(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kPexpireTime); }

void cmd_persist(Call& call, Arguments arguments) {
  const api::Command commands[] = {api::SetExpiry{.key = arguments[1], .expiry = {.kind = api::Expiry::Kind::kClear}}};
  call.write(commands, format_count);
}

void cmd_rename(Call& call, Arguments arguments) {
  rename(call, arguments, true, [](Reply& reply, const api::WriteReply& answer, int64_t) {
    const api::CommandResult& result = answer.results.front();
    result.code == ErrorCode::kOk ? reply.ok() : reply.error("ERR " + result.value);
  });
}

void cmd_renamenx(Call& call, Arguments arguments) {
  rename(call, arguments, false, [](Reply& reply, const api::WriteReply& answer, int64_t) {
    const api::CommandResult& result = answer.results.front();
    if (result.code != ErrorCode::kOk) return reply.error("ERR " + result.value);
    reply.integer(result.applied ? 1 : 0);
  });
}

// COPY source destination [DB database] [REPLACE]
void cmd_copy(Call& call, Arguments arguments) {
  api::Copy copy{.source = arguments[1], .destination = arguments[2]};
  std::string_view database = call.keyspace_name();
  for (size_t i = 3; i < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "replace")) {
      copy.replace = true;
    } else if (equals_ignoring_case(arguments[i], "db") && i + 1 < arguments.size()) {
      database = arguments[++i];
    } else {
      return call.reply_error(kSyntaxError);
    }
  }
  copy_to(call, database, copy);
}

// MOVE key database
void cmd_move(Call& call, Arguments arguments) {
  copy_to(call, arguments[2], {.source = arguments[1], .destination = arguments[1], .remove_source = true});
}

// A user who may read only some keys gets one of those, or null if it is not found soon.
void cmd_randomkey(Session& session, Arguments) { RandomKeySearch::next(std::make_unique<RandomKeySearch>(session)); }

}  // namespace flux::server::resp
