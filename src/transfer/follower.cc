#include "transfer/follower.h"

#include <fmt/core.h>
#include <thread>

#include "base/log.h"
#include "tool/output.h"

namespace flux::transfer {
namespace {

constexpr Micros kRetryPause = Millis(500);

// The keys that the cluster has in the slots of a master.
Result<uint64_t> count_in_slots(const tool::Common& common, const Destination& destination, const Master& master) {
  constexpr int kAskedAtOnce = 256;
  FLUX_TRY(const auto node, connect_to_node(common));
  uint64_t keys = 0;
  for (const auto& [database, keyspace] : destination.keyspaces()) {
    FLUX_RETURN_IF_ERROR(ask(*node, {"SELECT", *destination.databases().keyspace_of(database)}).status());
    for (const auto& [first, last] : master.slots) {
      for (int sent = first, next = first; next <= last; ++next) {
        for (; sent <= last && sent < next + kAskedAtOnce; ++sent) {
          node->send({"CLUSTER", "COUNTKEYSINSLOT", std::to_string(sent)});
        }
        FLUX_TRY(const tool::RespReply count, node->receive());
        if (count.type == tool::RespReply::Type::kError) return error_of("CLUSTER COUNTKEYSINSLOT", count.text);
        keys += static_cast<uint64_t>(count.integer);
      }
    }
  }
  return keys;
}

}  // namespace

Status persist(const std::string& who, const std::stop_token& stop, absl::FunctionRef<Status()> attempt) {
  for (std::string told;;) {
    Status status = attempt();
    if (stop.stop_requested()) return {ErrorCode::kCancelled, "the import has stopped"};
    if (!backup::may_pass(status.code())) return status;
    if (std::exchange(told, status.message()) != status.message()) log::warn("{}: {} -> trying again", who, told);
    std::this_thread::sleep_for(kRetryPause);
  }
}

Status check_not_emptied(const FollowerSetting& setting, uint64_t keys_of_master) {
  uint64_t copied = 0;
  for (const auto& [database, keyspace] : setting.destination.keyspaces()) {
    FLUX_TRY(const uint64_t keys, setting.destination.target().count(keyspace));
    copied += keys;
  }
  if (!setting.master.slots.empty() && 2 * keys_of_master < copied) {
    FLUX_TRY(copied, count_in_slots(setting.common, setting.destination, setting.master));
  }
  if (2 * keys_of_master >= copied) return {};
  return {ErrorCode::kPrecondition,
          fmt::format(
              "the source has come back with {}, and its copy has {}, so the copy is kept; 'fluxctl import --finish' "
              "opens it as it is",
              tool::counted(keys_of_master, "key"), copied)};
}

Status failure_of(const Master& master, Status status) {
  const bool is_of_cluster = status.code() == ErrorCode::kOutOfMemory || status.code() == ErrorCode::kNoSpace;
  return std::move(status).with(is_of_cluster ? "the cluster" : "following " + master.address.to_string());
}

}  // namespace flux::transfer
