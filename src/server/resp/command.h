// The table of commands, and the helpers of their handlers.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "acl/user.h"
#include "api/kv_service.h"
#include "api/slot_owners.h"
#include "server/resp/reply.h"

namespace flux::types {
struct Row;
}  // namespace flux::types

namespace flux::server::resp {

class Call;
class Session;

// The effect of a command on data. It decides which commands of one connection may run at the same time, so that
// effects keep the order of the pipeline.
enum class Effect : uint8_t {
  kNone,       // affects only the connection, or no key
  kRead,       // may overlap with other reads. Also PUBLISH: its message must not overtake earlier writes
  kReadValue,  // a read that needs only the values of its keys, so it can also run in the log, between writes
  kWrite,      // may overlap with other writes
};
inline bool is_read(Effect effect) { return effect == Effect::kRead || effect == Effect::kReadValue; }

using Arguments = std::span<const std::string_view>;

// The function that carries out a command. Exactly one member is set.
struct Handler {
  // NOLINTBEGIN(google-explicit-constructor): the table names the functions
  constexpr Handler(void (*function)(Call&, Arguments)) : of_call(function) {}
  constexpr Handler(void (*function)(Session&, Arguments)) : of_session(function) {}
  // NOLINTEND(google-explicit-constructor)
  bool operator==(const Handler&) const = default;

  void (*of_call)(Call&, Arguments) = nullptr;        // may be part of a program
  void (*of_session)(Session&, Arguments) = nullptr;  // needs a connection
};

// The handlers of the commands that have subcommands.
void cmd_acl(Session& session, Arguments arguments);
void cmd_client(Session& session, Arguments arguments);
void cmd_cluster(Session& session, Arguments arguments);
void cmd_command(Session& session, Arguments arguments);
void cmd_config(Session& session, Arguments arguments);
void cmd_function(Session& session, Arguments arguments);
void cmd_latency(Session& session, Arguments arguments);
void cmd_memory(Call& call, Arguments arguments);
void cmd_object(Call& call, Arguments arguments);
void cmd_pubsub(Session& session, Arguments arguments);
void cmd_script(Session& session, Arguments arguments);
void cmd_sentinel(Session& session, Arguments arguments);
void cmd_slowlog(Session& session, Arguments arguments);
void cmd_of_subrows(Call& call, Arguments arguments);

struct Command {
  std::string_view name;  // lower case
  int arity;              // number of arguments with the name; negative: at least that many
  Effect effect;
  bool fast;  // O(1) or O(log n)
  bool admin;
  int first_key;  // 0: the command has neither keys nor shard channels
  int last_key;   // negative: counted from the end
  int key_step;
  std::string_view group;
  std::string_view summary;
  Handler handler;
  bool runs_script = false;         // its keys are those of declared_keys()
  const types::Row* row = nullptr;  // if src/types declares it
  bool has_movable_keys = false;    // only the parser of its row finds them all
  bool may_need_preparing = false;  // its script may have to be fetched first, or its database created

  bool takes(Arguments arguments) const {
    const auto count = static_cast<int>(arguments.size());
    return arity >= 0 ? count == arity : count >= -arity;
  }
  // Whether the first argument is the name of a subcommand.
  bool has_subcommands() const {
    return handler == cmd_acl || handler == cmd_client || handler == cmd_cluster || handler == cmd_command ||
           handler == cmd_config || handler == cmd_function || handler == cmd_latency || handler == cmd_pubsub ||
           handler == cmd_script || handler == cmd_slowlog || handler == cmd_memory || handler == cmd_object ||
           handler == cmd_sentinel || handler == cmd_of_subrows;
  }
  // Whether its arguments are channels, or their patterns. Shard channels stand where other commands have keys, so that
  // clients find their slots.
  bool names_channels() const { return group == "pubsub" && handler != cmd_pubsub; }
};

// All commands, sorted by name.
std::span<const Command> command_table();
// Ignores case; nullptr if there is no such command.
const Command* find_command(std::string_view name);
// The name that access rules have for the request, which may be a subcommand. REQUIRES: the arguments fit the command's
// arity.
acl::CommandId rule_name(const Command& command, Arguments arguments);
// The keys of the request, for access rules. REQUIRES: as above.
acl::Use use_of(const Command& command, Arguments arguments);
// The database that a SELECT, a MOVE or a COPY names.
std::optional<std::string_view> database_named_by(const Command& command, Arguments arguments);

// The keys of an EVAL, which follow their number.
Result<Arguments> declared_keys(Arguments arguments);

// An error if LCS does not take strings of these sizes.
Status check_lcs_sizes(size_t first, size_t second);

// Writes the reply from a service's answer. `extra` is the value that the handler passed to Session::write() or read().
using WriteFormatter = void (*)(Reply& reply, const api::WriteReply& answer, int64_t extra);
using ReadFormatter = void (*)(Reply& reply, const api::ReadReply& answer, int64_t extra);

// --- Handlers, by family ---------------------------------------------------------------------------------------------
void cmd_append(Call& call, Arguments arguments);
void cmd_asking(Session& session, Arguments arguments);
void cmd_auth(Session& session, Arguments arguments);
void cmd_bgsave(Session& session, Arguments arguments);
void cmd_bitcount(Call& call, Arguments arguments);
void cmd_bitfield(Call& call, Arguments arguments);
void cmd_bitfield_ro(Call& call, Arguments arguments);
void cmd_bitop(Call& call, Arguments arguments);
void cmd_bitpos(Call& call, Arguments arguments);
void cmd_copy(Call& call, Arguments arguments);
void cmd_dbsize(Session& session, Arguments arguments);
void cmd_debug(Session& session, Arguments arguments);
void cmd_decr(Call& call, Arguments arguments);
void cmd_decrby(Call& call, Arguments arguments);
void cmd_del(Call& call, Arguments arguments);
void cmd_discard(Session& session, Arguments arguments);
void cmd_dump(Call& call, Arguments arguments);
void cmd_echo(Call& call, Arguments arguments);
void cmd_eval(Session& session, Arguments arguments);
void cmd_evalsha(Session& session, Arguments arguments);
void cmd_exec(Session& session, Arguments arguments);
void cmd_exists(Call& call, Arguments arguments);
void cmd_expire(Call& call, Arguments arguments);
void cmd_expireat(Call& call, Arguments arguments);
void cmd_expiretime(Call& call, Arguments arguments);
void cmd_fcall(Session& session, Arguments arguments);
void cmd_flushall(Call& call, Arguments arguments);
void cmd_flushdb(Call& call, Arguments arguments);
void cmd_flux_forward(Session& session, Arguments arguments);
void cmd_flux_scan(Session& session, Arguments arguments);
void cmd_ft_aggregate(Session& session, Arguments arguments);
void cmd_ft_create(Session& session, Arguments arguments);
void cmd_ft_drop(Session& session, Arguments arguments);
void cmd_ft_dropindex(Session& session, Arguments arguments);
void cmd_ft_info(Session& session, Arguments arguments);
void cmd_ft_list(Session& session, Arguments arguments);
void cmd_ft_search(Session& session, Arguments arguments);
void cmd_get(Call& call, Arguments arguments);
void cmd_getbit(Call& call, Arguments arguments);
void cmd_getdel(Call& call, Arguments arguments);
void cmd_getex(Call& call, Arguments arguments);
void cmd_getrange(Call& call, Arguments arguments);
void cmd_getset(Call& call, Arguments arguments);
void cmd_hdel(Call& call, Arguments arguments);
void cmd_hello(Session& session, Arguments arguments);
void cmd_hexists(Call& call, Arguments arguments);
void cmd_hget(Call& call, Arguments arguments);
void cmd_hgetall(Call& call, Arguments arguments);
void cmd_hincrby(Call& call, Arguments arguments);
void cmd_hincrbyfloat(Call& call, Arguments arguments);
void cmd_hkeys(Call& call, Arguments arguments);
void cmd_hlen(Call& call, Arguments arguments);
void cmd_hmget(Call& call, Arguments arguments);
void cmd_hmset(Call& call, Arguments arguments);
void cmd_hrandfield(Call& call, Arguments arguments);
void cmd_hscan(Call& call, Arguments arguments);
void cmd_hset(Call& call, Arguments arguments);
void cmd_hsetnx(Call& call, Arguments arguments);
void cmd_hstrlen(Call& call, Arguments arguments);
void cmd_hvals(Call& call, Arguments arguments);
void cmd_incr(Call& call, Arguments arguments);
void cmd_incrby(Call& call, Arguments arguments);
void cmd_incrbyfloat(Call& call, Arguments arguments);
void cmd_info(Session& session, Arguments arguments);
void cmd_keys(Session& session, Arguments arguments);
void cmd_lastsave(Session& session, Arguments arguments);
void cmd_lcs(Call& call, Arguments arguments);
void cmd_mget(Call& call, Arguments arguments);
void cmd_monitor(Session& session, Arguments arguments);
void cmd_move(Call& call, Arguments arguments);
void cmd_mset(Call& call, Arguments arguments);
void cmd_msetnx(Call& call, Arguments arguments);
void cmd_multi(Session& session, Arguments arguments);
void cmd_of_row(Call& call, Arguments arguments);
void cmd_persist(Call& call, Arguments arguments);
void cmd_pexpire(Call& call, Arguments arguments);
void cmd_pexpireat(Call& call, Arguments arguments);
void cmd_pexpiretime(Call& call, Arguments arguments);
void cmd_ping(Call& call, Arguments arguments);
void cmd_psetex(Call& call, Arguments arguments);
void cmd_psubscribe(Session& session, Arguments arguments);
void cmd_pttl(Call& call, Arguments arguments);
void cmd_publish(Session& session, Arguments arguments);
void cmd_punsubscribe(Session& session, Arguments arguments);
void cmd_quit(Session& session, Arguments arguments);
void cmd_randomkey(Session& session, Arguments arguments);
void cmd_readonly(Session& session, Arguments arguments);
void cmd_readwrite(Session& session, Arguments arguments);
void cmd_rename(Call& call, Arguments arguments);
void cmd_renamenx(Call& call, Arguments arguments);
void cmd_reset(Session& session, Arguments arguments);
void cmd_restore(Call& call, Arguments arguments);
void cmd_role(Session& session, Arguments arguments);
void cmd_save(Session& session, Arguments arguments);
void cmd_scan(Session& session, Arguments arguments);
void cmd_select(Session& session, Arguments arguments);
void cmd_set(Call& call, Arguments arguments);
void cmd_setbit(Call& call, Arguments arguments);
void cmd_setex(Call& call, Arguments arguments);
void cmd_setnx(Call& call, Arguments arguments);
void cmd_setrange(Call& call, Arguments arguments);
void cmd_shutdown(Session& session, Arguments arguments);
void cmd_spublish(Session& session, Arguments arguments);
void cmd_ssubscribe(Session& session, Arguments arguments);
void cmd_strlen(Call& call, Arguments arguments);
void cmd_subscribe(Session& session, Arguments arguments);
void cmd_sunsubscribe(Session& session, Arguments arguments);
void cmd_time(Call& call, Arguments arguments);
void cmd_touch(Call& call, Arguments arguments);
void cmd_ttl(Call& call, Arguments arguments);
void cmd_type(Call& call, Arguments arguments);
void cmd_unsubscribe(Session& session, Arguments arguments);
void cmd_unwatch(Session& session, Arguments arguments);
void cmd_wait(Session& session, Arguments arguments);
void cmd_waitaof(Session& session, Arguments arguments);
void cmd_watch(Session& session, Arguments arguments);

// Which nodes of a Redis Cluster may serve a command.
enum class Served : uint8_t { kByLeader, kAnywhere };

// The error that redirects a client of Redis Cluster, or refuses keys of several slots. Empty if this node may serve
// the command: it leads the group of the keys, or `served` is kAnywhere. REQUIRES: the arguments fit the command's
// arity.
std::string redirection(const api::SlotOwners& owners, const Command& command, Arguments arguments, Served served);

// --- Argument helpers ---
bool equals_ignoring_case(std::string_view a, std::string_view upper_or_lower);
// Whether an option of SET compares the old value.
bool is_comparison(std::string_view option);

inline constexpr std::string_view kNotInteger = "ERR value is not an integer or out of range";
// The name of the keyspace for a database; "0" is the default keyspace.
std::string_view keyspace_name(std::string_view database);
// Whether this is one of the databases 0 to 15, which exist for clients as in Redis. SELECT creates its keyspace.
bool is_numbered_database(std::string_view database);
// The error for a keyspace that does not exist.
std::string no_keyspace(std::string_view name);
inline constexpr std::string_view kSyntaxError = "ERR syntax error";

}  // namespace flux::server::resp
