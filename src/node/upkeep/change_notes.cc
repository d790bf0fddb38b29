#include "node/upkeep/change_notes.h"

#include <fmt/format.h>

#include "base/progress.h"

namespace flux::node {

Result<std::string> note_on_setting(const api::SettingChange& change, const api::Survey& survey) {
  std::map<std::string, std::vector<std::string>> nodes_by_note;
  for (const api::NodeAnswer& node : survey.nodes) {
    const api::NodeDetails* const said = node.report && node.report->details ? &*node.report->details : nullptr;
    if (said != nullptr && !said->trial_refusal.empty())
      return invalid_argument(
          fmt::format("nothing was stored, because {} refuses: {}", node.name, said->trial_refusal));
    if (change.node != kNobody && change.node != node.node) continue;
    nodes_by_note[said != nullptr ? said->trial_note : "no answer; see 'fluxctl setting list' after its return"]
        .push_back(node.name);
  }
  std::vector<std::string> lines;
  for (const auto& [note, names] : nodes_by_note) {
    if (!note.empty()) lines.push_back(fmt::format("{}: {}.", fmt::join(names, ", "), note));
  }
  return fmt::format("{}", fmt::join(lines, "\n"));
}

std::string note_on_quota(const api::QuotaUse& use) {
  const std::string_view effect = !use.is_full() ? ""
                                  : use.evicts   ? " It has reached its quota, and evicts keys."
                                                 : " It has reached its quota: all keys stay, and growth is refused.";
  return fmt::format("Keyspace {} has {}{} {} with about {}.{}", use.keyspace, use.is_complete ? "" : "at least ",
                     use.used.keys, use.used.keys == 1 ? "key" : "keys",
                     human_bytes(static_cast<double>(use.used.bytes)), effect);
}

}  // namespace flux::node
