// While a keyspace has a quota, each node reports its use to the controller's leader in rounds, and learns the sum and
// its shares (docs/design/0040-quotas.md).
#include <algorithm>
#include <set>

#include "node/upkeep/parts.h"
#include "node/upkeep/quota_ledger.h"

namespace flux::node {
namespace {

constexpr Micros kQuotaRound = Millis(100);
constexpr Micros kQuotaRoundPerNode = Millis(10);  // so the leader takes at most 100 reports a second
constexpr Micros kUsualHandOver = Millis(2'000);
constexpr Micros kQuotaAnswerWait = Millis(1'000);

// Goes from worker to worker.
struct QuotaRound {
  std::shared_ptr<const QuotaAccounts> accounts;
  ClusterStatePtr known;
  QuotaReport report;
  std::optional<ConfigNum> config_of_caps;  // none: the last round has got no answer
  bool is_config_new = false;               // so two groups may still count one shard
  std::set<KeyspaceId> cannot_evict = {};

  void visit(Worker& worker, Replica& replica) {
    QuotaGuard& guard = replica.writes().quotas();
    guard.forget(!replica.leads());
    const auto progress = known->progress.find(replica.id());
    if (!replica.leads() || progress == known->progress.end()) return;
    const bool has_caps = !progress->second.busy() && config_of_caps >= progress->second.changed;
    has_caps ? replica.evictor().trim_only(*accounts) : replica.evictor().trim_only({});
    if (progress->second.busy() && is_config_new) return;
    for (const auto& [id, account] : *accounts) {
      SpaceUse use = guard.measure(*account);
      const SpaceUse cap = account->cap();
      // No key may go for an estimate.
      if (has_caps && account->is_cache && use.bytes > cap.bytes)
        use = guard.measure(*account, QuotaGuard::Urgency::kNow);
      if (has_caps && account->is_cache && !replica.evictor().trim(id, use, cap)) cannot_evict.insert(id);
      report.parts[id].groups[replica.id()] = use;
      account->note(replica.id(), replica.state_machine().config_num(), use);
    }
    if (replica.evictor().has_work()) worker.wake(replica);
  }
};

class QuotaService final : public UpkeepService {
 public:
  explicit QuotaService(const UpkeepParts& parts)
      : parts_(parts), loop_(parts.home().loop()), quotas_(parts.shared.admission.quotas()) {}

  void on_cluster_state() override {
    const ClusterState& known = *parts_.controller.cluster_state();
    if (known.quotas.empty() && !is_running_) return;
    QuotaAccounts accounts = *quotas_.accounts.get();
    api::Traffic::Limits limits = *quotas_.traffic.limits.get();
    const auto has_ended = [&](const auto& each) { return !known.quotas.contains(each.first); };
    std::erase_if(accounts, has_ended), std::erase_if(limits, has_ended);
    for (const auto& [id, quota] : known.quotas) {
      const bool is_cache = known.eviction.contains(id) && parts_.shared.options.engine == EngineKind::kMemory;
      std::shared_ptr<QuotaAccount>& account = accounts[id];
      if (account != nullptr && account->quota == quota && account->is_cache == is_cache) continue;
      const ctrl::Keyspace& keyspace = *known.config->keyspace(id);
      const auto old =
          std::exchange(account, std::make_shared<QuotaAccount>(keyspace.name, keyspace.ref(), quota, is_cache));
      if (old != nullptr) account->succeed(*old);
      (limits[id] = std::make_shared<api::RateLimit>())->set_rate(static_cast<double>(quota.rate));
    }
    quotas_.accounts.set(std::move(accounts));
    quotas_.traffic.limits.set(std::move(limits));
    if (!std::exchange(is_running_, true)) loop_.post([this] { begin_round(); });
  }

  void on_peer_call(NodeId from, std::string request, api::CallDone done) override {
    const Result<QuotaReport> report = read_fields<QuotaReport>(request, "a report about quotas");
    if (!report.ok()) return done(report.status());
    const Replica& own = *parts_.home().find(kControlGroup);
    if (!own.leads()) return done(Status(ErrorCode::kNotLeader, "this node does not lead the controller"));
    if (std::exchange(ledger_term_, own.core().term()) != own.core().term()) ledger_ = {};
    const MonoTime now = loop_.now();
    done(write_fields(ledger_.take(from, *report, *parts_.controller.cluster_state(), now, now + 10 * pause())));
  }

 private:
  Micros pause() const { return std::max(kQuotaRound, kQuotaRoundPerNode * std::ssize(parts_.shared.registry.ids())); }

  void begin_round() {
    const ClusterStatePtr known = parts_.controller.cluster_state();
    if (std::exchange(config_, known->config->num) != known->config->num) config_since_ = loop_.now();
    visit_workers(0, {.accounts = quotas_.accounts.get(),
                      .known = known,
                      .report = {.config = config_, .parts = {}},
                      .config_of_caps = std::exchange(answered_, std::nullopt),
                      .is_config_new = loop_.now() < config_since_ + kUsualHandOver});
  }

  void visit_workers(size_t next, QuotaRound round) {
    if (next == parts_.workers.size())
      return loop_.post([this, round = std::move(round)]() mutable { send(std::move(round)); });
    Worker& worker = parts_.workers.at(next);
    worker.loop().post([this, &worker, next, round = std::move(round)]() mutable {
      for (const auto& [id, replica] : worker.replicas()) round.visit(worker, *replica);
      visit_workers(next + 1, std::move(round));
    });
  }

  void send(QuotaRound round) {
    if (round.accounts->empty() && quotas_.accounts.get()->empty()) return is_running_ = false, ledger_ = {}, void();
    const auto micros = static_cast<uint64_t>((loop_.now() - std::exchange(sent_, loop_.now())).count()) + 1;
    int64_t meters = 0;
    for (const auto limits = quotas_.traffic.limits.get(); const auto& [id, limit] : *limits) {
      const api::RateLimit::Demand demand = limit->take_demand(loop_.now());
      QuotaReport::Part& part = round.report.parts[id];
      part.requests_per_second = demand.requests * 1'000'000 / micros;
      part.has_waited = demand.has_waited;
      meters += std::ranges::count_if(part.groups, [](const auto& each) { return each.second.keys != 0; });
    }
    quotas_.meters = std::max<int64_t>(meters, 1);
    std::string request = write_fields(round.report);
    auto done = [this, round = std::move(round)](const Result<std::string>& answer) mutable {
      // Without an answer, the last standing holds.
      const Result<QuotaReply> reply = answer.ok() ? read_fields<QuotaReply>(*answer, "quotas") : answer.status();
      if (reply.ok()) settle(round, *reply), answered_ = round.report.config, answered_at_ = loop_.now();
      if (loop_.now() - answered_at_ > kQuotaAnswerWait) {
        for (const auto& [id, account] : *round.accounts) account->mark_outdated();
      }
      loop_.call_after(pause(), [this] { begin_round(); });
    };
    const NodeId self = parts_.shared.identity.node, leader = parts_.home().find(kControlGroup)->core().leader();
    if (leader == self || leader == kNobody) return on_peer_call(self, std::move(request), std::move(done));
    call_peer(parts_, leader, PeerMessage::kQuotas, request, kQuotaAnswerWait, std::move(done));
  }

  void settle(QuotaRound& round, const QuotaReply& reply) const {
    const auto limits = quotas_.traffic.limits.get();
    for (const auto accounts = quotas_.accounts.get(); const auto& [id, account] : *accounts) {
      const auto quota = reply.quotas.find(id);
      const auto standing = reply.standings.find(id);
      if (quota == reply.quotas.end() || quota->second != account->quota || standing == reply.standings.end()) {
        account->mark_outdated();
        continue;
      }
      account->settle(std::move(round.report.parts[id].groups), round.report.config, standing->second);
      account->set_evicts(!round.cannot_evict.contains(id));
      limits->at(id)->set_rate(standing->second.rate);
    }
  }

  const UpkeepParts parts_;
  env::Loop& loop_;
  Quotas& quotas_;
  bool is_running_ = false;  // a round is under way, or its timer
  MonoTime sent_;
  MonoTime answered_at_;
  ConfigNum config_;
  MonoTime config_since_;
  std::optional<ConfigNum> answered_;
  QuotaLedger ledger_;
  Term ledger_term_;
};

}  // namespace

std::unique_ptr<UpkeepService> make_quota_service(const UpkeepParts& parts) {
  return std::make_unique<QuotaService>(parts);
}

}  // namespace flux::node
