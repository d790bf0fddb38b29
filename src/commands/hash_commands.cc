// Commands about hashes. A key that does not exist has an empty answer, which reads as an empty list.
#include <fmt/core.h>

#include <charconv>
#include <cstdlib>

#include "base/text.h"
#include "base/thread_rng.h"
#include "commands/formatters.h"
#include "commands/table.h"

namespace flux::commands {
namespace {

// The forms in which the strings of an answer are returned.
enum ListForm : int64_t { kAsArray, kAsMap, kAsPairs, kAsFirst, kAsPage, kAsPageOfNames };

void format_list(Reply& reply, const api::ReadReply& answer, int64_t form) {
  const Result<api::Strings> list = api::read_strings(answer.items.front().value);
  if (!list.ok()) return reply.error(list.status());
  std::span<const std::string_view> strings = *list;
  if (form == kAsFirst) return strings.empty() ? reply.null() : reply.bulk(strings.front());
  if (form == kAsPage || form == kAsPageOfNames) {
    reply.array(2);
    reply.bulk(strings.empty() ? "0" : strings.front());
    if (!strings.empty()) strings = strings.subspan(1);
  }
  if (form == kAsPageOfNames) {
    reply.array(strings.size() / 2);
    for (size_t i = 0; i + 1 < strings.size(); i += 2) reply.bulk(strings[i]);
    return;
  }
  const bool nests = form == kAsPairs && reply.protocol() >= 3;
  form == kAsMap ? reply.map(strings.size() / 2) : reply.array(nests ? strings.size() / 2 : strings.size());
  for (size_t i = 0; i < strings.size(); ++i) {
    if (nests && i % 2 == 0) reply.array(2);
    reply.bulk(strings[i]);
  }
}

// The bytes of api::Values with one element. Reading them as that list would allocate.
struct OneValue {
  size_t count = 0;
  std::optional<std::string_view> value;
  static void fields(auto& self, auto& io) { io(self.count, self.value); }
};

void format_field(Reply& reply, const api::ReadReply& answer, int64_t) {
  const api::Item& item = answer.items.front();
  if (!item.found) return reply.null();
  const Result<OneValue> one = read_fields<OneValue>(item.value, "the value of a field");
  if (!one.ok()) return reply.error(one.status());
  one->value ? reply.bulk(*one->value) : reply.null();
}

void format_fields(Reply& reply, const api::ReadReply& answer, int64_t count) {
  const api::Item& item = answer.items.front();
  Result<api::Values> values =
      item.found ? read_fields<api::Values>(item.value, "the values of fields") : api::Values();
  if (!values.ok()) return reply.error(values.status());
  values->resize(static_cast<size_t>(count));
  reply.array(values->size());
  for (const std::optional<std::string_view>& value : *values) value ? reply.bulk(*value) : reply.null();
}

void put_fields(Call& call, Arguments arguments, bool only_new, WriteFormatter format) {
  if (arguments.size() % 2 != 0) {
    return call.reply_error(fmt::format("ERR wrong number of arguments for '{}' command", call.command().name));
  }
  const std::string pairs = api::write_strings(arguments.subspan(2));
  write_one(call, api::HashPut{.key = arguments[1], .pairs = pairs, .only_new = only_new}, format);
}

}  // namespace

static void cmd_hset(Call& call, Arguments arguments) { put_fields(call, arguments, false, format_integer); }
static void cmd_hsetnx(Call& call, Arguments arguments) { put_fields(call, arguments, true, format_integer); }
static void cmd_hmset(Call& call, Arguments arguments) {
  put_fields(call, arguments, false, [](Reply& reply, const api::WriteReply& answer, int64_t) {
    if (!reply_if_failed(reply, answer)) reply.ok();
  });
}

static void cmd_hdel(Call& call, Arguments arguments) {
  const std::string names = api::write_strings(arguments.subspan(2));
  write_one(call, api::HashDelete{.key = arguments[1], .names = names}, format_integer);
}

static void cmd_hincrby(Call& call, Arguments arguments) {
  write_one(call, api::HashIncrement{.key = arguments[1], .name = arguments[2], .delta = arguments[3]}, format_integer);
}
static void cmd_hincrbyfloat(Call& call, Arguments arguments) {
  write_one(call,
            api::HashIncrement{.key = arguments[1], .name = arguments[2], .delta = arguments[3], .is_float = true},
            format_value);
}

static void cmd_hget(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashGet, api::write_strings(arguments.subspan(2))}, format_field);
}
static void cmd_hmget(Call& call, Arguments arguments) {
  const Arguments names = arguments.subspan(2);
  query_key(call, arguments[1], {api::Aspect::kHashGet, api::write_strings(names)}, format_fields, std::ssize(names));
}

static void cmd_hlen(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashCount}, format_number);
}
static void cmd_hstrlen(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashValueSize, arguments[2]}, format_number);
}
static void cmd_hexists(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashValueSize, arguments[2]},
            [](Reply& reply, const api::ReadReply& answer, int64_t) {
              reply.integer(first_number(answer.items.front().value) ? 1 : 0);
            });
}

static void cmd_hkeys(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashNames}, format_list, kAsArray);
}
static void cmd_hvals(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashValues}, format_list, kAsArray);
}
static void cmd_hgetall(Call& call, Arguments arguments) {
  query_key(call, arguments[1], {api::Aspect::kHashPairs}, format_list, kAsMap);
}

static void cmd_hrandfield(Call& call, Arguments arguments) {
  const std::optional<int64_t> count = arguments.size() > 2 ? parse_integer(arguments[2]) : 1;
  if (!count) return call.reply_error(kNotInteger);
  if (*count == INT64_MIN) {
    return call.reply_error(
        fmt::format("ERR value is out of range, value must between {} and {}", -INT64_MAX, INT64_MAX));
  }
  const bool with_values = arguments.size() == 4 && equals_ignoring_case(arguments[3], "withvalues");
  if (arguments.size() > 3 && !with_values) return call.reply_error(kSyntaxError);
  if (with_values && std::abs(*count) > INT64_MAX / 2) return call.reply_error("ERR value is out of range");
  const api::HashSample sample{.seed = thread_rng().next(),
                               .count = static_cast<uint64_t>(std::abs(*count)),
                               .may_repeat = *count < 0,
                               .with_values = with_values};
  const ListForm form = arguments.size() == 2 ? kAsFirst : with_values ? kAsPairs : kAsArray;
  query_key(call, arguments[1], {api::Aspect::kHashSample, write_fields(sample)}, format_list, form);
}

static void cmd_hscan(Call& call, Arguments arguments) {
  api::HashScan scan;
  const char* const end = arguments[2].data() + arguments[2].size();
  const std::from_chars_result parsed = std::from_chars(arguments[2].data(), end, scan.cursor);
  if (parsed.ec != std::errc() || parsed.ptr != end) return call.reply_error("ERR invalid cursor");
  ListForm form = kAsPage;
  for (size_t i = 3; i < arguments.size(); ++i) {
    const bool has_value = i + 1 < arguments.size();
    if (equals_ignoring_case(arguments[i], "novalues")) {
      form = kAsPageOfNames;
    } else if (equals_ignoring_case(arguments[i], "noscores")) {
      return call.reply_error("ERR NOSCORES option can only be used in ZSCAN");
    } else if (has_value && equals_ignoring_case(arguments[i], "match")) {
      const std::string_view pattern = arguments[++i];
      scan.pattern = pattern == "*" ? std::nullopt : std::optional(pattern);
    } else if (has_value && equals_ignoring_case(arguments[i], "count")) {
      const std::optional<int64_t> count = parse_integer(arguments[++i]);
      if (!count || *count < 1) return call.reply_error(count ? kSyntaxError : kNotInteger);
      scan.count = static_cast<uint64_t>(*count);
    } else {
      return call.reply_error(kSyntaxError);
    }
  }
  query_key(call, arguments[1], {api::Aspect::kHashScan, write_fields(scan)}, format_list, form);
}

void add_hash_commands(Rows& rows) {
  rows.group = "hash";
  rows.add("hdel", "key field ...", -3, kOneKey, kWritesKeys, cmd_hdel, "Deletes fields.", {.only_frees = true});
  rows.add("hexists", "key field", 3, kOneKey, kReadsValues, cmd_hexists, "Returns whether a field exists.");
  rows.add("hget", "key field", 3, kOneKey, kReadsValues, cmd_hget, "Returns the value of a field.");
  rows.add("hgetall", "key", 2, kOneKey, kReadsValues, cmd_hgetall, "Returns all fields with their values.");
  rows.add("hincrby", "key field increment", 4, kOneKey, kWritesKeys, cmd_hincrby, "Adds to an integer in a field.");
  rows.add("hincrbyfloat", "key field increment", 4, kOneKey, kWritesKeys, cmd_hincrbyfloat,
           "Adds to a decimal number in a field.");
  rows.add("hkeys", "key", 2, kOneKey, kReadsValues, cmd_hkeys, "Returns the names of all fields.");
  rows.add("hlen", "key", 2, kOneKey, kReadsValues, cmd_hlen, "Returns the number of fields.");
  rows.add("hmget", "key field ...", -3, kOneKey, kReadsValues, cmd_hmget, "Returns the values of several fields.");
  rows.add("hmset", "key (field value) ...", -4, kOneKey, kWritesKeys, cmd_hmset, "The old form of HSET.");
  rows.add("hrandfield", "key [count [WITHVALUES]]", -2, kOneKey, kReadsKeys, cmd_hrandfield, "Returns random fields.");
  rows.add("hscan", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", -3, kOneKey, kReadsKeys, cmd_hscan,
           "Walks the fields, a page at a time.");
  rows.add("hset", "key (field value) ...", -4, kOneKey, kWritesKeys, cmd_hset, "Sets fields.");
  rows.add("hsetnx", "key field value", 4, kOneKey, kWritesKeys, cmd_hsetnx, "Sets a field if it does not exist.");
  rows.add("hstrlen", "key field", 3, kOneKey, kReadsValues, cmd_hstrlen, "Returns the length of a field's value.");
  rows.add("hvals", "key", 2, kOneKey, kReadsValues, cmd_hvals, "Returns the values of all fields.");
}

}  // namespace flux::commands
