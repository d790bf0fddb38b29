// Answers the calls of `fluxkv restore` and `fluxctl import` (api/backup_calls.h).
#include <fmt/core.h>

#include <algorithm>

#include "api/backup_calls.h"
#include "api/command_scope.h"
#include "api/errors.h"
#include "api/functions.h"
#include "api/key_text.h"
#include "api/system_keys.h"
#include "node/control/cluster_view.h"
#include "node/upkeep/key_digests.h"
#include "node/upkeep/parts.h"
#include "node/upkeep/piece_order.h"
#include "types/answer.h"
#include "types/etcd/sending.h"

namespace flux::node {
namespace {

void answer_with(api::CallDone& done, const Status& status) { status.ok() ? done(std::string()) : done(status); }

Status first_error(const api::WriteReply& reply) {
  if (!reply.status.ok()) return reply.status;
  const auto failed = std::ranges::find_if(reply.results, [](const auto& each) { return each.code != ErrorCode::kOk; });
  return failed == reply.results.end() ? Status() : Status(failed->code, failed->value);
}

// The right to restore is not the right to change the cluster in other ways.
bool is_of_restore(const ctrl::CommandBody& body) {
  return std::holds_alternative<ctrl::NoteRestore>(body) || std::holds_alternative<ctrl::EndRestore>(body) ||
         std::holds_alternative<ctrl::SetFeed>(body) || std::holds_alternative<ctrl::CreateIndex>(body) ||
         std::holds_alternative<ctrl::SetEviction>(body) || std::holds_alternative<ctrl::NoteImport>(body) ||
         std::holds_alternative<ctrl::EndImport>(body) || std::holds_alternative<ctrl::SetQuota>(body);
}

Status no_command_of_restore() { return invalid_argument("this is no command of a restore"); }

// Other commands than Load may only be sent in a session, which the groups then check.
bool is_for_import(const api::Command& command, api::SessionRef session) {
  if (std::holds_alternative<api::Load>(command) || std::holds_alternative<api::OpenSession>(command)) return true;
  if (session.client == 0 || std::holds_alternative<api::Script>(command)) return false;
  return std::holds_alternative<api::DeleteRange>(command) || std::holds_alternative<api::UseKeyspace>(command) ||
         (api::is_for_clients(command) && api::scope_of(command).kind == api::CommandScope::Kind::kKeys);
}

// The source has run each command, so an error of one means that the copy differs. It is kDataLoss, because the other
// commands have run. Any other error is that of the whole request.
Result<std::string> outcome_of_import(std::string_view request, const api::WriteReply& reply) {
  api::DecodedRequest decoded;
  FLUX_RETURN_IF_ERROR(api::decode_one_request(request, decoded));
  const std::vector<api::Command>& commands = decoded.commands;
  if (!api::is_reply_not_kept(reply.status)) FLUX_RETURN_IF_ERROR(reply.status);
  api::LoadCounts counts;
  for (size_t i = 0; i < std::min(commands.size(), reply.results.size()); ++i) {
    const api::CommandResult& result = reply.results[i];
    std::optional<std::string_view> error;
    if (result.code != ErrorCode::kOk) {
      error = result.value;
    } else if (std::holds_alternative<api::Load>(commands[i])) {
      ++counts[static_cast<api::Load::Outcome>(result.integer)];
    } else if (Decoder answer(result.value); std::holds_alternative<api::Operation>(commands[i]) && result.had_value) {
      const types::AnswerToken first = types::read_token(answer);
      if (first.kind == types::AnswerKind::kError) error = first.text;
    }
    if (!error) continue;
    if (result.code == ErrorCode::kOverloaded) {
      if (decoded.session.client == 0) return Status(result.code, result.value);
      return write_fields(api::LoadCounts{{api::Load::Outcome::kBroken, commands.size() - i}});
    }
    const api::CommandScope scope = api::scope_of(commands[i]);
    const std::string_view key = scope.keys().empty() ? "" : scope.keys().front().key;
    return Status(ErrorCode::kDataLoss, fmt::format("key {}: {}", api::key_text(key.substr(0, 128)), *error));
  }
  return write_fields(counts);
}

// The node may lag behind the controller.
Status not_yet_known(std::string_view what) {
  return {ErrorCode::kUnavailable, fmt::format("as far as this node knows, {}", what)};
}

class RestoreService final : public UpkeepService {
 public:
  explicit RestoreService(const UpkeepParts& parts) : parts_(parts), piece_order_(parts.home().loop()) {}

  void on_call(std::string request, api::CallDone done) override {
    auto bytes = std::make_unique<const std::string>(std::move(request));
    const Result<api::RestoreCall> call = read_fields<api::RestoreCall>(*bytes, "the call of a restore");
    if (!call.ok()) return done(invalid_argument(call.status().message()));
    if (parts_.home().is_recovering()) return done(parts_.home().why_closed());
    const Status version = check_version_reached(kVersion2, parts_.controller.state().version);
    if (!version.ok() && !std::holds_alternative<api::GetState>(*call)) return done(version);
    // The call points into its bytes, so they stay until it is answered.
    api::CallDone keeping = [bytes = std::move(bytes), done = std::move(done)](Result<std::string> result) mutable {
      done(std::move(result));
    };
    std::visit([&](const auto& each) { answer(each, std::move(keeping)); }, *call);
  }

 private:
  void answer(const api::GetState&, api::CallDone done) {
    parts_.controller.catch_up([this, done = std::move(done)](const Status& caught_up) mutable {
      caught_up.ok() ? done(ctrl::encode_state(parts_.controller.state())) : done(caught_up);
    });
  }

  void answer(const api::SubmitCommand& call, api::CallDone done) {
    Result<ctrl::Command> command = ctrl::decode_command(call.command);
    if (!command.ok() || !is_of_restore(command->body)) return done(no_command_of_restore());
    if (auto* const end = std::get_if<ctrl::EndRestore>(&command->body)) end->time = parts_.home().wall_now();
    const auto* const note = std::get_if<ctrl::NoteRestore>(&command->body);
    const auto* const import = std::get_if<ctrl::NoteImport>(&command->body);
    const bool is_progress = (note != nullptr && note->restore.is_loading) ||
                             (import != nullptr && import->import.is_loading && !import->fences);
    parts_.controller.submit_and_see(
        *command, [this, is_progress, done = std::move(done)](const ctrl::Outcome& out) mutable {
          out.status.ok() && !is_progress ? tell_groups(std::move(done)) : answer_with(done, out.status);
        });
  }

  // Their reconcilers do the same, but nobody would know when.
  void tell_groups(api::CallDone done) {
    const ctrl::State& state = parts_.controller.state();
    const std::string epoch = kv::encode(kv::SetEpoch::of(state.upkeep));
    struct Waiting {
      size_t groups;
      api::CallDone done;
      Status status;
    };
    const auto waiting = std::make_shared<Waiting>(Waiting{.groups = 1, .done = std::move(done)});
    const auto one_done = [waiting](const Status& status) {
      if (!status.ok()) waiting->status = Status(ErrorCode::kUnavailable, status.message());
      if (--waiting->groups == 0) answer_with(waiting->done, waiting->status);
    };
    for (const auto& [id, group] : state.config().groups) {
      if (!group.alive()) continue;
      const api::Command command = api::ShardChange{.bytes = epoch};
      WaitingWrite write{
          .waiter = {.done = [one_done](const api::WriteReply& reply) { one_done(first_error(reply)); },
                     .deadline = parts_.home().loop().now() + parts_.shared.options.request_timeout.get(),
                     .bound = id}};
      ++waiting->groups;
      const Status encoded = api::append_request(write.request, {.commands = {&command, 1}});
      encoded.ok() ? parts_.router.send(id, std::move(write)) : one_done(encoded);
    }
    one_done({});
  }

  void answer(const api::MakeKeyspace& call, api::CallDone done) {
    const api::CreateKeyspace create{.name = call.name,
                                     .kind = call.kind == api::KeyspaceKind::kHash ? "hash" : "range",
                                     .replication = call.replication,
                                     .shards = call.shards,
                                     .split_at = call.split_at};
    const Result<ctrl::Command> command = to_command({.request = create}, *parts_.controller.cluster_state());
    if (!command.ok()) return done(command.status());
    parts_.controller.submit_and_see(
        *command, [done = std::move(done)](const ctrl::Outcome& out) mutable { answer_with(done, out.status); });
  }

  void answer(const api::LoadKeys& call, api::CallDone done) {
    if (Status status = api::decode_one_request(call.request, decoded_); !status.ok()) {
      return done(invalid_argument(status.message()));
    }
    const auto* const piece = decoded_.commands.size() == 1 ? std::get_if<api::Load>(&decoded_.commands[0]) : nullptr;
    if (piece == nullptr || (piece->piece == 0 && piece->is_last)) return write(call, std::move(done));
    piece_order_.add(piece->attempt, piece->piece, [this, call, done = std::move(done)]() mutable {
      const Status decoded = api::decode_one_request(call.request, decoded_);
      decoded.ok() ? write(call, std::move(done)) : done(decoded);
    });
  }

  // REQUIRES: decoded_ has the request.
  void write(const api::LoadKeys& call, api::CallDone done) {
    if (call.import != 0) return write_for_import(call, std::move(done));
    const std::optional<api::OpenRestore>& open = parts_.controller.state().upkeep.restore;
    const bool is_cancelled = open && open->cut == 0;
    for (const api::Command& command : decoded_.commands) {
      const bool is_load = std::holds_alternative<api::Load>(command);
      if (is_load && is_cancelled) return done(Status(ErrorCode::kPrecondition, "the restore is being cancelled"));
      if (is_load) continue;
      if (!std::holds_alternative<api::DeleteRange>(command)) return done(no_command_of_restore());
      if (!is_cancelled) return done(not_yet_known("no restore is being cancelled"));
    }
    if (!parts_.controller.cluster_state()->routes->has(decoded_.keyspace)) {
      return done(not_yet_known("there is no such keyspace"));
    }
    const api::WriteRequest request{.commands = decoded_.commands, .keyspace = decoded_.keyspace};
    const bool loads = !request.commands.empty() && std::holds_alternative<api::Load>(request.commands[0]);
    parts_.router.write_complete(request, [loads, done = std::move(done)](const api::WriteReply& reply) mutable {
      if (Status status = first_error(reply); !status.ok()) return done(std::move(status));
      api::LoadCounts counts;
      for (const api::CommandResult& result : reply.results) {
        if (loads) ++counts[static_cast<api::Load::Outcome>(result.integer)];
      }
      done(write_fields(counts));
    });
  }

  // REQUIRES: decoded_ has the request.
  void write_for_import(const api::LoadKeys& call, api::CallDone done) {
    if (!is_importing(decoded_.keyspace, call.import)) {
      // The refusal ends the import, so it needs the newest state.
      return parts_.controller.catch_up([this, keyspace = decoded_.keyspace, id = call.import,
                                         done = std::move(done)](const Status& caught_up) mutable {
        if (!caught_up.ok() || is_importing(keyspace, id)) return done(not_yet_known("there is no such import"));
        done(Status(ErrorCode::kPrecondition, "the import was ended or cancelled by another program"));
      });
    }
    for (api::Command& command : decoded_.commands) {
      if (auto* const open = std::get_if<api::OpenSession>(&command)) open->opened = parts_.home().wall_now();
      if (auto* const load = std::get_if<api::Load>(&command)) {
        load->mode = api::Load::Mode::kImport;
        load->version = Version(call.import_steps);
      }
      if (!is_for_import(command, decoded_.session)) return done(no_command_of_restore());
    }
    parts_.router.write_complete(
        decoded_.view(), [request = call.request, done = std::move(done)](const api::WriteReply& reply) mutable {
          done(outcome_of_import(request, reply));
        });
  }

  bool is_importing(api::KeyspaceRef keyspace, uint32_t id) const {
    const auto& imports = parts_.home().cluster_state()->upkeep->imports;
    const auto found = imports.find(keyspace.id);
    return found != imports.end() && found->second.id == id;
  }

  void answer(const api::LoadScripts& call, api::CallDone done) {
    if (!parts_.controller.state().upkeep.restore) return done(not_yet_known("no whole restore is under way"));
    std::vector<api::Command> commands;
    for (const auto& [sha, text] : call.scripts) {
      commands.push_back(api::Compare{.key = sha, .condition = api::Condition::kIfAbsent, .skips = 2});
      commands.push_back(api::Put{.key = sha, .value = text});
      commands.push_back(api::Increment{.key = api::kScriptBytesKey,
                                        .delta = static_cast<int64_t>(text.size() + api::kScriptOverheadBytes)});
    }
    write_catalog({.commands = commands}, std::move(done));
  }

  void answer(const api::LoadLibraries& call, api::CallDone done) {
    if (!parts_.controller.state().upkeep.restore) return done(not_yet_known("no whole restore is under way"));
    if (call.stored.size() > api::kLibrariesBytesMax || !read_fields<api::Libraries>(call.stored, "libraries").ok()) {
      return done(invalid_argument("the libraries of functions are malformed"));
    }
    const api::Command put = api::Put{.key = api::kLibrariesKey, .value = call.stored};
    write_catalog({.commands = {&put, 1}, .keyspace = api::kLibrariesKeyspace}, std::move(done));
  }

  void write_catalog(const api::WriteRequest& request, api::CallDone done) {
    parts_.home().find(kControlGroup)->write(request, [done = std::move(done)](const auto& reply) mutable {
      answer_with(done, first_error(reply));
    });
  }

  void answer(const api::CountKeys& call, api::CallDone done) {
    parts_.router.read(
        {.what = api::CountRequest{}, .keyspace = call.keyspace, .consistency = api::Consistency::kLinearizable},
        [done = std::move(done)](const api::ReadReply& reply) mutable {
          reply.status.ok() ? done(write_fields(reply.count)) : done(reply.status);
        });
  }

  void answer(const api::LoadEachKey& call, api::CallDone done) {
    const auto is_load = [](const api::Command& each) { return std::holds_alternative<api::Load>(each); };
    if (!api::decode_one_request(call.request, decoded_).ok() || !std::ranges::all_of(decoded_.commands, is_load)) {
      return done(no_command_of_restore());
    }
    if (parts_.controller.state().upkeep.restore) {
      return done(Status(ErrorCode::kPrecondition, "a whole restore is under way"));
    }
    if (!parts_.controller.cluster_state()->routes->has(decoded_.keyspace)) {
      return done(not_yet_known("there is no such keyspace"));
    }
    const api::WriteRequest request{.commands = decoded_.commands, .keyspace = decoded_.keyspace};
    parts_.router.write_complete(request, [done = std::move(done)](const api::WriteReply& reply) mutable {
      if (Status status = first_error(reply); !status.ok()) return done(std::move(status));
      api::LoadOutcomes outcomes;
      for (const auto& result : reply.results) outcomes.push_back(static_cast<api::Load::Outcome>(result.integer));
      done(write_fields(outcomes));
    });
  }

  void answer(const api::DigestKeys& call, api::CallDone done) {
    if (call.keys.size() > api::DigestKeys::kKeysMax) return done(no_command_of_restore());
    if (call.keys.empty()) return done(write_fields(api::KeyDigests()));
    digest_keys(parts_.router, call, std::move(done));
  }

  void answer(const api::AskIndex& call, api::CallDone done) {
    parts_.router.read({.what = api::IndexRequest{call.group, call.question},
                        .keyspace = call.keyspace,
                        .consistency = api::Consistency::kLinearizable},
                       [done = std::move(done)](const api::ReadReply& reply) mutable {
                         if (!reply.status.ok()) return done(reply.status);
                         done(std::string(reply.items.empty() ? "" : reply.items[0].value));
                       });
  }

  void answer(const api::AskStore& call, api::CallDone done) {
    const ctrl::Keyspace* const keyspace = parts_.controller.cluster_state()->config->keyspace(call.keyspace);
    if (keyspace == nullptr) return done(Status(ErrorCode::kUnavailable, "this node does not know the keyspace"));
    if (!api::is_reserved(keyspace->name) || !types::etcd::is_of_store(call.number))
      return done(no_command_of_restore());
    types::etcd::send(parts_.router, {call.number, std::string(call.arguments)}, {.keyspace = keyspace->ref()},
                      [done = std::move(done)](const Result<std::string_view>& answer, const api::Position&) mutable {
                        answer.ok() ? done(std::string(*answer)) : done(answer.status());
                      });
  }

  const UpkeepParts parts_;
  PieceOrder piece_order_;
  api::DecodedRequest decoded_;  // reused, to save allocations
};

}  // namespace

std::unique_ptr<UpkeepService> make_restore_service(const UpkeepParts& parts) {
  return std::make_unique<RestoreService>(parts);
}

}  // namespace flux::node
