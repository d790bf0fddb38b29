// Goal: voters and standbys are spread over regions first and zones second, and balancing comes to an end.
#include "ctrl/standbys.h"

#include <gtest/gtest.h>

#include "base/rng.h"
#include "ctrl/spread.h"
#include "ctrl/testing/controller.h"

namespace flux::ctrl {
namespace {

using namespace testing;

// A site is written as two letters: its region and its zone.
void place(Controller& controller, uint64_t id, const std::string& site) {
  controller.ok(AnnounceSite{.node = NodeId(id), .site = {.region = site.substr(0, 1), .zone = site.substr(1)}});
}

Controller cluster(const std::vector<std::string>& sites, uint64_t groups) {
  Controller controller(sites.size());
  for (size_t i = 0; i < sites.size(); ++i) place(controller, i + 1, sites[i]);
  for (uint64_t id = 1; id <= groups; ++id) controller.ok(join({id}));
  controller.run();
  controller.ok(hash_keyspace("default", static_cast<uint32_t>(groups)));
  controller.run();
  return controller;
}

std::string sites_of(Controller& controller, const std::set<NodeId>& nodes) {
  std::multiset<std::string> sites;
  for (const NodeId id : nodes) {
    const api::Site& site = controller.state().topology.site_of(id);
    sites.insert(site.region + site.zone);
  }
  std::string text;
  for (const std::string& site : sites) text += (text.empty() ? "" : " ") + site;
  return text;
}

void expect_voters_in(Controller& controller, std::string_view sites) {
  for (const auto& [id, group] : controller.config().groups) {
    EXPECT_EQ(sites_of(controller, group.voters), sites) << "group " << id.value();
  }
}

TEST(Sites, a_lost_zone_is_replaced_and_gets_its_voters_back) {
  Controller controller = cluster({"e1", "e1", "e1", "e2", "w1"}, 6);
  expect_voters_in(controller, "e1 e2 w1");
  controller.ok(ReportSilent{.nodes = {NodeId(4)}, .lost = {NodeId(4)}});
  controller.run();
  expect_voters_in(controller, "e1 e1 w1");
  controller.ok(ReportSilent{});
  controller.run();
  expect_voters_in(controller, "e1 e2 w1");
}

TEST(Sites, balancing_ends_with_the_widest_spread_for_any_sites) {
  Rng rng(1);
  for (int round = 0; round < 100; ++round) {
    Controller controller = cluster(std::vector<std::string>(rng.between(3, 9), "e1"), rng.between(1, 8));
    std::set<char> regions;
    for (uint64_t id = 1; id <= controller.config().nodes.size(); ++id) {
      const std::string site{"eeewn"[rng.below(5)], "112"[rng.below(3)]};
      place(controller, id, site);
      regions.insert(site[0]);
    }
    controller.run(1'000);
    for (const auto& [id, group] : controller.config().groups) {
      const std::string sites = sites_of(controller, group.voters);
      for (const char region : regions) ASSERT_NE(sites.find(region), std::string::npos) << round << ": " << sites;
    }
  }
}

TEST(Sites, group_0_has_fewer_voters_if_it_then_survives_any_zone) {
  Controller controller = cluster({"e1", "e1", "e1", "e1", "e1", "e2", "e2", "e3"}, 1);
  const std::set<NodeId> voters = control_voters(controller.state(), {NodeId(1), NodeId(2), NodeId(3), NodeId(4)});
  EXPECT_EQ(sites_of(controller, voters), "e1 e1 e2 e2 e3");
  EXPECT_EQ(control_voters(controller.state(), voters), voters);
}

TEST(Sites, standbys_are_spread_over_zones_and_get_no_vote) {
  Controller controller = cluster({"e1", "e1", "e1"}, 4);
  controller.ok(SetStandbyCopies{2});
  uint64_t id = 3;
  for (const char* site : {"w1", "w1", "w2"}) {
    controller.ok(AddNodeAs{.node = node(++id)});
    place(controller, id, site);
    controller.ok(announce(id));
  }
  controller.run();
  expect_voters_in(controller, "e1 e1 e1");
  const api::Topology& topology = controller.state().topology;
  size_t on_first = 0;
  for (const auto& [number, group] : controller.config().groups) {
    EXPECT_EQ(sites_of(controller, topology.standbys_of(number)), "w1 w2");
    on_first += topology.standbys_of(number).count(NodeId(4));
  }
  EXPECT_EQ(on_first, 2U);
  EXPECT_EQ(sites_of(controller, control_voters(controller.state(), {})), "e1 e1 e1");
}

}  // namespace
}  // namespace flux::ctrl
