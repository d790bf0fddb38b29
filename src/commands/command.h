// The row of a command or a subcommand: all that a door needs to know about it (docs/internals/adding-a-command.md).
#pragma once

#include <climits>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>

#include "acl/user.h"
#include "api/kv_service.h"
#include "commands/words.h"

namespace flux::types {
struct Row;
}  // namespace flux::types

namespace flux::commands {

class Call;

// Carries out a request. It gets all words, and they fit the row.
using Handler = void (*)(Call& call, Arguments arguments);

// The effect of a command on data. It decides which commands of one connection may run at the same time, so that
// effects keep the order of the pipeline.
enum class Effect : uint8_t {
  kNone,       // affects only the connection, or no key
  kRead,       // may overlap with other reads. Also PUBLISH
  kReadValue,  // a read that needs only the values of its keys, so it can also run in the log, between writes
  kWrite,      // may overlap with other writes
};
inline bool is_read(Effect effect) { return effect == Effect::kRead || effect == Effect::kReadValue; }

enum class InMulti : uint8_t {
  kStep,         // it is a step of the program. Only these commands need no connection
  kScript,       // its script is a step of the program
  kAfterCommit,  // it runs on the connection when the program is committed
  kListsKeys,    // likewise; but before a write it runs in the program, as it would in a script
  kAtOnce,       // it is not queued
  kCommits,      // it runs the queue
  kForbidden,    // as in Redis
  kUnsupported,  // Redis would queue it
};
enum class InScript : uint8_t {
  kRuns,
  kForbidden,    // as in Redis, the script gets an error
  kUnsupported,  // Redis would run it, so the script fails as a whole
};
enum class InPause : uint8_t { kPasses, kWaitsAsRead, kWaitsAsWrite };
// In RESP2, a subscriber could not tell the replies of most commands from messages.
enum class ForSubscriber : uint8_t { kRuns, kRefused };
enum class AtGateway : uint8_t { kRuns, kRefused };

// How a command meets the features of a door. No column has a default.
struct Rules {
  constexpr Rules(Effect on_data, InMulti multi, InScript script, InPause pause, ForSubscriber subscriber,
                  AtGateway gateway)
      : effect(on_data),
        in_multi(multi),
        in_script(script),
        in_pause(pause),
        for_subscriber(subscriber),
        at_gateway(gateway) {}

  // Returns a copy with one column changed.
  template <typename Column>
  constexpr Rules with(Column value) const {
    Rules copy = *this;
    std::get<Column&>(std::tie(copy.effect, copy.in_multi, copy.in_script, copy.in_pause, copy.for_subscriber,
                               copy.at_gateway)) = value;
    return copy;
  }

  Effect effect;
  InMulti in_multi;
  InScript in_script;
  InPause in_pause;
  ForSubscriber for_subscriber;
  AtGateway at_gateway;
};
inline constexpr Rules kReadsKeys{Effect::kRead,         InMulti::kStep,          InScript::kRuns,
                                  InPause::kWaitsAsRead, ForSubscriber::kRefused, AtGateway::kRuns};
inline constexpr Rules kReadsValues = kReadsKeys.with(Effect::kReadValue);
inline constexpr Rules kWritesKeys = kReadsKeys.with(Effect::kWrite).with(InPause::kWaitsAsWrite);
inline constexpr Rules kAnswers = kReadsKeys.with(Effect::kNone);

// The places of the keys among the words, the name being word 0. Shard channels stand there, too, so that clients find
// their slots.
struct KeyPlaces {
  int first;  // 0: there are none
  int last;   // negative: counted from the end
  int step;
};
inline constexpr KeyPlaces kNoKeys{0, 0, 0};
inline constexpr KeyPlaces kOneKey{1, 1, 1};
inline constexpr KeyPlaces kTwoKeys{1, 2, 1};
inline constexpr KeyPlaces kAllKeys{1, -1, 1};
inline constexpr KeyPlaces kKeysWithValues{1, -1, 2};
inline constexpr KeyPlaces kKeyOfSubcommand{2, 2, 1};

// The use that a command makes of the channels in its arguments.
enum class Channels : uint8_t { kNone, kPublishes, kSubscribes, kSubscribesToPatterns, kUnsubscribes };
// The way in which the first argument of a command names its script.
enum class ScriptBy : uint8_t { kNone, kText, kDigest, kFunction };

// The properties that only a few commands have.
struct Particulars {
  int words_max = INT_MAX;  // of a subcommand. As in Redis, more are an error only when it runs
  // Whether the words are a form that the arity does not allow, since that is the arity of Redis.
  bool (*is_further_form)(Arguments) = nullptr;
  // Returns acl::Use::access, if the options decide it.
  uint8_t (*access)(Arguments) = nullptr;
  // Returns the database that the request names. The door creates a numbered one first.
  std::optional<std::string_view> (*database)(Arguments) = nullptr;
  // Takes the place of the handler in a script, if that needs a connection.
  Handler run_in_script = nullptr;
  // An error if the values that were read are beyond a limit that Redis lacks.
  Status (*check_values)(const api::ReadReply&) = nullptr;
  size_t first_secret = SIZE_MAX;  // MONITOR hides the words from this one on
  Channels channels = Channels::kNone;
  ScriptBy script = ScriptBy::kNone;
  bool is_read_only = false;       // its script may not write
  bool only_frees = false;         // it writes, and also runs on a full node
  bool flushes = false;            // it deletes keys that it does not name
  bool selects = false;            // later commands use its database
  bool watches = false;            // its keys guard the next transaction
  bool asks_evictor = false;       // only the leader's memory has its answer, so it cannot be read in the log
  bool loads_script = false;       // a later EVALSHA of the same transaction finds it
  bool changes_libraries = false;  // a later FCALL of the same transaction sees that
  bool sets_caching = false;       // it decides whether the next command is tracked
  bool keeps_caching = false;      // it does not count as that next command
};

// The line of a command in the audit stream.
struct Audit {
  enum class Kind : uint8_t { kNone, kEachCall, kCounted };  // kCounted: programs may call it all the time
  Kind kind = Kind::kNone;
  uint8_t words = 0;  // it shows so many after the name; later ones may be secrets or values
};

struct Command : Rules, Particulars {
  std::string_view name;    // lower case; a subcommand is "client|list"
  std::string_view syntax;  // of the words after the name (syntax.h)
  std::string_view summary;
  std::string_view group;
  Handler run;  // null if it only has subcommands
  int arity;    // the number of words with the name; negative: at least that many
  int first_key;
  int last_key;
  int key_step;
  const types::Row* row = nullptr;  // if src/types declares it
  bool has_movable_keys = false;    // only the parser of its row finds them all
  bool wakes_waiters = false;       // it adds to a type for which clients can block

  // The table sets these.
  acl::CommandId rule = acl::kNoCommand;  // its name in access rules
  size_t number = 0;                      // the place of top() in the table
  Audit audit = {};
  const Command* parent = nullptr;
  std::span<const Command> subcommands = {};  // sorted by name, with HELP

  const Command& top() const { return parent != nullptr ? *parent : *this; }
  bool is_audited() const { return audit.kind != Audit::Kind::kNone; }
  bool needs_connection() const { return in_multi != InMulti::kStep; }
  bool names_channels() const { return channels != Channels::kNone; }
  bool publishes() const { return channels == Channels::kPublishes; }
  bool runs_script() const { return script != ScriptBy::kNone; }
  // Its script may have to be fetched first, or its database created.
  bool may_need_preparing() const { return runs_script() || database != nullptr; }
  // A node without memory or disk refuses only these commands.
  bool may_add_data() const { return effect == Effect::kWrite && (first_key != 0 || has_movable_keys) && !only_frees; }
  bool is_in(std::string_view category) const;

  // Whether the words, which Table::find() has found this row for, ask for a subcommand that does not exist.
  bool lacks_subcommand(Arguments arguments) const { return !subcommands.empty() && arguments.size() > 1; }
  bool takes(Arguments arguments) const {
    const auto count = std::ssize(arguments);
    if (arity >= 0) return count == arity || (is_further_form != nullptr && is_further_form(arguments));
    return count >= -arity && !lacks_subcommand(arguments);
  }
  // Says why the row does not take these words.
  std::string mistake_in(Arguments arguments) const;
};

// A command of @admin or @dangerous is audited unless it is known to be harmless. REQUIRES: it has its rule.
Audit audit_of(const Command& command);
// The keys or channels of a request, for access rules. REQUIRES: the command takes the arguments.
acl::Use use_of(const Command& command, Arguments arguments);
// The same with its databases, for a check of rights. `keyspace` is the name of the selected one.
acl::Use use_in(std::string_view keyspace, const Command& command, Arguments arguments);
// The database that a SELECT, a MOVE or a COPY names.
inline std::optional<std::string_view> database_named_by(const Command& command, Arguments arguments) {
  return command.database != nullptr && command.takes(arguments) ? command.database(arguments) : std::nullopt;
}
bool may_select(const acl::User& user, std::string_view database);
// The keys of an EVAL, which follow their number.
Result<Arguments> declared_keys(Arguments arguments);

}  // namespace flux::commands
