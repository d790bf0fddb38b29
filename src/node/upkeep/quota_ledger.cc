#include "node/upkeep/quota_ledger.h"

#include <algorithm>
#include <cmath>

#include "base/planted.h"

namespace flux::node {

double fair_level(std::vector<double> amounts, double limit) {
  std::ranges::sort(amounts);
  for (size_t i = 0; i + 1 < amounts.size(); limit -= amounts[i++]) {
    const double level = limit / static_cast<double>(amounts.size() - i);
    if (level <= amounts[i]) return level;
  }
  return limit;
}

QuotaReply QuotaLedger::take(NodeId from, const QuotaReport& report, const ClusterState& known, MonoTime now,
                             MonoTime until) {
  std::erase_if(pages_, [&](const auto& each) { return !known.quotas.contains(each.first); });
  QuotaReply reply{.quotas = known.quotas, .standings = {}};
  for (const auto& [id, part] : report.parts) {
    if (!known.quotas.contains(id)) continue;
    Page& page = pages_[id];
    for (const auto& [group, use] : part.groups) page.groups[group] = {use, report.config};
    page.nodes[from] = {part.requests_per_second, part.has_waited, until};
    std::erase_if(page.nodes, [now](const auto& each) { return each.second.until < now; });
    divide_space(page, id, part, known, reply.standings[id]);
    divide_rate(page, known.quotas.at(id).rate, reply.standings[id]);
  }
  return reply;
}

void QuotaLedger::divide_space(const Page& page, KeyspaceId id, const QuotaReport::Part& part,
                               const ClusterState& known, QuotaStanding& standing) {
  const std::vector<GroupId> groups = known.routes->groups_of(known.config->keyspace(id)->ref());
  std::vector<double> bytes, keys;
  for (const GroupId group : groups) {
    const auto found = page.groups.find(group);
    // An older measure may have a shard that another group counts by now.
    if (found == page.groups.end() || found->second.config < known.progress.at(group).changed) continue;
    if (!part.groups.contains(group) || is_planted("quota_counts_twice")) standing.others += found->second.use;
    bytes.push_back(static_cast<double>(found->second.use.bytes));
    keys.push_back(static_cast<double>(found->second.use.keys));
  }
  standing.is_complete = keys.size() == groups.size();
  const auto cap = [](std::vector<double> amounts, uint64_t limit) {
    if (limit == 0 || limit > INT64_MAX) return UINT64_MAX;
    return static_cast<uint64_t>(fair_level(std::move(amounts), static_cast<double>(limit)));
  };
  standing.cap = {cap(std::move(bytes), known.quotas.at(id).bytes), cap(std::move(keys), known.quotas.at(id).keys)};
}

void QuotaLedger::divide_rate(const Page& page, uint64_t rate, QuotaStanding& standing) {
  std::vector<double> demands;
  for (const auto& [node, demand] : page.nodes) {
    standing.requests_per_second += demand.requests_per_second;
    demands.push_back(static_cast<double>(demand.has_waited ? rate : demand.requests_per_second));
  }
  standing.rate = fair_level(std::move(demands), static_cast<double>(rate));
}

}  // namespace flux::node
