// A client that keeps a keyspace at its quota of keys, which it raises now and then. It also stores settings. No key
// may be refused before the keyspace has got its quota of them, and in the end all nodes must know the use and the
// settings.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kTenantKeyspace = "tenant";
constexpr uint64_t kTenantRate = 100;

// The limit that a refusal names; nullopt for any other reply.
std::optional<uint64_t> quota_in(const RespReply& reply) {
  constexpr std::string_view kWords = "has reached its quota of ";
  const size_t at = is_error(reply) ? reply.text.find(kWords) : std::string::npos;
  return at == std::string::npos ? std::nullopt : std::optional(std::stoull(reply.text.substr(at + kWords.size())));
}

class Tenant final : public Actor {
 public:
  Tenant(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  void prepare() override {
    insist("a keyspace for a tenant",
           [this] { return change(api::CreateKeyspace{.name = kTenantKeyspace, .shards = 3}).ok(); });
    set_quota();
  }

  void step() override {
    if (!rest(Millis(0), Millis(150))) return;
    if (rng_.chance(0.03)) keys_max_ += rng_.between(1, 10), set_quota();
    if (rng_.chance(0.02)) static_cast<void>(change(api::SetSetting{"log-keep", std::to_string(rng_.below(1'000))}));
    rng_.chance(delete_share_) && !stored_.empty() ? delete_one() : void(add_one());
  }

  bool set_quota() {
    return change(api::SetQuota{.keyspace = kTenantKeyspace, .keys = keys_max_, .rate = kTenantRate}).ok();
  }

  RespReply add_one() {
    const std::string key = std::to_string(next_key_++);
    RespReply reply = rng_.chance(0.8) ? connection_.ask({"set", key, "v"})
                                       : connection_.ask({"eval", "return redis.call('set', KEYS[1], 'v')", "1", key});
    if (!is_error(reply)) stored_.insert(key);
    if (!is_error(reply) || is_unknown(reply)) ++added_;
    const std::optional<uint64_t> quota = quota_in(reply);
    if (!quota) return reply;
    FLUX_PROBE("check: a quota refuses a key");
    refused_.insert(key);
    // The groups report at different times, so a deleted key may still count.
    if (*quota > added_) report(fmt::format("'{}', but the keyspace has got only {} keys", reply.text, added_));
    return reply;
  }

  void delete_one() {
    const std::string key = *stored_.begin();
    const RespReply reply = connection_.ask({"del", key});
    if (quota_in(reply)) return report("a quota refuses a deletion");
    if (!is_error(reply) && reply.integer != 1) report_difference(fmt::format("key {} of the tenant is gone", key));
    if (!is_error(reply) || is_unknown(reply)) stored_.erase(key);
  }

  bool relearn() override {
    stored_.clear();
    return true;
  }

  void audit() override {
    if (is_cancelled() || cluster_.node(cluster_.members().front()).admin(0).cluster_version() < kVersion3) return;
    check_keys();
    const auto keys = static_cast<uint64_t>(connection_.insist({"dbsize"}).integer);
    // An earlier change whose outcome is unknown may be committed by now, but no longer after this one.
    keys_max_ = std::max<uint64_t>(keys, 1);
    insist("a change of the quota", [this] { return set_quota(); });
    insist("the use and the settings at all nodes",
           [&] { return std::ranges::all_of(cluster_.members(), [&](size_t host) { return knows_all(host, keys); }); });
    check_rate();
    if (stored_.empty()) return;
    if (!is_error(add_one())) report("a full keyspace takes a new key");
    connection_.insist({"del", *stored_.begin()});
    insist("room after a deletion", [this] { return !quota_in(add_one()); });
  }

  void check_keys() {
    for (const bool must_exist : {true, false}) {
      Words command = {"exists", "none"};
      for (const std::string& key : must_exist ? stored_ : refused_) command.push_back(key);
      const RespReply found = connection_.insist(command);
      if (!is_error(found) && found.integer != (must_exist ? std::ssize(stored_) : 0))
        report(must_exist ? "the tenant has lost keys" : "a write that a quota has refused has taken effect");
    }
  }

  bool knows_all(size_t host, uint64_t keys) {
    const std::vector<api::QuotaUse> uses = cluster_.node(host).admin(0).quotas();
    const auto use = std::ranges::find(uses, kTenantKeyspace, &api::QuotaUse::keyspace);
    const std::optional<size_t> leader = cluster_.leader(kControlGroup);
    return use != uses.end() && use->limit.keys == keys_max_ && use->is_complete && use->used.keys == keys && leader &&
           cluster_.settings(host) && cluster_.settings(host) == cluster_.settings(*leader);
  }

  void check_rate() {
    // A restore may just have made the keyspace anew, and a gateway asks for the rates only twice a second.
    if (cluster_.knobs().has_gateway) sleep(Millis(1'000));
    const std::vector<Words> commands(2 * kTenantRate, rng_.chance(0.5) ? Words{"get", "none"} : Words{"del", "none"});
    const MonoTime began = now();
    if (std::ranges::any_of(connection_.ask_all(commands), is_error)) return;
    FLUX_PROBE("check: a rate holds a pipeline back");
    if (now() - began < Millis(1'000)) report("the requests of two seconds are served in less than one");
  }

  RespConnection connection_{*this, rng_.fork(), {{"select", kTenantKeyspace}}};
  uint64_t keys_max_ = rng_.between(5, 40);
  uint64_t next_key_ = 0;
  std::set<std::string> stored_;
  std::set<std::string> refused_;
  uint64_t added_ = 0;  // keys that may have been stored
  const double delete_share_ = rng_.chance(0.5) ? 0.15 : 0;
};

}  // namespace

void add_tenant(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Tenant>(stage, rng)); }

}  // namespace flux::sim
