#include "kv/rehearsal.h"

#include <algorithm>
#include <memory>
#include <ranges>
#include <utility>
#include <variant>

#include "api/command_scope.h"
#include "api/read_codec.h"
#include "api/request_memory.h"
#include "kv/collection_format.h"
#include "types/table.h"

namespace flux::kv {
namespace {

// Of a span, and of the changes of a script.
constexpr size_t kRehearsedBytesMax = 256_KiB;
constexpr size_t kRehearsedValueBytesMax = 64_KiB;
// The loop cuts the slices.
constexpr size_t kSlicedBytesMax = 1_MiB;

class Limited final : types::WorkMeter::Supervisor {
 public:
  Limited(GroupState& state, RehearsalLimit& limit) : limit_(limit), supervision_(state.draft.meter(), *this) {
    limit_(0);
  }

 private:
  bool may_go_on(uint64_t more) override { return limit_(steps_ += more); }

  RehearsalLimit& limit_;
  uint64_t steps_ = 0;
  const types::WorkMeter::Supervision supervision_;
};

bool reads_parts(api::Aspect aspect) {
  using enum api::Aspect;
  return (aspect >= kBitCount && aspect <= kOperation && aspect != kHashCount) || aspect == kContents ||
         aspect == kPiece || aspect == kStringRange;
}

template <typename... Kinds>
bool is_any_of(const api::Command& command) {
  return (std::holds_alternative<Kinds>(command) || ...);
}

using TakeCommand = absl::FunctionRef<void(const api::Command&)>;

std::vector<std::string> slices_of_list(std::string_view list) {
  if (list.size() > kSlicedBytesMax) return {};
  const Result<api::Strings> all = api::read_strings(list);
  if (!all.ok()) return {};
  std::vector<std::string> slices;
  for (const auto some : *all | std::views::chunk(types::slice_size(all->size())))
    slices.push_back(api::write_strings(some));
  return slices;
}

std::vector<std::string> slices_of_arguments(const api::Operation& operation) {
  const types::Row* const row = types::find_row(operation.number);
  if (row == nullptr || row->slices == nullptr || operation.arguments.size() > kSlicedBytesMax) return {};
  return row->slices(operation.arguments);
}

void for_each_slice(const api::Look& look, TakeCommand take) {
  if (look.query.aspect == api::Aspect::kHashGet) {
    for (const std::string& names : slices_of_list(look.query.arguments))
      take(api::Look{look.key, {api::Aspect::kHashGet, names}});
  }
  if (look.query.aspect != api::Aspect::kOperation) return;
  const Result<api::Operation> whole = types::operation_of(look.query.arguments, {});
  if (!whole.ok()) return;
  for (const std::string& arguments : slices_of_arguments(*whole)) {
    const std::string query = types::query_of({whole->number, whole->traits, {}, arguments});
    take(api::Look{look.key, {api::Aspect::kOperation, query}});
  }
}

// Visits nothing unless the command names its elements.
void for_each_slice(const api::Command& command, TakeCommand take) {
  if (const auto* const look = std::get_if<api::Look>(&command)) {
    for_each_slice(*look, take);
  } else if (const auto* const put = std::get_if<api::HashPut>(&command)) {
    for (const std::string& pairs : slices_of_list(put->pairs)) take(api::HashPut{put->key, pairs, put->only_new});
  } else if (const auto* const erase = std::get_if<api::HashDelete>(&command)) {
    for (const std::string& names : slices_of_list(erase->names)) take(api::HashDelete{erase->key, names});
  } else if (const auto* const whole = std::get_if<api::Operation>(&command)) {
    for (const std::string& arguments : slices_of_arguments(*whole))
      take(api::Operation{whole->number, whole->traits, whole->keys, arguments});
  }
}

// Returns a rehearsal that lets `work` use a state with the clock of `base`, whose draft lies on the snapshot.
template <typename Work>
Rehearsal on_draft(StateMachine& base, Work work) {
  auto state = std::make_unique<GroupState>(base.state().group, base.engine());
  state->stored_version = base.cluster_version();
  state->last_version = base.last_version();
  state->own_clock = base.state().own_clock;
  state->entry.reader = kNobody;
  return [kept = std::move(state), run = std::move(work)](const engine::Snapshot& snapshot) mutable {
    const std::unique_ptr<GroupState> own = std::move(kept);
    own->draft.speculate(&snapshot);
    run(*own);
  };
}

// Unlike a Speculation, it knows no shards and makes no program.
class RehearsedScripts final : private Evaluator, private ScriptRun {
 public:
  RehearsedScripts(GroupState& state, const ScriptEnvironment& environment) : state_(state) {
    environment_ = &environment;
    executor_.set_evaluator(this);
  }

  void run_request(const api::DecodedRequest& request) {
    const types::WorkMeter::Supervision supervision(state_.draft.meter(), *this);
    api::WriteReply unused;
    std::ignore = executor_.run(request, version_, unused);
  }

 private:
  // Evaluator
  Status run_command(const api::Command& command, api::CommandResult& result) override {
    if (const auto* const script = std::get_if<api::Script>(&command))
      return script->bytes.empty() ? Status() : environment_->engine.run(*script, *this, result);
    const auto* const compare = std::get_if<api::Compare>(&command);
    if (compare != nullptr && compare->condition == api::Condition::kAlways) return result.applied = true, Status();
    // Other commands may use the engine itself, which belongs to the loop.
    if (api::scope_of(command).kind != api::CommandScope::Kind::kKeys || is_any_of<api::Load>(command)) stop();
    if (must_stop()) return failure_;
    executor_.forget_key();
    return executor_.apply_command(command, version_, result);
  }
  Status admit_unnamed(std::string_view) override { return {}; }

  // api::ScriptStore
  api::WriteReply run(std::span<const api::Command> commands) override {
    abort_beyond_limits(commands);
    if (state_.draft.unwritten_bytes() > kRehearsedBytesMax) stop();
    return run_unless_failed(commands, state_, executor_, version_);
  }
  Status for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) override {
    const api::KeyRange all = api::keyspace_range(keyspace());
    const std::string_view start = std::max<std::string_view>(from, all.start);
    return visit_live_keys(Draft::Walk(state_.draft, start, all.end), executor_.now(), visit);
  }
  api::KeyspaceRef keyspace() const override { return executor_.keyspace(); }
  std::optional<api::KeyspaceRef> find_keyspace(std::string_view) override { return stop(), std::nullopt; }
  bool is_rehearsal() const override { return true; }

  void stop() { failure_ = types::WorkMeter::stopped(); }

  GroupState& state_;
  Executor executor_{state_};
  const Version version_ = state_.last_version + 1;
};

}  // namespace

bool may_read_parts(const api::Command& command) {
  if (const auto* const look = std::get_if<api::Look>(&command)) return reads_parts(look->query.aspect);
  return is_any_of<api::HashPut, api::HashDelete, api::HashIncrement, api::Operation, api::Append, api::SetRange,
                   api::SetBits, api::CombineBits, api::Copy, api::Delete, api::ExpireDue>(command);
}

std::vector<std::string> requests_to_rehearse(api::KeyspaceRef keyspace, const api::Command& command) {
  std::vector<std::string> requests;
  const auto take = [&](const api::Command& each) {
    if (api::carried_bytes(each) > kRehearsedValueBytesMax) return;
    std::string request;
    if (api::append_request(request, {.commands = {&each, 1}, .keyspace = keyspace}).ok())
      requests.push_back(std::move(request));
  };
  for_each_slice(command, take);
  if (requests.empty()) take(command);
  return requests;
}

Rehearsal rehearse_command(StateMachine& base, std::string request, RehearsalLimit limit) {
  return on_draft(base, [bytes = std::move(request), until = std::move(limit)](GroupState& state) mutable {
    const Limited limited(state, until);
    api::DecodedRequest decoded;
    api::WriteReply unused;
    if (api::decode_one_request(bytes, decoded).ok())
      std::ignore = Executor(state).run(decoded, state.last_version + 1, unused);
  });
}

Rehearsal rehearse_scripts(StateMachine& base, std::string request, api::SharedText head, LendEnvironment lend) {
  return on_draft(
      base, [bytes = std::move(request), text = std::move(head), with = std::move(lend)](GroupState& state) mutable {
        api::DecodedRequest decoded;
        if (!api::decode_one_request(bytes, decoded).ok()) return;
        decoded.session = {};
        if (text != nullptr) std::get<api::Script>(decoded.commands.back()).head = &text;
        with([&](const ScriptEnvironment& environment) { RehearsedScripts(state, environment).run_request(decoded); });
      });
}

Rehearsal rehearse_read(StateMachine& base, const api::ReadRequest& request, RehearsalLimit limit) {
  return on_draft(base, [read = api::OwnedRead(request), until = std::move(limit)](GroupState& state) mutable {
    const Limited limited(state, until);
    std::vector<std::string_view> keys;
    Rng rng(0);
    ReadOutcome unused;
    Reader(state).read(read.view(keys), WallMillis(), rng, unused);
  });
}

Rehearsal rehearse_fetch(std::string encoded_key) {
  return [key = std::move(encoded_key)](const engine::Snapshot& snapshot) {
    std::string bytes;
    const Result<bool> exists = snapshot.get(engine::Family::kData, key, bytes);
    if (!exists.ok() || !*exists) return;
    const Result<Record> record = read_record(bytes);
    const std::string prefix = record.ok() ? parts_prefix(key, *record) : std::string();
    if (prefix.empty() || read_head(*record)->bytes > kSmallCollectionBytes) return;
    rehearse_fetch({true, {prefix, api::after_prefix(prefix)}, 2 * kSmallCollectionBytes})(snapshot);
  };
}

Rehearsal rehearse_fetch(WantedSpan span) {
  return [wanted = std::move(span)](const engine::Snapshot& snapshot) {
    const engine::Family family = wanted.is_of_parts ? engine::Family::kParts : engine::Family::kData;
    const auto it = snapshot.iterate(family, wanted.range.start, wanted.range.end);
    // A lookup needs the filters of the tables, which a walk does not read.
    if (it->valid()) rehearse_lookup(family, std::string(it->key()))(snapshot);
    for (size_t bytes = 0; it->valid(); it->next()) {
      bytes += it->key().size() + it->value().size();
      if (bytes >= std::min<uint64_t>(wanted.bytes_max, kRehearsedBytesMax)) return;
    }
  };
}

Rehearsal rehearse_lookup(engine::Family family, std::string key) {
  return [family, wanted = std::move(key)](const engine::Snapshot& snapshot) {
    std::string unused;
    std::ignore = snapshot.get(family, wanted, unused);
  };
}

}  // namespace flux::kv
