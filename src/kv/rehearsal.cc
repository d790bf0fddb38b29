#include "kv/rehearsal.h"

#include <utility>
#include <variant>

#include "api/request_memory.h"
#include "kv/collection_format.h"
#include "kv/executor.h"

namespace flux::kv {
namespace {

// Later requests wait for a rehearsal, which reads its pages one after another.
constexpr uint64_t kRehearsedStepsMax = 1'024;
constexpr size_t kRehearsedValueBytesMax = 64_KiB;
constexpr uint64_t kDeclaredBytesMax = 32_KiB;

struct StepLimit final : types::WorkMeter::Supervisor {
  bool may_go_on(uint64_t more) override { return (steps += more) < kRehearsedStepsMax; }
  uint64_t steps = 0;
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

void read_small_collection(const engine::Snapshot& snapshot, const std::string& key) {
  std::string bytes;
  const Result<bool> exists = snapshot.get(engine::Family::kData, key, bytes);
  if (!exists.ok() || !*exists) return;
  const Result<Record> record = read_record(bytes);
  const std::string prefix = record.ok() ? parts_prefix(key, *record) : std::string();
  if (prefix.empty() || read_head(*record)->bytes > kDeclaredBytesMax) return;
  const auto part = snapshot.iterate(engine::Family::kParts, prefix, api::after_prefix(prefix));
  // A lookup needs the filters of the tables, which a walk does not read.
  if (part->valid()) static_cast<void>(snapshot.get(engine::Family::kParts, part->key(), bytes).ok());
  while (part->valid()) part->next();
}

}  // namespace

bool Rehearsal::suits(const api::Command& command) {
  if (const auto* const look = std::get_if<api::Look>(&command)) return reads_parts(look->query.aspect);
  return is_any_of<api::HashPut, api::HashDelete, api::HashIncrement, api::Operation, api::Append, api::SetRange,
                   api::SetBits, api::CombineBits, api::Copy, api::Delete, api::ExpireDue>(command) &&
         api::carried_bytes(command) <= kRehearsedValueBytesMax;
}

Rehearsal::Rehearsal(StateMachine& base, std::string request)
    : request_(std::move(request)), state_(std::make_unique<GroupState>(base.state().group, base.engine())) {
  state_->stored_version = base.cluster_version();
  state_->last_version = base.last_version();
  state_->own_clock = base.state().own_clock;
  state_->entry.reader = kNobody;
}

void Rehearsal::operator()(const engine::Snapshot& snapshot) {
  const std::unique_ptr<GroupState> state = std::move(state_);
  api::DecodedRequest request;
  if (!api::decode_one_request(request_, request).ok()) return;
  if (const auto* const declared = std::get_if<api::Compare>(&request.commands.front()))
    return read_small_collection(snapshot, api::encoded_key(request.keyspace, declared->key));
  state->draft.speculate(&snapshot);
  StepLimit limit;
  const types::WorkMeter::Supervision supervision(state->draft.meter(), limit);
  api::WriteReply unused;
  static_cast<void>(Executor(*state).run(request, state->last_version + 1, unused).ok());
}

}  // namespace flux::kv
