// A client with CLIENT TRACKING that caches what it reads, while another connection writes. Each key is soon left
// alone, so an invalidation that is missing leaves an old value for good. In the end the cache must agree with the
// store, also after a failover that has lost writes.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

class TrackingClient final : public Actor {
 public:
  TrackingClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {
    reader_.stay_at_node();
    reader_.on_push = [this](const RespReply* push) {
      if (push == nullptr || is_null(push->items.back())) return cache_.clear();
      for (const RespReply& key : push->items.back().items) cache_.erase(key.text);
    };
  }
  bool bears_loss() const override { return true; }

 private:
  Words draw_tracking() {
    if (rng_.chance(0.7)) return {"client", "tracking", "on"};
    return {"client", "tracking", "on", "bcast", "prefix", "w:"};
  }

  void step() override {
    if (!rest(Millis(0), Millis(300))) return;
    const std::string key = fmt::format("w:{}", ++steps_ / 4 + rng_.below(2));
    if (rng_.chance(0.5))
      return void(writer_.ask(rng_.chance(0.8) ? Words{"set", key, std::to_string(steps_)} : Words{"del", key}));
    const RespReply reply = reader_.ask({"get", key});
    if (!is_error(reply)) cache_[key] = history::to_text(reply);
  }

  void audit() override {
    insist("the invalidation of old values in a client's cache", [this] {
      reader_.ask({"ping"});
      if (!cache_.empty()) FLUX_PROBE("check: a client's cache is compared with the store");
      std::erase_if(cache_, [this](const auto& each) {
        return history::to_text(writer_.insist({"get", each.first})) == each.second;
      });
      return cache_.empty();
    });
  }

  RespConnection reader_{*this, rng_.fork(), {{"hello", "3"}, draw_tracking()}};
  RespConnection writer_{*this, rng_.fork()};
  std::map<std::string, std::string> cache_;
  uint64_t steps_ = 0;
};

}  // namespace

void add_tracking_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<TrackingClient>(stage, rng));
}

}  // namespace flux::sim
