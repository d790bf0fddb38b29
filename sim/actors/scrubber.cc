// An operator who lets the groups be scrubbed all the time, and holds each verdict against the log. Only rot may make
// a hash wrong, and wrong copies may outvote right ones only if they are more. In the end no group may have both.
#include <ranges>

#include "actors/cast.h"
#include "rot.h"

namespace flux::sim {
namespace {

class Scrubber final : public Actor {
 public:
  Scrubber(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  void prepare() override {
    insist("a schedule of scrubs", [this] { return change(api::SetScrub{rng_.between(1'000, 2'500)}).ok(); });
  }

  void step() override {
    if (!rest(Millis(100), Millis(200))) return;
    judge_new_verdicts();
    // A replica that has stopped for its repair may be waiting for this.
    for (const auto& [group, record] : std::map(records())) {
      if (stage_.is_peace && !stage_.truth.is_forked() && !record.wrong.empty()) decide(group);
    }
  }

  void audit() override {
    if (stage_.truth.is_forked()) return;
    insist("the repair of rotten replicas", [this] {
      judge_new_verdicts();
      return std::ranges::all_of(cluster_.all_groups(), [this](GroupId group) { return is_mended(group); });
    });
  }

  const std::map<GroupId, api::ScrubRecord>& records() {
    return stage_.truth.of(kControlGroup).replay().control().upkeep.scrubs;
  }

  void judge_new_verdicts() {
    for (const auto& [group, record] : records()) {
      if (record.index <= judged_[group].index) continue;
      const uint64_t right = past_.at(group, record.index).state_hash().value();
      judged_[group] = {record.index, right};
      const auto copies_with = [&hashes = record.hashes](uint64_t hash) {
        return std::ranges::count(std::views::values(hashes), hash);
      };
      if (copies_with(right) < std::ssize(record.hashes) && !stage_.truth.of(group).has_rotted)
        report(fmt::format("a scrub finds a wrong replica of group {} at {}, where nothing has rotted", group,
                           record.index));
      if (record.trusted == right && !record.wrong.empty()) FLUX_PROBE("check: a scrub finds a rotten replica");
      // The record forgets the hashes of members that have left since. Each may have been a wrong copy.
      if (record.trusted.value_or(right) != right &&
          copies_with(*record.trusted) + count_gone(group, record.index) <= copies_with(right))
        report(fmt::format("{} wrong copies of group {} outvote {} right ones", copies_with(*record.trusted), group,
                           copies_with(right)));
    }
  }

  std::ptrdiff_t count_gone(GroupId group, Index since) {
    const ctrl::Config& config = stage_.truth.of(kControlGroup).replay().control().config();
    return std::ranges::count_if(stage_.truth.of(group).membership_at(since).members(), [&](NodeId node) {
      return config.node(node) == nullptr || config.node(node)->state == ctrl::NodeState::kRemoved ||
             (group != kControlGroup && !config.group(group)->has(node));
    });
  }

  bool is_mended(GroupId group) {
    std::set<bool> kinds;
    for (const size_t host : cluster_.members()) {
      node::Replica* const replica = cluster_.is_member(host, group) ? cluster_.replica(host, group) : nullptr;
      if (replica != nullptr && !replica->running()) return decide(group), false;
      if (replica != nullptr) kinds.insert(has_rot(replica->engine()));
    }
    if (kinds.size() > 1) decide(group);
    return kinds.size() <= 1 && !cluster_.members().empty();
  }

  // The operator settles a comparison without a majority. He trusts a right copy, or any if there is none.
  void decide(GroupId group) {
    if (!records().contains(group) || records().at(group).trusted) return;
    judge_new_verdicts();
    const std::map<NodeId, uint64_t> hashes = records().at(group).hashes;
    const uint64_t right = judged_[group].right_hash;
    const bool has_right = std::ranges::count(std::views::values(hashes), right) > 0;
    for (const auto& [node, hash] : hashes) {
      if ((hash == right || !has_right) && change(api::TrustReplica{.group = group, .node = node}).ok()) return;
    }
  }

  struct Judged {
    Index index;
    uint64_t right_hash = 0;
  };
  PastStates past_{stage_.truth, cluster_.knobs().node.limits};
  std::map<GroupId, Judged> judged_;
};

}  // namespace

void add_scrubber(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Scrubber>(stage, rng)); }

}  // namespace flux::sim
