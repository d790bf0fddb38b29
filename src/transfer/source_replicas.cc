#include "transfer/source_replicas.h"

#include <fmt/core.h>

#include <deque>
#include <set>

#include "api/key_text.h"
#include "transfer/replica_guard.h"

namespace flux::transfer {
namespace {

constexpr Micros kReplicaTimeout = Millis(3'000);

Status add_replicas_of(tool::RespClient& server, std::deque<std::string>& addresses) {
  FLUX_TRY(const auto facts, read_info(server, "replication"));
  for (const ListedReplica& replica : replicas_in(facts)) {
    if (!replica.is_import) addresses.push_back(replica.address);
  }
  return {};
}

// Returns the old value of the setting.
Result<std::string> close_replica(const Source& source, const std::string& address, std::deque<std::string>& further) {
  FLUX_TRY(const env::Address parsed, env::Address::parse(address));
  FLUX_TRY(const auto replica, source.connect(parsed, kReplicaTimeout));
  // Behind a translation of addresses, another server may answer there.
  FLUX_TRY(auto facts, read_info(*replica, "replication"));
  if (facts["role"] != "slave") return Status(ErrorCode::kPrecondition, "the server at that address is no replica");
  FLUX_TRY(const tool::RespReply lag, ask(*replica, {"CONFIG", "GET", kReplicaLagMax}));
  // 0 turns the other setting off.
  if (lag.items.size() == 2 && lag.items[1].text == "0")
    FLUX_RETURN_IF_ERROR(ask(*replica, {"CONFIG", "SET", kReplicaLagMax, kTooManyReplicas}).status());
  FLUX_TRY(const tool::RespReply old, ask(*replica, {"CONFIG", "GET", kReplicasWanted}));
  FLUX_RETURN_IF_ERROR(ask(*replica, {"CONFIG", "SET", kReplicasWanted, kTooManyReplicas}).status());
  FLUX_RETURN_IF_ERROR(add_replicas_of(*replica, further));
  return old.items.size() == 2 && old.items[1].text != kTooManyReplicas ? old.items[1].text : "0";
}

}  // namespace

std::string close_replicas(const Source& source, tool::RespClient& server) {
  const std::string remedy = fmt::format("After a failover it would take writes, so run CONFIG SET {} {} there.",
                                         kReplicasWanted, kTooManyReplicas);
  std::deque<std::string> addresses;
  if (const Status listed = add_replicas_of(server, addresses); !listed.ok())
    return fmt::format("\nA replica of the source may be OPEN: {}. {}", listed.message(), remedy);
  std::string lines;
  for (std::set<std::string> seen; !addresses.empty(); addresses.pop_front()) {
    const std::string address = addresses.front();
    if (!seen.insert(address).second) continue;
    const Result<std::string> closed = close_replica(source, address, addresses);
    lines +=
        closed.ok()
            ? fmt::format("\nThe replica {} would refuse them after a failover; CONFIG SET {} {} there undoes that.",
                          api::key_text(address), kReplicasWanted, api::key_text(*closed))
            : fmt::format("\nThe replica {} is OPEN: {}. {}", api::key_text(address), closed.status().message(),
                          remedy);
  }
  return lines;
}

}  // namespace flux::transfer
