// A client whose pipelines mix reads and writes of a few keys of its own. Each write stores a higher number. A read
// must return that of the last acknowledged write before it, and never that of a later write.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

class Pipeliner final : public Actor {
 public:
  Pipeliner(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  struct Key {
    std::string name;
    bool is_hash = false;
    std::string value = {};               // empty: there is none
    std::set<std::string> in_doubt = {};  // the values of writes that may still take effect
  };
  struct Step {
    Words command;
    std::vector<Key*> reads = {};
    Key* writes = nullptr;
    std::string value = {};
  };

  Step draw_on_string(Key& key, const std::string& value) {
    Key& other = keys_[rng_.below(kStrings)];
    const Step steps[] = {{{"get", key.name}, {&key}},
                          {{"get", key.name}, {&key}},
                          {{"mget", key.name, other.name}, {&key, &other}},
                          {{"ttl", key.name}},
                          {{"persist", key.name}},
                          {{"set", key.name, value}, {}, &key, value},
                          {{"getset", key.name, value}, {&key}, &key, value},
                          {{"getdel", key.name}, {&key}, &key}};
    return steps[rng_.below(std::size(steps))];
  }

  // A sample counts as much work, whatever the hash has. So a few of them make a group refuse a run, or its reads.
  Step draw_on_hash(Key& key, const std::string& value) {
    if (rng_.chance(0.3)) return {{"hset", key.name, "f", value}, {}, &key, value};
    return {rng_.chance(0.5) ? Words{"hget", key.name, "f"} : Words{"hrandfield", key.name, "1", "withvalues"}, {&key}};
  }

  void step() override {
    if (!rest(Millis(20), Millis(500))) return;
    std::vector<Step> steps(rng_.between(2, 40));
    std::vector<Words> commands;
    for (Step& each : steps) {
      Key& key = keys_[rng_.below(std::size(keys_))];
      const std::string value = std::to_string(++count_);
      each = key.is_hash ? draw_on_hash(key, value) : draw_on_string(key, value);
      commands.push_back(each.command);
    }
    const Replies replies =
        rng_.chance(0.5) ? connection_.ask_all(commands) : connection_.trickle(commands, Millis(10));
    for (size_t i = 0; i < steps.size(); ++i) judge(steps[i], replies[i]);
  }

  void judge(const Step& step, const RespReply& reply) {
    if (is_unknown(reply) && step.writes != nullptr) step.writes->in_doubt.insert(step.value);
    if (is_refusal(reply)) return;
    for (size_t i = 0; i < step.reads.size(); ++i) {
      const Key& key = *step.reads[i];
      const bool is_list = reply.type == RespReply::Type::kArray;
      const std::string seen = !is_list              ? reply.text
                               : reply.items.empty() ? ""
                                                     : reply.items.at(key.is_hash ? 1 : i).text;
      FLUX_PROBE("check: a read of a mixed pipeline is judged");
      if (seen == key.value || key.in_doubt.contains(seen)) continue;
      report_difference(fmt::format("{} of {} in a pipeline returns '{}' instead of '{}'", step.command[0], key.name,
                                    seen, key.value));
    }
    if (step.writes != nullptr) step.writes->value = step.value;
  }

  static Words read_of(const Key& key) { return key.is_hash ? Words{"hget", key.name, "f"} : Words{"get", key.name}; }

  bool relearn() override {
    return std::ranges::all_of(keys_, [this](Key& key) {
      const RespReply reply = connection_.ask(read_of(key));
      if (!is_error(reply)) key.value = reply.text;
      return !is_error(reply);
    });
  }

  void audit() override {
    for (Key& key : keys_) judge({read_of(key), {&key}}, connection_.insist(read_of(key)));
  }

  static constexpr size_t kStrings = 3;
  Key keys_[kStrings + 2] = {{"piped:a"}, {"piped:b"}, {"piped:c"}, {"piped:g", true}, {"piped:h", true}};
  RespConnection connection_{*this, rng_.fork()};
  uint64_t count_ = 0;
};

}  // namespace

void add_pipeliner(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Pipeliner>(stage, rng)); }

}  // namespace flux::sim
