// A program that follows the change feed of the default keyspace through one node after another, and goes on from its
// last resolved version each time. It checks that no change is missing, and that the changes of each key come in order.
// In the end it must know the same keys as the groups.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/lifetime.h"
#include "base/rng.h"
#include "cluster.h"
#include "kv/state_machine.h"
#include "world.h"

namespace flux::sim {

class FeedWatcher {
 public:
  FeedWatcher(World& world, Cluster& cluster, Rng rng);
  ~FeedWatcher();

  // Lets all groups keep the feed, then follows it. Begin no write before has_begun().
  void start() { visit(); }
  bool has_begun() const { return resolved_.has_value(); }
  // No more changes come. Reads on until it has all of them.
  void finish() { is_finishing_ = true; }
  // Whether it knows exactly the keys that the groups serve. Call it when no group has a command to apply.
  bool knows(const std::vector<const kv::StateMachine*>& groups) const;
  // The first thing that differs from the groups.
  std::string difference(const std::vector<const kv::StateMachine*>& groups) const;

  std::string describe() const;

 private:
  struct Guest;
  struct Known {
    std::optional<std::string> value;  // of a string
    Version version;
    bool operator==(const Known&) const = default;
  };
  using Keys = std::map<std::string, Known, std::less<>>;  // by encoded key

  void visit();
  void begin_feed(size_t host);
  void take(const api::FeedBatch& batch);
  void take(const api::Change& change);
  static Keys keys_of(const std::vector<const kv::StateMachine*>& groups);

  World& world_;
  Cluster& cluster_;
  Rng rng_;
  std::weak_ptr<Guest> guest_;  // in the process of a node, and ends with it
  Keys keys_;
  std::map<std::string, Version, std::less<>> newest_;  // of each key, also if it is deleted
  std::optional<Version> resolved_;
  std::optional<uint64_t> timeline_;
  MonoTime heard_;  // when the last batch came
  bool is_finishing_ = false;
  uint64_t changes_ = 0;
  uint64_t gaps_ = 0;
  Lifetime lifetime_;
};

}  // namespace flux::sim
