#include "doctor/facts.h"

#include <algorithm>

namespace flux::doctor {

bool Facts::answers(NodeId node) const {
  const auto found = std::ranges::find(nodes, node, &api::NodeAnswer::node);
  return found != nodes.end() && found->answers;
}

std::string Facts::name_of(NodeId node) const {
  const auto found = std::ranges::find(nodes, node, &api::NodeAnswer::node);
  return found != nodes.end() ? found->name : std::to_string(node.value());
}

NodeId Facts::leader_of(const api::GroupView& group) const {
  NodeId without_report;
  for (const api::NodeAnswer& node : nodes) {
    if (node.report && std::ranges::count(node.report->led, group.id, &api::GroupReplication::group) > 0) {
      return node.node;
    }
    if (node.answers && !node.report && node.node == group.leader) without_report = node.node;
  }
  return without_report;
}

BackupAge backup_age_of(const api::Upkeep& upkeep) {
  BackupAge age;
  for (const auto& [id, report] : upkeep.backups) {
    if (report.complete_at == WallMillis()) {
      if (report.is_continuous) age.incomplete.push_back(&report);
    } else if (age.report == nullptr || report.is_continuous != age.report->is_continuous) {
      if (age.report == nullptr || report.is_continuous) age.report = &report;
    } else if (report.is_continuous == (report.complete_at < age.report->complete_at)) {
      age.report = &report;
    }
  }
  return age;
}

std::vector<NodeId> standbys_of(const api::ClusterView& cluster, const api::GroupView& group) {
  std::vector<NodeId> standbys;
  for (const api::NodeView& node : cluster.nodes) {
    if (node.role == api::NodeRole::kStandby && std::ranges::count(group.learners, node.record.id) > 0) {
      standbys.push_back(node.record.id);
    }
  }
  return standbys;
}

}  // namespace flux::doctor
