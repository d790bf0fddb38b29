// Commands about values of any type: DUMP, RESTORE, OBJECT, MEMORY USAGE.
#include <fmt/core.h>

#include <array>

#include "base/text.h"
#include "commands/formatters.h"
#include "commands/table.h"
#include "rdb/dump.h"

namespace flux::commands {
namespace {

constexpr std::string_view kBusyKey = "BUSYKEY Target key name already exists.";

// The errors of RESTORE that BUSYKEY comes before.
enum RestoreError : int64_t { kTtlIsNoInteger, kTtlIsNegative, kBadChecksum, kBadBody, kLargeString, kLargeDocument };
constexpr std::array<std::string_view, 6> kRestoreErrors = {
    kNotInteger,
    "ERR Invalid TTL value, must be >= 0",
    "ERR DUMP payload version or checksum are wrong",
    "ERR Bad data format",
    "ERR RESTORE takes a string of at most 128 MiB; copy it with GETRANGE and SETRANGE",
    "ERR a JSON document may have 16 MiB and 128 levels"};

void refuse_restore(Call& call, const api::Restore& restore, RestoreError error) {
  if (restore.replace) return call.reply_error(kRestoreErrors[static_cast<size_t>(error)]);
  // The key is read in the log, so that the command keeps its place among the writes of its connection.
  const api::Command look = api::Look{.key = restore.key, .query = {api::Aspect::kNothing}};
  const WriteFormatter format = [](Reply& reply, const api::WriteReply& answer, int64_t extra) {
    reply.error(answer.results.front().had_value ? kBusyKey : kRestoreErrors[static_cast<size_t>(extra)]);
  };
  call.write(std::span(&look, 1), format, error);
}

// Returns the text of an error, or nothing. IDLETIME and FREQ are for eviction, so they are only checked.
std::string_view read_restore_options(Arguments words, api::Restore& restore) {
  std::string eviction_option;
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string option = lower(words[i]);
    const bool is_for_eviction =
        eviction_option.empty() ? option == "idletime" || option == "freq" : option == eviction_option;
    if (option == "replace") {
      restore.replace = true;
    } else if (option == "absttl") {
      restore.expiry.kind = api::Expiry::Kind::kAt;
    } else if (is_for_eviction && i + 1 < words.size()) {
      const std::optional<int64_t> number = parse_integer(words[++i]);
      if (!number) return kNotInteger;
      if (option == "freq" && (*number < 0 || *number > 255)) return "ERR Invalid FREQ value, must be >= 0 and <= 255";
      if (*number < 0) return "ERR Invalid IDLETIME value, must be >= 0";
      eviction_option = option;
    } else {
      return kSyntaxError;
    }
  }
  return {};
}

// A number of api::Aspect::kUse, if the group has counted it.
std::optional<int64_t> number_of_use(const api::Item& item, size_t place) {
  const Result<api::Numbers> numbers = read_fields<api::Numbers>(item.value, "the use of a key");
  return numbers.ok() && place < numbers->size() ? (*numbers)[place] : std::nullopt;
}

void format_idle_time(Reply& reply, const api::ReadReply& answer, int64_t) {
  const api::Item& item = answer.items.front();
  const WallMillis written = std::min(wall_of(item.version), answer.clock);
  const auto unwritten_ms = static_cast<int64_t>(answer.clock.value() - written.value());
  item.found ? reply.integer(std::min(unwritten_ms, number_of_use(item, 0).value_or(INT64_MAX)) / 1000) : reply.null();
}

// Gives the numbers of Redis, which shares the integers below 10,000 between keys.
void format_references(Reply& reply, const api::ReadReply& answer, int64_t) {
  const api::Item& item = answer.items.front();
  const int64_t number = parse_integer(item.value).value_or(-1);
  item.found ? reply.integer(number >= 0 && number < 10'000 ? INT32_MAX : 1) : reply.null();
}

void format_frequency(Reply& reply, const api::ReadReply& answer, int64_t) {
  if (!answer.items.front().found) return reply.null();
  if (const std::optional<int64_t> frequency = number_of_use(answer.items.front(), 1)) return reply.integer(*frequency);
  reply.error(
      "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching "
      "between policies at runtime LRU and LFU data will take some time to adjust.");
}

template <api::Aspect aspect, ReadFormatter format>
void ask_object(Call& call, Arguments arguments) {
  const bool is_too_new =
      aspect == api::Aspect::kUse && (call.connection() == nullptr || !call.connection()->has_version_2());
  query_key(call, arguments[2], {is_too_new ? api::Aspect::kNothing : aspect}, format);
}

}  // namespace

static void cmd_dump(Call& call, Arguments arguments) {
  const api::Query query{api::Aspect::kContents, api::kTellDocument};
  query_key(call, arguments[1], query, [](Reply& reply, const api::ReadReply& answer, int64_t) {
    const api::Item& item = answer.items.front();
    if (!item.found) return reply.null();
    const Result<std::string> payload = rdb::write_dump(item.type, item.value, item.is_document);
    payload.ok() ? reply.bulk(*payload) : reply.error(payload.status());
  });
}

static void cmd_restore(Call& call, Arguments arguments) {
  api::Restore restore{.key = arguments[1], .expiry = {.kind = api::Expiry::Kind::kIn}};
  const std::string_view error = read_restore_options(arguments.subspan(4), restore);
  if (!error.empty()) return call.reply_error(error);
  const std::optional<int64_t> ttl = parse_integer(arguments[2]);
  if (!ttl || *ttl < 0) return refuse_restore(call, restore, ttl ? kTtlIsNegative : kTtlIsNoInteger);
  const std::optional<std::string_view> body = rdb::body_of_dump(arguments[3]);
  if (!body) return refuse_restore(call, restore, kBadChecksum);
  if (rdb::is_large_string(*body)) return refuse_restore(call, restore, kLargeString);
  const std::optional<rdb::DumpedValue> value = rdb::read_dump_body(*body);
  if (!value) return refuse_restore(call, restore, rdb::is_excessive_document(*body) ? kLargeDocument : kBadBody);
  restore.type = value->type;
  restore.contents = value->contents;
  // A script runs its commands on a state, which knows the cluster's version itself.
  restore.is_document =
      value->is_document && (call.connection() == nullptr || call.connection()->check_version(kVersion4).ok());
  restore.expiry.millis = *ttl;
  if (*ttl == 0) restore.expiry = {};
  write_one(call, restore, [](Reply& reply, const api::WriteReply& answer, int64_t) {
    if (answer.results.front().code == ErrorCode::kAlreadyExists) return reply.error(kBusyKey);
    if (!reply_if_failed(reply, answer)) reply.ok();
  });
}

static void cmd_memory_usage(Call& call, Arguments arguments) {
  for (size_t i = 3; i < arguments.size(); i += 2) {
    if (!equals_ignoring_case(arguments[i], "samples") || i + 1 == arguments.size())
      return call.reply_error(kSyntaxError);
    const std::optional<int64_t> samples = parse_integer(arguments[i + 1]);
    if (!samples || *samples < 0) return call.reply_error(samples ? kSyntaxError : kNotInteger);
  }
  query_key(call, arguments[2], {api::Aspect::kMemory}, [](Reply& reply, const api::ReadReply& answer, int64_t) {
    answer.items.front().found ? format_number(reply, answer, 0) : reply.null();
  });
}

void add_object_commands(Rows& rows) {
  using enum api::Aspect;
  rows.group = "generic";
  rows.add("dump", "key", 2, kOneKey, kReadsKeys, cmd_dump, "Returns a value in the form for RESTORE.");
  rows.add("restore", "key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds|FREQ frequency]", -4, kOneKey, kWritesKeys,
           cmd_restore, "Sets a key to a value from DUMP.");
  rows.add_container("object", kKeyOfSubcommand, kReadsKeys, "Describes how a value is stored.");
  rows.add("object|encoding", "key", 3, kKeyOfSubcommand, kReadsKeys, ask_object<kEncoding, format_get>,
           "Returns the name that Redis has for the form of the value.");
  rows.add("object|freq", "key", 3, kKeyOfSubcommand, kReadsKeys, ask_object<kUse, format_frequency>,
           "Under an LFU policy, returns a number that grows with the logarithm of the key's uses.",
           {.asks_evictor = true});
  rows.add("object|idletime", "key", 3, kKeyOfSubcommand, kReadsKeys, ask_object<kUse, format_idle_time>,
           "Returns the seconds since the key was written; under an LRU or LFU policy, since it was used.",
           {.asks_evictor = true});
  rows.add("object|refcount", "key", 3, kKeyOfSubcommand, kReadsKeys, ask_object<kIfString, format_references>,
           "Returns the number of references that Redis would have.");
  rows.group = "server";
  rows.add_container("memory", kKeyOfSubcommand, kReadsKeys, "Estimates the memory that a key takes.");
  rows.add("memory|usage", "key [SAMPLES count]", -3, kKeyOfSubcommand, kReadsKeys, cmd_memory_usage,
           "Estimates the bytes of a key and its value in one replica.");
}

}  // namespace flux::commands
