#include "scenario_standbys.h"

#include <fmt/core.h>
#include <gtest/gtest.h>

#include <numeric>

#include "node/storage/snapshot_store.h"

namespace flux::sim {
namespace {

Nodes::Adjust options_for(const Layout& layout) {
  return [layout](size_t i, node::NodeOptions& options) {
    with(layout.groups, layout.voters, 2 * layout.groups)(i, options);
    if (layout.adjust) layout.adjust(i, options);
  };
}

std::vector<size_t> numbers(size_t from, size_t to) {
  std::vector<size_t> all(to - from);
  std::iota(all.begin(), all.end(), from);
  return all;
}

std::vector<GroupId> groups_in(const node::ClusterState& known) {
  std::vector<GroupId> groups{kControlGroup};
  for (const auto& [id, group] : known.config->groups) {
    if (group.alive()) groups.push_back(id);
  }
  return groups;
}

}  // namespace

Sites::Sites(uint64_t seed, Layout layout)
    : Nodes(seed, layout.voters, options_for(layout)), layout_(std::move(layout)) {
  balance(*this, "off");
  until([this] { return cluster_state(0)->version >= kVersion2; });
  for (size_t i = 0; i < layout_.standbys; ++i) add(api::NodeRole::kStandby);
  wait_in_step();
  if (layout_.mode == ReplicationMode::kAsync && layout_.fence_after_ms == 0) return;
  const api::SetMode mode{.mode = layout_.mode, .fence_after_ms = layout_.fence_after_ms};
  EXPECT_EQ(change(0, mode).status.to_string(), "ok");
  wait_in_step();
}

std::vector<size_t> Sites::first_site() const { return numbers(0, layout_.voters); }
std::vector<size_t> Sites::second_site() const { return numbers(layout_.voters, size()); }

size_t Sites::add(api::NodeRole role) {
  const size_t through = somebody(*this);
  const std::string name = fmt::format("n{}", size() + 1);
  const env::Address address{.host = fmt::format("10.0.0.{}", size() + 1), .port = 7380};
  const api::ClusterReply reply =
      change(through, api::AddNode{.name = name, .peer_address = address.to_string(), .role = role});
  EXPECT_EQ(reply.status.to_string(), "ok");
  until([&] { return cluster_state(through)->config->node(reply.node) != nullptr; });
  const size_t added = add_host(name, address);
  for (const size_t i : first_site()) {
    world().slow_link(host_id(i), host_id(added), layout_.round_trip / 2);
    world().slow_link(host_id(added), host_id(i), layout_.round_trip / 2);
  }
  const node::JoinTicket ticket = ticket_for(through, name);
  EXPECT_TRUE(start(added, &ticket).ok());
  return added;
}

bool Sites::is_in_step() {
  const size_t asked = leader(kControlGroup);
  if (asked == SIZE_MAX) return false;
  const node::ClusterStatePtr known = cluster_state(asked);
  const api::Topology& topology = *known->topology;
  if (topology.copies_of(kControlGroup).size() != topology.roles.size()) return false;
  return std::ranges::all_of(groups_in(*known), [&](GroupId id) {
    if (leader(id) == SIZE_MAX || !converged(id)) return false;
    const raft::Core& core = replica(leader(id), id).core();
    const raft::Membership& membership = core.membership();
    return core.commit_index() == core.last_index() && membership.rule.revision == topology.mode_revision &&
           std::ranges::equal(membership.rule.standbys, topology.standbys_of(id)) &&
           std::ranges::equal(membership.learners, topology.copies_of(id)) &&
           std::ranges::all_of(core.peers(loop(leader(id)).now()), &raft::PeerStatus::has_caught_up);
  });
}

void Sites::wait_in_step() {
  for (const MonoTime end = world().now() + Millis(30'000); !is_in_step(); pass(Millis(10))) {
    ASSERT_LT(world().now(), end) << "the groups do not follow the topology:\n" << describe_replicas(*this);
  }
}

void Sites::split() {
  for (const size_t one : first_site()) {
    for (const size_t other : second_site()) {
      world().cut(host_id(one), host_id(other));
      world().cut(host_id(other), host_id(one));
    }
  }
}

void Sites::reconnect() {
  for (size_t from = 0; from < size(); ++from) {
    for (size_t to = 0; to < size(); ++to) {
      while (world().is_cut(host_id(from), host_id(to))) world().mend(host_id(from), host_id(to));
    }
  }
}

void Sites::lose_first_site() {
  for (const size_t i : first_site()) {
    if (up(i)) crash(i);
  }
}

void Sites::restart(size_t i) {
  if (up(i)) crash(i);
  ASSERT_EQ(start(i).to_string(), "ok");
}

Result<backup::RecoveryReport> Sites::fail_over(const std::vector<size_t>& promoted, Loss loss, size_t changes_left) {
  backup::RecoveryOptions options;
  options.promotes = true;
  options.accepts_loss = loss == Loss::kAccepted;
  for (const size_t i : second_site()) options.endpoints.push_back({.host = "node", .port = static_cast<uint16_t>(i)});
  return run_recovery(*this, promoted, std::move(options), changes_left);
}

api::ClusterReply Sites::begin_switchover(size_t through, const std::vector<size_t>& promoted) {
  api::Promote promote;
  for (const size_t i : promoted) promote.nodes.push_back(id(i));
  return change(through, promote);
}

void Sites::expect_voters(const std::vector<size_t>& voters) {
  raft::NodeSet wanted;
  for (const size_t i : voters) wanted.insert(id(i));
  const auto has_them = [&](GroupId group) {
    if (leader(group) == SIZE_MAX) return false;
    const raft::Membership& membership = replica(leader(group), group).core().membership();
    return membership.voters == wanted && !membership.is_changing();
  };
  const MonoTime end = world().now() + Millis(30'000);
  for (; !std::ranges::all_of(groups_in(*cluster_state(voters[0])), has_them); pass(Millis(10))) {
    ASSERT_LT(world().now(), end) << "the groups have other voters:\n" << describe_replicas(*this);
  }
  wait_quiet(*this);
  wait_in_step();
}

api::ReplicationStatus Sites::replication(size_t through) {
  const auto answer = std::make_shared<std::optional<Result<api::ReplicationStatus>>>();
  in_turn(through, [&] {
    node(through).admin(0).replication_status([answer](auto status) { answer->emplace(std::move(status)); });
  });
  until([&] { return answer->has_value(); });
  return answer->value().value();
}

std::string read(Nodes& nodes, size_t through, std::string_view key, const Read& how) {
  const auto answer = std::make_shared<std::optional<std::string>>();
  nodes.in_turn(through, [&] {
    const api::ReadRequest request{.what = api::GetRequest{.keys = {&key, 1}},
                                   .consistency = how.consistency,
                                   .after = how.after,
                                   .age_max = how.age_max};
    nodes.node(through).kv(0).read(request, [answer](const api::ReadReply& reply) {
      *answer = !reply.status.ok()     ? reply.status.to_string()
                : reply.items[0].found ? std::string(reply.items[0].value)
                                       : "absent";
    });
  });
  nodes.until([&] { return answer->has_value(); });
  return answer->value_or("no answer");
}

api::Position put_at(Nodes& nodes, size_t through, std::string_view key, std::string_view value) {
  const api::WriteReply reply = nodes.write(through, {api::Put{.key = key, .value = value}});
  EXPECT_EQ(reply.status.to_string(), "ok");
  return reply.position;
}

std::string key_of(Nodes& nodes, GroupId group) {
  const node::ClusterStatePtr known = nodes.cluster_state(somebody(nodes));
  for (size_t number = 0;; ++number) {
    std::string key = fmt::format("key{}", number);
    if (known->routes->run_at(api::encoded_key({}, key))->group == group) return key;
  }
}

Fate drop_data_snapshots(Passing& passing) {
  if (!is(passing, node::PeerMessage::kSnapshotChunk)) return Fate::kPass;
  return read_fields<node::SnapshotChunk>(passing.body, "a chunk")->group == kControlGroup ? Fate::kPass : Fate::kReset;
}

}  // namespace flux::sim
