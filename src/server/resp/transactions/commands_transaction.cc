// WATCH, MULTI and EXEC.
#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <algorithm>
#include <memory>

#include "api/command_scope.h"
#include "api/errors.h"
#include "api/limits.h"
#include "api/request_codec.h"
#include "base/planted.h"
#include "commands/program.h"
#include "lua/interpreter.h"
#include "server/audited_requests.h"
#include "server/resp/keys/commands_swap.h"
#include "server/resp/scripts/script_engine.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

using commands::StepFormat;

std::string_view denial_in_transaction(acl::Verdict verdict) {
  if (verdict == acl::Verdict::kDeniedCommand) return "execute the command or subcommand";
  if (verdict == acl::Verdict::kDeniedDatabase) return "access the database";
  if (verdict == acl::Verdict::kDeniedKey) return "touch the specified keys";
  return "access one of the channels used as arguments";
}

// The replies of these have no limit together, and they run in one turn.
constexpr size_t kConnectionCommandsMax = 100;

// Whether the result of a command is as small as its arguments. Its work is, too, or the leader can estimate it.
bool is_plain_write(const api::Command& command) {
  if (std::holds_alternative<api::Operation>(command)) return api::fits_run(command);
  if (const auto* put = std::get_if<api::Put>(&command)) return !put->return_old;
  if (const auto* expiry = std::get_if<api::SetExpiry>(&command)) return !expiry->return_value;
  if (const auto* erase = std::get_if<api::Delete>(&command)) return !erase->return_old;
  return std::holds_alternative<api::Increment>(command) || std::holds_alternative<api::Compare>(command) ||
         std::holds_alternative<api::HashPut>(command) || std::holds_alternative<api::HashDelete>(command);
}

// Only plain writes enter the log untried. Other transactions run like scripts: their reads stay out of the log, and
// they fail as a whole at a limit. A leader of cluster version 1 cannot run the deletion of a range like that.
bool should_run_at_leader(std::span<const api::Command> commands) {
  const auto has_range = [](const api::Command& each) {
    return api::scope_of(each).kind == api::CommandScope::Kind::kRange;
  };
  return commands.empty() ||
         (!std::ranges::all_of(commands, is_plain_write) && std::ranges::none_of(commands, has_range));
}

bool lists_keys(const Command& command) { return command.in_multi == InMulti::kListsKeys; }

const ScriptText& calling_script() {
  static const ScriptText kScript(lua::sha1_hex(kCallingScript), kCallingScript);
  return kScript;
}

// One EXEC. The commands on keys form one program. Its messages are published after its commit, and then also run the
// commands that need the connection, such as INFO.
class Execution final : private commands::ProgramCall {
 public:
  enum class Listings : uint8_t { kInProgram, kAfterCommit };
  Execution(Session& of, std::unique_ptr<Transaction> transaction, Listings listings = Listings::kInProgram)
      : session_(&of),
        listings_(listings),
        transaction_(std::move(transaction)),
        protocol_(of.settings().protocol),
        selected_(of.keyspace()),
        selected_name_(of.keyspace_name()) {}

  static void run(std::unique_ptr<Execution> execution) {
    Execution& self = *execution;
    Session& connection = *self.session_;
    std::vector<api::Command> commands;
    if (const Status status = self.make_program(commands); !status.ok()) {
      for (auto& [step, line] : self.audits_) line.end(status);
      return connection.reply_error("EXECABORT Transaction discarded because of: " + status.message());
    }
    if (self.pauses_) self.pause_ = Pause(connection, Wait::kProgram);
    if (commands.empty() && !self.traits_.publishes) return self.finish(connection.open_slot(), {}, {});
    self.traits_.bytes = self.encoded_.size();
    connection.send_program(
        {.commands = commands,
         .keyspace = self.keyspace_.value_or(api::KeyspaceRef()),
         .branches = {.compares = self.guards_}},
        self.traits_, [&self](const api::WriteReply& reply) { return self.messages_of(reply.results); },
        [execution = std::move(execution)](uint64_t slot, api::WriteReply reply, const ReceiverCounts& counts) {
          execution->finish(slot, std::move(reply), counts);
        });
  }

 private:
  struct Step {
    enum class Kind : uint8_t { kAnswered, kCommands, kScript, kMessage, kOfConnection } kind = Kind::kAnswered;
    size_t commands = 0;
    StepFormat format;
    std::string reply;
    size_t message = 0;  // its place among those of the transaction
  };

  Status make_program(std::vector<api::Command>& commands) {
    commands.reserve(transaction_->watched().size() + transaction_->queue().size() + 1);
    for (const auto& [key, seen] : transaction_->watched()) {
      const api::KeyspaceRef of = api::keyspace_at(key).value_or(api::KeyspaceRef());
      if (use(of)) commands.push_back(api::UseKeyspace{.name = seen.keyspace_name, .keyspace = of});
      const auto condition = seen.exists ? api::Condition::kIfVersion : api::Condition::kIfAbsentSince;
      commands.push_back(
          api::Compare{.key = api::decoded_key(key), .condition = condition, .if_version = seen.version});
    }
    if (listings_ == Listings::kInProgram) find_listings();
    if (last_write_ == nullptr) listings_ = Listings::kAfterCommit;
    pauses_ = listings_ == Listings::kInProgram;  // it may run again
    find_first_key();
    if (commands.empty() && first_key_) {
      commands.push_back(api::declared(*first_key_));
    }
    guards_ = static_cast<uint32_t>(commands.size());
    steps_.reserve(transaction_->queue().size());
    encoded_.reserve(transaction_->bytes());
    for (const Transaction::Queued& queued : transaction_->queue()) {
      plan_step(queued);
      FLUX_RETURN_IF_ERROR(failure_);
    }
    FLUX_RETURN_IF_ERROR(failure_);
    if (!keyspace_) {  // each command has been answered already, or needs the connection
      commands.clear();
      guards_ = 0;
      return {};
    }
    FLUX_RETURN_IF_ERROR(api::decode_commands(encoded_, commands));
    if (first_key_ && should_run_at_leader(std::span(commands).subspan(guards_))) {
      commands.push_back(api::Script{.key = *first_key_});
    }
    return {};
  }

  // A command that lists keys must not see the writes after it, so it runs in the program, as a script. Through a
  // gateway, that needs the right to run scripts.
  void find_listings() {
    const auto& queue = transaction_->queue();
    bool has_listed = false;
    for (const Transaction::Queued& queued : queue) {
      if (queued.command->selects) return void(last_write_ = nullptr);
      if (has_listed && queued.command->effect == Effect::kWrite) last_write_ = &queued;
      has_listed = has_listed || lists_keys(*queued.command);
    }
    if (last_write_ == nullptr) return;
    const SessionContext& context = session_->context();
    const access::AccountPtr& account = session_->account();
    const bool may_run =
        context.proxy == nullptr || (account != nullptr && account->user.may({.command = acl::find_command("eval"),
                                                                              .database = session_->keyspace_name()}));
    if (!may_run || context.admin.cluster_version() < kVersion2) last_write_ = nullptr;
  }

  void find_first_key() {
    if (!transaction_->watched().empty()) first_key_ = api::decoded_key(transaction_->watched().begin()->first);
    for (const Transaction::Queued& queued : transaction_->queue()) {
      if (first_key_) return;
      const acl::Use use = use_of(*queued.command, transaction_->arguments_of(queued));
      if (!use.keys.empty()) first_key_ = use.keys.front();
    }
    if (!first_key_ && (last_write_ != nullptr || has_scripts())) first_key_ = "";
  }

  bool has_scripts() const {
    return std::ranges::any_of(transaction_->queue(), [](const Transaction::Queued& each) {
      return each.command->in_multi == InMulti::kScript;
    });
  }

  void plan_step(const Transaction::Queued& queued) {
    const Command& planned = *queued.command;
    const Arguments arguments = transaction_->arguments_of(queued);
    Step& step = steps_.emplace_back();
    if (&queued == last_write_) last_write_ = nullptr;
    if (!is_still_allowed(planned, arguments)) return;
    const bool is_message = planned.publishes() && !has_subscribed_ && arguments[1].size() <= kChannelBytesMax;
    has_subscribed_ = has_subscribed_ || (planned.names_channels() && !planned.publishes() && !has_scripts());
    const bool is_audited_here = is_message ? relay_of(*session_) == nullptr : !planned.needs_connection();
    if (planned.is_audited() && (is_audited_here || planned.flushes)) [[unlikely]]
      audits_.emplace_back(steps_.size() - 1, audit_command(session_->principal(), planned, arguments, selected_name_));
    if (!planned.needs_connection()) return plan(planned, arguments);
    if (planned.runs_script()) return plan_script(planned, arguments, queued.script.get());
    if (is_message) {
      step.kind = Step::Kind::kMessage;
      traits_.publishes = true;
      return;
    }
    if (planned.name == "swapdb") return plan_swap(arguments);
    if (last_write_ != nullptr && lists_keys(planned)) {
      std::vector<std::string_view> words = {"eval", "", "0"};
      words.insert(words.end(), arguments.begin(), arguments.end());
      return plan_script(*command_table().find("eval"), words, &calling_script());
    }
    if (planned.selects) {
      selected_name_ = commands::keyspace_name(arguments[1]);
      selected_ = session_->context().admin.keyspace(selected_name_);
      if (!selected_ && is_numbered_database(arguments[1])) use(selected_);  // the next commands cannot wait for it
    }
    if (!planned.publishes() && ++connection_commands_ > kConnectionCommandsMax) {
      failure_ = invalid_argument(fmt::format("it has more than {} commands without keys", kConnectionCommandsMax));
    }
    step.kind = Step::Kind::kOfConnection;
    pauses_ = true;
  }

  void plan_swap(Arguments arguments) {
    if (const std::string refusal = refusal_of_swap(*session_, arguments); !refusal.empty())
      return reply_error(refusal);
    const std::string_view call[] = {"eval", "", "0", arguments[1], arguments[2]};
    plan_script(*command_table().find("eval"), call, &swapping_script());
  }

  void plan_script(const Command& planned, Arguments arguments, const ScriptText* text) {
    const ScriptPlan script(*session_, planned, arguments, text, selected_name_, first_key_.value_or(""));
    if (!script.error.empty()) return reply_error(script.error);
    add_step(script.commands, {});
    steps_.back().kind = Step::Kind::kScript;
    pauses_ = pauses_ || script.pauses;
    traits_.may_use_other_keys = traits_.may_use_other_keys || script.traits.may_use_other_keys;
    traits_.publishes = traits_.publishes || script.traits.publishes;
  }

  bool is_still_allowed(const Command& planned, Arguments arguments) {
    const access::AccountPtr& account = session_->account();
    if (account != nullptr && account->user.may_everything()) return true;
    const acl::Use wanted = use_in(selected_name_, planned, arguments);
    const acl::Verdict verdict =
        account != nullptr ? account->user.check(wanted).verdict : acl::Verdict::kDeniedCommand;
    if (verdict == acl::Verdict::kAllowed || acl::commands()[wanted.command].is_free) return true;
    reply_error(
        fmt::format("NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
                    "This command is no longer allowed for the following reason: no permission to {}",
                    denial_in_transaction(verdict)));
    return false;
  }

  // Returns whether the next commands need an api::UseKeyspace.
  bool use(std::optional<api::KeyspaceRef> used) {
    if (!used) failure_ = invalid_argument("the database does not exist yet; select it before MULTI");
    if (!used) return false;
    if (!keyspace_) keyspace_ = present_ = *used;
    if (std::exchange(present_, *used) == *used) return false;
    if (!session_->has_version(kVersion2)) failure_ = invalid_argument("its keys are in several databases");
    return true;
  }

  void add_step(std::span<const api::Command> commands, const StepFormat& step_format) override {
    StepFormat format = step_format;
    size_t count = commands.size();
    if (use(selected_) && failure_.ok()) {
      const api::Command change = api::UseKeyspace{.name = selected_name_, .keyspace = *selected_};
      failure_ = api::append_request(encoded_, {.commands = {&change, 1}});
      ++count, ++format.conditions;
    }
    if (failure_.ok()) failure_ = api::append_request(encoded_, {.commands = commands});
    if (encoded_.size() > api::kLargeRequestBytesMax) {  // RESTORE unpacks its value
      failure_ = invalid_argument(fmt::format("its commands have more than {} bytes", api::kLargeRequestBytesMax));
    }
    steps_.back() = {.kind = Step::Kind::kCommands, .commands = count, .format = format};
  }
  void answer(absl::FunctionRef<void(commands::Reply&)> format) override {
    Reply reply(steps_.back().reply, protocol_);
    format(reply);
  }
  void refuse(std::string_view why) override { failure_ = invalid_argument(std::string(why)); }
  api::KeyspaceRef keyspace() const override { return selected_.value_or(api::KeyspaceRef()); }
  std::string_view keyspace_name() const override { return selected_name_; }
  WallMillis wall_now() const override { return session_->wall_now(); }
  commands::Connection* connection() override { return session_->connection(); }
  bool may_select(std::string_view database) override { return session_->may_select(database); }
  Result<api::KeyspaceRef> find_keyspace(std::string_view name) override { return session_->find_keyspace(name); }

  bool do_guards_hold(std::span<const api::CommandResult> results) const {
    return std::ranges::all_of(results.first(guards_), &api::CommandResult::applied);
  }

  std::vector<Message> messages_of(std::span<const api::CommandResult> results) {
    std::vector<Message> messages;
    if (!do_guards_hold(results)) return messages;
    size_t end = guards_;
    for (size_t i = 0; i < steps_.size(); ++i) {
      Step& step = steps_[i];
      const Transaction::Queued& queued = transaction_->queue()[i];
      end += step.commands;
      step.message = messages.size();
      if (step.kind == Step::Kind::kMessage)
        messages.push_back(message_of(*queued.command, transaction_->arguments_of(queued)).value());
      if (step.kind == Step::Kind::kScript)
        std::ranges::move(messages_of_script(results[end - 1]), std::back_inserter(messages));
    }
    return messages;
  }

  void finish(uint64_t slot, api::WriteReply done, const ReceiverCounts& counts) {
    for (auto& [step, line] : audits_) {
      if (!done.status.ok()) line.end(done.status);
    }
    // A script cannot return as many keys as KEYS can. Nothing has happened so far.
    if (done.status.code() == ErrorCode::kTooLarge && listings_ == Listings::kInProgram) {
      run(std::make_unique<Execution>(*session_, std::move(transaction_), Listings::kAfterCommit));
      session_->replies().join_from(slot);
      pause_.end();
      return session_->complete(slot, [](Reply&) {});
    }
    std::string first;
    Reply reply(first, protocol_);
    const std::span<api::CommandResult> results = done.results;
    if (done.status.code() == ErrorCode::kOutOfMemory) {
      reply.error("EXECABORT Transaction discarded because of: " + api::resp_error(done.status));
    } else if (!done.status.ok()) {
      reply.error(done.status);
    } else if (!do_guards_hold(results)) {
      reply.null_array();
      for (auto& [step, line] : audits_) line.end_as("failed: a watched key has changed");
    } else {
      reply.array(steps_.size());
      write_elements(results.subspan(guards_), counts, first);
      for (auto& [step, line] : audits_) line.end_with_reply(steps_[step].reply);
      if (pauses_) session_->replies().join_from(slot);
    }
    pause_.end();
    session_->complete(slot, [&](Reply& out) { out.encoded(first); });
  }

  // Appends the elements to `first`. From the first command of the connection on, each has a slot of its own.
  void write_elements(std::span<api::CommandResult> results, const ReceiverCounts& counts, std::string& first) {
    bool has_slots = false;
    for (size_t i = 0; i < steps_.size(); ++i) {
      Step& step = steps_[i];
      const Transaction::Queued& queued = transaction_->queue()[i];
      if (step.kind == Step::Kind::kOfConnection) {
        session_->run_queued(*queued.command, transaction_->arguments_of(queued));
        has_slots = true;
        continue;
      }
      const std::span<api::CommandResult> own = results.first(step.commands);
      results = results.subspan(step.commands);
      Reply reply(step.reply, protocol_);
      if (step.kind == Step::Kind::kCommands) step.format.write(own, reply);
      if (step.kind == Step::Kind::kScript) reply.encoded(finish_script(*session_, own.back(), traits_.publishes));
      if (step.kind == Step::Kind::kMessage) write_count(reply, counts[step.message]);
      if (!has_slots) first += step.reply;
      if (has_slots) session_->reply([&](Reply& out) { out.encoded(step.reply); });
    }
  }

  const SessionPtr session_;
  Listings listings_;
  std::unique_ptr<Transaction> transaction_;
  const int protocol_;
  std::optional<api::KeyspaceRef> selected_;  // for the step that is being planned; nullopt: it does not exist
  std::string selected_name_;
  std::optional<api::KeyspaceRef> keyspace_;  // of the program; nullopt: there is none
  api::KeyspaceRef present_;                  // of its newest command
  std::optional<std::string_view> first_key_;
  const Transaction::Queued* last_write_ = nullptr;  // until this is planned, commands that list keys run as scripts
  uint32_t guards_ = 0;
  size_t connection_commands_ = 0;
  // So the later messages must wait for the commands of the connection. Not beside scripts, whose messages cannot.
  bool has_subscribed_ = false;
  std::vector<Step> steps_;  // one for each queued command
  std::string encoded_;      // a request for each step that has commands
  bool pauses_ = false;      // later requests of the connection wait for this one
  Pause pause_;
  ProgramTraits traits_;
  Status failure_;
  std::vector<std::pair<size_t, access::AuditLine>> audits_;  // of steps of the program
};

// One WATCH.
struct Watch {
  static constexpr size_t kReadsAtOnce = 256;

  PendingReply reply;
  std::vector<std::string> names;
  size_t keys_per_read = 0;
  size_t next = 0;
  size_t unanswered = 0;
  Status failure = {};

  static void read_next(const std::shared_ptr<Watch>& watch) {
    for (; watch->next < watch->names.size() && watch->unanswered < kReadsAtOnce; watch->next += watch->keys_per_read) {
      const std::span<const std::string> part = std::span(watch->names).subspan(watch->next, watch->keys_per_read);
      const std::vector<std::string_view> keys(part.begin(), part.end());
      ++watch->unanswered;
      watch->reply->kv().read({.what = api::GetRequest{.keys = keys, .values = false},
                               .keyspace = watch->reply->keyspace(),
                               .consistency = api::Consistency::kLinearizable},
                              [watch, part](const api::ReadReply& answer) {
                                watch->take(part, answer);
                                read_next(watch);
                              });
    }
    if (watch->unanswered == 0) watch->reply.finish(watch->failure);
  }

  void take(std::span<const std::string> part, const api::ReadReply& answer) {
    --unanswered;
    Transaction& transaction = reply->transaction();
    if (!answer.status.ok()) transaction.is_dirty = true, failure = answer.status, next = names.size();
    for (size_t i = 0; answer.status.ok() && i < part.size(); ++i) {
      const api::Item& item = answer.items[i];
      transaction.watch(
          reply->keyspace(), part[i],
          {item.found, item.found ? item.version : answer.position.version, std::string(reply->keyspace_name())});
    }
  }
};

Status check_room_of(Session& session, size_t commands, Arguments arguments) {
  const ByteBudget* const budget = session.context().waiting_bytes;
  if (budget != nullptr && budget->is_exceeded() && session.transaction().bytes() > ByteShare::kSmallBytes) {
    return {ErrorCode::kOverloaded, "the clients of this node have too many bytes under way; try again later"};
  }
  return session.transaction().check_room(commands, arguments);
}

}  // namespace

void queue_command(Session& session, Arguments arguments) {
  Transaction& transaction = session.transaction();
  const Command& command = session.command();
  Status status = transaction.is_aborted ? Status() : check_room_of(session, 1, arguments);
  const ProcessControl& process = session.context().controls.process;
  if (status.ok() && process.check_memory && (command.may_add_data() || is_planted("full_node_refuses_removals")))
    status = process.check_memory();
  if (command.in_multi == InMulti::kForbidden) {
    status = invalid_argument("Command not allowed inside a transaction");
  }
  if (command.in_multi == InMulti::kUnsupported) {
    status = invalid_argument(
        fmt::format("{} is not allowed inside a transaction", absl::AsciiStrToUpper(std::string(command.name))));
  }
  if (status.ok() && !transaction.is_aborted) {
    const Result<ScriptPtr> script = command.script == ScriptBy::kFunction
                                         ? resolve_function(session, arguments)
                                         : resolve_script(session, command, arguments);
    status = script.status();
    if (status.ok()) transaction.add(command, arguments, *script);
  }
  if (!status.ok()) transaction.is_aborted = true;
  session.reply([&](Reply& reply) { status.ok() ? reply.encoded("+QUEUED\r\n") : reply.error(status); });
}

static void cmd_multi(Session& session, Arguments) {
  if (std::exchange(session.transaction().is_queuing, true)) {
    return session.reply_error("ERR MULTI calls can not be nested");
  }
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_exec(Session& session, Arguments) {
  if (!session.is_queuing()) return session.reply_error("ERR EXEC without MULTI");
  std::unique_ptr<Transaction> transaction = session.end_transaction();
  if (transaction->is_aborted) {
    return session.reply_error("EXECABORT Transaction discarded because of previous errors.");
  }
  if (transaction->is_dirty) return session.reply([](Reply& reply) { reply.null_array(); });
  Execution::run(std::make_unique<Execution>(session, std::move(transaction)));
}

static void cmd_unwatch(Session& session, Arguments) {
  session.end_transaction();
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_discard(Session& session, Arguments arguments) {
  session.is_queuing() ? cmd_unwatch(session, arguments) : session.reply_error("ERR DISCARD without MULTI");
}

// A client may have sent its EXEC already. So a WATCH that fails makes the transaction dirty.
static void cmd_watch(Session& session, Arguments arguments) {
  if (session.is_queuing()) return session.reply_error("ERR WATCH inside MULTI is not allowed");
  const Arguments keys = arguments.subspan(1);
  if (const Status status = check_room_of(session, keys.size(), keys); !status.ok()) {
    session.transaction().is_dirty = true;
    return session.reply([&](Reply& reply) { reply.error(status); });
  }
  // An absent key needs the version of its own group, which a read of several groups does not tell.
  const bool is_spread = keys.size() > 1 && session.context().admin.groups_of(session.keyspace()).size() > 1;
  const auto watch = std::make_shared<Watch>(Watch{.reply = session.defer(Wait::kWatch),
                                                   .names = {keys.begin(), keys.end()},
                                                   .keys_per_read = is_spread ? 1 : keys.size()});
  Watch::read_next(watch);
}

void add_transaction_commands(Rows& rows) {
  constexpr Rules kAtOnce = kOfConnection.with(InMulti::kAtOnce);
  constexpr Rules kCommits = kOfConnection.with(Effect::kWrite).with(InMulti::kCommits).with(InPause::kWaitsAsWrite);
  rows.group = "transactions";
  add_command<cmd_discard>(rows, "discard", "", 1, kNoKeys, kAtOnce, "Ends a transaction, which is not carried out.");
  add_command<cmd_exec>(rows, "exec", "", 1, kNoKeys, kCommits, "Carries out the transaction.");
  add_command<cmd_multi>(rows, "multi", "", 1, kNoKeys, kAtOnce, "Begins a transaction.");
  add_command<cmd_unwatch>(rows, "unwatch", "", 1, kNoKeys, kOfConnection, "Forgets the watched keys.");
  add_command<cmd_watch>(rows, "watch", "key ...", -2, kAllKeys, kAtOnce.with(Effect::kRead),
                         "Lets the next EXEC fail if keys change.", {.watches = true});
}

}  // namespace flux::server::resp
