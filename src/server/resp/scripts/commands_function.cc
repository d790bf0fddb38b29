// FUNCTION, and the search for the library of an FCALL. The call then runs like that of a script (commands_script.cc).
#include <fmt/core.h>

#include "base/glob.h"
#include "base/text.h"
#include "server/resp/scripts/function_changes.h"
#include "server/resp/scripts/function_dump.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// How long the loop runs the libraries that a MULTI loads, to find the function of an FCALL behind them.
constexpr Micros kQueuedLoadTimeMax = Millis(50);

CatalogPtr catalog_of(Session& session) { return {session.principal().caller(), scripts_of(session)}; }

// --- Changes ---------------------------------------------------------------------------------------------------------

// These functions get the words after the name of the subcommand. REQUIRES: they are as many as its row allows.
Result<api::LibraryChange> parse_function_load(Arguments words) {
  for (const std::string_view option : words.first(words.size() - 1)) {
    if (equals_ignoring_case(option, "replace")) continue;
    return invalid_argument(fmt::format("Unknown option given: {}", shown(option)));
  }
  using enum api::LibraryChange::Kind;
  return api::LibraryChange{words.size() > 1 ? kLoadReplace : kLoad, std::string(words.back())};
}

Result<api::LibraryChange> parse_function_delete(Arguments words) {
  return api::LibraryChange{api::LibraryChange::Kind::kDelete, std::string(words.front())};
}

Result<api::LibraryChange> parse_function_flush(Arguments words) {
  if (!words.empty() && !equals_ignoring_case(words[0], "async") && !equals_ignoring_case(words[0], "sync")) {
    return invalid_argument("FUNCTION FLUSH only supports SYNC|ASYNC option");
  }
  return api::LibraryChange{api::LibraryChange::Kind::kFlush};
}

Result<api::LibraryChange> parse_function_restore(Arguments words) {
  using enum api::LibraryChange::Kind;
  constexpr std::pair<std::string_view, api::LibraryChange::Kind> kPolicies[] = {
      {"append", kRestoreAppend}, {"replace", kRestoreReplace}, {"flush", kRestoreFlush}};
  for (const auto& [name, kind] : kPolicies) {
    if (words.size() == 1 || equals_ignoring_case(words[1], name))
      return api::LibraryChange{kind, std::string(words[0])};
  }
  return invalid_argument("Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
}

// REQUIRES: the words are those of a row that changes libraries.
Result<api::LibraryChange> parse_queued_change(Arguments arguments) {
  const auto is = [&](std::string_view name) { return equals_ignoring_case(arguments[1], name); };
  const auto parse = is("load")     ? parse_function_load
                     : is("delete") ? parse_function_delete
                     : is("flush")  ? parse_function_flush
                                    : parse_function_restore;
  return parse(arguments.subspan(2));
}

void pass_change_to_node(Session& session, const api::LibraryChange& change, api::CallDone done) {
  const std::string bytes = write_fields(change);
  const api::Command put = api::Put{.key = api::kLibrariesKey, .value = bytes};
  const bool flushes = change.kind == api::LibraryChange::Kind::kFlush;
  scripts_of(session)->write({.commands = {&put, 1}}, [flushes, done = std::move(done)](api::WriteReply reply) mutable {
    // Nodes of cluster version 1 have no libraries, and test suites begin by deleting them all.
    if (flushes && reply.status.code() == ErrorCode::kUnsupported) return done(std::string());
    reply.status.ok() ? done(std::move(reply.results.front().value)) : done(reply.status);
  });
}

template <Result<api::LibraryChange> (*parse)(Arguments)>
void function_change(Session& session, Arguments words) {
  Result<api::LibraryChange> change = parse(words);
  if (!change.ok()) return session.reply_error("ERR " + change.status().message());
  session.libraries().add(session, *std::move(change));
}

// --- Questions -------------------------------------------------------------------------------------------------------

void answer_from_libraries(Session& session, std::function<void(Reply&, const FunctionSet&)> write) {
  session.in_turn(Wait::kScripts, [&session, write = std::move(write)](PendingReply pending) {
    session.context().functions.read(
        session.context().loop, catalog_of(session),
        [pending = std::move(pending), write](const Result<FunctionCache::Copy>& copy) mutable {
          pending.finish(copy.status(), [&](Reply& reply) { write(reply, *copy->functions); });
        });
  });
}

void describe_function(Reply& reply, const api::Function& function) {
  reply.map(3);
  reply.bulk("name");
  reply.bulk(function.name);
  reply.bulk("description");
  function.description ? reply.bulk(*function.description) : reply.null();
  reply.bulk("flags");
  reply.set(function.flags.size());
  for (const std::string& flag : function.flags) reply.simple(flag);
}

void describe_library(Reply& reply, std::string_view name, const ScriptText& library, bool with_code) {
  reply.map(with_code ? 4 : 3);
  reply.bulk("library_name");
  reply.bulk(name);
  reply.bulk("engine");
  reply.bulk("LUA");
  reply.bulk("functions");
  reply.array(library.functions.size());
  for (const auto& [lower_name, function] : library.functions) describe_function(reply, function);
  if (!with_code) return;
  reply.bulk("library_code");
  reply.bulk(library.text);
}

void function_list(Session& session, Arguments words) {
  bool with_code = false;
  std::optional<std::string> pattern;
  for (size_t i = 0; i < words.size(); ++i) {
    if (!with_code && equals_ignoring_case(words[i], "withcode")) {
      with_code = true;
    } else if (pattern || !equals_ignoring_case(words[i], "libraryname")) {
      return session.reply_error(fmt::format("ERR Unknown argument {}", shown(words[i])));
    } else if (++i == words.size()) {
      return session.reply_error("ERR library name argument was not given");
    } else if (words[i].size() > kPatternBytesMax) {
      return session.reply_error(fmt::format("ERR the pattern is longer than {} bytes", kPatternBytesMax));
    } else {
      pattern = lower(words[i]);
    }
  }
  answer_from_libraries(session, [with_code, pattern](Reply& reply, const FunctionSet& set) {
    LibrariesByName wanted = set.libraries();
    std::erase_if(wanted, [&](const auto& each) { return pattern && !glob_match(*pattern, lower(each.first)); });
    reply.array(wanted.size());
    for (const auto& [name, library] : wanted) describe_library(reply, name, *library, with_code);
  });
}

void function_dump(Session& session, Arguments) {
  answer_from_libraries(session, [](Reply& reply, const FunctionSet& set) {
    std::vector<std::string_view> codes;
    for (const auto& [name, library] : set.libraries()) codes.push_back(library->text);
    reply.bulk(write_function_dump(codes));
  });
}

void function_stats(Session& session, Arguments) {
  answer_from_libraries(session, [](Reply& reply, const FunctionSet& set) {
    reply.map(2);
    reply.bulk("running_script");
    reply.null();  // functions run at the leaders of their groups, and hold up no other client
    reply.bulk("engines");
    reply.map(1);
    reply.bulk("LUA");
    reply.map(2);
    reply.bulk("libraries_count");
    reply.integer(std::ssize(set.libraries()));
    reply.bulk("functions_count");
    reply.integer(static_cast<int64_t>(set.function_count()));
  });
}

// --- FCALL -----------------------------------------------------------------------------------------------------------

// The changes of a MULTI are made after its commit, but an FCALL behind them must see them. So this function works out
// their result in advance.
Result<FunctionSetPtr> with_queued_changes(Session& session, const FunctionSetPtr& stored) {
  Transaction& transaction = session.transaction();
  Transaction::FunctionDraft& draft = transaction.function_draft;
  env::Loop& loop = session.context().loop;
  LoadLimit is_late = [&loop, until = loop.precise_now() + kQueuedLoadTimeMax] { return loop.precise_now() > until; };
  for (; draft.commands_seen < transaction.queue().size() && !transaction.is_aborted; ++draft.commands_seen) {
    const Transaction::Queued& queued = transaction.queue()[draft.commands_seen];
    if (!queued.command->changes_libraries || std::cmp_greater(queued.count, queued.command->words_max)) continue;
    const Result<api::LibraryChange> change = parse_queued_change(transaction.arguments_of(queued));
    if (!change.ok() || !session.has_version(kVersion2)) continue;
    const Result<LibrariesByName> added = new_libraries_of(*change, [&] { return is_late; });
    if (is_late()) return invalid_argument("the libraries of this transaction load too slowly; load them before MULTI");
    if (!added.ok()) continue;
    Result<FunctionSet> next = (draft.functions != nullptr ? draft.functions : stored)->after(*change, *added);
    if (next.ok()) draft.functions = std::make_shared<const FunctionSet>(*std::move(next));
  }
  return draft.functions != nullptr ? draft.functions : stored;
}

}  // namespace

// EXEC begins all its commands of the connection at once, so each subcommand waits for the replies before its own.
void LibraryChanges::add(Session& session, api::LibraryChange change) {
  waiting_.push_back(std::move(change));
  if (session.closed()) return finish(session);
  session.in_turn(Wait::kScripts, [this, &session](PendingReply pending) { make_next(session, std::move(pending)); });
}

void LibraryChanges::make_next(Session& session, std::optional<PendingReply> pending) {
  api::LibraryChange change = std::move(waiting_.front());
  waiting_.pop_front();
  is_changing_ = true;
  api::CallDone done = [this, self = SessionPtr(&session),
                        pending = std::move(pending)](const Result<std::string>& loaded) mutable {
    is_changing_ = false;
    if (!pending || self->closed()) return finish(*self);
    after_catalog_write(*self, loaded.status(), [reply = *std::move(pending), loaded](const Status& status) mutable {
      reply.finish(status, [&](Reply& out) { loaded->empty() ? out.ok() : out.bulk(*loaded); });
    });
  };
  if (session.context().proxy != nullptr) return pass_change_to_node(session, change, std::move(done));
  change_libraries(session.context(), std::move(change), std::move(done));
}

// The next change begins in a later turn, because it may fail inside its call, and a transaction may have thousands.
void LibraryChanges::finish(Session& session) {
  if (waiting_.empty() || std::exchange(is_changing_, true)) return;
  session.context().loop.post([this, self = SessionPtr(&session)] { make_next(*self, std::nullopt); });
}

bool Preparation::must_prepare_function(Session& session, Arguments arguments) {
  if (std::exchange(has_prepared_, false) || session.account() == nullptr || !session.command().takes(arguments))
    return false;
  const CatalogPtr catalog = catalog_of(session);
  const FunctionSetPtr leased = session.context().functions.leased(session.context().loop, catalog);
  const ScriptPtr library = leased != nullptr ? leased->library_of(arguments[1]) : nullptr;
  std::vector<std::string> of_call = lacking_databases_in(session, arguments);
  if (library == nullptr) {
    session.context().functions.read(
        session.context().loop, catalog,
        [this, &session, pause = Pause(session, Wait::kScripts), of_call,
         name = std::string(arguments[1])](const Result<FunctionCache::Copy>& copy) mutable {
          found_functions_ = copy.ok() ? Result<FunctionSetPtr>(copy->functions) : copy.status();
          const ScriptPtr found = copy.ok() ? copy->functions->library_of(name) : nullptr;
          create_databases(session, std::move(pause), lacking_databases(session, found.get(), std::move(of_call)));
        });
    return true;
  }
  found_functions_ = leased;
  std::vector<std::string> lacking = lacking_databases(session, library.get(), std::move(of_call));
  if (lacking.empty()) return false;
  create_databases(session, Pause(session, Wait::kDatabase), std::move(lacking));
  return true;
}

Result<ScriptPtr> resolve_function(Session& session, Arguments arguments) {
  FLUX_TRY(FunctionSetPtr functions, session.preparation().take_found_functions());
  if (functions == nullptr) return Status(ErrorCode::kUnavailable, "the functions are not known yet");
  if (session.is_queuing()) {
    FLUX_TRY(functions, with_queued_changes(session, functions));
  }
  return functions->library_of(arguments[1]);
}

static void cmd_fcall(Session& session, Arguments arguments) {
  const Result<ScriptPtr> library = resolve_function(session, arguments);
  if (!library.ok()) return session.reply([&](Reply& reply) { reply.error(library.status()); });
  run_script(session, arguments, library->get());
}

void add_function_commands(Rows& rows) {
  constexpr Rules kChanges = kOfConnection.with(InPause::kWaitsAsWrite);
  rows.group = "scripting";
  add_command<cmd_fcall>(rows, "fcall", "function numkeys [key ...] [argument ...]", -3, kNoKeys, kRunsScript,
                         "Calls a function.", {.script = ScriptBy::kFunction});
  add_command<cmd_fcall>(rows, "fcall_ro", "function numkeys [key ...] [argument ...]", -3, kNoKeys,
                         kRunsReadOnlyScript, "Calls a function that only reads.",
                         {.script = ScriptBy::kFunction, .is_read_only = true});
  rows.add_container("function", kNoKeys, kOfConnection, "Loads, lists and deletes libraries of functions.");
  add_subcommand<function_change<parse_function_delete>>(rows, "function|delete", "library", 1, 1, kChanges,
                                                         "Deletes a library.", {.changes_libraries = true});
  add_subcommand<function_dump>(rows, "function|dump", "", 0, 0, kOfConnection,
                                "Returns all libraries in the form for FUNCTION RESTORE.");
  add_subcommand<function_change<parse_function_flush>>(rows, "function|flush", "[ASYNC|SYNC]", 0, 1, kChanges,
                                                        "Deletes all libraries.", {.changes_libraries = true});
  add_subcommand<kill_scripts>(rows, "function|kill", "", 0, 0, kOfConnection,
                               "Ends slow functions and scripts. They write nothing.");
  add_subcommand<function_list>(rows, "function|list", "[LIBRARYNAME pattern] [WITHCODE]", 0, kMany, kOfConnection,
                                "Describes the libraries.");
  add_subcommand<function_change<parse_function_load>>(rows, "function|load", "[REPLACE] code", 1, kMany, kChanges,
                                                       "Stores a library for the whole cluster, and returns its name.",
                                                       {.changes_libraries = true});
  add_subcommand<function_change<parse_function_restore>>(rows, "function|restore", "payload [APPEND|REPLACE|FLUSH]", 1,
                                                          2, kChanges, "Loads the libraries of a FUNCTION DUMP.",
                                                          {.changes_libraries = true});
  add_subcommand<function_stats>(rows, "function|stats", "", 0, 0, kOfConnection,
                                 "Counts the libraries and their functions.");
}

}  // namespace flux::server::resp
