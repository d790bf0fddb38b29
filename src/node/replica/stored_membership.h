// The membership of a group, as a part of its state.
#pragma once

#include "kv/state_machine.h"
#include "raft/membership.h"

namespace flux::node {

inline constexpr std::string_view kMembershipName = "membership";

// Stores the membership of a kConfig entry that was just applied, and returns it.
inline Result<raft::Membership> store_membership(kv::StateMachine& state_machine, const Entry& entry) {
  FLUX_TRY(raft::ConfigRecord record, raft::decode_config(entry.data.view()));
  std::string bytes;
  Encoder encoder(bytes);
  raft::encode(encoder, record.membership);
  state_machine.put_system(kMembershipName, bytes);
  return std::move(record.membership);
}

}  // namespace flux::node
