// A client that fills two databases, and swaps them again and again. A swap that is acknowledged has happened, one that
// is refused has not, and none leaves the databases mixed.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kSwapped[] = {"11", "12"};

class Swapper final : public Actor {
 public:
  Swapper(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  // Each database begins with a key of its own, and two that both have. The value is its name.
  static Words keys_of(size_t side) { return {"both:a", "both:b", fmt::format("only:{}", side)}; }

  void step() override {
    if (!rest(Millis(200), Millis(1'500)) || (is_in_doubt_ && !is_filled_)) return;
    if (!is_filled_) return fill();
    const RespReply reply = sides_[rng_.below(2)].ask({"swapdb", kSwapped[0], kSwapped[1]});
    is_in_doubt_ = is_in_doubt_ || is_unknown(reply);
    if (!is_error(reply)) ++swaps_;
    if (!is_in_doubt_) judge(rng_.below(2), swaps_ % 2);
  }

  void fill() {
    is_filled_ = true;
    for (size_t side = 0; side < 2; ++side) {
      for (const std::string& key : keys_of(side)) {
        const RespReply reply = sides_[side].ask({"set", key, kSwapped[side]});
        is_in_doubt_ = is_in_doubt_ || is_unknown(reply);
        is_filled_ = is_filled_ && !is_error(reply);
      }
    }
  }

  // The next step fills both databases anew.
  bool relearn() override {
    is_filled_ = false;
    swaps_ = 0;
    return std::ranges::all_of(sides_, [this](RespConnection& side) {
      const RespReply reply = side.ask({"del", "only:0", "only:1"});
      is_in_doubt_ = is_in_doubt_ || is_unknown(reply);
      return !is_error(reply);
    });
  }

  void audit() override {
    if (!is_filled_) return;
    const size_t shift = is_in_doubt_ ? sides_[0].insist({"get", "both:a"}).text != kSwapped[0] : swaps_ % 2;
    for (size_t side = 0; side < 2; ++side) insist("a look at a swapped database", [&] { return judge(side, shift); });
  }

  // Returns false if the database could not be read.
  bool judge(size_t side, size_t shift) {
    const size_t origin = side ^ shift;
    const Words wanted = keys_of(origin);
    const Replies replies = sides_[side].ask_all({{"keys", "*"}, {"mget", wanted[0], wanted[1], wanted[2]}});
    if (std::ranges::any_of(replies, is_refusal)) return false;
    if (swaps_ > 0) FLUX_PROBE("check: a swapped database is read back");
    if (texts_of(replies[0]) != std::set(wanted.begin(), wanted.end()) ||
        texts_of(replies[1]) != std::set<std::string>{kSwapped[origin]}) {
      report_difference(fmt::format("after {} swaps, database {} has {} with {}", swaps_, kSwapped[side],
                                    history::to_text(replies[0]), history::to_text(replies[1])));
    }
    return true;
  }

  RespConnection sides_[2] = {{*this, rng_.fork(), {{"select", kSwapped[0]}}},
                              {*this, rng_.fork(), {{"select", kSwapped[1]}}}};
  bool is_filled_ = false;
  bool is_in_doubt_ = false;  // a write may still take effect
  size_t swaps_ = 0;          // that were acknowledged
};

}  // namespace

void add_swapper(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Swapper>(stage, rng)); }

}  // namespace flux::sim
