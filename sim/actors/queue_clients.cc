// A producer pushes numbers to queues, and blocked consumers take them. Each number that was acknowledged must be
// delivered once, unless a pop has lost its answer. In peace, a consumer must not sleep beside an element,
// nor be robbed of it.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kQueueKeys[] = {"q:a", "q:b", "q:c"};

struct QueueBook {
  std::map<std::string, MonoTime> acknowledged;  // with the time of the push
  std::set<std::string> in_doubt;
  std::set<std::string> delivered;
  size_t pops_in_doubt = 0;
};

// Waits at all queues.
Words draw_pop(Rng& rng, const std::string& seconds) {
  return {rng.chance(0.5) ? "blpop" : "brpop", kQueueKeys[0], kQueueKeys[1], kQueueKeys[2], seconds};
}

void note_delivery(Actor& actor, QueueBook& book, const std::string& element) {
  FLUX_PROBE("check: a queue delivers an element");
  if (!book.delivered.insert(element).second) actor.report(fmt::format("a queue delivers {} twice", element));
}

class Consumer final : public Actor {
 public:
  Consumer(Stage& stage, QueueBook& book, Rng rng) : Actor(stage, Role::kClient, rng), book_(book) {}

 private:
  void step() override {
    if (!rest(Millis(0), Millis(300))) return;
    const RespReply reply = connection_.ask(draw_pop(rng_, rng_.chance(0.5) ? "0" : "0.3"));
    if (is_unknown(reply)) ++book_.pops_in_doubt;
    if (reply.items.size() == 2) note_delivery(*this, book_, reply.items[1].text);
  }

  QueueBook& book_;
  RespConnection connection_{*this, rng_.fork()};
};

class Producer final : public Actor {
 public:
  Producer(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}
  QueueBook& book() { return book_; }

 private:
  void step() override {
    if (rest(Millis(0), Millis(400))) push();
  }

  bool push() {
    const std::string element = std::to_string(++pushes_);
    const MonoTime sent = now();
    const RespReply reply = connection_.ask({"rpush", kQueueKeys[rng_.below(std::size(kQueueKeys))], element});
    if (is_unknown(reply)) book_.in_doubt.insert(element);
    if (!is_error(reply)) book_.acknowledged[element] = sent;
    return !is_error(reply);
  }

  void audit() override {
    // The waits of consumers that have gone end within this time.
    sleep(2 * api::kAwaitMax);
    for (const char* const key : kQueueKeys) {
      for (const RespReply& left : connection_.insist({"lrange", key, "0", "-1"}).items)
        note_delivery(*this, book_, left.text);
      connection_.insist({"del", key});
    }
    const auto is_missing = [&](const auto& pushed) {
      return !book_.delivered.contains(pushed.first) && !cluster_.flushes().may_follow(pushed.second);
    };
    const auto missing = static_cast<size_t>(std::ranges::count_if(book_.acknowledged, is_missing));
    if (missing > book_.pops_in_doubt)
      report(fmt::format("the queues have lost {} elements, and {} pops are in doubt", missing, book_.pops_in_doubt));
    for (const std::string& element : book_.delivered) {
      if (!book_.acknowledged.contains(element) && !book_.in_doubt.contains(element))
        report(fmt::format("a queue has {}, whose push was refused", element));
    }
    check_wake_up();
    if (!stage_.features.has(Feature::kUpgrade)) check_barging();
  }

  // A waiter is in no line while it renews its wait, or while a leader changes. So one attempt may fail.
  void check_barging() {
    insist("a waiter's precedence over a pop behind the push", [this] {
      const std::string key = fmt::format("q:barged:{}", ++pushes_);
      sleeper_.hang_up();
      if (!sleeper_.send({{"blpop", key, "5"}})) return false;
      sleep(Millis(1'000));
      const RespReply popped = connection_.ask_all({{"rpush", key, "job"}, {"lpop", key}}).back();
      if (!is_null(popped) || sleeper_.receive(1, Millis(10'000)).front().items.size() != 2) return false;
      FLUX_PROBE("check: a pop behind a push leaves the element to a waiter");
      return true;
    });
  }

  void check_wake_up() {
    if (!sleeper_.send({draw_pop(rng_, "0")})) return;
    sleep(Millis(rng_.between(1, 3'000)));
    if (!push()) return;
    const RespReply reply = sleeper_.receive(1, Millis(10'000)).front();
    if (is_unknown(reply) || is_null(reply)) report("a consumer sleeps beside an element: " + history::to_text(reply));
  }

  QueueBook book_;
  uint64_t pushes_ = 0;
  RespConnection connection_{*this, rng_.fork()};
  RespConnection sleeper_{*this, rng_.fork()};
};

}  // namespace

void add_queue_clients(Stage& stage, Rng rng, Actors& actors) {
  auto producer = std::make_unique<Producer>(stage, rng.fork());
  for (uint64_t left = rng.between(1, 3); left > 0; --left)
    actors.push_back(std::make_unique<Consumer>(stage, producer->book(), rng.fork()));
  actors.push_back(std::move(producer));
}

}  // namespace flux::sim
