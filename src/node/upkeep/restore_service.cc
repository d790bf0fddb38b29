// Answers the calls of `fluxkv restore` (api/backup_calls.h).
#include <fmt/core.h>

#include <algorithm>

#include "api/backup_calls.h"
#include "api/system_keys.h"
#include "node/control/cluster_view.h"
#include "node/upkeep/parts.h"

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
         std::holds_alternative<ctrl::SetEviction>(body);
}

Status no_command_of_restore() { return invalid_argument("this is no command of a restore"); }

// The node may lag behind the controller.
Status not_yet_known(std::string_view what) {
  return {ErrorCode::kUnavailable, fmt::format("as far as this node knows, {}", what)};
}

class RestoreService final : public UpkeepService {
 public:
  explicit RestoreService(const UpkeepParts& parts) : parts_(parts) {}

  void on_call(std::string request, api::CallDone done) override {
    const Result<api::RestoreCall> call = read_fields<api::RestoreCall>(request, "the call of a restore");
    if (!call.ok()) return done(invalid_argument(call.status().message()));
    if (parts_.home().is_recovering()) return done(parts_.home().why_closed());
    const Status version = check_version_reached(kVersion2, parts_.controller.state().version);
    if (!version.ok() && !std::holds_alternative<api::GetState>(*call)) return done(version);
    std::visit([&](const auto& each) { answer(each, std::move(done)); }, *call);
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
    const bool is_progress = note != nullptr && note->restore.is_loading;
    parts_.controller.submit_and_see(
        *command, [this, is_progress, done = std::move(done)](const ctrl::Outcome& out) mutable {
          out.status.ok() && !is_progress ? tell_groups(std::move(done)) : answer_with(done, out.status);
        });
  }

  // Their reconcilers do the same, but nobody would know when.
  void tell_groups(api::CallDone done) {
    const ctrl::State& state = parts_.controller.state();
    const std::string epoch = kv::encode(kv::SetEpoch{state.upkeep.recoveries, state.upkeep.restore_steps});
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
      WaitingWrite write{.waiter = {.done = [one_done](const api::WriteReply& reply) { one_done(first_error(reply)); },
                                    .deadline = parts_.home().loop().now() + parts_.shared.options.request_timeout,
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

  void answer(const api::LoadScripts& call, api::CallDone done) {
    if (!parts_.controller.state().upkeep.restore) return done(not_yet_known("no whole restore is under way"));
    std::vector<api::Command> commands;
    for (const auto& [sha, text] : call.scripts) {
      commands.push_back(api::Compare{.key = sha, .condition = api::Condition::kIfAbsent, .skips = 2});
      commands.push_back(api::Put{.key = sha, .value = text});
      commands.push_back(api::Increment{.key = api::kScriptBytesKey,
                                        .delta = static_cast<int64_t>(text.size() + api::kScriptOverheadBytes)});
    }
    parts_.home()
        .find(kControlGroup)
        ->write({.commands = commands},
                [done = std::move(done)](const auto& reply) mutable { answer_with(done, first_error(reply)); });
  }

  void answer(const api::CountKeys& call, api::CallDone done) {
    parts_.router.read(
        {.what = api::CountRequest{}, .keyspace = call.keyspace, .consistency = api::Consistency::kLinearizable},
        [done = std::move(done)](const api::ReadReply& reply) mutable {
          reply.status.ok() ? done(write_fields(reply.count)) : done(reply.status);
        });
  }

  const UpkeepParts parts_;
  api::DecodedRequest decoded_;  // reused, to save allocations
};

}  // namespace

std::unique_ptr<UpkeepService> make_restore_service(const UpkeepParts& parts) {
  return std::make_unique<RestoreService>(parts);
}

}  // namespace flux::node
