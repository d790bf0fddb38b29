#include "backup_runner.h"

#include "backup/verify.h"

namespace flux::sim {

BackupRunner::BackupRunner(World& world, Cluster& cluster, Invariants& invariants, Rng rng)
    : world_(world),
      cluster_(cluster),
      invariants_(invariants),
      rng_(rng),
      connection_(
          world, cluster, [this] { return cluster_.hosts(); },
          [this](Micros time, const std::function<bool()>& done) {
            world_.run(world_.now() + time, [&] { return done() || failed(); });
          },
          rng_.fork()),
      options_{.is_continuous = true,
               .interval = Millis(rng_.between(100, 1'500)),
               .base_every = Millis(rng_.between(5'000, 60'000)),
               .log_bytes_min = rng_.between(2'000, 200'000),
               .keep = Millis(rng_.chance(0.3) ? rng_.between(1'000, 20'000) : 0)},
      workspace_{.limits = cluster.knobs().node.limits} {
  FLUX_CHECK(backup::Repository::create(*store_, api::RepositoryId(rng_.next() | 1), {}).ok());
  repository_ = backup::Repository::open(store_, {}, std::launch::deferred).value();
  store_->fate = [this, failures = rng_.chance(0.5) ? 0.0 : 0.1](const std::string& name) {
    using StoreFate = backup::testing::MemoryStore::Fate;
    if (name.starts_with("log/") && !store_->objects.contains(name)) unchecked_links_.try_emplace(name, cut_began_);
    return !rng_.chance(failures) ? StoreFate::kDone : rng_.chance(0.5) ? StoreFate::kRefused : StoreFate::kAnswerLost;
  };
  connection_.before = [this](std::string_view request) {
    const bool takes_cut = request == write_fields(api::BackupCall(api::TakeCut{}));
    if (takes_cut) cut_began_ = invariants_.order().now();
    return Status();
  };
}

void BackupRunner::report(const Status& status) {
  if (!status.ok() && !failed()) cluster_.report("backup: " + status.to_string());
}

void BackupRunner::run(MonoTime until) {
  while (world_.now() < until && !failed()) {
    report(step());
    if (!rng_.chance(0.01)) continue;
    world_.say("the backup agent is killed");
    agent_.reset();
    connection_.sleep(Millis(rng_.between(0, 3'000)));
  }
}

Status BackupRunner::step() {
  if (agent_ == nullptr) {
    FLUX_TRY(agent_, backup::Agent::start(connection_, *repository_, options_));
  }
  FLUX_TRY(const Micros pause, agent_->step());
  FLUX_RETURN_IF_ERROR(check_new_cuts());
  connection_.sleep(pause);
  return {};
}

Status BackupRunner::check_new_cuts() {
  for (auto each = unchecked_links_.begin(); each != unchecked_links_.end();) {
    const auto& [name, began] = *each;
    if (!store_->objects.contains(name)) {
      ++each;
      continue;
    }
    const backup::LinkNumber number(backup::number_in(name).value());
    FLUX_TRY(const backup::Repository::StoredLink link, repository_->link(number));
    const std::string problem = link.cut ? invariants_.order().check(*link.cut, began) : "";
    if (!problem.empty()) return {ErrorCode::kCorruption, fmt::format("the cut of {}: {}", name, problem)};
    if (link.cut) cuts_.push_back(number);
    each = unchecked_links_.erase(each);
  }
  return {};
}

void BackupRunner::finish() {
  store_->fate = nullptr;
  options_.keep = Micros(0);
  agent_.reset();
  const backup::LinkNumber before = repository_->newest_link().value();
  for (const MonoTime until = world_.now() + Millis(60'000);
       agent_ == nullptr || agent_->newest_cut().link <= before;) {
    report(world_.now() < until ? step() : Status(ErrorCode::kTimeout, "the agent stores no cut in peace"));
    if (failed()) return;
  }
  const Result<backup::Inventory> inventory = backup::read_inventory(*repository_);
  if (!inventory.ok()) return report(inventory.status());
  report(check_replay(*inventory, agent_->newest_cut().link, true));
  std::erase_if(cuts_, [&](backup::LinkNumber cut) { return cut < inventory->start.cut.link; });
  for (int i = 0; i < 3 && !cuts_.empty(); ++i)
    report(check_replay(*inventory, cuts_[rng_.below(cuts_.size())], false));
  const Result<backup::Verified> verified = backup::verify(*repository_, workspace_);
  report(verified.status());
  if (verified.ok() && verified->problems > 0) report({ErrorCode::kCorruption, verified->first_problems.front()});
}

Status BackupRunner::check_replay(const backup::Inventory& inventory, backup::LinkNumber cut, bool is_final) {
  FLUX_TRY(const auto replay, backup::Replay::run(*repository_, inventory, {.cut = cut}, workspace_));
  backup::KeyRanges covered;
  for (const backup::Slice& slice : replay->slices()) {
    covered.add(slice.range);
    kv::StateMachine& truth = invariants_.of(slice.group).replay().machine();
    const auto last =
        std::ranges::find(replay->cut().last, slice.group, [](const auto& each) { return each.first.group; });
    if (!is_final || truth.applied() != last->second) continue;
    FLUX_TRY(const uint64_t expected, truth.engine().state_hash());
    FLUX_TRY(const uint64_t replayed, engine::state_hash(*slice.snapshot));
    if (replayed != expected) return {ErrorCode::kCorruption, fmt::format("group {} has another state", slice.group)};
  }
  const api::KeyRange all = api::keyspace_range({});
  if (covered.add(backup::bounded(all.start, all.end)).empty()) return {};
  return {ErrorCode::kCorruption, fmt::format("no group has some keys at the cut of link {}", cut)};
}

}  // namespace flux::sim
