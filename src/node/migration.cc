#include "node/migration.h"

#include <set>

#include "ctrl/version_0.h"
#include "kv/entry_codec.h"
#include "node/control/control_machine.h"

namespace flux::node {
namespace {

// Adds the layouts of the node records in an entry. An entry that cannot be decoded has none: it may not be committed,
// and stops its replica if it is.
void add_layouts(const Entry& entry, std::set<ClusterVersion>& layouts) {
  if (entry.type != EntryType::kCommand) return;
  kv::EntryReader reader(entry.data.view());
  if (!reader.status().ok()) return;
  for (api::DecodedRequest request; !reader.done() && reader.next(request).ok();) {
    for (const api::Command& command : request.commands) {
      const auto* control = std::get_if<api::Control>(&command);
      if (control == nullptr) continue;
      if (const std::optional<ClusterVersion> layout = ctrl::layout_of_command(control->bytes)) layouts.insert(*layout);
    }
  }
}

}  // namespace

Result<DataOrigin> find_data_origin(engine::Engine& control, const wal::Wal& wal) {
  ControlMachine machine;
  FLUX_RETURN_IF_ERROR(machine.load(control));
  if (machine.is_stored_by_version_0()) return DataOrigin::kVersion0Only;  // version 1 cannot start with this state
  if (!machine.state().config().nodes.empty() || !wal.has_group(kControlGroup)) return DataOrigin::kLaterVersion;
  std::set<ClusterVersion> layouts;
  FLUX_RETURN_IF_ERROR(wal.for_each(kControlGroup, [&](const Entry& entry) {
    add_layouts(entry, layouts);
    return Status();
  }));
  if (!layouts.contains(kVersion0)) return DataOrigin::kLaterVersion;
  return layouts.contains(kVersion1) ? DataOrigin::kVersion0ThenVersion1 : DataOrigin::kVersion0Only;
}

void migrate_from_version_0(Identity& identity, const wal::Wal& wal, const ReplicaList& replicas) {
  identity.pinned = kVersion2;
  // A quorum has voted in the term of the last entry. So every later leader has a higher term.
  for (const GroupId group : wal.groups()) {
    const ReplicaRecord* replica = replicas.find(group);
    identity.version_0_logs[group] = {.born = replica != nullptr ? replica->born : ConfigNum(),
                                      .last_term = wal.state(group).last.term};
  }
}

}  // namespace flux::node
