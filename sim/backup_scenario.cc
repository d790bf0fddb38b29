#include "backup_scenario.h"

#include "kv/snapshot_store.h"

namespace flux::sim {

Site::Contents Site::contents() {
  wait_quiet(nodes);
  Contents all;
  const node::ClusterStatePtr state = nodes.cluster_state(nodes.wait_leader(kControlGroup));
  for (const auto& [id, keyspace] : state->config->keyspaces) {
    for (size_t at = 0; at < keyspace.shards.size(); ++at) {
      const GroupId group = keyspace.shards[at].group;
      const auto snapshot = nodes.replica(nodes.wait_leader(group), group).engine().snapshot();
      const api::KeyRange range = keyspace.encoded_range(at);
      for (auto it = snapshot->iterate(engine::Family::kData, range.start, range.end); it->valid(); it->next()) {
        const kv::Record record = kv::read_record(it->value()).value();
        Stored& stored = all[keyspace.name + "/" + std::string(api::decoded_key(it->key()))];
        stored = {.value = std::string(record.packed_string()), .deadline = record.deadline, .version = record.version};
        const auto add_piece = [&](std::string_view contents, bool) { return stored.value += contents, true; };
        if (!record.is_packed_string())
          FLUX_CHECK(kv::export_pieces(*snapshot, it->key(), record, 1_MiB, add_piece).ok());
      }
    }
  }
  return all;
}

std::map<std::string, std::string> Site::values() {
  std::map<std::string, std::string> all;
  for (const auto& [key, stored] : contents()) all[key] = stored.value;
  return all;
}

BackupScenario::BackupScenario() {
  EXPECT_TRUE(backup::Repository::create(*store, api::RepositoryId(7), {}).ok());
  repository = backup::Repository::open(store, {}, std::launch::deferred).value();
}

void BackupScenario::start(Nodes::Adjust adjust, uint64_t seed) {
  site = std::make_unique<Site>(seed, 3, std::move(adjust));
}

std::unique_ptr<backup::Agent> BackupScenario::make_agent(const backup::AgentOptions& options, Site* of) {
  return backup::Agent::start((of != nullptr ? *of : *site).connection, *repository, options).value();
}

Status BackupScenario::run(backup::Agent& agent, Micros time) {
  for (const MonoTime until = site->connection.now() + time; site->connection.now() < until && !agent.is_done();) {
    FLUX_TRY(const Micros pause, agent.step());
    site->connection.sleep(std::min(pause, std::max(Micros(0), until - site->connection.now())));
  }
  return {};
}

void BackupScenario::create() {
  const auto agent = make_agent({});
  EXPECT_EQ(run(*agent, Millis(60'000)).to_string(), "ok");
  EXPECT_TRUE(agent->is_done());
}

Result<backup::Restored> BackupScenario::restore(Site& into, const backup::RestoreOptions& options) {
  FLUX_TRY(const backup::RestorePlan plan, backup::plan_restore(*repository, into.target, options, now()));
  return backup::restore(*repository, into.target, plan);
}

std::map<std::string, std::string> BackupScenario::restored(std::optional<WallMillis> at) {
  Site fresh(331, 1, with(1, 1, 1));
  const Result<backup::Restored> done = restore(fresh, {.at = at});
  EXPECT_EQ(done.status().to_string(), "ok");
  return fresh.values();
}

void BackupScenario::put(const std::string& key, const std::string& value) {
  EXPECT_EQ(site->nodes.put(somebody(site->nodes), key, value).to_string(), "ok");
}

void BackupScenario::put_many(const std::string& prefix, size_t count, size_t value_bytes) {
  const std::string value(value_bytes, 'v');
  site->nodes.send_all(count, 20, [&](size_t i) -> Nodes::Answered {
    const std::string key = prefix + std::to_string(i);
    const auto reply = site->nodes.begin_write(somebody(site->nodes), {api::Put{.key = key, .value = value}});
    return [reply] { return reply->has_value(); };
  });
}

void BackupScenario::put_hash(const std::string& key, size_t fields) {
  for (size_t from = 0; from < fields; from += 1'000) {
    std::string pairs;
    for (size_t i = from; i < std::min(fields, from + 1'000); ++i) {
      Encoder(pairs).bytes("f" + std::to_string(i));
      Encoder(pairs).bytes(std::to_string(i * i));
    }
    EXPECT_TRUE(site->nodes.write(0, {api::HashPut{.key = key, .pairs = pairs}}).status.ok());
  }
}

}  // namespace flux::sim
