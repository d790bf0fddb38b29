#include "node/readiness.h"

#include <fmt/core.h>

#include <map>
#include <memory>

#include "base/planted.h"

namespace flux::node {
namespace {

// Used only on its loop.
struct Collection {
  env::Loop& home;
  api::ChecksDone done;
  size_t awaited;  // workers and replicas
  std::map<GroupId, Status> results = {};

  void take_one() {
    if (--awaited > 0) return;
    std::vector<api::Check> checks;
    for (const auto& [group, status] : results) {
      checks.push_back(
          {.name = fmt::format("group_{}_caught_up", group), .ok = status.ok(), .detail = status.message()});
    }
    std::exchange(done, nullptr)(std::move(checks));
  }
};

bool counts_for_commits(const Replica& replica) {
  if (!replica.running() || replica.retiring()) return false;
  const raft::Membership& membership = replica.core().membership();
  return membership.is_voter(replica.core().id()) || membership.waits_for(replica.core().id());
}

void ask_replicas(Worker& worker, const std::shared_ptr<Collection>& all) {
  std::vector<Replica*> asked;
  for (const auto& [group, replica] : worker.replicas()) {
    if (counts_for_commits(*replica) && !is_planted("ready_before_caught_up")) asked.push_back(replica.get());
  }
  // A loop runs what one thread posts in order, so this comes before the answers.
  all->home.post([all, count = asked.size()] { all->awaited += count, all->take_one(); });
  for (Replica* const replica : asked) {
    replica->reads().confirm_caught_up([all, group = replica->id()](const Status& status) {
      all->home.post([all, group, status] { all->results[group] = status, all->take_one(); });
    });
  }
}

constexpr Micros kReadPatience = Millis(250);
constexpr std::string_view kProbedKey = "";

using Probe = std::shared_ptr<api::AdminDone>;  // null once it has been answered

void answer(const Probe& probe, const Status& status) {
  if (*probe != nullptr) std::exchange(*probe, nullptr)(status);
}

void excuse_if_busy(Workers& workers, env::Loop& home, GroupId group, const Probe& probe) {
  home.call_after(kReadPatience, [&workers, &home, group, probe] {
    if (*probe == nullptr) return;
    for (size_t i = 0; i < workers.size(); ++i) {
      workers.at(i).loop().post([&worker = workers.at(i), &home, group, probe] {
        const Replica* const replica = worker.find(group);
        if (replica == nullptr || !counts_for_commits(*replica)) return;
        if (replica->has_paused_entry() ||
            replica->state_machine().locks().holder_of(api::encoded_key({}, kProbedKey)) != nullptr)
          home.post([probe] { answer(probe, {}); });
      });
    }
    excuse_if_busy(workers, home, group, probe);
  });
}

}  // namespace

void check_read(Workers& workers, Worker& home, api::KvService& kv, api::AdminDone done) {
  const Probe probe = std::make_shared<api::AdminDone>(std::move(done));
  // It asks for no value, so its outcome does not depend on what a user keeps in that key.
  const std::string_view keys[] = {kProbedKey};
  kv.read({.what = api::GetRequest{.keys = keys, .values = false}, .consistency = api::Consistency::kLinearizable},
          [probe](const api::ReadReply& reply) { answer(probe, reply.status); });
  if (const auto& routes = home.cluster_state()->routes)
    excuse_if_busy(workers, home.loop(), routes->group_of(kProbedKey), probe);
}

void check_caught_up(Workers& workers, env::Loop& home, api::ChecksDone done) {
  const auto all =
      std::make_shared<Collection>(Collection{.home = home, .done = std::move(done), .awaited = workers.size()});
  for (size_t i = 0; i < workers.size(); ++i) {
    workers.at(i).loop().post([&worker = workers.at(i), all] { ask_replicas(worker, all); });
  }
}

}  // namespace flux::node
