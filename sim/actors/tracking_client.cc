// A client with CLIENT TRACKING that caches what it reads, while another connection writes. Each key is soon left
// alone, so an invalidation that is missing leaves an old value for good. In the end the cache must agree with the
// store, also after a failover that has lost writes. The writer also announces its writes, and no announcement may find
// an older copy. At rest, every door must count and list this client, and name the same master.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

class TrackingClient final : public Actor {
 public:
  TrackingClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {
    reader_.stay_at_node();
    reader_.on_push = [this](const RespReply* push) {
      if (push != nullptr && push->items.front().text == "message" && push->items[1].text == "news")
        return check_announcement(push->items.back().text);
      if (push != nullptr && push->items.front().text != "invalidate") return;
      if (push == nullptr || is_null(push->items.back())) return cache_.clear();
      for (const RespReply& key : push->items.back().items) cache_.erase(key.text);
    };
  }
  bool bears_loss() const override { return true; }

 private:
  struct Copy {
    std::string value;
    uint64_t step = 0;  // at which it was read
  };

  Words draw_tracking() {
    if (rng_.chance(0.3)) return {"client", "tracking", "on", "noloop"};
    if (rng_.chance(0.6)) return {"client", "tracking", "on"};
    return {"client", "tracking", "on", "bcast", "prefix", "w:"};
  }

  void step() override {
    if (!rest(Millis(0), Millis(300))) return;
    const std::string key = fmt::format("w:{}", ++steps_ / 4 + rng_.below(2));
    if (rng_.chance(0.5)) return write(key);
    if (rng_.chance(0.3)) return read_around_write(key);
    // A confirmation is a push, but a refusal is a reply, and would put all later ones out of step.
    const bool subscribes = rng_.chance(0.3) && reader_.send({{"subscribe", "news"}});
    const RespReply reply = reader_.ask({"get", key});
    if (subscribes && is_error(reply)) reader_.hang_up();
    if (!is_error(reply)) cache_[key] = {history::to_text(reply), steps_};
  }

  // The replies are taken one by one, because an invalidation may lie between two of them.
  void read_around_write(const std::string& key) {
    const std::vector<Words> commands = {{"get", key}, {"append", key, "!"}, {"get", key}};
    if (!reader_.send(commands)) return;
    for (const Words& command : commands) {
      const RespReply reply = reader_.receive(1, Millis(5000)).front();
      if (is_error(reply)) return reader_.hang_up();
      if (command.front() == "get") cache_[key] = {history::to_text(reply), steps_};
    }
  }

  void write(const std::string& key) {
    if (rng_.chance(0.2)) return void(writer_.ask({"del", key}));
    const std::string value = std::to_string(steps_);
    if (is_error(writer_.ask(rng_.chance(0.5) ? Words{"set", key, value}
                                              : Words{"mset", "w:" + value + "+", value, key, value})))
      return;
    written_[value] = key;
    writer_.ask({"publish", "news", value});
  }

  void check_announcement(const std::string& step) {
    FLUX_PROBE("check: a message follows the invalidations of earlier writes");
    const auto copy = cache_.find(written_.at(step));
    if (copy != cache_.end() && copy->second.step < std::stoull(step) && !stage_.features.has(Feature::kDisaster))
      report(fmt::format("the message about step {} has overtaken the invalidation of {}", step, copy->first));
  }

  void check_counts() {
    for (const int64_t count : {1, 0}) {
      insist("the same counts of a client at another door", [&] {
        const std::string name = fmt::format("audit:{}", ++steps_);
        reader_.send({{"subscribe", name}});
        if (count == 0) reader_.send({{"unsubscribe", name}});
        if (is_error(reader_.ask({"client", "setname", count == 0 ? "" : name}))) return false;
        writer_.hang_up();
        const RespReply receivers = writer_.ask({"publish", name, "0"});
        const RespReply lines = writer_.ask({"client", "list", "name", name});
        return !is_error(receivers) && !is_error(lines) && receivers.integer == count &&
               std::ranges::count(lines.text, '\n') == count;
      });
    }
  }

  void check_sentinels() {
    insist("the same master from several sentinels", [this] {
      std::set<std::string> masters;
      for (int asked = 0; asked < 5; ++asked) {
        writer_.hang_up();
        const RespReply master = writer_.ask({"sentinel", "get-master-addr-by-name", "mymaster"});
        if (master.items.size() != 2) return false;
        masters.insert(history::to_text(master));
      }
      return masters.size() == 1;
    });
  }

  void audit() override {
    insist("the invalidation of old values in a client's cache", [this] {
      reader_.ask({"ping"});
      if (!cache_.empty()) FLUX_PROBE("check: a client's cache is compared with the store");
      std::erase_if(cache_, [this](const auto& each) {
        return history::to_text(writer_.insist({"get", each.first})) == each.second.value;
      });
      return cache_.empty();
    });
    if (stage_.features.has(Feature::kUpgrade)) return;
    check_counts();
    if (!stage_.features.has(Feature::kGateway)) check_sentinels();  // a gateway names itself
  }

  RespConnection reader_{*this, rng_.fork(), {{"hello", "3"}, draw_tracking()}};
  RespConnection writer_{*this, rng_.fork()};
  std::map<std::string, Copy> cache_;
  std::map<std::string, std::string> written_;  // the key of each announced step
  uint64_t steps_ = 0;
};

}  // namespace

void add_tracking_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<TrackingClient>(stage, rng));
}

}  // namespace flux::sim
