// EVAL and its variants, and SCRIPT. The door only finds the text; the script runs at the leader (script_engine.h).
#include <fmt/core.h>

#include "base/text.h"
#include "lua/interpreter.h"
#include "lua/script_calls.h"
#include "server/resp/nodes/one_server.h"
#include "server/resp/scripts/script_engine.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// A text can take a minute to compile. After this time SCRIPT LOAD accepts it, and its first run finds any mistake.
constexpr Micros kSyntaxCheckTimeMax = Millis(50);

std::string script_too_long() { return fmt::format("ERR a script may have at most {} bytes", kScriptBytesMax); }

// Lets later requests wait, and returns the callback that answers this one: with an error, or as `write` does.
ScriptCache::Done answer_when_done(Session& session, std::function<void(Reply&)> write) {
  return [pending = session.defer(Wait::kScripts), write = std::move(write)](const Status& status) mutable {
    pending.finish(status, write);
  };
}

// The same for a change of the scripts, which has the durability of the connection.
ScriptCache::Done answer_when_durable(Session& session, std::function<void(Reply&)> write) {
  return
      [self = SessionPtr(&session), done = answer_when_done(session, std::move(write))](const Status& status) mutable {
        after_catalog_write(*self, status, [done = std::move(done)](const Status& outcome) mutable { done(outcome); });
      };
}

// Lets a node change the scripts of the cluster. With nodes of release 1053ce1, a gateway keeps its scripts to itself.
void pass_to_node(Session& session, const api::Command& command, ScriptCache::Done done) {
  scripts_of(session)->write({.commands = {&command, 1}},
                             [done = std::move(done)](const api::WriteReply& reply) mutable {
                               done(reply.status.code() == ErrorCode::kUnsupported ? Status() : reply.status);
                             });
}

bool is_at_gateway(Session& session) { return session.context().catalog == nullptr && scripts_of(session) != nullptr; }

void script_load(Session& session, Arguments texts) {
  const std::string_view text = texts.front();
  if (text.size() > kScriptBytesMax) return session.reply_error(script_too_long());
  env::Loop& loop = session.context().loop;
  const auto is_late = [&loop, until = loop.precise_now() + kSyntaxCheckTimeMax] { return loop.precise_now() > until; };
  if (const Status status = lua::Interpreter().check(text, is_late); !status.ok()) {
    return session.reply_error("ERR " + status.message());
  }
  SessionContext& context = session.context();
  const ScriptPtr script = context.scripts->remember(lua::sha1_hex(text), text);
  ScriptCache::Done done = answer_when_durable(session, [script](Reply& reply) { reply.bulk(script->sha); });
  if (is_at_gateway(session)) return pass_to_node(session, api::Put{.key = {}, .value = text}, std::move(done));
  context.scripts->store(context.catalog, script, kLoadedScriptsBytesMax, std::move(done));
}

void script_exists(Session& session, Arguments names) {
  SessionContext& context = session.context();
  std::vector<std::string> shas;
  const auto known = std::make_shared<std::vector<bool>>();
  for (const std::string_view name : names) {
    shas.push_back(name.size() == kShaDigits ? lower(name) : std::string());
    known->push_back(context.scripts->find(shas.back()) != nullptr);
  }
  ScriptCache::Done done = answer_when_done(session, [known](Reply& reply) {
    reply.array(known->size());
    for (const bool each : *known) reply.integer(each ? 1 : 0);
  });
  api::KvService* const catalog = scripts_of(session);
  if (catalog == nullptr || std::find(known->begin(), known->end(), false) == known->end()) return done({});
  const std::vector<std::string_view> keys(shas.begin(), shas.end());
  catalog->read(
      {.what = api::GetRequest{.keys = keys, .values = false}, .consistency = api::Consistency::kLinearizable},
      [known, done = std::move(done)](const api::ReadReply& stored) mutable {
        for (size_t i = 0; i < stored.items.size(); ++i) (*known)[i] = (*known)[i] || stored.items[i].found;
        done(stored.status.code() == ErrorCode::kUnsupported ? Status() : stored.status);  // an older node
      });
}

void script_show(Session& session, Arguments names) {
  const std::string sha = lower(shown(names[0]));
  ScriptCache& scripts = *session.context().scripts;
  ScriptCache::Done done = answer_when_done(session, [&scripts, sha](Reply& reply) {
    const ScriptPtr script = scripts.find(sha);
    script != nullptr ? reply.bulk(script->text) : reply.error("NOSCRIPT No matching script.");
  });
  const bool may_be_stored = sha.size() == kShaDigits && scripts.find(sha) == nullptr && scripts_of(session) != nullptr;
  may_be_stored ? scripts.fetch(scripts_of(session), sha, std::move(done)) : done({});
}

void script_flush(Session& session, Arguments options) {
  if (options.size() > 1 || (!options.empty() && lower(options[0]) != "sync" && lower(options[0]) != "async")) {
    return session.reply_error("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  }
  SessionContext& context = session.context();
  ScriptCache::Done done = answer_when_durable(session, [](Reply& reply) { reply.ok(); });
  if (!is_at_gateway(session)) return flush_scripts(context, std::move(done));
  pass_to_node(session, api::DeleteAll{}, [&context, done = std::move(done)](Status status) mutable {
    context.scripts->forget_all();
    done(std::move(status));
  });
}

constexpr size_t kCallBytesUsual = 127;

// A script runs at the leader. If PUBLISH counts only the subscribers at its client's node, these travel with it.
constexpr size_t kAudiencesBytesMax = 64_KiB;

bool may_publish(const ScriptText& script, Arguments arguments) {
  const auto is_command = [](std::string_view word) {
    return equals_ignoring_case(word, "publish") || equals_ignoring_case(word, "spublish");
  };
  return script.names_publish || std::ranges::any_of(arguments, is_command);
}

// The script is one of the requests under way.
void track_reads(Session& session, const UndeclaredReads& reads) {
  ReplyQueue& replies = session.replies();
  const uint64_t last = replies.next() - 1;
  if (reads.has_more) return session.tracking()->invalidate_all(last);
  for (const auto& [name, keys] : reads.keys) {
    const std::optional<api::KeyspaceRef> keyspace = session.context().admin.keyspace(name);
    if (!keyspace) return session.tracking()->invalidate_all(last);
    for (const std::string& key : keys)
      session.tracking()->on_undeclared_read(last, replies.at(replies.first()).began, *keyspace, key);
  }
}

// REQUIRES: the library has the function.
CalledFunction called_function(const ScriptText& library, std::string_view name) {
  const api::Function& function = library.functions.at(lower(name));
  const auto has = [&](std::string_view flag) { return std::ranges::count(function.flags, flag) != 0; };
  return {.name = function.name, .no_writes = has("no-writes"), .allow_oom = has("allow-oom")};
}

}  // namespace

void kill_scripts(Session& session, Arguments) {
  const api::Command kill = api::KillScript{};
  session.write({&kill, 1}, [](commands::Reply& reply, const api::WriteReply& answer, int64_t) {
    answer.results.front().applied ? reply.ok() : reply.error("NOTBUSY No scripts in execution right now.");
  });
}

void load_script(SessionContext& context, std::string_view text, ScriptCache::Done done) {
  if (text.size() > kScriptBytesMax) return done({ErrorCode::kTooLarge, "the script is too long"});
  const ScriptPtr script = context.scripts->remember(lua::sha1_hex(text), text);
  context.scripts->store(context.catalog, script, kLoadedScriptsBytesMax, std::move(done));
}

void flush_scripts(SessionContext& context, ScriptCache::Done done) {
  context.scripts->flush(context.catalog, [&context, done = std::move(done)](Status status) mutable {
    if (context.broadcast) context.broadcast(kScriptsFlushed);
    done(std::move(status));
  });
}

ScriptPtr resolve_script(Session& session, const Command& command, Arguments arguments) {
  SessionContext& context = session.context();
  if (command.script == ScriptBy::kDigest) {
    if (arguments[1].size() != kShaDigits) return nullptr;
    ScriptPtr as_typed = context.found_scripts.find(*context.scripts, arguments[1]);
    return as_typed != nullptr ? std::move(as_typed) : context.scripts->find(lower(arguments[1]));
  }
  const bool loads = command.loads_script;
  if (!loads && !command.runs_script()) return nullptr;
  const std::string_view text = arguments[loads ? 2 : 1];
  if (text.size() > kScriptBytesMax) return nullptr;
  const std::string sha = lua::sha1_hex(text);
  if (ScriptPtr known = context.found_scripts.find(*context.scripts, sha)) return known;
  const ScriptPtr script = context.scripts->remember(sha, text);
  if (loads) return script;
  context.admin.cluster_version() >= kVersion3
      ? context.scripts->store_evaluated(context.catalog, script)
      : context.scripts->store(context.catalog, script, kEvaluatedScriptsBytesMax, [](const Status&) {});
  return script;
}

ScriptPlan::ScriptPlan(Session& session, const Command& command, Arguments arguments, const ScriptText* script,
                       std::string_view keyspace, std::string_view other_key) {
  const bool is_function = command.script == ScriptBy::kFunction;
  if (is_function && (script == nullptr || !parse_integer(arguments[2]))) {
    error = script == nullptr ? "ERR Function not found" : "ERR Bad number of keys provided";
    return;
  }
  const Result<Arguments> keys = declared_keys(arguments);
  if (!keys.ok()) {
    error = "ERR " + keys.status().message();
    return;
  }
  if (script == nullptr) {
    error = command.script == ScriptBy::kDigest ? "NOSCRIPT No matching script. Please use EVAL." : script_too_long();
    return;
  }
  const Arguments others = arguments.subspan(3 + keys->size());
  const bool has_version_3 = session.context().admin.cluster_version() >= kVersion3;
  const bool counts_all = has_version_3 && covers_cluster(session);
  bytes.reserve(kCallBytesUsual);
  append_fields(bytes, ScriptCall{.keyspace = keyspace,
                                  .keys = {keys->begin(), keys->end()},
                                  .arguments = {others.begin(), others.end()},
                                  .is_resp3 = session.settings().protocol == 3,
                                  .is_read_only = command.is_read_only,
                                  .may_publish = true,
                                  .is_function = is_function,
                                  .function = is_function ? called_function(*script, arguments[1]) : CalledFunction(),
                                  .reports_reads = session.tracking() != nullptr && session.tracking()->wants_reads() &&
                                                   has_version_3,
                                  .counts_all = counts_all});
  const bool has_one_group = has_version_3 && session.kv().only_group();
  traits = {.bytes = bytes.size() + script->text.size(),
            .may_use_other_keys = script->may_use_other_keys(),
            .publishes = may_publish(*script, others)};
  pauses = keys->empty() && !has_one_group;
  if (!counts_all && traits.publishes && session.has_version(kVersion2)) {
    const std::vector<Audience> audiences =
        session.context().pubsub.audiences(arguments.subspan(3), kAudiencesBytesMax);
    if (!audiences.empty()) append_fields(bytes, audiences);
  }
  commands.reserve(keys->size() + 1);
  for (const std::string_view key : *keys) {
    commands.push_back(api::declared(key));
  }
  commands.push_back(api::Script{.key = keys->empty() ? other_key : keys->front(),
                                 .user = session.principal().name(),
                                 .bytes = bytes,
                                 .head = &script->head});
}

std::vector<Message> messages_of_script(const api::CommandResult& result) {
  Decoder decoder(result.value);
  FieldReader reader(decoder);
  ScriptReply reply;
  reader(reply);
  return decoder.ok() ? std::move(reply.messages) : std::vector<Message>();
}

std::string_view finish_script(Session& session, const api::CommandResult& result, bool has_published) {
  Decoder decoder(result.value);
  FieldReader reader(decoder);
  ScriptReply reply;
  UndeclaredReads reads;
  reader(reply);
  if (decoder.remaining() != 0) reader(reads);
  if (!decoder.done()) return "-UNKNOWN the leader's reply to the script is malformed\r\n";
  if (session.tracking() != nullptr && !session.closed()) track_reads(session, reads);
  for (size_t i = 0; i < reply.messages.size() && !has_published; ++i)
    publish_unannounced(session, std::move(reply.messages[i]));
  return reply.resp;
}

// For EVALSHA, Preparation::must_prepare_script() has brought the text into memory, if the cluster has it.
static void cmd_eval(Session& session, Arguments arguments) {
  ScriptPtr script = session.preparation().take_found_script();
  if (script == nullptr) script = resolve_script(session, session.command(), arguments);
  run_script(session, arguments, script.get());
}

void run_script(Session& session, Arguments arguments, const ScriptText* script) {
  const ScriptPlan plan(session, session.command(), arguments, script, session.keyspace_name(), "");
  if (!plan.error.empty()) return session.reply_error(plan.error);
  const auto keys = static_cast<uint32_t>(plan.commands.size() - 1);
  session.send_program(
      {.commands = plan.commands, .keyspace = session.keyspace(), .branches = {.compares = keys}}, plan.traits,
      [](const api::WriteReply& done) { return messages_of_script(done.results.back()); },
      [&session, pause = Pause(session, plan.pauses ? Wait::kProgram : Wait::kNone), publishes = plan.traits.publishes](
          uint64_t slot, const api::WriteReply& done, const ReceiverCounts&) mutable {
        const std::string_view resp = done.status.ok() ? finish_script(session, done.results.back(), publishes) : "";
        pause.end();
        session.complete(slot,
                         [&](Reply& reply) { done.status.ok() ? reply.encoded(resp) : reply.error(done.status); });
      });
}

bool Preparation::must_prepare_script(Session& session, Arguments arguments) {
  found_script_.reset();
  if (session.command().script == ScriptBy::kFunction) return must_prepare_function(session, arguments);
  if (std::exchange(has_prepared_, false) || session.account() == nullptr || !session.command().takes(arguments))
    return false;
  std::vector<std::string> of_call = lacking_databases_in(session, arguments), lacking;
  if (session.command().script != ScriptBy::kDigest) {
    if (arguments[1].size() <= kScriptBytesMax)
      lacking = lacking_databases(session, arguments[1], lua::find_selections(arguments[1]), std::move(of_call));
  } else if (found_script_ = resolve_script(session, session.command(), arguments); found_script_ != nullptr) {
    lacking = lacking_databases(session, found_script_.get(), std::move(of_call));
  } else if (scripts_of(session) != nullptr && arguments[1].size() == kShaDigits) {
    const std::string sha = lower(arguments[1]);
    auto fetched = [this, &session, pause = Pause(session, Wait::kScripts), sha, of_call](const Status&) mutable {
      const ScriptPtr script = session.context().scripts->find(sha);
      create_databases(session, std::move(pause), lacking_databases(session, script.get(), std::move(of_call)));
    };
    session.context().scripts->fetch(scripts_of(session), sha, std::move(fetched));
    return true;
  }
  if (lacking.empty()) return false;
  create_databases(session, Pause(session, Wait::kDatabase), std::move(lacking));
  return true;
}

void add_script_commands(Rows& rows) {
  rows.group = "scripting";
  add_command<cmd_eval>(rows, "eval", "script numkeys [key ...] [argument ...]", -3, kNoKeys, kRunsScript,
                        "Runs a Lua script.", {.script = ScriptBy::kText});
  add_command<cmd_eval>(rows, "eval_ro", "script numkeys [key ...] [argument ...]", -3, kNoKeys, kRunsReadOnlyScript,
                        "Runs a Lua script that only reads.", {.script = ScriptBy::kText, .is_read_only = true});
  add_command<cmd_eval>(rows, "evalsha", "sha1 numkeys [key ...] [argument ...]", -3, kNoKeys, kRunsScript,
                        "Runs a loaded script.", {.script = ScriptBy::kDigest});
  add_command<cmd_eval>(rows, "evalsha_ro", "sha1 numkeys [key ...] [argument ...]", -3, kNoKeys, kRunsReadOnlyScript,
                        "Runs a loaded script that only reads.", {.script = ScriptBy::kDigest, .is_read_only = true});
  rows.add_container("script", kNoKeys, kOfConnection, "Loads, finds, removes and stops scripts.");
  add_subcommand<script_exists>(rows, "script|exists", "sha1 ...", 1, kMany, kOfConnection,
                                "Says which of the scripts the cluster knows.");
  add_subcommand<script_flush>(rows, "script|flush", "[ASYNC|SYNC]", 0, kMany, kOfConnection, "Forgets all scripts.");
  add_subcommand<kill_scripts>(rows, "script|kill", "", 0, 0, kOfConnection, "Ends slow scripts. They write nothing.");
  add_subcommand<script_load>(rows, "script|load", "script", 1, 1, kOfConnection,
                              "Stores a script, and returns its SHA1 digest.", {.loads_script = true});
  add_subcommand<script_show>(rows, "script|show", "sha1", 1, 1, kOfConnection, "Returns the text of a script.");
}

}  // namespace flux::server::resp
