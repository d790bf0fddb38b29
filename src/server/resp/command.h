// The table of the RESP door: the rows of src/commands, and those of the commands that need a connection.
#pragma once

#include "commands/call.h"
#include "commands/table.h"
#include "server/resp/reply.h"

namespace flux::server::resp {

using commands::Arguments;
using commands::AtGateway;
using commands::Call;
using commands::Channels;
using commands::Command;
using commands::declared_keys;
using commands::Effect;
using commands::equals_ignoring_case;
using commands::ForSubscriber;
using commands::InMulti;
using commands::InPause;
using commands::InScript;
using commands::is_numbered_database;
using commands::kAllKeys;
using commands::kDatabases;
using commands::keyspace_name;
using commands::kNoKeys;
using commands::kNotInteger;
using commands::kOneKey;
using commands::kShownBytesMax;
using commands::kSyntaxError;
using commands::no_keyspace;
using commands::ReadFormatter;
using commands::Rows;
using commands::Rules;
using commands::ScriptBy;
using commands::shown;
using commands::WriteFormatter;

class Session;

const commands::Table& command_table();

// The rules of most commands that need a connection.
inline constexpr Rules kOfConnection{Effect::kNone,         InMulti::kAfterCommit,   InScript::kForbidden,
                                     InPause::kWaitsAsRead, ForSubscriber::kRefused, AtGateway::kRuns};
// The same for those that must see the earlier writes of their connection.
inline constexpr Rules kAfterWrites = kOfConnection.with(Effect::kRead);
// The rules and particulars of CLIENT. An operator can always end a pause.
inline constexpr Rules kOfClient = kOfConnection.with(InPause::kPasses);
inline constexpr commands::Particulars kKeepsCaching{.keeps_caching = true};

// Only a session runs a command whose rules say that it needs a connection.
using SessionHandler = void (*)(Session& session, Arguments arguments);
Session& session_of(Call& call);
// Replies with an error if a subcommand has too many words, and returns whether it has.
bool refuse_surplus(Call& call, Arguments arguments);

// Adds the row of a command that needs a connection.
template <SessionHandler handler>
void add_command(Rows& rows, std::string_view name, std::string_view syntax, int arity, commands::KeyPlaces keys,
                 Rules rules, std::string_view summary, const commands::Particulars& particulars = {}) {
  const commands::Handler run = [](Call& call, Arguments arguments) { handler(session_of(call), arguments); };
  rows.add(name, syntax, arity, keys, rules, run, summary, particulars);
}

// Adds the row of such a subcommand. Its handler gets the words after its name, from `least` to `most` of them.
inline constexpr int kMany = INT_MAX - 2;
template <SessionHandler handler>
void add_subcommand(Rows& rows, std::string_view name, std::string_view syntax, int least, int most, Rules rules,
                    std::string_view summary, commands::Particulars particulars = {}) {
  const commands::Handler run = [](Call& call, Arguments arguments) {
    if (!refuse_surplus(call, arguments)) handler(session_of(call), arguments.subspan(2));
  };
  particulars.words_max = most + 2;
  rows.add(name, syntax, least == most ? least + 2 : -least - 2, kNoKeys, rules, run, summary, particulars);
}

// The families of these rows.
void add_access_commands(Rows& rows);
void add_client_commands(Rows& rows);
void add_cluster_commands(Rows& rows);
void add_connection_commands(Rows& rows);
void add_function_commands(Rows& rows);
void add_index_commands(Rows& rows);
void add_search_commands(Rows& rows);
void add_memory_commands(Rows& rows);
void add_process_commands(Rows& rows);
void add_pubsub_commands(Rows& rows);
void add_scan_commands(Rows& rows);
void add_script_commands(Rows& rows);
void add_sentinel_commands(Rows& rows);
void add_server_commands(Rows& rows);
void add_slowlog_commands(Rows& rows);
void add_swap_commands(Rows& rows);
void add_table_commands(Rows& rows);
void add_tracking_commands(Rows& rows);
void add_transaction_commands(Rows& rows);
void add_wait_commands(Rows& rows);

}  // namespace flux::server::resp
