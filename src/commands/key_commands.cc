// Commands about keys of any type: existence, expiry, renaming, flushing.
#include <fmt/core.h>

#include "base/text.h"
#include "commands/expiry_arguments.h"
#include "commands/formatters.h"
#include "commands/table.h"

namespace flux::commands {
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

std::optional<std::string_view> database_of_move(Arguments arguments) { return arguments[2]; }

std::optional<std::string_view> database_of_copy(Arguments arguments) {
  std::optional<std::string_view> named;
  for (size_t i = 3; i + 1 < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "db")) named = arguments[++i];
  }
  return named;
}

void flush(Call& call, Arguments arguments, const api::Command& command) {
  const bool valid = arguments.size() == 1 || (arguments.size() == 2 && (equals_ignoring_case(arguments[1], "async") ||
                                                                         equals_ignoring_case(arguments[1], "sync")));
  if (!valid) return call.reply_error(kSyntaxError);
  call.write(std::span(&command, 1), format_ok);
}

}  // namespace

static void cmd_del(Call& call, Arguments arguments) {
  std::vector<api::Command> commands;
  commands.reserve(arguments.size() - 1);
  for (const std::string_view key : arguments.subspan(1)) commands.push_back(api::Delete{.key = key});
  call.write(commands, format_count);
}

static void cmd_type(Call& call, Arguments arguments) {
  call.read({.what = api::GetRequest{.keys = arguments.subspan(1), .values = false}},
            [](Reply& reply, const api::ReadReply& answer, int64_t) {
              reply.simple(answer.items.front().found ? api::name_of(answer.items.front().type) : "none");
            });
}

static void cmd_expire(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kSecondsFromNow); }
static void cmd_pexpire(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kMillisFromNow); }
static void cmd_expireat(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kSecondsUnix); }
static void cmd_pexpireat(Call& call, Arguments arguments) { set_expiry(call, arguments, ExpiryUnit::kMillisUnix); }

static void cmd_ttl(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kTtl); }
static void cmd_pttl(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kPttl); }
static void cmd_expiretime(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kExpireTime); }
static void cmd_pexpiretime(Call& call, Arguments arguments) { read_expiry_of(call, arguments[1], kPexpireTime); }

static void cmd_persist(Call& call, Arguments arguments) {
  const api::Command commands[] = {api::SetExpiry{.key = arguments[1], .expiry = {.kind = api::Expiry::Kind::kClear}}};
  call.write(commands, format_count);
}

static void cmd_rename(Call& call, Arguments arguments) {
  rename(call, arguments, true, [](Reply& reply, const api::WriteReply& answer, int64_t) {
    const api::CommandResult& result = answer.results.front();
    result.code == ErrorCode::kOk ? reply.ok() : reply.error("ERR " + result.value);
  });
}

static void cmd_renamenx(Call& call, Arguments arguments) {
  rename(call, arguments, false, [](Reply& reply, const api::WriteReply& answer, int64_t) {
    const api::CommandResult& result = answer.results.front();
    if (result.code != ErrorCode::kOk) return reply.error("ERR " + result.value);
    reply.integer(result.applied ? 1 : 0);
  });
}

static void cmd_copy(Call& call, Arguments arguments) {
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

static void cmd_move(Call& call, Arguments arguments) {
  copy_to(call, arguments[2], {.source = arguments[1], .destination = arguments[1], .remove_source = true});
}

static void cmd_flushall(Call& call, Arguments arguments) { flush(call, arguments, api::DeleteAll{}); }

static void cmd_flushdb(Call& call, Arguments arguments) {
  const api::KeyRange range = api::keyspace_range(call.keyspace());
  flush(call, arguments, api::DeleteRange{.start = range.start, .end = range.end});
}

void add_key_commands(Rows& rows) {
  constexpr Particulars kFrees{.only_frees = true};
  rows.group = "generic";
  rows.add("copy", "source destination [DB database] [REPLACE]", -3, kTwoKeys, kWritesKeys, cmd_copy,
           "Copies a key's value and expiry to another key.", {.database = database_of_copy});
  rows.add("del", "key ...", -2, kAllKeys, kWritesKeys, cmd_del, "Deletes keys.", kFrees);
  rows.add("exists", "key ...", -2, kAllKeys, kReadsValues, count_keys, "Counts which of the keys exist.");
  rows.add("expire", "key seconds [NX|XX|GT|LT]", -3, kOneKey, kWritesKeys, cmd_expire, "Sets a key's expiry from now.",
           kFrees);
  rows.add("expireat", "key seconds [NX|XX|GT|LT]", -3, kOneKey, kWritesKeys, cmd_expireat,
           "Sets a key's expiry to a Unix time.", kFrees);
  rows.add("expiretime", "key", 2, kOneKey, kReadsKeys, cmd_expiretime, "Returns a key's expiry as a Unix time.");
  rows.add("move", "key database", 3, kOneKey, kWritesKeys, cmd_move, "Moves a key to another database.",
           {.database = database_of_move});
  rows.add("persist", "key", 2, kOneKey, kWritesKeys, cmd_persist, "Removes a key's expiry.", kFrees);
  rows.add("pexpire", "key milliseconds [NX|XX|GT|LT]", -3, kOneKey, kWritesKeys, cmd_pexpire,
           "Sets a key's expiry from now.", kFrees);
  rows.add("pexpireat", "key milliseconds [NX|XX|GT|LT]", -3, kOneKey, kWritesKeys, cmd_pexpireat,
           "Sets a key's expiry to a Unix time.", kFrees);
  rows.add("pexpiretime", "key", 2, kOneKey, kReadsKeys, cmd_pexpiretime,
           "Returns a key's expiry as a Unix time in milliseconds.");
  rows.add("pttl", "key", 2, kOneKey, kReadsKeys, cmd_pttl, "Returns the milliseconds until a key expires.");
  rows.add("rename", "source destination", 3, kTwoKeys, kWritesKeys, cmd_rename,
           "Renames a key, replacing the destination.");
  rows.add("renamenx", "source destination", 3, kTwoKeys, kWritesKeys, cmd_renamenx,
           "Renames a key if the destination does not exist.");
  rows.add("touch", "key ...", -2, kAllKeys, kReadsValues, count_keys, "Counts which of the keys exist.");
  rows.add("ttl", "key", 2, kOneKey, kReadsKeys, cmd_ttl, "Returns the seconds until a key expires.");
  rows.add("type", "key", 2, kOneKey, kReadsValues, cmd_type, "Returns the type of a key's value.");
  rows.add("unlink", "key ...", -2, kAllKeys, kWritesKeys, cmd_del, "Deletes keys.", kFrees);
  rows.group = "server";
  rows.add("flushall", "[ASYNC|SYNC]", -1, kNoKeys, kWritesKeys.with(InScript::kUnsupported), cmd_flushall,
           "Deletes all keys, except in the keyspace named streams.", {.flushes = true});
  rows.add("flushdb", "[ASYNC|SYNC]", -1, kNoKeys, kWritesKeys, cmd_flushdb, "Deletes all keys of the keyspace.",
           {.flushes = true});
}

}  // namespace flux::commands
