#include "server/resp/scripts/script_engine.h"

#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "api/limits.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/glob.h"
#include "base/probe.h"
#include "base/text.h"
#include "lua/interpreter.h"
#include "server/audited_requests.h"
#include "server/resp/pubsub/pubsub_counts.h"
#include "server/resp/scripts/running_script.h"
#include "server/resp/scripts/script_cache.h"

namespace flux::server::resp {
namespace {

// The messages that one script publishes.
constexpr size_t kScriptMessagesBytesMax = 8_MiB;

constexpr std::string_view kNotFromScript = "ERR This Redis command is not allowed from script";

std::string_view denial_in_script(acl::Verdict verdict) {
  if (verdict == acl::Verdict::kDeniedCommand) return "can't run this command or subcommand";
  if (verdict == acl::Verdict::kDeniedDatabase) return "can't access the database of the command";
  if (verdict == acl::Verdict::kDeniedChannel) return "can't publish to the channel mentioned in the command";
  return "can't access at least one of the keys mentioned in the command arguments";
}

struct AskedScript : ScriptCall {
  std::string_view sha;
  std::string_view text;
  std::vector<Audience> audiences;
};

Result<AskedScript> read_script(const api::Script& encoded) {
  Decoder decoder(encoded.head != nullptr ? std::string_view(**encoded.head) : encoded.bytes);
  FieldReader reader(decoder);
  AskedScript script;
  reader(script.sha, script.text);
  if (encoded.head != nullptr && decoder.done()) decoder = Decoder(encoded.bytes);
  reader(static_cast<ScriptCall&>(script));
  if (decoder.remaining() != 0) reader(script.audiences);
  FLUX_RETURN_IF_ERROR(decoder.finish("a script"));
  if (script.is_function && script.function.name.empty()) return invalid_argument("the function has no name");
  if (std::ranges::any_of(script.audiences, [](const Audience& each) {
        return each.kind == static_cast<uint8_t>(SubscriptionKind::kPattern) && each.name.size() > kPatternBytesMax;
      })) {
    return invalid_argument("a pattern is too long");
  }
  return script;
}

// The calls of one running script.
class ScriptCalls final : public lua::Host, private RunningScript {
 public:
  ScriptCalls(const AskedScript& request, const lua::Shebang& shebang, const acl::User& user, api::ScriptStore& store,
              const FindPubSub& pubsub)
      : pubsub_(pubsub),
        request_(request),
        user_(user),
        store_(store),
        is_read_only_(request.is_read_only || shebang.no_writes),
        may_use_memory_(shebang.allow_oom || !store.is_out_of_memory()) {}

  std::vector<Message> take_messages() { return std::move(messages_); }
  const UndeclaredReads& undeclared_reads() const { return reads_; }

  // The leader knows neither the client nor whether this run will be committed.
  void audit(access::AuditLog* log) const {
    const auto by = [this] { return access::Client{user_.name(), fmt::format("script {}", request_.sha), {}, "lua"}; };
    for (const std::string_view name : denied_)
      access::AuditLine(log, store_.wall_now(), by(), access::action_of(name), {}, access::Repeats::kCountedRefusals)
          .end_as("denied");
    for (const auto& [call, details] : audited_) {
      const auto repeats = call.first == "flushdb" ? access::Repeats::kRecorded : access::Repeats::kCounted;
      access::AuditLine(log, store_.wall_now(), by(), access::action_of(call.first), details, repeats)
          .end_as("unknown: it holds if the script is committed");
    }
  }

  void note_for_audit(const Command& called, lua::Words words) {
    const std::string details = audit_details(called, words, keyspace_name_);
    std::string& noted = audited_.try_emplace({called.name, keyspace_name_}, details).first->second;
    if (noted != details) noted = "(various) in keyspace " + keyspace_name_;
  }

  void call(lua::Words words, int protocol, std::string& out) override {
    Reply reply(out, protocol);
    reply_ = &reply;
    const Command* const called = command_table().find(words);
    // MIGRATE is the only command that FluxKV lacks and that a script can call in Redis.
    if (called == nullptr && equals_ignoring_case(words.front(), "migrate"))
      return refuse("FluxKV does not have the command 'migrate'");
    // Redis has this subcommand, and FluxKV does not.
    if (called != nullptr && called->lacks_subcommand(words) && acl::find_command(words[0], words[1]) != called->rule) {
      return called->in_script == InScript::kForbidden ? reply.error(kNotFromScript) : refuse_unsupported(*called);
    }
    if (called == nullptr || called->lacks_subcommand(words)) {
      return reply.error("ERR Unknown Redis command called from script");
    }
    if (!called->takes(words)) {
      return reply.error("ERR Wrong number of args calling Redis command from script");
    }
    if (const acl::Verdict verdict = judge(*called, words); verdict != acl::Verdict::kAllowed) {
      denied_.insert(called->name);
      return reply.error(fmt::format("ERR The user executing the script {}", denial_in_script(verdict)));
    }
    if (is_read_only_ && (called->publishes() || (!called->needs_connection() && called->effect == Effect::kWrite))) {
      return reply.error("ERR Write commands are not allowed from read-only scripts.");
    }
    if (called->in_script == InScript::kUnsupported) return refuse_unsupported(*called);
    if (called->is_audited() && called->in_script == InScript::kRuns) [[unlikely]]
      note_for_audit(*called, words);
    if (request_.reports_reads && is_read(called->effect) && !called->names_channels())
      note_reads(use_of(*called, words));
    called->in_script == InScript::kRuns ? plan(*called, words) : reply.error(kNotFromScript);
  }

  Result<bool> may_call(lua::Words words) override {
    const Command* const called = command_table().find(words);
    if (called == nullptr || !called->takes(words)) {
      return invalid_argument("Invalid command passed to redis.acl_check_cmd()");
    }
    return judge(*called, words) == acl::Verdict::kAllowed;
  }

  bool must_stop() override { return store_.must_stop(); }
  bool may_log() const override { return !store_.is_rehearsal(); }
  std::optional<uint64_t> random_seed() const override { return store_.random_seed(); }
  double seconds() const override { return static_cast<double>(store_.wall_now().value()) / 1'000; }

 private:
  void note_reads(const acl::Use& use) {
    for (size_t i = 0; i < use.keys.size() && !reads_.has_more; i += use.key_step) {
      const bool is_declared =
          keyspace_name_ == request_.keyspace && std::ranges::count(request_.keys, use.keys[i]) != 0;
      if (is_declared || use.keys[i].size() > api::kKeyBytesMax) continue;
      reads_.keys[keyspace_name_].emplace_back(use.keys[i]);
      reads_.has_more = ++read_count_ == UndeclaredReads::kKeysMax;
    }
  }

  void refuse_unsupported(const Command& called) {
    refuse(fmt::format("This Redis command is not allowed from script: '{}'", called.top().name));
  }

  api::ScriptStore& store() override { return store_; }
  const acl::User& user() const override { return user_; }
  Reply& reply() override { return *reply_; }
  uint64_t draw() override { return wall_now().value() + ++draws_; }
  void answer(absl::FunctionRef<void(commands::Reply&)> format) override { format(*reply_); }
  void refuse(std::string_view why) override {
    store_.abort(why);
    Call::refuse(why);
  }
  api::KeyspaceRef keyspace() const override { return store_.keyspace(); }
  std::string_view keyspace_name() const override { return keyspace_name_; }
  WallMillis wall_now() const override { return store_.wall_now(); }
  bool may_select(std::string_view database) override { return commands::may_select(user_, database); }
  Result<api::KeyspaceRef> find_keyspace(std::string_view name) override {
    const std::optional<api::KeyspaceRef> found = store_.find_keyspace(name);
    if (!found) return Status(ErrorCode::kNotFound, "no such keyspace");
    return *found;
  }

  void add_step(std::span<const api::Command> commands, const commands::StepFormat& format) override {
    if (!may_use_memory_ && !api::erases_only(commands)) {
      return reply_error("OOM command not allowed when used memory > 'maxmemory'.");
    }
    // As in Redis, a script that has begun to write is not stopped halfway.
    if (command().effect == Effect::kWrite) may_use_memory_ = true;
    api::WriteReply done = store_.run(commands);
    if (done.status.ok() && command().check_values != nullptr) {
      api::OwnedReadReply read;
      read.assign(std::span(done.results));
      if (const Status fits = command().check_values(read.view()); !fits.ok()) return refuse(fits.message());
    }
    done.status.ok() ? format.write(done.results, *reply_) : reply_->error(done.status);
  }

  acl::Verdict judge(const Command& called, Arguments words) const {
    return user_.may_everything() ? acl::Verdict::kAllowed : user_.check(use_in(keyspace_name_, called, words)).verdict;
  }

  void publish_later(Arguments words, bool is_sharded) override {
    if (!request_.may_publish) return refuse("a gateway does not pass 'publish' on; send it to a node");
    message_bytes_ += sizeof(Message) + words[1].size() + words[2].size();
    if (words[1].size() > kChannelBytesMax || message_bytes_ > kScriptMessagesBytesMax) {
      return refuse(fmt::format("a script may publish {} bytes, to channels of at most {} bytes",
                                kScriptMessagesBytesMax, kChannelBytesMax));
    }
    messages_.push_back({.is_sharded = is_sharded, .channel = std::string(words[1]), .payload = std::string(words[2])});
    uint64_t receivers = 0;
    if (request_.counts_all && pubsub_)
      receivers =
          pubsub_().count_receivers(words[1], is_sharded) + pubsub_().distant().count_receivers(words[1], is_sharded);
    for (const Audience& each : request_.audiences) receivers += each.gets(words[1], is_sharded) ? each.size : 0;
    reply_->integer(static_cast<int64_t>(receivers));
  }

  void show_counts(Arguments words) override {
    if (!pubsub_) return refuse_unsupported(command());
    write_pubsub_counts(*reply_, pubsub_(), subcommand_of(command()), words, request_.counts_all);
  }

  void select(std::string_view database) override {
    const std::string_view name = commands::keyspace_name(database);
    if (name == keyspace_name_) return reply_->ok();
    const std::optional<api::KeyspaceRef> other = other_keyspace(database);
    if (!other) return;
    const api::Command change = api::UseKeyspace{.name = name, .keyspace = *other};
    const Status status = store_.run({&change, 1}).status;
    keyspace_name_ = name;
    status.ok() ? reply_->ok() : reply_->error(status);
  }

  const FindPubSub& pubsub_;
  const AskedScript& request_;
  const acl::User& user_;
  api::ScriptStore& store_;
  const bool is_read_only_;
  bool may_use_memory_;
  std::string keyspace_name_{request_.keyspace};  // the selected one
  Reply* reply_ = nullptr;                        // of the current call
  std::vector<Message> messages_;
  size_t message_bytes_ = 0;
  uint64_t draws_ = 0;
  UndeclaredReads reads_;
  size_t read_count_ = 0;
  std::map<std::pair<std::string_view, std::string>, std::string> audited_;  // details, by command and keyspace
  std::set<std::string_view> denied_;
};

Result<lua::Shebang> flags_of(const AskedScript& script) {
  if (!script.is_function) return lua::read_shebang(script.text);
  return lua::Shebang{
      .is_present = true, .no_writes = script.function.no_writes, .allow_oom = script.function.allow_oom};
}

// The error with which the flags of a script forbid this call of it; empty if they allow it.
std::string refusal_by_flags(const Result<lua::Shebang>& shebang, bool is_read_only, bool is_out_of_memory) {
  if (!shebang.ok()) return "ERR " + shebang.status().message();
  if (!shebang->is_present || shebang->no_writes) return {};
  if (is_read_only) return "ERR Can not execute a script with write flag using *_ro command.";
  if (shebang->allow_oom || !is_out_of_memory) return {};
  return "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'";
}

lua::End call_directly(lua::Host& calls, lua::Words words, int protocol, std::string& reply) {
  calls.call(words, protocol, reply);
  if (calls.must_stop()) return lua::End::kStopped;
  return reply.size() > lua::kReplyBytesMax ? lua::End::kTooLarge : lua::End::kReplied;
}

class LuaEngine final : public api::ScriptEngine {
 public:
  LuaEngine(access::Access* access, FindPubSub pubsub, std::shared_ptr<lua::CompiledTexts> shared)
      : access_(access), pubsub_(std::move(pubsub)), interpreter_(std::move(shared)) {}

  Status run(const api::Script& script, api::ScriptStore& store, api::CommandResult& result) override {
    const Result<AskedScript> request = read_script(script);
    if (!request.ok() || request->text.size() > kScriptBytesMax) return invalid_argument("the script is malformed");
    const access::UserTable* const users = newest_users();
    // A node that has just joined lets in nobody. The script would take that for the answers of its commands. A node
    // whose disk had no room for the users starts without them.
    if (users != nullptr && users->revision() == 0 &&
        (!users->find(api::kDefaultUser)->rules().on || users->find(script.user) == nullptr)) {
      FLUX_PROBE("a script meets a leader that knows no users");
      return {ErrorCode::kUnavailable, "the leader has just started, and does not know the users yet"};
    }
    const access::AccountPtr account = users != nullptr ? users->find(script.user) : access::open_account();
    if (account == nullptr) return {ErrorCode::kPermissionDenied, "the leader does not know the user of the script"};
    const Result<lua::Shebang> shebang = flags_of(*request);
    const int protocol = request->is_resp3 ? 3 : 2;
    std::string reply;
    if (const std::string error = refusal_by_flags(shebang, request->is_read_only, store.is_out_of_memory());
        !error.empty()) {
      Reply(reply, protocol).error(error);
      result.value = write_fields(ScriptReply{.resp = reply});
      return {};
    }
    ScriptCalls calls(*request, *shebang, account->user, store, pubsub_);
    const bool only_calls = request->text == kCallingScript && !request->arguments.empty();
    const lua::End end = only_calls ? call_directly(calls, request->arguments, protocol, reply)
                                    : interpreter_.run({request->sha, request->text, request->keys, request->arguments,
                                                        protocol, request->function.name},
                                                       calls, reply);
    if (end == lua::End::kStopped) return {ErrorCode::kCancelled, "the script had to stop"};
    if (end == lua::End::kTooLarge) {
      return {ErrorCode::kTooLarge,
              fmt::format("a script may use {} bytes of memory and reply with {} bytes, beside what it is given; "
                          "nothing was written",
                          lua::kMemoryBytesMax, lua::kReplyBytesMax)};
    }
    if (access_ != nullptr && !store.is_rehearsal()) calls.audit(access_->audit_log());
    result.value = write_fields(ScriptReply{.resp = reply, .messages = calls.take_messages()});
    if (request->reports_reads) append_fields(result.value, calls.undeclared_reads());
    return {};
  }

  bool may_use_other_keys(const api::Script& script) override {
    Decoder decoder(script.head != nullptr ? std::string_view(**script.head) : script.bytes);
    const std::string_view sha = decoder.bytes(), text = decoder.bytes();
    if (sha.size() != kShaDigits || text.size() > kScriptBytesMax) return false;  // it does not run
    if (const auto known = uses_other_keys_.find(absl::string_view(sha.data(), sha.size()));
        known != uses_other_keys_.end())
      return known->second;
    if (uses_other_keys_.size() == kVerdictsMax) uses_other_keys_.clear();
    return uses_other_keys_[std::string(sha)] = !shows_only_declared_keys(text);
  }

 private:
  static constexpr size_t kVerdictsMax = 4'096;

  // Access::table() takes a lock that all workers share.
  const access::UserTable* newest_users() {
    if (access_ == nullptr) return nullptr;
    const uint64_t version = access_->version();
    if (std::exchange(users_version_, version) != version || users_ == nullptr) users_ = access_->table();
    return users_.get();
  }

  access::Access* const access_;
  std::shared_ptr<const access::UserTable> users_;
  uint64_t users_version_ = 0;
  const FindPubSub pubsub_;
  lua::Interpreter interpreter_;
  absl::flat_hash_map<std::string, bool> uses_other_keys_;  // by the SHA-1 of the script
};

}  // namespace

std::unique_ptr<api::ScriptEngine> make_script_engine(access::Access* access, FindPubSub pubsub,
                                                      std::shared_ptr<lua::CompiledTexts> shared) {
  return std::make_unique<LuaEngine>(access, std::move(pubsub), std::move(shared));
}

}  // namespace flux::server::resp
