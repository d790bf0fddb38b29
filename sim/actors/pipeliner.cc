// Two clients of pipelines. One mixes reads, writes and programs on a few keys of its own. Each write stores a higher
// number. A read must return that of the last acknowledged write before it, and never that of a later write. The other
// stores jobs and queues their names, and its worker must find each job that it is told of.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

class Pipeliner final : public Actor {
 public:
  Pipeliner(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  enum class Type : uint8_t { kString, kHash, kSet };
  struct Key {
    std::string name;
    Type type = Type::kString;
    std::string value = {};               // empty: there is none
    std::set<std::string> in_doubt = {};  // the values of writes that may still take effect
  };
  struct Step {
    std::vector<Words> commands;  // the last one has the reply
    std::vector<Key*> reads = {};
    std::vector<Key*> writes = {};
    std::string value = {};
  };

  Step draw_on_string(Key& key, const std::string& value) {
    Key& other = keys_[rng_.below(kStrings)];
    const Step steps[] = {{{{"get", key.name}}, {&key}},
                          {{{"get", key.name}}, {&key}},
                          {{{"mget", key.name, other.name}}, {&key, &other}},
                          {{{"ttl", key.name}}},
                          {{{"persist", key.name}}},
                          {{{"set", key.name, value}}, {}, {&key}, value},
                          {{{"getset", key.name, value}}, {&key}, {&key}, value},
                          {{{"getdel", key.name}}, {&key}, {&key}}};
    const Step wide_steps[] = {
        {{{"mset", key.name, value, other.name, value}}, {}, {&key, &other}, value},
        {{{"del", key.name, other.name}}, {}, {&key, &other}},
        {{{"eval", "return redis.call('get', KEYS[1])", "1", key.name}}, {&key}},
        {{{"eval", "return redis.call('getset', KEYS[1], ARGV[1])", "1", key.name, value}}, {&key}, {&key}, value},
        {{{"eval", "return redis.call('getset', ARGV[1], ARGV[2])", "1", other.name, key.name, value}},
         {&key},
         {&key},
         value},
        {{{"multi"}, {"getset", key.name, value}, {"publish", "piped", value}, {"exec"}}, {&key}, {&key}, value},
        {{{"publish", "piped", value}}}};
    return rng_.chance(wide_share_) ? wide_steps[rng_.below(std::size(wide_steps))]
                                    : steps[rng_.below(std::size(steps))];
  }

  // A sample counts as much work, whatever the hash has. So a few of them make a group refuse a run, or its reads.
  Step draw_on_hash(Key& key, const std::string& value) {
    if (rng_.chance(0.3)) return {{{"hset", key.name, "f", value}}, {}, {&key}, value};
    return {{rng_.chance(0.5) ? read_of(key) : Words{"hrandfield", key.name, "1", "withvalues"}}, {&key}};
  }

  Step draw_on_set(Key& key, const std::string& value) {
    constexpr const char* kNewMember = "redis.call('del', KEYS[1]) return redis.call('sadd', KEYS[1], ARGV[1])";
    if (!rng_.chance(wide_share_)) return {{read_of(key)}, {&key}};
    if (rng_.chance(0.5)) return {{{"eval", kNewMember, "1", key.name, value}}, {}, {&key}, value};
    return {{{"sunion", key.name, key.name + "none"}}, {&key}};
  }

  void step() override {
    if (!rest(Millis(20), Millis(500))) return;
    // Programs and keys of several groups need transactions.
    wide_share_ = controller() != nullptr && controller()->version >= kVersion3 && rng_.chance(0.6) ? 0.4 : 0;
    std::vector<Step> steps(rng_.between(2, 40));
    std::vector<Words> commands;
    for (Step& each : steps) {
      Key& key = keys_[rng_.below(std::size(keys_))];
      const std::string value = std::to_string(++count_);
      each = key.type == Type::kString ? draw_on_string(key, value)
             : key.type == Type::kHash ? draw_on_hash(key, value)
                                       : draw_on_set(key, value);
      commands.insert(commands.end(), each.commands.begin(), each.commands.end());
    }
    const Replies replies =
        rng_.chance(0.5) ? connection_.ask_all(commands) : connection_.trickle(commands, Millis(10));
    size_t first = 0;
    for (const Step& each : steps) {
      // If MULTI is refused, the next commands may run by themselves.
      const bool has_fallen_apart = each.commands.size() > 1 && is_error(replies[first]);
      first += each.commands.size();
      has_fallen_apart ? doubt(each) : judge(each, replies[first - 1]);
    }
  }

  static void doubt(const Step& step) {
    for (Key* const key : step.writes) key->in_doubt.insert(step.value);
  }

  void judge(const Step& step, const RespReply& reply) {
    if (is_unknown(reply)) doubt(step);
    if (is_error(reply)) {
      const bool is_expected = is_refusal(reply) || reply.text.find("nothing was written") != std::string::npos;
      if (!is_expected) report(fmt::format("{} in a pipeline gets '{}'", step.commands.back()[0], reply.text));
      return;
    }
    for (size_t i = 0; i < step.reads.size(); ++i) {
      const Key& key = *step.reads[i];
      const std::string seen = value_in(reply, key.type == Type::kHash ? 1 : i);
      FLUX_PROBE("check: a read of a mixed pipeline is judged");
      if (seen == key.value || key.in_doubt.contains(seen)) continue;
      report_difference(fmt::format("{} of {} in a pipeline returns '{}' instead of '{}'", step.commands.back()[0],
                                    key.name, seen, key.value));
    }
    for (Key* const key : step.writes) key->value = step.value;
  }

  static std::string value_in(const RespReply& reply, size_t place) {
    if (reply.type != RespReply::Type::kArray) return reply.text;
    return reply.items.empty() ? "" : reply.items.at(place).text;
  }

  static Words read_of(const Key& key) {
    if (key.type == Type::kHash) return {"hget", key.name, "f"};
    return {key.type == Type::kSet ? "smembers" : "get", key.name};
  }

  bool relearn() override {
    return std::ranges::all_of(keys_, [this](Key& key) {
      const RespReply reply = connection_.ask(read_of(key));
      if (!is_error(reply)) key.value = value_in(reply, 0);
      return !is_error(reply);
    });
  }

  void audit() override {
    for (Key& key : keys_) judge({{read_of(key)}, {&key}}, connection_.insist(read_of(key)));
  }

  static constexpr size_t kStrings = 3;
  Key keys_[kStrings + 3] = {{"{piped}a"},
                             {"{piped}b"},
                             {"piped:c"},
                             {"{piped}g", Type::kHash},
                             {"piped:h", Type::kHash},
                             {"{piped}s", Type::kSet}};
  double wide_share_ = 0;  // of the present pipeline
  RespConnection connection_{*this, rng_.fork()};
  uint64_t count_ = 0;
};

class JobProducer final : public Actor {
 public:
  JobProducer(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  static std::string key_of(uint64_t job) { return fmt::format("piped:job{}", job); }

  void step() override {
    if (!rest(Millis(300), Millis(2'000))) return;
    const uint64_t first = jobs_;
    std::vector<Words> commands;
    for (const uint64_t end = first + rng_.between(1, kJobsMax); jobs_ < end; ++jobs_) {
      commands.push_back({"set", key_of(jobs_), std::to_string(jobs_)});
      commands.push_back({"rpush", "piped:jobs", std::to_string(jobs_)});
    }
    if (!producer_.send(commands)) return;
    const std::set<uint64_t> missed = work(jobs_ - first);
    const Replies replies = producer_.receive(commands.size(), Millis(8'000));
    if (is_refusal(replies.back())) producer_.hang_up();
    for (const uint64_t job : missed) {
      if (job >= first && !is_error(replies[2 * (job - first)]))
        report_difference(fmt::format("a worker gets job {} before its data", job));
    }
  }

  // Returns the jobs whose data the worker has not found.
  std::set<uint64_t> work(uint64_t attempts) {
    std::set<uint64_t> missed;
    for (uint64_t i = 0; i < attempts + 1; ++i) {
      const RespReply name = worker_.ask({"lpop", "piped:jobs"});
      if (is_error(name)) break;
      if (is_null(name)) continue;
      const uint64_t job = std::stoull(name.text);
      const RespReply data = worker_.ask({"getdel", key_of(job)});
      FLUX_PROBE("check: a worker looks for the data of a job");
      if (is_null(data)) missed.insert(job);
    }
    return missed;
  }

  static constexpr uint64_t kJobsMax = 6;
  RespConnection producer_{*this, rng_.fork()};
  RespConnection worker_{*this, rng_.fork()};
  uint64_t jobs_ = 0;
};

}  // namespace

void add_pipeliner(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<Pipeliner>(stage, rng.fork()));
  actors.push_back(std::make_unique<JobProducer>(stage, rng.fork()));
}

}  // namespace flux::sim
