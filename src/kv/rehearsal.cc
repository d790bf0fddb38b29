#include "kv/rehearsal.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <variant>

#include "api/command_scope.h"
#include "api/read_codec.h"
#include "api/request_memory.h"
#include "kv/collection_format.h"

namespace flux::kv {
namespace {

// Of a span, and of the changes of a script.
constexpr size_t kRehearsedBytesMax = 256_KiB;
constexpr size_t kRehearsedValueBytesMax = 64_KiB;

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
                   api::SetBits, api::CombineBits, api::Copy, api::Delete, api::ExpireDue>(command) &&
         api::carried_bytes(command) <= kRehearsedValueBytesMax;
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
