#include "ctrl/command.h"

#include <array>
#include "base/format_versions.h"

namespace flux::ctrl {

std::string encode_command(const Command& command) { return to_bytes(command); }

Result<Command> decode_command(std::string_view bytes) {
  if (bytes.size() > kCommandBytesMax) return Status(ErrorCode::kTooLarge, "the command is too large");
  FLUX_TRY(Command command, from_bytes<Command>(bytes, "controller command"));
  if (const auto* set = std::get_if<SetVersion>(&command.body)) FLUX_RETURN_IF_ERROR(check_version_known(set->version));
  return command;
}

ClusterVersion version_needed(const Command& command) {
  static_assert(has_version(Numbering::kControllerCommand, std::variant_size_v<CommandBody>));
  // The sender of SetVersion has made sure that all nodes know it.
  if (std::holds_alternative<SetVersion>(command.body)) return kVersion1;
  if (const auto* create = std::get_if<CreateIndex>(&command.body)) return create->index.version_needed();
  return version_of(Numbering::kControllerCommand, command.body.index() + 1);
}

std::string_view name_of(const Command& command) {
  static constexpr auto kNames = std::to_array<std::string_view>({"join",
                                                                  "leave",
                                                                  "move",
                                                                  "split",
                                                                  "merge",
                                                                  "create_keyspace",
                                                                  "drop_keyspace",
                                                                  "add_node",
                                                                  "drain_node",
                                                                  "remove_node",
                                                                  "replace_node",
                                                                  "set_replication",
                                                                  "rebalance",
                                                                  "set_balance",
                                                                  "control_plan",
                                                                  "report_progress",
                                                                  "hand_over",
                                                                  "settled",
                                                                  "report_group",
                                                                  "announce_node",
                                                                  "report_silent",
                                                                  "set_limits",
                                                                  "set_groups",
                                                                  "change_users",
                                                                  "set_feed",
                                                                  "set_version",
                                                                  "renew_node",
                                                                  "begin_timeline",
                                                                  "report_backup",
                                                                  "forget_backups",
                                                                  "note_restore",
                                                                  "end_restore",
                                                                  "recover",
                                                                  "set_scrub",
                                                                  "request_scrub",
                                                                  "report_scrub",
                                                                  "trust_replica",
                                                                  "report_repair",
                                                                  "add_node_as",
                                                                  "set_role",
                                                                  "announce_site",
                                                                  "set_mode",
                                                                  "set_standby_copies",
                                                                  "prefer_leaders",
                                                                  "promote",
                                                                  "create_index",
                                                                  "drop_index",
                                                                  "confirm_index",
                                                                  "set_eviction",
                                                                  "note_import",
                                                                  "end_import",
                                                                  "undrain_node",
                                                                  "set_quota",
                                                                  "change_setting",
                                                                  "recover_behind_groups",
                                                                  "start_member",
                                                                  "promote_member",
                                                                  "remove_member",
                                                                  "choose_leader"});
  static_assert(kNames.size() == std::variant_size_v<CommandBody>);
  return kNames.at(command.body.index());
}

}  // namespace flux::ctrl
