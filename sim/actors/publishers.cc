// Publishers at several doors, and one subscriber. No message may come twice. When the cluster is at rest, the messages
// of programs must have the order of their commits, acknowledged ones that of their replies, and none may pass the
// invalidation that another connection redirects to the subscriber.
#include <fmt/format.h>

#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

class Publishers final : public Actor {
 public:
  Publishers(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {
    subscriber_.stay_at_node();
    source_.stay_at_node();
    subscriber_.on_push = [this](const RespReply* push) {
      if (push == nullptr) return void(has_lost_subscriber_ = true);
      if (push->items.front().text == "invalidate") heard_.emplace_back("invalidate");
      if (push->items.front().text == "message") heard_.push_back(push->items.back().text);
    };
    for (int i = 0; i < 4; ++i) writers_.push_back(std::make_unique<RespConnection>(*this, rng_.fork()));
  }

 private:
  // A node waits only so long for another one, or for a program.
  static constexpr Micros kPatience = Millis(300);

  void step() override {
    if (!rest(Millis(1'000), Millis(4'000))) return;
    rng_.chance(0.7) ? publish_commits() : publish_by_turns();
  }

  void audit() override {
    // A node that was removed meanwhile still takes messages, and has no links.
    for (const std::unique_ptr<RespConnection>& writer : writers_) writer->hang_up();
    for (int round = 0; round < 2; ++round) publish_commits(), publish_by_turns(), redirect();
  }

  // Returns the id of the subscriber; nullopt if it has no subscription.
  std::optional<int64_t> subscribe() {
    subscriber_.hang_up();
    channel_ = fmt::format("told:{}", ++rounds_);
    subscriber_.send({{"subscribe", channel_}});
    const RespReply id = subscriber_.ask({"client", "id"});
    heard_.clear();
    has_lost_subscriber_ = false;
    is_prompt_ = true;
    return id.type == RespReply::Type::kInteger ? std::optional(id.integer) : std::nullopt;
  }

  void listen(size_t count) {
    for (int i = 0; i < 10 && heard_.size() < count && !has_lost_subscriber_; ++i) {
      sleep(Millis(20 << (i / 2)));
      subscriber_.ask({"ping"});
    }
  }

  void note_replies(MonoTime sent, const Replies& replies) {
    is_prompt_ = is_prompt_ && now() - sent < kPatience && std::ranges::none_of(replies, is_error);
  }

  // An older cluster promises no order. Nor does a node that has more messages than its budget, which may be two.
  bool has_promise_of_order() const {
    return stage_.is_audit && is_prompt_ && !has_lost_subscriber_ && !stage_.features.has(Feature::kUpgrade) &&
           !stage_.features.has(Feature::kSmallBudgets);
  }

  std::vector<Words> draw_program() {
    constexpr const char* kTells =
        "if KEYS[2] then redis.call('set', KEYS[2], 1) end "
        "return redis.call('publish', ARGV[1], redis.call('incr', KEYS[1]) .. ' ' .. ARGV[2])";
    const std::string name = std::to_string(++messages_);
    const Words script = {"eval", kTells, "1", "told:count", channel_, name};
    if (rng_.chance(0.3)) return {{"multi"}, script, {"exec"}};
    if (rng_.chance(0.8) || controller() == nullptr || controller()->version < kVersion3) return {script};
    return {{"eval", kTells, "2", "told:count", fmt::format("told:k{}", rng_.below(4)), channel_, name}};
  }

  void publish_commits() {
    if (!subscribe()) return;
    const uint64_t before = messages_;
    const MonoTime sent = now();
    std::vector<size_t> counts(writers_.size());
    for (uint64_t i = rng_.between(3, 10); i > 0; --i) {
      const size_t writer = rng_.below(writers_.size());
      const std::vector<Words> commands = draw_program();
      if (writers_[writer]->send(commands)) counts[writer] += commands.size();
      sleep(Micros(rng_.below(500)));
    }
    for (size_t i = 0; i < writers_.size(); ++i) {
      const Replies replies = writers_[i]->receive(counts[i], Millis(8'000));
      note_replies(sent, replies);
      if (std::ranges::any_of(replies, is_error)) writers_[i]->hang_up();
    }
    judge(messages_ - before, "commits");
  }

  void publish_by_turns() {
    if (!subscribe()) return;
    constexpr size_t kMessages = 6;
    for (size_t i = 0; i < kMessages; ++i) {
      const MonoTime sent = now();
      const std::string text = std::to_string(++messages_);
      note_replies(sent, {writers_[rng_.below(writers_.size())]->ask({"publish", channel_, text})});
    }
    judge(kMessages, "replies");
  }

  // Each message begins with a number, which must ascend.
  void judge(size_t count, std::string_view order) {
    listen(count);
    const std::string all = fmt::format("{}", fmt::join(heard_, ", "));
    if (std::set(heard_.begin(), heard_.end()).size() != heard_.size()) report("a message has come twice: " + all);
    if (!has_promise_of_order()) return;
    FLUX_PROBE("check: the order of messages from several doors is judged");
    if (heard_.size() != count) report(fmt::format("a subscriber has heard only {} of {} messages", all, count));
    if (!std::ranges::is_sorted(heard_, {}, [](const std::string& text) { return std::stoull(text); }))
      report(fmt::format("messages have left the order of their {}: {}", order, all));
  }

  void redirect() {
    const std::optional<int64_t> id = subscribe();
    if (!id) return;
    source_.hang_up();
    const MonoTime sent = now();
    note_replies(
        sent, source_.ask_all({{"client", "tracking", "on", "redirect", std::to_string(*id)}, {"get", "told:cached"}}));
    note_replies(now(), {writers_[0]->ask({"set", "told:cached", channel_})});
    note_replies(now(), {writers_[0]->ask({"publish", channel_, "written"})});
    listen(2);
    if (!has_promise_of_order()) return;
    FLUX_PROBE("check: a message follows a redirected invalidation");
    if (heard_.size() < 2 || heard_.front() != "invalidate")
      report(fmt::format("the target of a redirection has heard: {}", fmt::join(heard_, ", ")));
  }

  RespConnection subscriber_{*this, rng_.fork(), {{"hello", "3"}}};
  RespConnection source_{*this, rng_.fork()};
  std::vector<std::unique_ptr<RespConnection>> writers_;
  std::string channel_;
  std::vector<std::string> heard_;
  bool has_lost_subscriber_ = false;
  bool is_prompt_ = true;  // all replies of the round were successes, and came within the patience
  uint64_t rounds_ = 0;
  uint64_t messages_ = 0;
};

}  // namespace

void add_publishers(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<Publishers>(stage, rng));
}

}  // namespace flux::sim
