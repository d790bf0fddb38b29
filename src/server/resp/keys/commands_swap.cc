#include "server/resp/keys/commands_swap.h"

#include <algorithm>

#include "base/text.h"
#include "lua/interpreter.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// A key that both databases have waits under a spare name while the other one moves. If that name is in the slot of the
// key, RENAME leaves the parts of a collection where they are. Strings gain nothing from that, and a feed would not
// list the fields of a hash, so both share one name. So do all keys of a user who may not call TYPE.
//
// A run fails at the first collection that its coordinator has not fetched. The RENAME of each key to itself changes
// nothing, but lets that run ask for all of them.
constexpr std::string_view kSwapText = R"(
local first, second = ARGV[1], ARGV[2]
if first == second then return redis.status_reply('OK') end
redis.call('select', second)
local of_second = redis.call('keys', '*')
redis.call('select', first)
local of_first = redis.call('keys', '*')
local is_in_first, is_in_second = {}, {}
for _, key in ipairs(of_first) do is_in_first[key] = true end
for _, key in ipairs(of_second) do is_in_second[key] = true end

local stays_in_slot = {list = true, set = true, zset = true, stream = true}
local knows_types = redis.acl_check_cmd('type', 'swapdb')

local function swap()
  for _, key in ipairs(of_first) do
    if is_in_second[key] then
      local spare = 'swapdb'
      if knows_types and #key <= 1000 and stays_in_slot[redis.call('type', key).ok] then
        spare = '{' .. (string.match(key, '^[^{]*{([^}]+)}') or key) .. '}swapdb'
      end
      while is_in_first[spare] or is_in_second[spare] do spare = spare .. '+' end
      redis.call('rename', key, spare)
      redis.call('move', spare, second)
      redis.call('select', second)
      redis.call('move', key, first)
      redis.call('rename', spare, key)
      redis.call('select', first)
    else
      redis.call('move', key, second)
    end
  end
  redis.call('select', second)
  for _, key in ipairs(of_second) do
    if not is_in_first[key] then redis.call('move', key, first) end
  end
end

local function ask_for(database, keys)
  redis.call('select', database)
  for _, key in ipairs(keys) do redis.pcall('rename', key, key) end
end

local has_swapped, why = pcall(swap)
if has_swapped then return redis.status_reply('OK') end
ask_for(first, of_first)
ask_for(second, of_second)
error(why, 0)
)";

// A script that is refused halfway would keep its writes.
bool may_swap(Session& session, Arguments databases) {
  const access::AccountPtr& account = session.account();
  if (account == nullptr) return false;
  const std::string_view all_keys;
  const auto may_use = [&](std::string_view name) {
    return account->user.may({.command = acl::find_command(name),
                              .database = databases[0],
                              .other_database = databases[1],
                              .keys = {&all_keys, 1},
                              .access = acl::kReads | acl::kWrites,
                              .are_prefixes = true});
  };
  return may_use("keys") && may_use("move") && may_use("rename") &&
         std::ranges::all_of(databases, [&](std::string_view each) {
           return account->user.may({.command = acl::find_command("select"), .first_argument = each});
         });
}

void cmd_swapdb(Session& session, Arguments arguments) {
  if (const std::string refusal = refusal_of_swap(session, arguments); !refusal.empty())
    return session.reply_error(refusal);
  const std::string_view call[] = {"eval", "", "0", arguments[1], arguments[2]};
  run_script(session, call, &swapping_script());
}

}  // namespace

const ScriptText& swapping_script() {
  static const ScriptText kScript(lua::sha1_hex(kSwapText), kSwapText);
  return kScript;
}

std::string refusal_of_swap(Session& session, Arguments arguments) {
  if (session.context().owners != nullptr) return "ERR SWAPDB is not allowed in cluster mode";
  if (!parse_integer(arguments[1])) return "ERR invalid first DB index";
  if (!parse_integer(arguments[2])) return "ERR invalid second DB index";
  if (!is_numbered_database(arguments[1]) || !is_numbered_database(arguments[2])) return "ERR DB index is out of range";
  if (may_swap(session, arguments.subspan(1))) return {};
  return "NOPERM SWAPDB needs the rights to SELECT both databases, and to use KEYS, MOVE and RENAME on all keys";
}

void add_swap_commands(Rows& rows) {
  rows.group = "server";
  add_command<cmd_swapdb>(
      rows, "swapdb", "index index", 3, kNoKeys, kRunsScript.with(InScript::kUnsupported),
      "Exchanges the keys of two databases.",
      {.database = [](Arguments arguments) { return std::optional(arguments[1]); }, .flushes = true});
}

}  // namespace flux::server::resp
