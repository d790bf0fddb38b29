// Two clients that ask for much, and read late: one with long pipelines, and one that subscribes to bursts of messages.
// A node may end their connections, refuse their requests or drop messages. What does arrive must be whole and in
// order, and at rest the node must have room for its clients again.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

std::string padded(uint64_t number, size_t bytes) { return fmt::format("{:.<{}}", number, bytes); }

class GreedyClient final : public Actor {
 public:
  GreedyClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}
  bool bears_loss() const override { return true; }

 private:
  void step() override {
    if (!rest(Millis(500), Millis(4'000))) return;
    std::vector<Words> commands;
    for (uint64_t count = rng_.between(4, 24); count > 0; --count)
      commands.push_back(rng_.chance(0.2) ? Words{"exists", "greedy"} : Words{"echo", padded(++echoes_, 12_KiB)});
    if (!connection_.send(commands)) return;
    connection_.stop_reading(Millis(rng_.between(1, 1'500)));
    const Replies replies = connection_.receive(commands.size(), Millis(10'000));
    for (size_t i = 0; i < commands.size(); ++i) {
      if (is_refusal(replies[i])) continue;
      FLUX_PROBE("check: a reply that was read late is judged");
      if (commands[i][0] == "echo" ? replies[i].text != commands[i][1] : replies[i].type != RespReply::Type::kInteger)
        report(fmt::format("reply {} of a pipeline that is read late is {:.60}", i, history::to_text(replies[i])));
    }
    if (std::ranges::any_of(replies, is_error)) connection_.hang_up();
  }

  void audit() override {
    connection_.hang_up();
    insist("room for the clients of every node", [this] {
      return std::ranges::none_of(cluster_.members(), [this](size_t host) {
        return cluster_.up(host) && cluster_.waiting_bytes(host).is_exceeded();
      });
    });
  }

  RespConnection connection_{*this, rng_.fork()};
  uint64_t echoes_ = 0;
};

class SlowSubscriber final : public Actor {
 public:
  SlowSubscriber(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {
    reader_.stay_at_node();
    reader_.on_push = [this](const RespReply* push) {
      if (push == nullptr) return next_of_burst_.clear();  // another node may get the same messages later
      if (push->items.front().text == "message") judge(push->items.back().text);
    };
  }
  bool bears_loss() const override { return true; }

 private:
  static constexpr uint64_t kBurst = 12;
  static constexpr size_t kMessageBytes = 1_KiB;

  void step() override {
    if (!rest(Millis(300), Millis(3'000)) || !reader_.send({{"subscribe", "bursts"}})) return;
    // A confirmation is a push, but a refusal is a reply, and would put all later ones out of step.
    if (is_error(reader_.ask({"ping"}))) return reader_.hang_up();
    std::vector<Words> burst;
    while (burst.size() < kBurst) burst.push_back({"publish", "bursts", padded(messages_++, kMessageBytes)});
    const bool is_sent = writer_.send(burst);
    reader_.stop_reading(Millis(rng_.between(1, 500)));
    if (is_sent && std::ranges::any_of(writer_.receive(kBurst, Millis(5'000)), is_error)) writer_.hang_up();
  }

  // Only the messages of one burst have surely come from one connection.
  void judge(const std::string& message) {
    FLUX_PROBE("check: a message to a slow subscriber is judged");
    const uint64_t number = std::strtoull(message.c_str(), nullptr, 10);
    uint64_t& least = next_of_burst_[number / kBurst];
    if (message != padded(number, kMessageBytes) || number < least)
      report(fmt::format("message {} of a burst, of {} bytes, is damaged or comes where {} is the first possible one",
                         number, message.size(), least));
    least = number + 1;
  }

  RespConnection reader_{*this, rng_.fork(), {{"hello", "3"}}};
  RespConnection writer_{*this, rng_.fork()};
  uint64_t messages_ = 0;
  std::map<uint64_t, uint64_t> next_of_burst_;
};

}  // namespace

void add_slow_readers(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<GreedyClient>(stage, rng.fork()));
  actors.push_back(std::make_unique<SlowSubscriber>(stage, rng.fork()));
}

}  // namespace flux::sim
