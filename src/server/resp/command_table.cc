// The table of all commands.
#include <algorithm>
#include <array>
#include <bit>

#include "base/text.h"
#include "server/resp/command.h"
#include "types/table.h"

namespace flux::server::resp {
namespace {

constexpr Effect kNone = Effect::kNone;
constexpr Effect kRead = Effect::kRead;
constexpr Effect kReadValue = Effect::kReadValue;
constexpr Effect kWrite = Effect::kWrite;

// name, arity, effect, fast, admin, first key, last key, step, group, summary, handler; sorted by name.
constexpr std::array kCommandTable = std::to_array<Command>({
    {"acl", -2, kNone, false, true, 0, 0, 0, "server", "Shows and changes who may do what.", cmd_acl},
    {"append", 3, kWrite, true, false, 1, 1, 1, "string", "Appends to a value, creating it if there is none.",
     cmd_append},
    {"asking", 1, kNone, true, false, 0, 0, 0, "cluster", "Does nothing: every node serves every command.", cmd_asking},
    {"auth", -2, kNone, true, false, 0, 0, 0, "connection", "Logs in.", cmd_auth},
    {"bgsave", -1, kRead, false, true, 0, 0, 0, "server", "Begins to save snapshots of this node.", cmd_bgsave},
    {"bitcount", -2, kReadValue, false, false, 1, 1, 1, "bitmap", "Counts the bits that are set.", cmd_bitcount},
    {"bitfield", -2, kWrite, false, false, 1, 1, 1, "bitmap", "Reads and changes integers within a value.",
     cmd_bitfield},
    {"bitfield_ro", -2, kReadValue, true, false, 1, 1, 1, "bitmap", "Reads integers within a value.", cmd_bitfield_ro},
    {"bitop", -4, kWrite, false, false, 2, -1, 1, "bitmap", "Combines values bit by bit.", cmd_bitop},
    {"bitpos", -3, kReadValue, false, false, 1, 1, 1, "bitmap", "Finds the first bit that is set, or clear.",
     cmd_bitpos},
    {"client", -2, kNone, false, true, 0, 0, 0, "connection", "Shows and controls connections.", cmd_client},
    {"cluster", -2, kRead, false, false, 0, 0, 0, "cluster", "Describes the cluster as Redis Cluster would.",
     cmd_cluster},
    {"command", -1, kNone, false, false, 0, 0, 0, "server", "Describes the commands.", cmd_command},
    {"config", -2, kNone, false, true, 0, 0, 0, "server",
     "Shows settings, and changes those that can change at run time.", cmd_config},
    {"copy", -3, kWrite, false, false, 1, 2, 1, "generic", "Copies a key's value and expiry to another key.", cmd_copy},
    {"dbsize", 1, kRead, true, false, 0, 0, 0, "server", "Returns the number of keys.", cmd_dbsize},
    {"debug", -2, kNone, false, true, 0, 0, 0, "server", "Lets this connection sleep.", cmd_debug},
    {"decr", 2, kWrite, true, false, 1, 1, 1, "string", "Subtracts one from an integer.", cmd_decr},
    {"decrby", 3, kWrite, true, false, 1, 1, 1, "string", "Subtracts from an integer.", cmd_decrby},
    {"del", -2, kWrite, false, false, 1, -1, 1, "generic", "Deletes keys.", cmd_del},
    {"discard", 1, kNone, true, false, 0, 0, 0, "transactions", "Ends a transaction, which is not carried out.",
     cmd_discard},
    {"dump", 2, kRead, false, false, 1, 1, 1, "generic", "Returns a value in the form for RESTORE.", cmd_dump},
    {"echo", 2, kNone, true, false, 0, 0, 0, "connection", "Returns its argument.", cmd_echo},
    {"eval", -3, kWrite, false, false, 0, 0, 0, "scripting", "Runs a Lua script.", cmd_eval, true},
    {"eval_ro", -3, kWrite, false, false, 0, 0, 0, "scripting", "Runs a Lua script that only reads.", cmd_eval, true},
    {"evalsha", -3, kWrite, false, false, 0, 0, 0, "scripting", "Runs a loaded script.", cmd_evalsha, true},
    {"evalsha_ro", -3, kWrite, false, false, 0, 0, 0, "scripting", "Runs a loaded script that only reads.", cmd_evalsha,
     true},
    {"exec", 1, kWrite, false, false, 0, 0, 0, "transactions", "Carries out the transaction.", cmd_exec},
    {"exists", -2, kReadValue, true, false, 1, -1, 1, "generic", "Counts which of the keys exist.", cmd_exists},
    {"expire", -3, kWrite, true, false, 1, 1, 1, "generic", "Sets a key's expiry in seconds from now.", cmd_expire},
    {"expireat", -3, kWrite, true, false, 1, 1, 1, "generic", "Sets a key's expiry to a Unix time.", cmd_expireat},
    {"expiretime", 2, kRead, true, false, 1, 1, 1, "generic", "Returns a key's expiry as a Unix time.", cmd_expiretime},
    {"fcall", -3, kWrite, false, false, 0, 0, 0, "scripting", "Calls a function.", cmd_fcall, true},
    {"fcall_ro", -3, kWrite, false, false, 0, 0, 0, "scripting", "Calls a function that only reads.", cmd_fcall, true},
    {"flushall", -1, kWrite, false, false, 0, 0, 0, "server", "Deletes all keys, except in the keyspace named streams.",
     cmd_flushall},
    {"flushdb", -1, kWrite, false, false, 0, 0, 0, "server", "Deletes all keys of the keyspace.", cmd_flushdb},
    {"flux.forward", 2, kNone, true, false, 0, 0, 0, "cluster",
     "Lets this connection use all keys through this node, without redirections.", cmd_flux_forward},
    {"flux.scan", -3, kRead, false, false, 0, 0, 0, "generic", "Returns a page of a range of keys, in order.",
     cmd_flux_scan},
    {"ft._list", 1, kRead, false, false, 0, 0, 0, "search", "Lists the indexes.", cmd_ft_list},
    {"ft.aggregate", -3, kRead, false, false, 0, 0, 0, "search", "Is refused.", cmd_ft_aggregate},
    {"ft.create", -2, kRead, false, false, 0, 0, 0, "search", "Creates an index of tags and numbers.", cmd_ft_create},
    {"ft.drop", -2, kRead, false, false, 0, 0, 0, "search",
     "Drops an index with its keys; the old form of FT.DROPINDEX.", cmd_ft_drop},
    {"ft.dropindex", -2, kRead, false, false, 0, 0, 0, "search", "Drops an index.", cmd_ft_dropindex},
    {"ft.info", 2, kRead, false, false, 0, 0, 0, "search", "Describes an index.", cmd_ft_info},
    {"ft.search", -3, kRead, false, false, 0, 0, 0, "search", "Returns a page of the keys that match a query.",
     cmd_ft_search},
    {"function", -2, kNone, false, false, 0, 0, 0, "scripting", "Loads, lists and deletes libraries of functions.",
     cmd_function},
    {"get", 2, kReadValue, true, false, 1, 1, 1, "string", "Returns a value.", cmd_get},
    {"getbit", 3, kReadValue, true, false, 1, 1, 1, "bitmap", "Returns a bit of a value.", cmd_getbit},
    {"getdel", 2, kWrite, true, false, 1, 1, 1, "string", "Returns a value and deletes its key.", cmd_getdel},
    {"getex", -2, kWrite, true, false, 1, 1, 1, "string", "Returns a value and sets its key's expiry.", cmd_getex},
    {"getrange", 4, kReadValue, false, false, 1, 1, 1, "string", "Returns a part of a value.", cmd_getrange},
    {"getset", 3, kWrite, true, false, 1, 1, 1, "string", "Sets a value and returns the old one.", cmd_getset},
    {"hdel", -3, kWrite, true, false, 1, 1, 1, "hash", "Deletes fields.", cmd_hdel},
    {"hello", -1, kNone, true, false, 0, 0, 0, "connection", "Greets, and chooses the protocol version.", cmd_hello},
    {"hexists", 3, kReadValue, true, false, 1, 1, 1, "hash", "Returns whether a field exists.", cmd_hexists},
    {"hget", 3, kReadValue, true, false, 1, 1, 1, "hash", "Returns the value of a field.", cmd_hget},
    {"hgetall", 2, kReadValue, false, false, 1, 1, 1, "hash", "Returns all fields with their values.", cmd_hgetall},
    {"hincrby", 4, kWrite, true, false, 1, 1, 1, "hash", "Adds to an integer in a field.", cmd_hincrby},
    {"hincrbyfloat", 4, kWrite, true, false, 1, 1, 1, "hash", "Adds to a decimal number in a field.", cmd_hincrbyfloat},
    {"hkeys", 2, kReadValue, false, false, 1, 1, 1, "hash", "Returns the names of all fields.", cmd_hkeys},
    {"hlen", 2, kReadValue, true, false, 1, 1, 1, "hash", "Returns the number of fields.", cmd_hlen},
    {"hmget", -3, kReadValue, true, false, 1, 1, 1, "hash", "Returns the values of several fields.", cmd_hmget},
    {"hmset", -4, kWrite, true, false, 1, 1, 1, "hash", "Sets fields; the old form of HSET.", cmd_hmset},
    {"hrandfield", -2, kRead, false, false, 1, 1, 1, "hash", "Returns random fields.", cmd_hrandfield},
    {"hscan", -3, kRead, false, false, 1, 1, 1, "hash", "Walks the fields, a page at a time.", cmd_hscan},
    {"hset", -4, kWrite, true, false, 1, 1, 1, "hash", "Sets fields.", cmd_hset},
    {"hsetnx", 4, kWrite, true, false, 1, 1, 1, "hash", "Sets a field if it does not exist.", cmd_hsetnx},
    {"hstrlen", 3, kReadValue, true, false, 1, 1, 1, "hash", "Returns the length of a field's value.", cmd_hstrlen},
    {"hvals", 2, kReadValue, false, false, 1, 1, 1, "hash", "Returns the values of all fields.", cmd_hvals},
    {"incr", 2, kWrite, true, false, 1, 1, 1, "string", "Adds one to an integer.", cmd_incr},
    {"incrby", 3, kWrite, true, false, 1, 1, 1, "string", "Adds to an integer.", cmd_incrby},
    {"incrbyfloat", 3, kWrite, true, false, 1, 1, 1, "string", "Adds to a decimal number.", cmd_incrbyfloat},
    {"info", -1, kNone, false, false, 0, 0, 0, "server", "Describes this server and its cluster.", cmd_info},
    {"keys", 2, kRead, false, false, 0, 0, 0, "generic", "Returns all keys that match a pattern.", cmd_keys},
    {"lastsave", 1, kNone, true, false, 0, 0, 0, "server", "Returns the time of the last SAVE or BGSAVE.",
     cmd_lastsave},
    {"latency", -2, kNone, false, true, 0, 0, 0, "server", "Shows when requests were slow on this node.", cmd_latency},
    {"lcs", -3, kRead, false, false, 1, 2, 1, "string", "Finds the longest common subsequence.", cmd_lcs},
    {"memory", -2, kRead, false, false, 2, 2, 1, "server", "Estimates the memory that a key takes.", cmd_memory},
    {"mget", -2, kReadValue, true, false, 1, -1, 1, "string", "Returns several values.", cmd_mget},
    {"monitor", 1, kNone, false, true, 0, 0, 0, "server", "Shows the commands that this node receives.", cmd_monitor},
    {"move", 3, kWrite, true, false, 1, 1, 1, "generic", "Moves a key to another database.", cmd_move},
    {"mset", -3, kWrite, false, false, 1, -1, 2, "string", "Sets several values together.", cmd_mset},
    {"msetnx", -3, kWrite, false, false, 1, -1, 2, "string", "Sets several values if none of the keys exists.",
     cmd_msetnx},
    {"multi", 1, kNone, true, false, 0, 0, 0, "transactions", "Begins a transaction.", cmd_multi},
    {"object", -2, kRead, false, false, 2, 2, 1, "generic", "Describes how a value is stored.", cmd_object},
    {"persist", 2, kWrite, true, false, 1, 1, 1, "generic", "Removes a key's expiry.", cmd_persist},
    {"pexpire", -3, kWrite, true, false, 1, 1, 1, "generic", "Sets a key's expiry in milliseconds from now.",
     cmd_pexpire},
    {"pexpireat", -3, kWrite, true, false, 1, 1, 1, "generic", "Sets a key's expiry to a Unix time in milliseconds.",
     cmd_pexpireat},
    {"pexpiretime", 2, kRead, true, false, 1, 1, 1, "generic", "Returns a key's expiry as a Unix time in milliseconds.",
     cmd_pexpiretime},
    {"ping", -1, kNone, true, false, 0, 0, 0, "connection", "Returns PONG, or its argument.", cmd_ping},
    {"psetex", 4, kWrite, false, false, 1, 1, 1, "string", "Sets a value with an expiry in milliseconds.", cmd_psetex},
    {"psubscribe", -2, kNone, false, false, 0, 0, 0, "pubsub", "Subscribes to the channels that match patterns.",
     cmd_psubscribe},
    {"pttl", 2, kRead, true, false, 1, 1, 1, "generic", "Returns the milliseconds until a key expires.", cmd_pttl},
    {"publish", 3, kRead, true, false, 0, 0, 0, "pubsub", "Sends a message to the subscribers of a channel.",
     cmd_publish},
    {"pubsub", -2, kNone, false, false, 0, 0, 0, "pubsub", "Shows the channels and patterns with subscribers.",
     cmd_pubsub},
    {"punsubscribe", -1, kNone, false, false, 0, 0, 0, "pubsub", "Ends subscriptions to patterns.", cmd_punsubscribe},
    {"quit", -1, kNone, true, false, 0, 0, 0, "connection", "Closes the connection.", cmd_quit},
    {"randomkey", 1, kRead, false, false, 0, 0, 0, "generic", "Returns a random key.", cmd_randomkey},
    {"readonly", 1, kNone, true, false, 0, 0, 0, "cluster", "Allows reads on this connection at any node.",
     cmd_readonly},
    {"readwrite", 1, kNone, true, false, 0, 0, 0, "cluster", "Ends READONLY.", cmd_readwrite},
    {"rename", 3, kWrite, false, false, 1, 2, 1, "generic", "Renames a key, replacing the destination.", cmd_rename},
    {"renamenx", 3, kWrite, false, false, 1, 2, 1, "generic", "Renames a key if the destination does not exist.",
     cmd_renamenx},
    {"reset", 1, kNone, true, false, 0, 0, 0, "connection", "Resets the connection to its initial state.", cmd_reset},
    {"restore", -4, kWrite, false, false, 1, 1, 1, "generic", "Sets a key to a value from DUMP.", cmd_restore},
    {"role", 1, kNone, true, false, 0, 0, 0, "server", "Says that this node takes writes.", cmd_role},
    {"save", 1, kRead, false, true, 0, 0, 0, "server", "Saves snapshots of this node.", cmd_save},
    {"scan", -2, kRead, false, false, 0, 0, 0, "generic", "Walks the keys, a page at a time.", cmd_scan},
    {"script", -2, kNone, false, false, 0, 0, 0, "scripting", "Loads, finds, removes and stops scripts.", cmd_script},
    {"select", 2, kNone, true, false, 0, 0, 0, "connection", "Chooses the keyspace of this connection.", cmd_select},
    {"sentinel", -2, kNone, false, false, 0, 0, 0, "server", "Tells clients of Redis Sentinel to use this node.",
     cmd_sentinel},
    {"set", -3, kWrite, false, false, 1, 1, 1, "string", "Sets a value.", cmd_set},
    {"setbit", 4, kWrite, false, false, 1, 1, 1, "bitmap", "Sets a bit of a value.", cmd_setbit},
    {"setex", 4, kWrite, false, false, 1, 1, 1, "string", "Sets a value with an expiry in seconds.", cmd_setex},
    {"setnx", 3, kWrite, true, false, 1, 1, 1, "string", "Sets a value if the key does not exist.", cmd_setnx},
    {"setrange", 4, kWrite, false, false, 1, 1, 1, "string", "Overwrites a part of a value.", cmd_setrange},
    {"shutdown", -1, kNone, false, true, 0, 0, 0, "server", "Stops this node.", cmd_shutdown},
    {"slowlog", -2, kNone, false, true, 0, 0, 0, "server", "Shows the newest slow requests of this node.", cmd_slowlog},
    {"spublish", 3, kRead, true, false, 1, 1, 1, "pubsub", "Sends a message to the subscribers of a shard channel.",
     cmd_spublish},
    {"ssubscribe", -2, kNone, false, false, 1, -1, 1, "pubsub", "Subscribes to shard channels.", cmd_ssubscribe},
    {"strlen", 2, kReadValue, true, false, 1, 1, 1, "string", "Returns the length of a value.", cmd_strlen},
    {"subscribe", -2, kNone, false, false, 0, 0, 0, "pubsub", "Subscribes to channels.", cmd_subscribe},
    {"substr", 4, kReadValue, false, false, 1, 1, 1, "string", "Returns a part of a value; the old name of GETRANGE.",
     cmd_getrange},
    {"sunsubscribe", -1, kNone, false, false, 1, -1, 1, "pubsub", "Ends subscriptions to shard channels.",
     cmd_sunsubscribe},
    {"time", 1, kNone, true, false, 0, 0, 0, "server", "Returns the time of day.", cmd_time},
    {"touch", -2, kReadValue, true, false, 1, -1, 1, "generic", "Counts which of the keys exist.", cmd_touch},
    {"ttl", 2, kRead, true, false, 1, 1, 1, "generic", "Returns the seconds until a key expires.", cmd_ttl},
    {"type", 2, kReadValue, true, false, 1, 1, 1, "generic", "Returns the type of a key's value.", cmd_type},
    {"unlink", -2, kWrite, true, false, 1, -1, 1, "generic", "Deletes keys.", cmd_del},
    {"unsubscribe", -1, kNone, false, false, 0, 0, 0, "pubsub", "Ends subscriptions to channels.", cmd_unsubscribe},
    {"unwatch", 1, kNone, true, false, 0, 0, 0, "transactions", "Forgets the watched keys.", cmd_unwatch},
    {"wait", 3, kWrite, false, false, 0, 0, 0, "generic", "Returns how many replicas have the earlier writes.",
     cmd_wait},
    {"waitaof", 4, kWrite, false, false, 0, 0, 0, "generic", "Returns how many disks have the earlier writes.",
     cmd_waitaof},
    {"watch", -2, kRead, true, false, 1, -1, 1, "transactions", "Lets the next EXEC fail if keys change.", cmd_watch},
});
static_assert(std::is_sorted(kCommandTable.begin(), kCommandTable.end(),
                             [](const Command& a, const Command& b) { return a.name < b.name; }));

constexpr size_t kLongestName = 32;
constexpr size_t kPlaceCount = 1'024;

// The same for each letter case.
constexpr size_t home_of(std::string_view name) {
  size_t hash = 0;
  for (const char c : name) hash = hash * 31 + (static_cast<uint8_t>(c) | 0x20);
  return hash % kPlaceCount;
}

// The subcommands of one command become one entry. A row of an older command is called by its handler.
std::vector<Command> with_rows() {
  std::vector<Command> all(kCommandTable.begin(), kCommandTable.end());
  for (const types::Row& row : types::table()) {
    const std::string_view name = row.name.substr(0, row.name.find('|'));
    if (std::ranges::count(all, name, &Command::name) > 0) continue;
    const Effect effect = row.memory == types::kReads ? kReadValue : kWrite;
    const int step = row.keys.first != 0 ? 1 : 0;
    all.push_back({name, row.arity, effect, row.work != types::kAll, false, row.keys.first, row.keys.last, step,
                   row.group, row.summary, cmd_of_row, false, &row, row.keys.are_movable});
    if (name == row.name) continue;
    all.back().arity = -2;
    all.back().summary = "Has subcommands; ask it for HELP.";
    all.back().handler = cmd_of_subrows;
  }
  for (Command& command : all) {
    const Handler handler = command.handler;
    command.may_need_preparing =
        command.runs_script || handler == cmd_select || handler == cmd_move || handler == cmd_copy;
  }
  std::ranges::sort(all, {}, &Command::name);
  FLUX_CHECK(all.size() < kPlaceCount / 3 && std::ranges::adjacent_find(all, {}, &Command::name) == all.end());
  return all;
}

struct Commands {
  Commands() {
    for (const Command& command : all) {
      size_t at = home_of(command.name);
      while (places[at] != nullptr) at = (at + 1) % places.size();
      places[at] = &command;
    }
  }
  const std::vector<Command> all = with_rows();
  std::array<const Command*, kPlaceCount> places = {};  // a hash table with linear probing
};

const Commands& all_of_door() {
  static const Commands kCommands;
  return kCommands;
}

}  // namespace

std::span<const Command> command_table() { return all_of_door().all; }

const Command* find_command(std::string_view name) {
  if (name.size() > kLongestName) return nullptr;
  const auto& places = all_of_door().places;
  for (size_t at = home_of(name); places[at] != nullptr; at = (at + 1) % places.size()) {
    const Command& command = *places[at];
    const auto same = [](char given, char known) {
      return given == known || (known >= 'a' && given == known - 'a' + 'A');
    };
    if (std::ranges::equal(name, command.name, same)) return &command;
  }
  return nullptr;
}

acl::CommandId rule_name(const Command& command, Arguments arguments) {
  static const std::vector<acl::CommandId> kNames = [] {
    std::vector<acl::CommandId> names;
    for (const Command& each : command_table()) names.push_back(acl::find_command(each.name));
    return names;
  }();
  if (command.has_subcommands() && arguments.size() > 1) return acl::find_command(command.name, arguments[1]);
  return kNames[static_cast<size_t>(&command - command_table().data())];
}

std::optional<std::string_view> database_named_by(const Command& command, Arguments arguments) {
  if (!command.takes(arguments)) return std::nullopt;
  if (command.handler == cmd_select) return arguments[1];
  if (command.handler == cmd_move) return arguments[2];
  std::optional<std::string_view> named;
  for (size_t i = 3; command.handler == cmd_copy && i + 1 < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "db")) named = arguments[++i];
  }
  return named;
}

acl::Use use_of(const Command& command, Arguments arguments) {
  acl::Use use{.command = rule_name(command, arguments)};
  if (arguments.size() > 1) use.first_argument = arguments[1];
  if (command.names_channels()) {
    constexpr Handler kFree[] = {cmd_unsubscribe, cmd_punsubscribe, cmd_sunsubscribe};
    const bool is_free = std::find(std::begin(kFree), std::end(kFree), command.handler) != std::end(kFree);
    const bool publishes = command.handler == cmd_publish || command.handler == cmd_spublish;
    if (!is_free) use.channels = publishes ? arguments.subspan(1, 1) : arguments.subspan(1);
    use.are_patterns = command.handler == cmd_psubscribe;
    return use;
  }
  if (command.runs_script) {
    if (const Result<Arguments> keys = declared_keys(arguments); keys.ok()) use.keys = *keys;
  }
  if (command.has_movable_keys) {
    const types::Parsed parsed = types::parse(*command.row, arguments, {}, 0);
    use.memory = std::make_shared<const std::vector<std::string_view>>(parsed.keys.begin(), parsed.keys.end());
    use.reads_any_key = parsed.operation().has(api::Operation::kReadsAnyKey);
    use.keys = *use.memory;
    return use;
  }
  if (command.first_key == 0 || command.first_key >= std::ssize(arguments)) return use;
  const size_t end = command.last_key < 0 ? arguments.size() + 1 - static_cast<size_t>(-command.last_key)
                                          : static_cast<size_t>(command.last_key) + 1;
  const auto first = static_cast<size_t>(command.first_key);
  use.keys = arguments.subspan(first, end - first);
  use.key_step = static_cast<size_t>(command.key_step);
  if (command.handler == cmd_set) {
    const bool gets = std::any_of(arguments.begin() + 3, arguments.end(), [](std::string_view option) {
      return equals_ignoring_case(option, "get") || is_comparison(option);
    });
    use.access = gets ? acl::kReads | acl::kWrites : acl::kWrites;
  }
  return use;
}

Result<Arguments> declared_keys(Arguments arguments) {
  const std::optional<int64_t> count = parse_integer(arguments[2]);
  if (!count) return invalid_argument("value is not an integer or out of range");
  if (*count < 0) return invalid_argument("Number of keys can't be negative");
  if (*count > std::ssize(arguments) - 3)
    return invalid_argument("Number of keys can't be greater than number of args");
  return arguments.subspan(3, static_cast<size_t>(*count));
}

bool is_comparison(std::string_view option) {
  constexpr std::string_view kNames[] = {"ifeq", "ifne", "ifdeq", "ifdne"};
  return std::ranges::any_of(kNames, [&](std::string_view name) { return equals_ignoring_case(option, name); });
}

bool equals_ignoring_case(std::string_view a, std::string_view b) {
  return std::equal(a.begin(), a.end(), b.begin(), b.end(), [](char x, char y) {
    const auto fold = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; };
    return fold(x) == fold(y);
  });
}

}  // namespace flux::server::resp
