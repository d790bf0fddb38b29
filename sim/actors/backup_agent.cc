// The backup agent, which is killed now and then, and an operator who prunes. The store fails single calls, and is away
// or full for a while. No such trouble may end the agent. Each cut must be consistent, and must replay to the states
// that the groups had.
#include "actors/archive.h"
#include "backup/agent.h"
#include "backup/prune.h"
#include "backup/testing/memory_store.h"
#include "backup/verify.h"
#include "rot.h"

namespace flux::sim {
namespace {

class BackupAgent final : public Actor {
 public:
  BackupAgent(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {
    FLUX_CHECK(backup::Repository::create(*store_, api::RepositoryId(rng_.next() | 1), {}).ok());
    archive_ = {backup::Repository::open(store_, {}, std::launch::deferred).value(),
                {.limits = cluster_.knobs().node.limits}};
    store_->fate = [this](const std::string& name) { return fate_of(name); };
    connection_.before = [this, usual = connection_.before](std::string_view request) {
      if (request == write_fields(api::BackupCall(api::TakeCut{}))) cut_began_ = stage_.truth.order().now();
      return usual(request);
    };
  }
  Archive& archive() { return archive_; }

 private:
  using StoreFate = backup::testing::MemoryStore::Fate;
  struct StoredCut {
    WallMillis time;
    bool is_known = false;  // it was taken before a fork, so the truth has its entries
  };

  backup::Repository& repository() { return *archive_.repository; }
  void check(const Status& status) {
    if (!status.ok()) report("backup: " + status.to_string());
  }

  StoreFate fate_of(const std::string& name) {
    const bool is_new = !store_->objects.contains(name);
    if (name.starts_with("log/") && is_new) unchecked_links_.try_emplace(name, cut_began_);
    if (stage_.is_audit) return StoreFate::kDone;
    // A deletion makes room.
    if (!is_new && trouble_ == ErrorCode::kNoSpace && std::exchange(trouble_until_, now()) > now())
      has_pruned_while_full_ = true;
    store_->failure = now() < trouble_until_ ? trouble_ : ErrorCode::kUnavailable;
    if (now() < trouble_until_) return StoreFate::kRefused;
    return !rng_.chance(failures_) ? StoreFate::kDone : rng_.chance(0.5) ? StoreFate::kRefused : StoreFate::kAnswerLost;
  }

  void step() override {
    check(work());
    if (!rng_.chance(0.02)) return;
    const uint64_t event = rng_.below(4);
    if (event == 0) return prune();
    if (event == 1) {
      trouble_ = rng_.chance(0.5) ? ErrorCode::kNoSpace : ErrorCode::kUnavailable;
      trouble_until_ = now() + Millis(rng_.between(100, 6'000));
      return stage_.world.say("the repository is {}", trouble_ == ErrorCode::kNoSpace ? "full" : "away");
    }
    stage_.world.say("the backup agent is killed");
    agent_.reset();
    rest(Millis(0), Millis(10'000));
  }

  Status work() {
    if (agent_ == nullptr) {
      FLUX_TRY(agent_, backup::Agent::start(connection_, repository(), options_));
    }
    FLUX_TRY(const Micros pause, agent_->step());
    if (options_.keep != Micros(0)) allow_pruning(std::chrono::duration_cast<Millis>(options_.keep));
    FLUX_RETURN_IF_ERROR(check_new_cuts());
    sleep(pause);
    return {};
  }

  void prune() {
    const Millis keep(rng_.between(5'000, 40'000));
    allow_pruning(keep);
    const auto plan = backup::plan_prune(repository(), stage_.world.wall_now(), keep);
    const Status status = plan.ok() ? backup::prune(repository(), *plan).status() : plan.status();
    if (!is_excused(status)) check(status);
  }

  void allow_pruning(Millis keep) {
    kept_from_ =
        std::max(kept_from_, WallMillis(stage_.world.wall_now().value() - static_cast<uint64_t>(keep.count())));
  }

  Status check_new_cuts() {
    for (const auto& [name, began] : std::map(unchecked_links_)) {
      if (!store_->objects.contains(name)) continue;
      unchecked_links_.erase(name);
      const backup::LinkNumber number(backup::number_in(name).value());
      FLUX_TRY(const backup::Repository::StoredLink link, repository().link(number));
      if (!link.cut) continue;
      const bool is_known = !stage_.truth.is_forked();
      cuts_[number] = {.time = link.cut->time, .is_known = is_known};
      const std::string problem = is_known ? stage_.truth.order().check(*link.cut, began) : "";
      if (!problem.empty()) return {ErrorCode::kCorruption, fmt::format("the cut of {}: {}", name, problem)};
    }
    return {};
  }

  void audit() override {
    options_.keep = Micros(0);
    agent_.reset();
    const backup::LinkNumber before = repository().newest_link().value();
    for (const MonoTime until = now() + Millis(60'000); agent_ == nullptr || agent_->newest_cut().link <= before;) {
      check(now() < until ? work() : Status(ErrorCode::kTimeout, "the agent stores no cut in peace"));
      if (is_cancelled() || !cluster_.problem().empty()) return;
    }
    if (has_pruned_while_full_) check(finish_pruning());
    check(check_all_cuts());
  }

  // A full store takes the new start only after deletions. If pruning fails between them, its next run stores it.
  Status finish_pruning() {
    FLUX_TRY(const backup::PrunePlan plan, backup::plan_prune(repository(), kept_from_, Micros(0)));
    return backup::prune(repository(), plan).status();
  }

  Status check_all_cuts() {
    FLUX_TRY(const backup::Inventory inventory, backup::read_inventory(repository()));
    for (const auto& [link, cut] : cuts_) {
      if (link >= inventory.start.cut.link) {
        FLUX_RETURN_IF_ERROR(check_replay(inventory, link, cut.is_known));
      } else if (cut.time > kept_from_) {
        return {ErrorCode::kCorruption, fmt::format("the cut of link {} was pruned before its time", link)};
      }
    }
    // A base of a rotten replica differs from the log, and verify rightly says so.
    const auto has_rotted = [this](GroupId group) { return stage_.truth.of(group).has_rotted; };
    if (std::ranges::any_of(stage_.truth.groups(), has_rotted)) return {};
    FLUX_TRY(const backup::Verified verified, backup::verify(repository(), archive_.workspace));
    return verified.problems == 0 ? Status() : Status(ErrorCode::kCorruption, verified.first_problems.front());
  }

  Status check_replay(const backup::Inventory& inventory, backup::LinkNumber cut, bool is_known) {
    FLUX_TRY(const auto replay, backup::Replay::run(repository(), inventory, {.cut = cut}, archive_.workspace));
    backup::KeyRanges covered;
    std::map<GroupId, std::shared_ptr<const engine::Snapshot>> states;
    for (const backup::Slice& slice : replay->slices()) covered.add(slice.range), states[slice.group] = slice.snapshot;
    const api::KeyRange all = api::keyspace_range({});
    if (!replay->cut().is_torn && !covered.add(backup::bounded(all.start, all.end)).empty())
      return {ErrorCode::kCorruption, fmt::format("no group has some keys at the cut of link {}", cut)};
    // A restore finishes the transactions that are decided, and no log has that state.
    const auto has_decisions = [this](const auto& last) {
      return !past_.at(last.first.group, last.second.index).machine().transactions().decisions().empty();
    };
    if (!is_known || std::ranges::any_of(replay->cut().last, has_decisions)) return {};
    FLUX_PROBE("check: a cut is compared with the log");
    for (const auto& [life, last] : replay->cut().last) {
      const auto state = states.find(life.group);
      if (state != states.end() && hash_without_rot(*state->second) != *past_.at(life.group, last.index).state_hash())
        return {ErrorCode::kCorruption,
                fmt::format("group {} has another state at the cut of link {}", life.group, cut)};
    }
    return {};
  }

  const std::shared_ptr<backup::testing::MemoryStore> store_ = std::make_shared<backup::testing::MemoryStore>();
  const double failures_ = rng_.chance(0.5) ? 0.0 : 0.1;
  ErrorCode trouble_ = ErrorCode::kUnavailable;
  MonoTime trouble_until_;
  bool has_pruned_while_full_ = false;
  Archive archive_;
  ToolConnection<Cluster> connection_ = connect_tool();
  backup::AgentOptions options_{.is_continuous = true,
                                .interval = Millis(rng_.between(300, 1'500)),
                                .base_every = Millis(rng_.between(5'000, 60'000)),
                                .log_bytes_min = rng_.between(2'000, 200'000),
                                .keep = Millis(rng_.chance(0.3) ? rng_.between(1'000, 20'000) : 0)};
  std::unique_ptr<backup::Agent> agent_;
  uint64_t cut_began_ = 0;                           // EntryOrder::now() at the newest api::TakeCut
  std::map<std::string, uint64_t> unchecked_links_;  // with cut_began_ at their first put
  std::map<backup::LinkNumber, StoredCut> cuts_;
  WallMillis kept_from_;  // no prune may delete a later cut
  PastStates past_{stage_.truth, cluster_.knobs().node.limits};
};

}  // namespace

Archive& add_backup_agent(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<BackupAgent>(stage, rng));
  return static_cast<BackupAgent&>(*actors.back()).archive();
}

}  // namespace flux::sim
