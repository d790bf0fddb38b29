#include "node/upkeep/monitor_service.h"

#include <algorithm>

#include "node/storage/engines.h"
#include "node/version.h"

namespace flux::node {
namespace {

constexpr Micros kReportWait = Millis(1'000);
constexpr size_t kSlowRequestsSent = 50;

// Appends a measurement. If the clock was set back, those that now lie in the future go.
template <typename Measurement>
void keep(std::deque<Measurement>& kept, Measurement newest) {
  while (!kept.empty() && kept.back().at >= newest.at) kept.pop_back();
  const auto is_old = [&](WallMillis at) { return Millis(newest.at - at) >= api::kMeasurementsKept; };
  while (!kept.empty() && is_old(kept.front().at)) kept.pop_front();
  kept.push_back(std::move(newest));
}

template <typename Measurement>
std::vector<Measurement> measurements_after(const std::deque<Measurement>& kept, WallMillis after) {
  return {std::ranges::upper_bound(kept, after, {}, &Measurement::at), kept.end()};
}

}  // namespace

MonitorService::MonitorService(const UpkeepParts& parts, CheckReadiness check_readiness)
    : parts_(parts),
      check_readiness_(std::move(check_readiness)),
      loop_(parts.home().loop()),
      started_(loop_.now()),
      sampled_(started_) {
  if (parts_.shared.world.meter != nullptr) loop_.post([this] { schedule_sample(); });
}

// --- Measuring -------------------------------------------------------------------------------------------------------

void MonitorService::Replicas::add(Replica& replica, MonoTime now) {
  if (!replica.running()) {
    if (std::string why = replica.status().halted; !why.empty()) report.halted[replica.id()] = std::move(why);
    return;
  }
  if (rows != nullptr && replica.id() != kControlGroup) {
    for (const kv::ShardInfo& shard : replica.state_machine().shards()) {
      if (const std::optional<size_t> row = rows->row_of(shard.shard)) {
        operations[*row] += replica.shard_rates().operations_per_second(shard.shard);
      }
    }
  }
  if (!replica.leads()) return;
  api::GroupStatus status = replica.status();
  report.led.push_back(std::move(status.replication));
  std::ranges::move(status.transactions.oldest, std::back_inserter(report.locks));
  for (const auto& [prefix, count] : status.transactions.crossing) report.trouble.crossing[prefix] += count;
  for (const raft::PeerStatus& peer : replica.core().peers(now)) {
    const raft::Lag lag = replica.core().lag_behind(peer.match, now);
    const auto micros = static_cast<uint64_t>(lag.age.count());
    api::Lag& worst = report.lags[peer.id];
    if (micros > worst.micros) worst = {.entries = lag.entries, .bytes = lag.bytes, .micros = micros};
    if (peer.recently_active) lag_us = std::max(lag_us, micros);
  }
}

void MonitorService::ask_replicas(size_t next, Replicas replicas, ReplicasDone done) {
  if (next == parts_.workers.size()) {
    return loop_.post(
        [replicas = std::move(replicas), done = std::move(done)]() mutable { done(std::move(replicas)); });
  }
  Worker& worker = parts_.workers.at(next);
  worker.loop().post([this, &worker, next, replicas = std::move(replicas), done = std::move(done)]() mutable {
    for (const auto& [id, replica] : worker.replicas()) replicas.add(*replica, worker.loop().now());
    ask_replicas(next + 1, std::move(replicas), std::move(done));
  });
}

// Aims at the next multiple of the interval. A timer may be a little early, so that is at least half an interval away.
void MonitorService::schedule_sample() {
  const Millis half = api::kSampleInterval / 2;
  const Millis past = (Millis(loop_.wall_now().value()) + half) % api::kSampleInterval;
  loop_.call_after(api::kSampleInterval + half - past, [this] { take_sample(); });
}

void MonitorService::take_sample() {
  const Millis now = Millis(loop_.wall_now().value()) + api::kSampleInterval / 2;
  const Millis at = now - now % api::kSampleInterval;
  api::Sample sample{.at = WallMillis(static_cast<uint64_t>(at.count())),
                     .memory_bytes = parts_.shared.admission.memory_used(),
                     .disk_free_bytes = disk_free_bytes().value_or(0)};
  parts_.shared.world.meter->measure(loop_.now() - std::exchange(sampled_, loop_.now()), sample);
  Replicas replicas;
  if (at % api::kLoadInterval == Millis(0)) {
    replicas.rows = rows();
    replicas.operations.resize(replicas.rows->all().size());
  }
  ask_replicas(0, std::move(replicas), [this, sample](const Replicas& found) mutable {
    sample.lag_us = found.lag_us;
    keep(samples_, sample);
    if (found.rows != nullptr) keep(loads_, found.rows->sample(sample.at, found.operations));
    schedule_sample();
  });
}

std::shared_ptr<const LoadRows> MonitorService::rows() {
  const ctrl::Config& config = *parts_.controller.cluster_state()->config;
  if (rows_ == nullptr || rows_->config() != config.num) rows_ = std::make_shared<const LoadRows>(config);
  return rows_;
}

std::optional<uint64_t> MonitorService::disk_free_bytes() const {
  const Result<uint64_t> bytes = parts_.shared.world.fs.free_bytes(parts_.shared.options.data_dir);
  return bytes.ok() ? std::optional(*bytes) : std::nullopt;
}

// One stall is no slow disk.
uint64_t MonitorService::usual_sync_p99_us() const {
  constexpr size_t kSamplesInMinute = Millis(60'000) / api::kSampleInterval;
  std::vector<uint64_t> times;
  for (size_t i = samples_.size() - std::min(samples_.size(), kSamplesInMinute); i < samples_.size(); ++i) {
    if (samples_[i].sync_p99_us != 0) times.push_back(samples_[i].sync_p99_us);
  }
  std::ranges::sort(times);
  return times.size() < 2 ? 0 : times[(times.size() - 1) / 2];
}

// --- Reporting -------------------------------------------------------------------------------------------------------

void MonitorService::complete(const api::SurveyRequest& request, api::NodeReport& report) const {
  const NodeShared& shared = parts_.shared;
  report.release = kVersion;
  report.version_max = shared.pin.range().max;
  report.uptime_seconds = static_cast<uint64_t>((loop_.now() - started_) / std::chrono::seconds(1));
  report.memory_bytes = shared.admission.memory_used();
  report.memory_max_bytes = shared.admission.memory_bytes_max();
  report.disk_free_bytes = disk_free_bytes();
  report.usual_sync_p99_us = usual_sync_p99_us();
  if (shared.world.meter != nullptr) shared.world.meter->describe(report);
  const auto http = shared.options.advertise.find(api::protocol::kHttp);
  if (http != shared.options.advertise.end()) report.http_address = http->second;
  report.is_log_full = shared.admission.is_disk_short();
  report.is_over_memory = shared.admission.over_memory();
  report.skips_syncs = shared.options.fsync != FsyncMode::kAlways;
  // A node of version 2 would refuse the whole report.
  const bool has_version_3 = shared.all_nodes_support(kVersion3);
  report.has_old_rocksdb = engine_warning(shared.identity.engine) && has_version_3;
  if (!has_version_3) report.longest_turn.reset(), report.lacks_workers = false;
  if (shared.all_nodes_support(kVersion4)) {
    report.trouble.foreign = shared.world.foreign_peers();
    for (const NodeId peer : shared.registry.ids()) {
      if (shared.registry.has_fault(peer)) report.trouble.unreachable.insert(peer);
    }
  } else {
    report.trouble = {};
  }
  if (!shared.options.exposure.ok()) report.exposure = shared.options.exposure.message();
  if (parts_.home().is_closed()) report.closed = parts_.home().why_closed().message();
  if (request.samples_after) report.samples = measurements_after(samples_, *request.samples_after);
  if (request.loads_after) report.loads = measurements_after(loads_, *request.loads_after);
  if (!request.slow_requests || shared.world.requests == nullptr) return;
  for (api::SlowRequest& slow : shared.world.requests->slow(kSlowRequestsSent))
    report.slow.push_back({std::move(slow)});
}

void MonitorService::on_peer_call(NodeId from, std::string request, api::CallDone done) {
  const Result<api::SurveyRequest> wanted = read_fields<api::SurveyRequest>(request, "a request for a report");
  if (!wanted.ok()) return done(wanted.status());
  ask_replicas(0, {}, [this, from, wanted = *wanted, done = std::move(done)](Replicas found) mutable {
    complete(wanted, found.report);
    const bool takes_details =
        from == parts_.shared.identity.node || wanted.has_details() || parts_.shared.all_nodes_support(kVersion3);
    takes_details ? add_details(wanted, std::move(found.report), std::move(done)) : done(write_fields(found.report));
  });
}

void MonitorService::add_details(const api::SurveyRequest& request, api::NodeReport report, api::CallDone done) {
  api::NodeDetails& details = report.details.emplace();
  if (request.busy_keys) details.busy_keys = parts_.shared.admission.quotas().traffic.busy_keys.ask(loop_.now());
  if (parts_.shared.world.add_details) parts_.shared.world.add_details(request, details);
  if (!request.readiness) return done(write_fields(report));
  check_readiness_([report = std::move(report), done = std::move(done)](const std::vector<api::Check>& checks) mutable {
    const auto failed = std::ranges::find(checks, false, &api::Check::ok);
    if (failed != checks.end() && report.details) report.details->unready = failed->name + ": " + failed->detail;
    done(write_fields(report));
  });
}

void MonitorService::survey(const api::SurveyRequest& request, absl::AnyInvocable<void(api::Survey)> done) {
  struct Poll {
    api::Survey survey;
    std::shared_ptr<const LoadRows> rows;
    absl::AnyInvocable<void(api::Survey)> done;
    size_t open = 0;

    void take(size_t place, const Result<std::string>& answer) {
      api::NodeAnswer& node = survey.nodes[place];
      node.answers = answer.ok() || answer.status().code() == ErrorCode::kUnsupported;
      Result<api::NodeReport> report =
          answer.ok() ? read_fields<api::NodeReport>(*answer, "a report") : answer.status();
      if (report.ok()) {
        for (const api::LoadSample& load : std::exchange(report->loads, {})) {
          if (rows != nullptr) rows->add(load, survey.load);
        }
        node.report = std::move(report).value();
      }
      if (--open == 0) done(std::move(survey));
    }
  };
  const Identity& self = parts_.shared.identity;
  std::map<NodeId, std::string> names = {{self.node, self.name}};
  for (const api::NodeRecord& node : parts_.shared.registry.all()) names.emplace(node.id, node.name);
  const auto poll = std::make_shared<Poll>();
  for (const auto& [id, name] : names) poll->survey.nodes.push_back({.node = id, .name = name, .report = {}});
  if (request.loads_after) {
    poll->rows = rows();
    poll->survey.load.rows = poll->rows->all();
  }
  poll->done = std::move(done);
  poll->open = names.size();
  const std::string bytes = write_fields(request);
  for (size_t place = 0; const auto& [id, name] : names) {
    auto take = [poll, place = place++](const Result<std::string>& answer) { poll->take(place, answer); };
    if (id == self.node) {
      on_peer_call(id, bytes, std::move(take));
    } else {
      call_peer(parts_, id, PeerMessage::kReport, bytes, kReportWait + parts_.home().distances().to(id),
                std::move(take));
    }
  }
}

}  // namespace flux::node
