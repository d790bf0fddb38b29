#include "actors/receipt_client.h"

#include "actors/resp_connection.h"
#include "api/copies.h"
#include "server/read_level.h"

namespace flux::sim {
namespace {

class ReceiptClient final : public Actor {
 public:
  ReceiptClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}
  bool bears_loss() const override { return true; }
  const Receipts& receipts() const { return receipts_; }

 private:
  void step() override {
    const size_t host = stage_.draw_host(rng_);
    if (!rest(Millis(0), pause_max_) || !cluster_.up(host)) return;
    const std::string key = kReceiptPrefix + std::to_string(receipts_.size());
    receipts_.push_back({.key = key, .host = host, .sent = now(), .status = {ErrorCode::kOutcomeUnknown, "no answer"}});
    const auto reply = call<api::WriteReply>(
        host, [key, patience = patience_, &loop = cluster_.loop(host)](node::Node& node, const auto& done) {
          const api::Command put = api::Put{.key = key, .value = "v"};
          node.kv(0).write({.commands = {&put, 1}, .deadline = loop.now() + patience}, done);
        });
    if (!reply) return;
    Receipt& receipt = receipts_.back();
    receipt.answered = now(), receipt.status = reply->status, receipt.position = reply->position;
    stage_.world.say("{} at {}:{}: {}", key, reply->position.group, reply->position.index, reply->status.to_string());
    if (reply->status.ok() && rng_.chance(0.3)) rng_.chance(0.5) ? await_copies(host, reply->position) : send_wait();
  }

  // On a new connection, WAIT is about one write.
  void send_wait() {
    connection_.hang_up();
    const Replies replies =
        connection_.ask_all({{"set", "waited", "v"},
                             {"client", "position"},
                             {"wait", std::to_string(rng_.between(1, 4)), std::to_string(rng_.between(1, 200))}});
    if (std::ranges::any_of(replies, [](const RespReply& each) { return is_error(each); })) return;
    const server::ReadLevel level = server::ReadLevel::parse("session=" + replies[1].text).value();
    for (const api::Position& position : level.after) {
      // Cluster version 1 cannot count.
      if (position.config != ConfigNum()) check_copies(position, std::stoull(replies[2].text));
    }
  }

  void await_copies(size_t host, const api::Position& position) {
    if (!cluster_.up(host)) return;
    const api::CopiesWanted wanted{.positions = {position},
                                   .copies = static_cast<uint32_t>(rng_.between(1, 4)),
                                   .deadline = cluster_.loop(host).clock_now() + Millis(rng_.below(200))};
    const auto found =
        call<api::CopiesFound>(host, [wanted, &loop = cluster_.loop(host)](node::Node& node, const auto& done) {
          api::await_copies(node.kv(0), wanted, [&loop] { return loop.now(); }, done);
        });
    if (found) check_copies(position, found->copies);
  }

  void check_copies(const api::Position& position, uint64_t copies) {
    if (stage_.truth.is_forked()) return;
    if (copies > 0) FLUX_PROBE("check: the count of WAIT");
    const size_t most = stage_.truth.of(position.group).copies_max(position.index);
    if (copies > most)
      report(fmt::format("WAIT counts {} copies of {}:{}, and there are {}", copies, position.group, position.index,
                         most));
  }

  void audit() override {
    const std::set<std::string> found = texts_of(connection_.insist({"keys", kReceiptPrefix + std::string("*")}));
    node::ClusterStatePtr state;
    if (!insist("a leader of the controller", [&] { return (state = controller()) != nullptr; })) return;
    for (const Receipt& each : receipts_) {
      const std::string problem = problem_of(each, found.contains(each.key), *state);
      if (!problem.empty())
        report(fmt::format("the write of {} at {}:{} {}", each.key, each.position.group, each.position.index, problem));
    }
  }

  std::string problem_of(const Receipt& receipt, bool is_found, const node::ClusterState& state) {
    if (!receipt.status.ok())
      return is_found && !is_indeterminate(receipt.status.code()) ? "was refused, and is there" : "";
    if (!stage_.aftermath && cluster_.flushes().must_follow(receipt.answered)) {
      FLUX_PROBE("check: a flush has erased the writes before it");
      return is_found ? "has outlived a later flush" : "";
    }
    if (!is_found && cluster_.flushes().may_follow(receipt.sent)) return "";
    if (!stage_.aftermath) return is_found ? "" : "is lost";
    const Aftermath& after = *stage_.aftermath;
    const auto kept = after.verdicts.find(receipt.position.group);
    const api::Verdict verdict = kept != after.verdicts.end() ? kept->second : api::Verdict::kUnfenced;
    if (verdict != api::Verdict::kUnfenced && after.lost_hosts.contains(receipt.host) &&
        receipt.sent > after.serves_since && !is_found)
      return "was taken by the old primary, which should have stopped";
    // A move may save a write that its group has lost. Without a term, the times of writes have to decide.
    const bool is_exact =
        stage_.truth.groups().size() == 2 && (receipt.position.term != Term() || stage_.wall_error_max == Micros(0));
    // The kept log may end with an earlier attempt of the write, which a deposed leader had taken.
    const bool is_sole = verdict == api::Verdict::kNoLoss || receipt.answered - receipt.sent < Millis(20);
    if (is_found)
      return is_exact && is_sole && !state.check_kept(receipt.position).ok() ? "is there, and is called lost" : "";
    FLUX_PROBE("check: a failover has lost a write");
    const bool was_safe = verdict == api::Verdict::kNoLoss && served(receipt.position.group, receipt.key);
    if (!cluster_.may_have_lost() || was_safe) return "is lost in spite of the verdict";
    if (!state.check_kept(receipt.position).ok() || has_moved_to_dropped_group(receipt.key, state)) return "";
    return may_pass_for_kept(receipt.position, state) ? "" : "is lost, and a read of its position is not told so";
  }

  // A position of cluster version 2 has no term, so nothing tells it from a deposed leader's entry at its index.
  static bool may_pass_for_kept(const api::Position& position, const node::ClusterState& state) {
    const std::vector<api::Timeline>& timelines = state.upkeep->timelines;
    return position.term == Term() && std::ranges::any_of(timelines, [&](const api::Timeline& each) {
             const auto fork = std::ranges::find(each.forks, position.group, &api::Fork::group);
             return fork != each.forks.end() && position.index <= fork->last.index;
           });
  }

  // The operator has given up the shards of such a group. A position only names the group that took the write.
  bool has_moved_to_dropped_group(const std::string& key, const node::ClusterState& state) {
    return std::ranges::any_of(state.upkeep->timelines, [&](const api::Timeline& each) {
      return std::ranges::any_of(each.dropped, [&](GroupId group) { return served(group, key); });
    });
  }

  // Whether the group had the key's shard when the disaster struck.
  bool served(GroupId group, const std::string& key) {
    return stage_.truth.of(group).replay().machine().serves(api::encoded_key({}, key));
  }

  const Millis pause_max_{rng_.between(100, 500)};
  const Millis patience_{rng_.between(200, 3'000)};
  RespConnection connection_{*this, rng_.fork()};
  Receipts receipts_;
};

}  // namespace

const Receipts* add_receipt_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<ReceiptClient>(stage, rng));
  return &static_cast<ReceiptClient&>(*actors.back()).receipts();
}

}  // namespace flux::sim
