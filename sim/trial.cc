#include "trial.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "actors/cast.h"
#include "base/log.h"
#include "base/portion.h"
#include "base/thread_rng.h"
#include "disaster.h"
#include "draws.h"
#include "feed_watcher.h"
#include "history/after_loss.h"
#include "history/linearizability.h"
#include "rot.h"

namespace flux::sim {
namespace {

// The time for a cluster without faults to agree. It includes elections, snapshots, and timeouts of requests and
// connections.
constexpr Micros kSettle = Millis(30'000);
// The time for the operator to replace all damaged hosts after the faults have ended.
constexpr Micros kReplace = Millis(90'000);
// The time for an actor to end a phase. A restore may wait for minutes.
constexpr Micros kActorPhase = Millis(300'000);

TransactionWorkloadOptions on_other_keys(TransactionWorkloadOptions options) {
  options.load.prefix = "u:";
  options.first_host = options.clients;
  return options;
}

class Trial {
 public:
  Trial(const TrialOptions& options, Draws draws)
      : options_(options),
        minority_(draws.minority),
        world_(draws.world),
        invariants_(
            draws.knobs.node.limits, [this](std::string problem) { cluster_.report(std::move(problem)); },
            [this](NodeId node, const Status& why) { on_halted(node, why); },
            [this](NodeId node) { return cluster_.loop(cluster_.host_of(node).value()).clock_now(); }),
        cluster_(narrated(world_), std::move(draws.knobs), invariants_),
        workload_(world_, cluster_, draws.workload, Rng(draws.clients)),
        transactions_(world_, cluster_, draws.transactions, Rng(draws.transaction_clients)),
        later_transactions_(world_, cluster_, on_other_keys(draws.transactions), Rng(draws.transaction_clients + 1)),
        faults_(world_, cluster_, without(draws.plan), Rng(draws.faults)),
        watcher_(world_, cluster_, Rng(draws.feed)),
        stage_{world_, cluster_, invariants_, faults_.hands(), draws.features, draws.workload.wall_error_max},
        actors_(make_actors(stage_, Rng(draws.actors))) {
    world_.set_chop(cluster_.knobs().chop);
    world_.set_window(draws.window_bytes);
    invariants_.on_erasure = [this] { cluster_.flushes().note_erasure(world_.now()); };
    cluster_.flushes().on_first = [this] {
      transactions_.expect_flushes();
      later_transactions_.expect_flushes();
    };
  }
  ~Trial() {
    for (const auto& actor : actors_) actor->cancel();
    log::set_writer(nullptr);
  }
  Trial(const Trial&) = delete;
  Trial& operator=(const Trial&) = delete;

  TrialOutcome go() {
    if (!prepare()) return outcome();
    workload_.start();
    transactions_.start();
    for (const auto& actor : actors_) actor->begin(Actor::Phase::kWork);
    faults_.start();
    pass(Micros(options_.seconds * 800'000));
    if (!failed() && has(Feature::kDoctor)) act_on_a_claim();
    faults_.stop();
    if (failed() || (has(Feature::kDisaster) && !faults_.hands().busy() && !strike())) return outcome();
    if (cluster_.may_have_lost()) begin_new_history();
    make_peace();
    if (!failed() && has(Feature::kFeed)) check_feed();
    if (!failed()) take_turns(Actor::Phase::kAudit);
    if (!failed()) check_histories();
    return outcome();
  }

 private:
  // Prints the log lines of the nodes among the events.
  World& narrated(World& world) const {
    world.set_narrator(options_.narrator);
    if (options_.narrator) log::set_writer([&world](log::Level, std::string_view line) { world.say("{}", line); });
    return world;
  }
  bool failed() const { return !cluster_.problem().empty(); }

  bool has(Feature feature) const { return stage_.features.has(feature); }

  // Runs the world and the actors. Returns whether `done` or a problem has ended that in time.
  template <typename Done>
  bool run(Micros at_most, const Done& done) {
    return run_with(actors_, world_, world_.now() + at_most, [&] { return failed() || done(); });
  }
  void pass(Micros time) {
    run(time, [] { return false; });
  }

  // The cluster is created without faults: otherwise a fault could be an excuse for missing groups.
  bool prepare() {
    if (!run(kSettle, [this] { return cluster_.founded(); }))
      cluster_.report("the cluster is not founded: " + describe());
    if (!failed() && workload_.in_order()) create_ordered();
    if (!failed() && has(Feature::kFeed)) begin_feed();
    take_turns(Actor::Phase::kPrepare);
    return !failed();
  }

  void take_turns(Actor::Phase phase) {
    for (size_t i = 0; i < actors_.size() && !failed(); ++i) {
      actors_[i]->begin(phase);
      await(*actors_[i]);
    }
  }

  void stop_actors(Actor::Role role) {
    for (const auto& actor : actors_) {
      if (actor->role() == role) actor->stop();
    }
    for (const auto& actor : actors_) {
      if (actor->role() == role) await(*actor);
    }
  }

  void await(const Actor& actor) {
    if (!actor.is_idle() && !run(kActorPhase, [&] { return actor.is_idle(); }))
      cluster_.report("a client or an operator still waits: " + describe());
  }

  void act_on_a_claim() {
    faults_.freeze(minority_.fork());
    add_stopper(stage_, minority_.fork(), actors_);
    actors_.back()->begin(Actor::Phase::kPrepare);
    await(*actors_.back());
  }

  // Returns whether the cluster serves afterwards.
  bool strike() {
    for (const auto& actor : actors_) {
      if (actor->role() == Actor::Role::kOperator) actor->cancel();
    }
    const auto accept_loss = [this] {
      check_histories();
      cluster_.accept_loss();
      for (const auto& actor : actors_) {
        if (!actor->bears_loss()) actor->cancel();
      }
    };
    const auto wait = [this](Micros time, const std::function<bool()>& done) { run(time, done); };
    return Disaster(stage_, minority_.fork(), wait, accept_loss).strike() && !failed();
  }

  // The old site is gone by now, so the survivors owe their clients all promises again.
  void begin_new_history() {
    FLUX_PROBE("check: a history begins anew after a loss");
    cluster_.end_loss();
    transactions_.stop();
    later_transactions_.start();
  }
  TransactionWorkload& judged_transactions() { return cluster_.end_of_loss() ? later_transactions_ : transactions_; }

  FaultPlan without(FaultPlan plan) const {
    for (const FaultKind kind : options_.without) plan.every[static_cast<size_t>(kind)] = Micros(0);
    return plan;
  }

  void on_halted(NodeId node, const Status& why) {
    if (const std::optional<size_t> host = cluster_.host_of(node)) cluster_.failed(*host, why.with("a replica halted"));
  }

  // Repeats the request, because it is refused while groups settle.
  void create_ordered() {
    const api::CreateKeyspace request{.name = std::string(kOrdered), .kind = "range", .split_at = {"d", "p"}};
    const auto created = std::make_shared<bool>(false);
    for (int tries = 0; tries < 100 && !*created && !failed(); ++tries) {
      const std::optional<size_t> leader = cluster_.leader(kControlGroup);
      if (leader) {
        world_.at(world_.now(), cluster_.loop(*leader), [this, created, request, at = *leader] {
          cluster_.node(at).admin(0).change_cluster(
              {.request = request, .expected = {}}, [created](const api::ClusterReply& reply) {
                *created = *created || reply.status.ok() || reply.status.code() == ErrorCode::kAlreadyExists;
              });
        });
      }
      run(Millis(1000), [&] { return *created; });
    }
    if (!*created) cluster_.report("the range keyspace was not created: " + describe());
  }

  // Without faults, a quorum must make progress. Then all nodes must agree on the log and the state.
  void make_peace() {
    stage_.is_peace = true;
    stop_actors(Actor::Role::kOperator);
    workload_.peace();
    // If the membership can still change, the hosts that stay down might become a quorum.
    const Operator& hands = faults_.hands();
    const bool fixed = faults_.counts()[static_cast<size_t>(FaultKind::kAddNode)] == 0 && !hands.has_asked_removal() &&
                       !hands.busy() && hands.replaced() == 0 && !invariants_.is_forked();
    const bool some_stay_down = fixed && minority_.chance(0.4) && leave_minority_down();
    if (some_stay_down && !settle(false)) return;
    for (size_t i = 0; i < cluster_.hosts(); ++i) cluster_.start(i);
    end_plans();
    if (failed() || !replace_damaged()) return;
    pass(Micros(options_.seconds * 100'000));
    if (!failed()) end_plans();
    workload_.stop();
    judged_transactions().stop();
    stop_actors(Actor::Role::kClient);
    if (!failed()) end_plans();
    if (failed() || !settle(true) || !await_plans()) return;
    stage_.is_audit = true;
    for (const size_t i : cluster_.members()) {
      if (!failed()) audit(i);
    }
    if (!failed() && !judged_transactions().read_all(cluster_.members()))
      cluster_.report("the keys of transactions cannot be read in peace: " + describe());
    if (failed() || !settle(true)) return;
    invariants_.is_forked() ? compare_replicas() : compare_states();
  }

  // A plan may be waiting for voters. If the destination group has lost some since the plan was made, it cannot receive
  // shards until an operator adds voters.
  static bool waits_for_voters(const ctrl::Config& config, const ctrl::Plan& plan) {
    return std::any_of(plan.steps.begin(), plan.steps.end(), [&](const ctrl::Step& step) {
      const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
      if (move == nullptr || step.final()) return false;
      const ctrl::Group* destination = config.group(move->to);
      const ctrl::Keyspace* keyspace = config.place(move->shard).keyspace;
      return destination != nullptr && keyspace != nullptr && destination->voters.size() < keyspace->replication;
    });
  }

  // Cancels plans that are paused, have failed or cannot go on.
  void end_plans() {
    const auto open = [this]() -> std::optional<ctrl::PlanId> {
      const std::optional<size_t> leader = cluster_.leader(kControlGroup);
      if (!leader) return std::nullopt;
      const node::ClusterStatePtr cluster_state = cluster_.cluster_state(*leader);
      for (const auto& [id, plan] : cluster_state->plans) {
        if (plan.state == ctrl::PlanState::kPaused || plan.state == ctrl::PlanState::kFailed) return id;
        if (plan.state == ctrl::PlanState::kRunning && waits_for_voters(*cluster_state->config, plan)) return id;
      }
      return std::nullopt;
    };
    for (int tries = 0; tries < 100 && !failed(); ++tries) {
      const std::optional<size_t> leader = cluster_.leader(kControlGroup);
      const std::optional<ctrl::PlanId> plan = open();
      if (leader && !plan) return;
      if (plan) {
        world_.at(world_.now(), cluster_.loop(*leader), [this, at = *leader, plan = *plan] {
          cluster_.node(at).admin(0).change_cluster(
              {.request = api::ControlPlan{.plan = plan.value(), .verb = "cancel"}, .expected = {}},
              [](const api::ClusterReply&) {});
        });
      }
      pass(Millis(500));
    }
    if (!failed() && open()) cluster_.report("a plan cannot be cancelled: " + describe());
  }

  bool await_plans() {
    const auto have_ended = [this] {
      const std::optional<size_t> leader = cluster_.leader(kControlGroup);
      return leader && std::ranges::none_of(cluster_.cluster_state(*leader)->plans,
                                            [](const auto& each) { return each.second.active(); });
    };
    if (have_ended()) return true;
    for (const MonoTime until = world_.now() + kSettle + time_to_move_all(); !failed() && !have_ended();) {
      if (world_.now() >= until) cluster_.report("a plan does not end: " + describe());
      end_plans();
      pass(Millis(500));
    }
    return !failed() && settle(true);
  }

  bool replace_damaged() {
    if (faults_.hands().busy()) {
      run(kReplace, [this] { return !faults_.hands().busy(); });
    }
    if (faults_.hands().busy()) {
      cluster_.report(fmt::format("damaged hosts were not replaced: {}{}", faults_.hands().to_text(), describe()));
    }
    return !failed();
  }

  bool leave_minority_down() {
    if (!run(kSettle, [this] { return cluster_.converged(); })) return false;
    if (failed()) return false;
    // The minority of the smallest group is a minority of every group.
    std::vector<NodeId> voters;
    for (const GroupId id : cluster_.all_groups()) {
      const std::optional<size_t> leader = cluster_.leader(id);
      if (!leader) return false;
      const std::vector<NodeId> members = cluster_.group(*leader, id)->voters;
      if (voters.empty() || members.size() < voters.size()) voters = members;
    }
    for (size_t down = (voters.size() - 1) / 2; down > 0; --down) {
      const size_t pick = minority_.below(voters.size());
      if (const std::optional<size_t> host = cluster_.host_of(voters[pick])) {
        world_.say("n{} stays down", *host + 1);
        cluster_.power_cut(*host, env::testing::CrashPolicy::random(minority_.next()));
      }
      voters.erase(voters.begin() + static_cast<ptrdiff_t>(pick));
    }
    return true;
  }

  bool clients_idle() const { return workload_.idle() && transactions_.idle() && later_transactions_.idle(); }

  // A seed may limit moves to some KiB a second, of which each worker has a share. It may also give a chunk only one
  // record, and each chunk takes a commit and a rest of four times as long.
  Micros time_to_move_all() {
    const Knobs& knobs = cluster_.knobs();
    if (knobs.node.move_bytes_per_second == 0) return Micros(0);
    uint64_t bytes = 0;
    for (const GroupId id : invariants_.groups()) bytes += invariants_.of(id).replay().machine().engine().data_bytes();
    constexpr uint64_t kChunkMillis = 25;
    return Millis(1'000 * bytes * knobs.workers / knobs.node.move_bytes_per_second +
                  kChunkMillis * bytes / knobs.node.shard_chunk_bytes);
  }

  bool settle(bool all) {
    std::map<GroupId, Cluster::Mark> marks;
    // While some hosts are down, the cluster never comes to rest, because clients keep retrying.
    const auto settled = [&] { return all ? cluster_.converged() && clients_idle() : cluster_.goes_on(marks); };
    uint64_t asked = 0;
    // Checked rarely, because the check costs more than most events.
    const bool done = run(kSettle + time_to_move_all(), [&] { return (++asked % 64 == 0 && settled()); });
    if (!done && !settled()) cluster_.report("the cluster does not settle: " + describe());
    return !failed();
  }

  void audit(size_t i) {
    bool done = false;
    bool complete = false;
    workload_.audit(i, [&](bool all) { done = true, complete = all; });
    run(Millis(15'000), [&] { return done || failed(); });
    if (!failed() && !complete) cluster_.report(fmt::format("n{} does not answer reads in peace", i + 1));
  }

  // No replay knows the log after a fork.
  void compare_replicas() {
    for (const GroupId id : cluster_.all_groups()) {
      std::set<uint64_t> hashes;
      for (const size_t i : cluster_.members()) {
        if (cluster_.is_member(i, id)) hashes.insert(hash_without_rot(*cluster_.replica(i, id)->engine().snapshot()));
      }
      if (hashes.size() != 1) cluster_.report(fmt::format("the replicas of group {} differ: {}", id, describe()));
    }
  }

  void compare_states() {
    const std::vector<GroupId> groups = cluster_.all_groups();
    const std::optional<size_t> leader = cluster_.leader(kControlGroup);
    if (!leader) return cluster_.report("the controller has no leader in the end");
    invariants_.check_conservation(groups, *cluster_.cluster_state(*leader)->config);
    for (const GroupId id : groups) {
      if (!failed()) compare_states(id);
    }
  }

  void compare_states(GroupId id) {
    Replay& replay = invariants_.of(id).replay();
    if (Status status = replay.check_deadlines(); !status.ok()) return cluster_.report(status.to_string());
    if (Status status = replay.check_snapshot(); !status.ok()) return cluster_.report(status.to_string());
    const Result<uint64_t> expected = replay.state_hash();
    if (!expected.ok()) return cluster_.report(expected.status().to_string());
    for (size_t i = 0; i < cluster_.hosts(); ++i) {
      if (!cluster_.is_member(i, id)) continue;
      node::Replica* const replica = invariants_.of(id).replica_of(cluster_.node_id(i));
      if (replica == nullptr) continue;
      const uint64_t hash = hash_without_rot(*replica->engine().snapshot());
      world_.say("n{} group {}: state {:016x} at {}", i + 1, id, hash, replica->core().applied_index());
      if (*expected != hash) {
        return cluster_.report(
            fmt::format("the state of group {1} on n{0} differs from that of its log: {2}", i + 1, id, describe()));
      }
    }
    if (id != kControlGroup) workload_.check_sessions(replay.machine());
  }

  void begin_feed() {
    watcher_.start();
    const bool begun = run(kSettle, [this] { return watcher_.has_begun(); });
    if (!begun) cluster_.report("nobody can read the feed");
  }

  // The feed must lead to the same keys as the logs of the groups.
  void check_feed() {
    watcher_.finish();
    uint64_t asked = 0;
    const auto done = [&] { return (++asked % 64 == 0 && watcher_.knows(data_groups())); };
    // It may first ask nodes that were removed.
    if (run(Millis(60'000), done) || watcher_.knows(data_groups())) return;
    cluster_.report(fmt::format("the feed does not lead to the keys of the groups: {}; {}",
                                watcher_.difference(data_groups()), watcher_.describe()));
  }

  // After a fork the leaders stand in for the replays.
  std::vector<const kv::StateMachine*> data_groups() {
    std::vector<const kv::StateMachine*> groups;
    for (const GroupId id : cluster_.all_groups()) {
      if (id == kControlGroup) continue;
      if (!invariants_.is_forked()) {
        groups.push_back(&invariants_.of(id).replay().machine());
      } else if (const std::optional<size_t> leader = cluster_.leader(id)) {
        groups.push_back(&cluster_.replica(*leader, id)->state_machine());
      }
    }
    return groups;
  }

  void check_histories() {
    judged_transactions().check();
    history::History history = workload_.history();
    if (const auto end = cluster_.end_of_loss()) history = history::after_loss(history, end->since_start().count());
    if (options_.canary && !leave_one_out(history)) in_vain_ = true;
    const history::Verdict verdict = history::check_linearizable(history, {.steps_max_per_key = 1'000'000});
    steps_ = verdict.steps;
    undecided_ = undecided_ || verdict.answer == history::Verdict::Answer::kUndecided;
    if (verdict.answer != history::Verdict::Answer::kNo) return;
    std::string text = fmt::format("not linearizable: key {}", verdict.key);
    for (const history::Operation& each : verdict.counterexample) text += "\n  " + history::to_text(each);
    cluster_.report(std::move(text));
  }

  // Removes an acknowledged write whose value was read and that no other write can explain.
  static bool leave_one_out(history::History& history) {
    std::set<std::string> seen;
    std::map<std::pair<std::string, std::string>, int> writers;
    for (const history::Operation& each : history) {
      if (each.kind == history::Kind::kGet && each.outcome == history::Outcome::kOk && each.result) {
        seen.insert(*each.result);
      }
    }
    for (const history::Operation& each : history) ++writers[{each.key, each.argument}];
    for (auto each = history.begin(); each != history.end(); ++each) {
      if (each->kind != history::Kind::kSet || each->outcome != history::Outcome::kOk) continue;
      if (writers[{each->key, each->argument}] > 1) continue;
      if (!seen.contains(each->argument)) continue;
      history.erase(each);
      return true;
    }
    return false;
  }

  std::string describe() { return cluster_.describe() + (clients_idle() ? "" : "\n  clients are still waiting"); }

  TrialOutcome outcome() {
    TrialOutcome outcome;
    outcome.problem = cluster_.problem();
    outcome.story = world_.story();
    outcome.events = world_.events();
    outcome.simulated_us = world_.now().since_start().count();
    outcome.operations = workload_.counts();
    outcome.transactions = transactions_.counts();
    outcome.features = stage_.features;
    outcome.features.set(Feature::kDisaster, invariants_.is_forked());
    outcome.faults = faults_.counts();
    outcome.role_changes = invariants_.role_changes();
    outcome.entries = invariants_.entries();
    outcome.search_steps = steps_;
    outcome.undecided = undecided_;
    outcome.in_vain = in_vain_;
    return outcome;
  }

  const TrialOptions& options_;
  Rng minority_;
  World world_;
  Invariants invariants_;
  Cluster cluster_;
  Workload workload_;
  TransactionWorkload transactions_;
  TransactionWorkload later_transactions_;  // take over after a loss
  Faults faults_;
  FeedWatcher watcher_;
  Stage stage_;
  Actors actors_;
  uint64_t steps_ = 0;
  bool undecided_ = false;
  bool in_vain_ = false;
};

}  // namespace

TrialOutcome run_trial(const TrialOptions& options) {
  log::set_level(options.narrator ? log::Level::kDebug : log::Level::kOff);
  thread_rng() = Rng(options.seed);
  Draws draws = draw(options.seed, options.without_features);
  portion_halvings = draws.portion_halvings;
  budget_halvings = draws.budget_halvings;
  TrialOutcome outcome = Trial(options, std::move(draws)).go();
  portion_halvings = budget_halvings = 0;
  return outcome;
}

std::string describe_seed(const TrialOptions& options) {
  Draws draws = draw(options.seed, options.without_features);
  for (const FaultKind kind : options.without) draws.plan.every[static_cast<size_t>(kind)] = Micros(0);
  const node::NodeOptions& node = draws.knobs.node;
  return fmt::format(
      "{} nodes, {} groups of {}, {} clients, {} with transactions, {} sessions (at most {}, window {}), {}, segments "
      "of {} KiB, snapshots "
      "after {} bytes, "
      "election timeout {} ms; features: {}; faults: {}",
      draws.knobs.size, node.groups, node.replication, draws.workload.clients, draws.transactions.clients,
      draws.workload.session_clients, node.limits.sessions_max, node.limits.session_window,
      node.read_consistency == api::Consistency::kLease ? fmt::format("leases (drift {} ppm)", node.clock_drift_ppm_max)
                                                        : std::string("linearizable reads"),
      node.wal_segment_bytes / 1024, node.snapshot_log_bytes.get(), node.election_timeout_min.count() / 1000,
      draws.features.to_text(), draws.plan.to_text());
}

}  // namespace flux::sim
