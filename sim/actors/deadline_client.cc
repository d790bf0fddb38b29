// A client that gives keys and fields deadlines far beyond the run, and deletes them. Each must keep exactly its newest
// deadline, or stay deleted, wherever its shard goes. Short deadlines cannot show that: they pass, or are renewed,
// before anybody misses them.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr uint64_t kDatedKeys = 40;
constexpr int64_t kFarFutureMillis = 4'000'000'000'000;
constexpr const char* kNoSuchKey = "-2";  // as PEXPIRETIME says it

class DeadlineClient final : public Actor {
 public:
  DeadlineClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  static std::string key_of(uint64_t number) { return fmt::format("dated:{}", number); }
  // Otherwise the whole key has the deadline.
  static bool has_dated_field(uint64_t number) { return number % 2 == 1; }

  static Words write_of(uint64_t number, const std::string& deadline) {
    if (deadline == kNoSuchKey) return {"del", key_of(number)};
    if (has_dated_field(number)) return {"hsetex", key_of(number), "pxat", deadline, "fields", "1", "f", "v"};
    return {"set", key_of(number), "v", "pxat", deadline};
  }

  static Words read_of(uint64_t number) {
    if (has_dated_field(number)) return {"hpexpiretime", key_of(number), "fields", "1", "f"};
    return {"pexpiretime", key_of(number)};
  }

  void step() override {
    if (!rest(Millis(0), Millis(300))) return;
    const uint64_t number = rng_.below(kDatedKeys);
    if (in_doubt_.contains(number)) return;
    if (deadlines_.contains(number) && rng_.chance(0.4)) return judge(number, connection_.ask(read_of(number)));
    const std::string deadline = rng_.chance(0.3) ? kNoSuchKey : std::to_string(kFarFutureMillis + ++writes_);
    const RespReply reply = connection_.ask(write_of(number, deadline));
    if (is_unknown(reply)) in_doubt_.insert(number), deadlines_.erase(number);
    if (!is_error(reply)) deadlines_[number] = deadline;
  }

  bool relearn() override {
    deadlines_.clear();
    return true;
  }

  void audit() override {
    for (const auto& [number, deadline] : deadlines_) judge(number, connection_.insist(read_of(number)));
  }

  void judge(uint64_t number, const RespReply& reply) {
    if (is_refusal(reply)) return;
    FLUX_PROBE("check: a far deadline is read back");
    const std::string& found = reply.items.empty() ? reply.text : reply.items.front().text;
    if (found != deadlines_.at(number))
      report_difference(
          fmt::format("the deadline of {} is {}, and should be {}", key_of(number), found, deadlines_.at(number)));
  }

  RespConnection connection_{*this, rng_.fork()};
  std::map<uint64_t, std::string> deadlines_;  // by the number of the key
  std::set<uint64_t> in_doubt_;
  int64_t writes_ = 0;
};

}  // namespace

void add_deadline_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<DeadlineClient>(stage, rng));
}

}  // namespace flux::sim
