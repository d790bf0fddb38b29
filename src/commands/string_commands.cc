// Commands about strings: GET, SET and their variants, counters, ranges.
#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>

#include "acl/commands.h"
#include "api/limits.h"
#include "api/memory_usage.h"
#include "base/text.h"
#include "commands/expiry_arguments.h"
#include "commands/formatters.h"
#include "commands/table.h"
#include "types/table.h"

namespace flux::commands {
namespace {

using api::Put;

// Replies 1 if the command took effect, else 0.
void format_applied(Reply& reply, const api::WriteReply& answer, int64_t) {
  reply.integer(answer.results.front().applied ? 1 : 0);
}

void format_ok_or_null(Reply& reply, const api::WriteReply& answer, int64_t) {
  answer.results.front().applied ? reply.ok() : reply.null();
}

void read_one(Call& call, std::string_view key, ReadFormatter format, int64_t extra = 0) {
  const std::string_view keys[] = {key};
  call.read({.what = api::GetRequest{.keys = keys}}, format, extra);
}

// Whether a part of a string can be asked for. A script asks the node on which it runs.
bool has_string_queries(Call& call) { return call.connection() == nullptr || call.connection()->has_version_2(); }

// Whether an option of SET compares the old value.
bool is_comparison(std::string_view option) {
  constexpr std::string_view kNames[] = {"ifeq", "ifne", "ifdeq", "ifdne"};
  return std::ranges::any_of(kNames, [&](std::string_view name) { return equals_ignoring_case(option, name); });
}

uint8_t access_of_set(Arguments arguments) {
  const bool gets = std::ranges::any_of(arguments.subspan(3), [](std::string_view option) {
    return equals_ignoring_case(option, "get") || is_comparison(option);
  });
  return gets ? acl::kReads | acl::kWrites : acl::kWrites;
}

// Replies with the length of a string, given an answer to Aspect::kMemory.
void format_length(Reply& reply, const api::ReadReply& answer, int64_t overhead) {
  const api::Item& item = answer.items.front();
  if (item.found && item.type != api::ValueType::kString) return reply.error(api::wrong_type());
  reply.integer(first_number(item.value).value_or(overhead) - overhead);
}

// EX, PX, EXAT or PXAT with its time. The time is parsed after all options were found to be compatible. The same option
// may be repeated: the last time counts.
struct TimeOption {
  std::optional<ExpiryUnit> unit;
  std::string_view text;

  bool take(Arguments arguments, size_t& at) {
    const std::optional<ExpiryUnit> named = expiry_option(arguments[at]);
    if (!named || (unit && unit != named) || at + 1 == arguments.size()) return false;
    unit = named;
    text = arguments[++at];
    return true;
  }
  std::string read(std::string_view command, api::Expiry& expiry) const {
    return unit ? read_expiry(text, *unit, Positive::kRequired, command, expiry) : std::string();
  }
};

bool is_as_of(Arguments arguments) {
  return arguments.size() == 5 && equals_ignoring_case(arguments[2], "as") && equals_ignoring_case(arguments[3], "of");
}

}  // namespace

static void cmd_get(Call& call, Arguments arguments) {
  if (arguments.size() == 2) return read_one(call, arguments[1], format_get);
  if (call.is_in_program()) return call.reply_error("ERR GET AS OF is not allowed in a transaction or a script");
  call.connection()->read_as_of(arguments[1], arguments.back());
}

static void cmd_set(Call& call, Arguments arguments) {
  Put put{.key = arguments[1], .value = arguments[2]};
  TimeOption time;
  for (size_t i = 3; i < arguments.size(); ++i) {
    const std::string_view option = arguments[i];
    if (equals_ignoring_case(option, "nx") && put.condition != api::Condition::kIfPresent) {
      put.condition = api::Condition::kIfAbsent;
    } else if (equals_ignoring_case(option, "xx") && put.condition != api::Condition::kIfAbsent) {
      put.condition = api::Condition::kIfPresent;
    } else if (equals_ignoring_case(option, "get")) {
      put.return_old = true;
    } else if (is_comparison(option) && i + 1 < arguments.size()) {
      return call_row(call, *types::find_row("set"), arguments);
    } else if (equals_ignoring_case(option, "keepttl") && !time.unit) {
      put.expiry.kind = api::Expiry::Kind::kKeep;
    } else if (put.expiry.kind == api::Expiry::Kind::kKeep || !time.take(arguments, i)) {
      return call.reply_error(kSyntaxError);
    }
  }
  if (const std::string error = time.read("set", put.expiry); !error.empty()) return call.reply_error(error);
  write_one(call, put, put.return_old ? format_value : format_ok_or_null);
}

static void cmd_setnx(Call& call, Arguments arguments) {
  write_one(call, Put{.key = arguments[1], .value = arguments[2], .condition = api::Condition::kIfAbsent},
            format_applied);
}

static void set_with_expiry(Call& call, Arguments arguments, ExpiryUnit unit) {
  Put put{.key = arguments[1], .value = arguments[3]};
  const std::string error = read_expiry(arguments[2], unit, Positive::kRequired, call.command().name, put.expiry);
  if (!error.empty()) return call.reply_error(error);
  write_one(call, put, format_ok);
}

static void cmd_setex(Call& call, Arguments arguments) {
  set_with_expiry(call, arguments, ExpiryUnit::kSecondsFromNow);
}
static void cmd_psetex(Call& call, Arguments arguments) {
  set_with_expiry(call, arguments, ExpiryUnit::kMillisFromNow);
}

static void cmd_getset(Call& call, Arguments arguments) {
  write_one(call, Put{.key = arguments[1], .value = arguments[2], .return_old = true}, format_value);
}

static void cmd_getdel(Call& call, Arguments arguments) {
  write_one(call, api::Delete{.key = arguments[1], .return_old = true}, format_value);
}

static void cmd_getex(Call& call, Arguments arguments) {
  api::SetExpiry command{.key = arguments[1], .expiry = {.kind = api::Expiry::Kind::kKeep}, .return_value = true};
  TimeOption time;
  for (size_t i = 2; i < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "persist") && !time.unit) {
      command.expiry.kind = api::Expiry::Kind::kClear;
    } else if (command.expiry.kind == api::Expiry::Kind::kClear || !time.take(arguments, i)) {
      return call.reply_error(kSyntaxError);
    }
  }
  if (const std::string error = time.read("getex", command.expiry); !error.empty()) return call.reply_error(error);
  write_one(call, command, format_value);
}

static void cmd_mget(Call& call, Arguments arguments) {
  call.read({.what = api::GetRequest{.keys = arguments.subspan(1), .query = {api::Aspect::kIfString}}},
            [](Reply& reply, const api::ReadReply& answer, int64_t) {
              reply.array(answer.items.size());
              for (const api::Item& item : answer.items) {
                const bool is_string = item.found && item.type == api::ValueType::kString;
                is_string ? reply.bulk(item.value) : reply.null();
              }
            });
}

static void set_many(Call& call, Arguments arguments, api::Condition condition, WriteFormatter format) {
  if (arguments.size() % 2 == 0) {
    return call.reply_error(fmt::format("ERR wrong number of arguments for '{}' command", call.command().name));
  }
  std::vector<api::Command> commands;
  commands.reserve(arguments.size() / 2);
  absl::flat_hash_map<std::string_view, size_t> places;
  for (size_t i = 1; i < arguments.size(); i += 2) {
    const Put put{.key = arguments[i], .value = arguments[i + 1], .condition = condition};
    // If MSETNX names a key twice, the later value replaces the earlier one: a second Put would find the key present.
    const size_t place = condition == api::Condition::kAlways
                             ? commands.size()
                             : places.try_emplace(put.key, commands.size()).first->second;
    (place < commands.size() ? commands[place] : commands.emplace_back()) = put;
  }
  call.write(commands, format, 0, condition != api::Condition::kAlways);
}

static void cmd_mset(Call& call, Arguments arguments) { set_many(call, arguments, api::Condition::kAlways, format_ok); }
static void cmd_msetnx(Call& call, Arguments arguments) {
  set_many(call, arguments, api::Condition::kIfAbsent, format_applied);
}

static void cmd_append(Call& call, Arguments arguments) {
  write_one(call, api::Append{.key = arguments[1], .value = arguments[2]}, format_integer);
}

static void cmd_setrange(Call& call, Arguments arguments) {
  const std::optional<int64_t> offset = parse_integer(arguments[2]);
  if (!offset) return call.reply_error(kNotInteger);
  if (*offset < 0) return call.reply_error("ERR offset is out of range");
  if (static_cast<uint64_t>(*offset) + arguments[3].size() > api::kStringBytesMax && !arguments[3].empty()) {
    return call.reply_error("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  const uint64_t at = arguments[3].empty() ? 0 : static_cast<uint64_t>(*offset);
  write_one(call, api::SetRange{.key = arguments[1], .offset = at, .value = arguments[3]}, format_integer);
}

static void cmd_getrange(Call& call, Arguments arguments) {
  const std::optional<int64_t> start = parse_integer(arguments[2]);
  const std::optional<int64_t> end = parse_integer(arguments[3]);
  if (!start || !end) return call.reply_error(kNotInteger);
  if (has_string_queries(call)) {
    return query_key(
        call, arguments[1], {api::Aspect::kStringRange, write_fields(api::StringRange{*start, *end})},
        [](Reply& reply, const api::ReadReply& answer, int64_t) { reply.bulk(answer.items.front().value); });
  }
  // Packs both ends into one number. Values are shorter than 2^31 bytes, so clamping cannot change the result, with one
  // exception: two ends far before the first byte might change their order. That range is empty.
  constexpr int64_t kLimit = INT32_MAX;
  const bool reversed = *start < 0 && *end < 0 && *start > *end;
  const int64_t low = reversed ? -1 : std::clamp(*start, -kLimit, kLimit);
  const int64_t high = reversed ? -2 : std::clamp(*end, -kLimit, kLimit);
  const auto packed =
      static_cast<int64_t>((static_cast<uint64_t>(low) << 32) | (static_cast<uint64_t>(high) & 0xFFFFFFFF));
  read_one(
      call, arguments[1],
      [](Reply& reply, const api::ReadReply& answer, int64_t extra) {
        const std::string_view value = answer.items.front().value;
        const auto [offset, count] =
            api::StringRange{extra >> 32, static_cast<int32_t>(extra & 0xFFFFFFFF)}.within(value.size());
        reply.bulk(value.substr(offset, count));
      },
      packed);
}

static void cmd_strlen(Call& call, Arguments arguments) {
  if (has_string_queries(call)) return query_key(call, arguments[1], {api::Aspect::kStringSize}, format_number);
  if (!call.connection()->may_fetch_value(arguments[1])) {
    const size_t overhead = api::kRecordOverheadBytes + api::encoded_key(call.keyspace(), arguments[1]).size();
    return query_key(call, arguments[1], {api::Aspect::kMemory}, format_length, static_cast<int64_t>(overhead));
  }
  read_one(call, arguments[1], [](Reply& reply, const api::ReadReply& answer, int64_t) {
    reply.integer(static_cast<int64_t>(answer.items.front().value.size()));
  });
}

static void cmd_incr(Call& call, Arguments arguments) {
  write_one(call, api::Increment{.key = arguments[1], .delta = 1}, format_integer);
}
static void cmd_decr(Call& call, Arguments arguments) {
  write_one(call, api::Increment{.key = arguments[1], .delta = -1}, format_integer);
}
static void cmd_incrby(Call& call, Arguments arguments) {
  const std::optional<int64_t> delta = parse_integer(arguments[2]);
  if (!delta) return call.reply_error(kNotInteger);
  write_one(call, api::Increment{.key = arguments[1], .delta = *delta}, format_integer);
}
static void cmd_decrby(Call& call, Arguments arguments) {
  const std::optional<int64_t> delta = parse_integer(arguments[2]);
  if (!delta) return call.reply_error(kNotInteger);
  if (*delta == INT64_MIN) return call.reply_error("ERR decrement would overflow");
  write_one(call, api::Increment{.key = arguments[1], .delta = -*delta}, format_integer);
}

static void cmd_incrbyfloat(Call& call, Arguments arguments) {
  const std::string text(arguments[2]);
  char* end = nullptr;
  const long double delta = std::strtold(text.c_str(), &end);
  if (text.empty() || end != text.c_str() + text.size() || std::isnan(delta) ||
      static_cast<unsigned char>(text.front()) <= ' ') {
    return call.reply_error("ERR value is not a valid float");
  }
  write_one(call, api::IncrementFloat{.key = arguments[1], .delta = arguments[2]}, format_value);
}

void add_string_commands(Rows& rows) {
  rows.group = "string";
  rows.add("append", "key value", 3, kOneKey, kWritesKeys, cmd_append,
           "Appends to a value, creating it if there is none.");
  rows.add("decr", "key", 2, kOneKey, kWritesKeys, cmd_decr, "Subtracts one from an integer.");
  rows.add("decrby", "key decrement", 3, kOneKey, kWritesKeys, cmd_decrby, "Subtracts from an integer.");
  rows.add("get", "key [AS OF (version|time)]", 2, kOneKey, kReadsValues, cmd_get, "Returns a value.",
           {.is_further_form = is_as_of});
  rows.add("getdel", "key", 2, kOneKey, kWritesKeys, cmd_getdel, "Returns a value and deletes its key.",
           {.only_frees = true});
  rows.add("getex", "key [(EX|PX|EXAT|PXAT) time|PERSIST]", -2, kOneKey, kWritesKeys, cmd_getex,
           "Returns a value and sets its key's expiry.", {.only_frees = true});
  rows.add("getrange", "key start end", 4, kOneKey, kReadsValues, cmd_getrange, "Returns a part of a value.");
  rows.add("getset", "key value", 3, kOneKey, kWritesKeys, cmd_getset, "Sets a value and returns the old one.");
  rows.add("incr", "key", 2, kOneKey, kWritesKeys, cmd_incr, "Adds one to an integer.");
  rows.add("incrby", "key increment", 3, kOneKey, kWritesKeys, cmd_incrby, "Adds to an integer.");
  rows.add("incrbyfloat", "key increment", 3, kOneKey, kWritesKeys, cmd_incrbyfloat, "Adds to a decimal number.");
  rows.add("mget", "key ...", -2, kAllKeys, kReadsValues, cmd_mget, "Returns several values.");
  rows.add("mset", "(key value) ...", -3, kKeysWithValues, kWritesKeys, cmd_mset, "Sets several values together.");
  rows.add("msetnx", "(key value) ...", -3, kKeysWithValues, kWritesKeys, cmd_msetnx,
           "Sets several values if none of the keys exists.");
  rows.add("psetex", "key milliseconds value", 4, kOneKey, kWritesKeys, cmd_psetex, "Sets a value with an expiry.");
  rows.add("set", "key value [NX|XX|(IFEQ|IFNE) value|(IFDEQ|IFDNE) digest] [GET] [(EX|PX|EXAT|PXAT) time|KEEPTTL]", -3,
           kOneKey, kWritesKeys, cmd_set, "Sets a value.", {.access = access_of_set});
  rows.add("setex", "key seconds value", 4, kOneKey, kWritesKeys, cmd_setex, "Sets a value with an expiry.");
  rows.add("setnx", "key value", 3, kOneKey, kWritesKeys, cmd_setnx, "Sets a value if the key does not exist.");
  rows.add("setrange", "key offset value", 4, kOneKey, kWritesKeys, cmd_setrange, "Overwrites a part of a value.");
  rows.add("strlen", "key", 2, kOneKey, kReadsValues, cmd_strlen, "Returns the length of a value.");
  rows.add("substr", "key start end", 4, kOneKey, kReadsValues, cmd_getrange, "The old name of GETRANGE.");
}

}  // namespace flux::commands
