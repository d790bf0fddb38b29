#include "transaction_workload.h"

#include <algorithm>
#include <string>
#include <utility>

#include "transaction_client.h"

namespace flux::sim {
namespace {

constexpr Micros kFinalReads = Millis(15'000);

}  // namespace

TransactionWorkloadOptions TransactionWorkloadOptions::draw(Rng rng) {
  TransactionWorkloadOptions options;
  if (rng.chance(0.4)) return options;
  options.clients = rng.between(1, 4);
  options.burst_max = rng.between(1, 6);
  // Longer bursts are rarer, so that the cost of a seed stays the same.
  options.burst_every = Micros(static_cast<int64_t>((options.burst_max + 1) * rng.between(100'000, 300'000)));
  options.give_up_max = Micros(static_cast<int64_t>(rng.between(500'000, 8'000'000)));
  options.load.prefix = "t:";
  options.load.lists = rng.between(2, 8);
  options.load.pipeline_max = rng.between(1, 5);
  // Every snapshot and every move copies these lists until the end of the run.
  options.load.large_lists_max = 2;
  if (rng.chance(0.5)) options.load.ordered_clients = rng.between(1, options.clients);
  return options;
}

TransactionWorkload::TransactionWorkload(World& world, Cluster& cluster, const TransactionWorkloadOptions& options,
                                         Rng rng)
    : world_(world), cluster_(cluster), options_(options), rng_(rng), load_(options.load, rng_.fork()) {
  for (size_t i = 0; i < options_.clients; ++i) {
    clients_.push_back(std::make_unique<TransactionClient>(*this, i + 1, rng_.fork()));
  }
}

TransactionWorkload::~TransactionWorkload() = default;

void TransactionWorkload::start() {
  for (const auto& client : clients_) client->start();
}

bool TransactionWorkload::idle() const {
  return std::all_of(clients_.begin(), clients_.end(), [](const auto& client) { return client->idle(); });
}

bool TransactionWorkload::read_all(const std::vector<size_t>& hosts) {
  if (clients_.empty()) return true;
  if (hosts.empty()) return false;
  load_.begin_final_reads();
  clients_.front()->read_all(hosts);
  return world_.run(world_.now() + kFinalReads,
                    [this] { return load_.has_final_reads() || !cluster_.problem().empty(); });
}

void TransactionWorkload::check() {
  if (std::string problem = load_.check(); !problem.empty()) cluster_.report(std::move(problem));
}

}  // namespace flux::sim
