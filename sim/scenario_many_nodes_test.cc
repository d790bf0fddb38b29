// Goal: a large cluster serves through the loss of a zone, and the idle work of a node does not grow with it.
// FLUX_NODES and FLUX_GROUPS_PER_NODE set the size of the larger cluster.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <cstdlib>

#include "ctrl/apply.h"
#include "scenario.h"

namespace flux::sim {
namespace {

constexpr size_t kZones = 3;

size_t size_from(const char* variable, size_t otherwise) {
  const char* const text = std::getenv(variable);
  return text != nullptr ? std::strtoul(text, nullptr, 10) : otherwise;
}

class ManyNodes : public Nodes {
 public:
  ManyNodes(size_t count, size_t groups_per_node) : Nodes(7, kZones, adjust), groups_(count * groups_per_node) {
    EXPECT_TRUE(change(0, api::SetBalance{.mode = "off"}).status.ok());
    add_nodes(count);
    control(ctrl::Join{std::vector<ctrl::GroupSpec>(groups_ - 1, {.id = ctrl::kAnyGroup, .replicas = kZones})});
    await_rest("groups");
    control(ctrl::CreateKeyspace{.name = "wide", .replication = kZones, .slot_ranges = static_cast<uint32_t>(groups_)});
    await_rest("a keyspace");
    keyspace_ = {.id = cluster_state(0)->config->keyspace("wide")->id};
  }

  // The most messages a second that a node sends while no client does, except for the leader of the controller.
  uint64_t idle_messages() {
    constexpr uint64_t kSeconds = 10;
    pass(node::NodeOptions().link_unused_max + Millis(3'000));
    std::vector<uint64_t> sent(size());
    network().set_tap([&](Passing& passing) { return ++sent.at(passing.from - 1), Fate::kPass; });
    pass(Millis(1'000) * kSeconds);
    network().set_tap(nullptr);
    const uint64_t of_controller = std::exchange(sent.at(leader(kControlGroup)), 0) / kSeconds;
    std::ranges::sort(sent);
    say(fmt::format("idle messages a second: median {}, most {}, the controller's leader {}",
                    sent[size() / 2] / kSeconds, sent.back() / kSeconds, of_controller));
    return sent.back() / kSeconds;
  }

  // Increments about two keys of each group, through all running nodes.
  void count_to(int64_t expected) {
    size_t through = 0;
    send_all(2 * groups_, 64, [&](size_t number) -> Answered {
      do through = (through + 1) % size();
      while (!up(through));
      const std::string key = std::to_string(number);
      const api::Command increment = api::Increment{.key = key, .delta = 1};
      return [expected, reply = begin_request(through, {.commands = {&increment, 1}, .keyspace = keyspace_})] {
        if (!reply->has_value()) return false;
        EXPECT_TRUE((*reply)->status.ok() && (*reply)->results.at(0).integer == expected)
            << (*reply)->status.to_string();
        return true;
      };
    });
    say("all keys are written");
  }

  void lose_zone_of_controller() {
    for (size_t i = leader(kControlGroup) % kZones; i < size(); i += kZones) crash(i);
    const MonoTime lost = world().now();
    poll([this] {
      size_t led = 0;
      for (size_t i = 0; i < size(); ++i) {
        if (!up(i)) continue;
        for (const auto& [id, each] : static_cast<node::NodeImpl&>(node(i)).workers().at(0).replicas())
          led += each->leads() ? 1U : 0U;
      }
      return led == groups_ + 1;
    });
    say(fmt::format("all groups have leaders {} ms after the loss of a zone", (world().now() - lost) / Millis(1)));
  }

 private:
  static void adjust(size_t i, node::NodeOptions& options) {
    options.site = {.region = "here", .zone = std::to_string(i % kZones)};
    options.groups = 1;
    options.idle_groups_min = 0;
    options.check_invariants = false;
  }

  void say(std::string_view what) { fmt::print(stderr, "{} nodes, {} groups: {}\n", size(), groups_, what); }

  // The conditions of this test take too long to be checked after each event.
  void poll(const std::function<bool()>& done) {
    for (int attempt = 0; attempt < 3'000 && !done(); ++attempt) pass(Millis(100));
    ASSERT_TRUE(done());
  }

  void add_nodes(size_t count) {
    for (size_t i = kZones; i < count; ++i) {
      add_host(fmt::format("n{}", i + 1), {.host = fmt::format("10.0.0.{}", i + 1), .port = 7380});
      begin_change(0, api::AddNode{.name = fmt::format("n{}", i + 1), .peer_address = address(i).to_string()});
    }
    poll([&] { return replica(0, kControlGroup).core().membership().members().size() == count; });
    for (size_t i = kZones; i < count; ++i) {
      const node::JoinTicket ticket = ticket_for(0, fmt::format("n{}", i + 1));
      ASSERT_TRUE(start(i, &ticket).ok());
    }
    await_rest("nodes");
  }

  void control(ctrl::CommandBody body) {
    const std::string bytes = ctrl::encode_command({.body = std::move(body)});
    const api::Command command = api::Control{.bytes = bytes};
    std::optional<api::WriteReply> reply;
    in_turn(0, [&] {
      replica(0, kControlGroup).write({.commands = {&command, 1}}, [&](api::WriteReply given) {
        reply = std::move(given);
      });
    });
    poll([&] { return reply.has_value(); });
    EXPECT_EQ(ctrl::decode_outcome(reply->results.at(0).value)->status.to_string(), "ok");
  }

  void await_rest(std::string_view added) {
    poll([this] {
      const node::ClusterStatePtr known = cluster_state(0);
      for (size_t i = 0; i < size(); ++i) {
        if (cluster_state(i)->at != known->at || !known->config->node(id(i))->announced) return false;
      }
      return known->silent.empty() &&
             std::ranges::none_of(known->progress, [](const auto& each) { return each.second.busy(); });
    });
    say(fmt::format("added {}", added));
  }

  const size_t groups_;
  api::KeyspaceRef keyspace_;
};

TEST(ScenarioManyNodes, idle_work_does_not_grow_and_a_zone_may_fail) {
  const size_t groups_per_node = size_from("FLUX_GROUPS_PER_NODE", 2);
  const size_t nodes = size_from("FLUX_NODES", 72);
  // Idle messages follow the number of nodes with which a node shares groups. That is lower in a still smaller cluster,
  // and in one with zones of equal size.
  const uint64_t of_small = ManyNodes(12 * groups_per_node + nodes % kZones, groups_per_node).idle_messages();
  ManyNodes large(nodes, groups_per_node);
  large.count_to(1);
  EXPECT_LE(large.idle_messages(), of_small * 3 / 2);
  large.lose_zone_of_controller();
  large.count_to(2);
}

TEST(ScenarioManyNodes, without_a_controller_a_node_asks_who_is_silent) {
  Nodes nodes(3, 5, [](size_t, node::NodeOptions& options) { options.mesh_nodes_max = 0; });
  for (size_t i = 2; i < nodes.size(); ++i) nodes.crash(i);
  nodes.until([&] { return nodes.replica(0, kControlGroup).core().leader() == kNobody; });
  std::optional<api::ClusterView> view;
  nodes.in_turn(0, [&] { nodes.node(0).admin(0).cluster({}, [&](Result<api::ClusterView> seen) { view = *seen; }); });
  ASSERT_TRUE(nodes.until([&] { return view.has_value(); }));
  for (const api::NodeView& each : view->nodes) EXPECT_EQ(each.silent, each.record.name > "n2") << each.record.name;
}

}  // namespace
}  // namespace flux::sim
