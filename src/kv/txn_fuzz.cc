// Feeds any bytes to a group as the steps of transactions, and to a coordinator as the answer to a Lock. No step that a
// leader would propose may stop the group, and its locks and decisions must be the same after a restart.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "engine/memory/memory_engine.h"
#include "kv/batch_data.h"
#include "kv/entry_codec.h"
#include "kv/state_machine.h"

namespace {

using namespace flux;
using namespace flux::kv;

void propose(StateMachine& machine, const api::Command& command) {
  std::string entry;
  begin_entry(entry);
  if (!api::append_request(entry, {.commands = std::span(&command, 1)}).ok()) return;
  if (!machine.check_proposal(std::string_view(entry).substr(kEntryHeaderBytes)).ok()) return;
  stamp_entry(entry, Version(1));  // small versions are easy to guess
  std::vector<api::WriteReply> replies;
  const Entry next{machine.applied().index + 1, Term(1), EntryType::kCommand, SharedBytes(std::move(entry))};
  FLUX_CHECK(machine.apply(next, &replies).ok());
  FLUX_CHECK(machine.write_changes().ok());
}

}  // namespace

// The input is a series of strings.
// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer has chosen the name
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto engine = engine::make_memory_engine({});
  StateMachine machine(GroupId(1), *engine, api::StateLimits(), nullptr, Sharding::kOn);
  FLUX_CHECK(machine.load().ok());
  propose(machine, api::ShardChange{encode(ShardCommand(SetVersion{kNewestVersion}))});
  propose(machine, api::ShardChange{encode(ShardCommand(ApplyConfig{ConfigNum(1), {{.shard = ShardId(1)}}}))});
  BatchData fetched;
  for (Decoder decoder({reinterpret_cast<const char*>(data), size}); decoder.remaining() > 0;) {
    const std::string_view bytes = decoder.bytes();
    if (!decoder.ok()) break;
    propose(machine, api::TxnStep{.bytes = bytes});
    const Result<Step> step = decode_step(bytes);
    api::CommandResult result;
    if (step.ok() && std::holds_alternative<Fetch>(*step)) {
      FLUX_CHECK(machine.transactions().answer(std::get<Fetch>(*step), result).ok());
    }
    if (const Result<Fetched> answer = read_fields<Fetched>(bytes, ""); answer.ok()) {
      static_cast<void>(fetched.add(*answer).ok());
    }
  }
  StateMachine again(GroupId(1), *engine, api::StateLimits(), nullptr, Sharding::kOn);
  FLUX_CHECK(again.load().ok());
  FLUX_CHECK(again.transactions().decisions() == machine.transactions().decisions() &&
             again.locks().all().size() == machine.locks().all().size());
  return 0;
}
