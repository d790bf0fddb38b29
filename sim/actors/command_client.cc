// Clients that are the only writers of their keys, and send commands of all types: alone, in MULTI, and in scripts.
//
// The model judges the replies to the commands that it knows. Any other command must leave its keys as they are if it
// only reads or fails; after it has written, the client reads those keys into the model. A key that gets a deadline is
// given up. So are the keys of a write with an unknown outcome: at the end they must have all of that write, or none.
#include <absl/strings/str_join.h>

#include "actors/cast.h"
#include "actors/command_source.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

// A larger value is deleted, because an entry of the log must hold the effects of a request.
constexpr size_t kSmallValueBytesMax = 1'000;
constexpr size_t kLargeValueBytesMax = 30'000;
constexpr int kRequestsInPeace = 15;

std::string text_of(const DrawnCommand& command) { return absl::StrJoin(command.words, " ").substr(0, 300); }

class CommandClient final : public Actor {
 public:
  CommandClient(Stage& stage, uint64_t number, Rng rng)
      : Actor(stage, Role::kClient, rng), source_(fmt::format("m{}:", number), has_large_values(), rng_.fork()) {}

 private:
  enum class Way : uint8_t { kAlone, kInMulti, kInScript };
  struct Request {
    Way way = Way::kAlone;
    std::vector<DrawnCommand> commands;
    std::set<std::string> keys;
  };
  // Keys, and the states that they may have at the end.
  struct Expected {
    std::set<std::string> keys;
    std::vector<model::Store> states;
  };

  bool has_large_values() const { return stage_.features.has(Feature::kLargeValues); }

  void step() override {
    if (!rest(Millis(0), pause_max_)) return;
    const Request request = draw_request();
    const Replies replies = connection_.ask_all(batch_of(request));
    check_memory_refusal(request, replies);
    if (is_unknown(replies.back())) return doubt(request);
    if (is_refusal(replies.back())) return;
    const Replies& results = request.way == Way::kInMulti ? replies.back().items : replies;
    const DrawnCommand& first = request.commands[0];
    if (results.size() != request.commands.size()) {
      return report(fmt::format("EXEC of '{}' answers {}", text_of(first), history::to_text(replies.back())));
    }
    if (first.known != nullptr) return judge(request, results);
    if (first.may_write && !is_error(results[0])) learn(request.keys);
  }

  bool relearn() override {
    expected_.clear();
    const std::vector<std::string> keys = source_.keys();
    learn({keys.begin(), keys.end()});
    return true;
  }

  void audit() override {
    compare_with_model();
    model_.clear();
    for (int i = 0; i < kRequestsInPeace; ++i) insist_on_answer(draw_request());
  }

  // A newer command awaits the end of an upgrade.
  bool is_refused_by_rule(const RespReply& reply) const {
    return stage_.features.has(Feature::kUpgrade) && reply.text.find("needs cluster version") != std::string::npos;
  }

  // A full node may refuse for good.
  void insist_on_answer(const Request& request) {
    insist(fmt::format("an answer to '{}'", text_of(request.commands[0])), [&] {
      const Replies replies = connection_.ask_all(batch_of(request));
      const auto lacks_room = [](const RespReply& reply) { return reply.text.starts_with("OOM"); };
      if (is_refusal(replies.back())) stage_.world.say("a refusal in peace: {}", history::to_text(replies.back()));
      return !is_refusal(replies.back()) || is_refused_by_rule(replies.back()) ||
             (stage_.features.has(Feature::kEviction) && std::ranges::any_of(replies, lacks_room));
    });
  }

  void compare_with_model() {
    for (const std::string& key : source_.keys()) expected_.push_back({{key}, {part_of_model({key})}});
    for (const Expected& each : expected_) {
      model::Store found;
      for (const std::string& key : each.keys) {
        const std::optional<model::Value> value = read(key);
        if (!value) return report(fmt::format("at the end, {} has a deadline that no command has set", key));
        if (!model::is_empty(*value)) found[key] = *value;
      }
      if (std::ranges::count(each.states, found) > 0) continue;
      return report(fmt::format("at the end, {} differ from the model{}", absl::StrJoin(each.keys, " and "),
                                each.states.size() > 1 ? ", with and without a write in doubt" : ""));
    }
  }

  Request draw_request() {
    Request request{.way = rng_.chance(0.6) ? Way::kAlone : rng_.chance(0.6) ? Way::kInMulti : Way::kInScript};
    const size_t bytes_max = has_large_values() ? kLargeValueBytesMax : kSmallValueBytesMax;
    const auto large =
        std::ranges::find_if(model_, [&](const auto& each) { return model::bytes_of(each.second) > bytes_max; });
    if (large != model_.end()) {
      request.commands.push_back(
          {.words = {"del", large->first}, .keys = {large->first}, .known = model::commands().data()});
    } else if (rng_.chance(0.35)) {
      request.commands.push_back(source_.draw_from_tables());
      // Nobody else would end its wait.
      if (request.commands[0].may_block) request.way = Way::kInMulti;
    } else {
      const uint64_t most = request.way != Way::kInMulti ? 1 : has_large_values() ? 2 : 4;
      for (uint64_t left = rng_.between(1, most); left > 0; --left) request.commands.push_back(source_.draw_known());
    }
    for (const DrawnCommand& each : request.commands) request.keys.insert(each.keys.begin(), each.keys.end());
    return request;
  }

  static std::vector<Words> batch_of(const Request& request) {
    if (request.way == Way::kInScript) return {in_script(request.commands[0])};
    std::vector<Words> batch;
    for (const DrawnCommand& each : request.commands) batch.push_back(each.words);
    if (request.way == Way::kInMulti) batch.insert(batch.begin(), {"multi"}), batch.push_back({"exec"});
    return batch;
  }

  // A node without memory must let its clients make room.
  void check_memory_refusal(const Request& request, const Replies& replies) {
    const auto adds_nothing = [](const DrawnCommand& each) {
      return each.known != nullptr && model::adds_nothing(each.words);
    };
    const auto lacks_memory = [](const RespReply& reply) { return reply.text.starts_with("OOM command not allowed"); };
    if (request.way == Way::kInScript || !std::ranges::all_of(request.commands, adds_nothing)) return;
    if (std::ranges::any_of(replies, lacks_memory))
      report(fmt::format("'{}' adds nothing, and is refused for lack of memory", text_of(request.commands[0])));
  }

  void judge(const Request& request, const Replies& results) {
    FLUX_PROBE("check: the model judges a reply");
    for (size_t i = 0; i < results.size(); ++i) {
      const DrawnCommand& command = request.commands[i];
      const RespReply expected = model::run(*command.known, model_, command.words);
      if (model::agree(command.known->match, expected, results[i])) continue;
      return report_difference(fmt::format("'{}' answers {}, and the model {}", text_of(command),
                                           history::to_text(results[i]), history::to_text(expected)));
    }
  }

  model::Store part_of_model(const std::set<std::string>& keys) const {
    model::Store part;
    for (const std::string& key : keys) {
      if (model_.contains(key)) part[key] = model_.at(key);
    }
    return part;
  }

  void doubt(const Request& request) {
    const DrawnCommand& first = request.commands[0];
    if (first.known == nullptr && !first.may_write) return;
    if (first.known != nullptr) {
      model::Store after = part_of_model(request.keys);
      for (const DrawnCommand& each : request.commands) model::run(*each.known, after, each.words);
      expected_.push_back({request.keys, {part_of_model(request.keys), after}});
    }
    // Also a write that would change nothing now could do so after a later one.
    for (const std::string& key : request.keys) model_.erase(key), source_.retire(key);
  }

  void learn(const std::set<std::string>& keys) {
    for (const std::string& key : keys) {
      const std::optional<model::Value> value = read(key);
      model_.erase(key);
      if (!value) source_.retire(key);
      if (value && !model::is_empty(*value)) model_[key] = *value;
    }
  }

  // Returns the value, which is empty if the key is missing; nullopt if the key or a field has a deadline. The
  // deadlines come first: without one, the value stays as it is while it is read.
  std::optional<model::Value> read(const std::string& key) {
    const Words& fields = CommandSource::vocabulary();
    Words of_fields = {"hpttl", key, "fields", std::to_string(fields.size())};
    of_fields.insert(of_fields.end(), fields.begin(), fields.end());
    for (; !is_cancelled(); sleep(Millis(100))) {
      const Replies about =
          connection_.ask_all({{"multi"}, {"pttl", key}, of_fields, {"type", key}, {"exec"}}).back().items;
      if (about.size() != 3) continue;
      const auto is_deadline = [](const RespReply& left) { return !left.text.starts_with('-'); };
      if (is_deadline(about[0]) || std::ranges::any_of(about[1].items, is_deadline)) break;
      const RespReply whole = connection_.ask(model::read_whole(about[2].text, key));
      if (!is_refusal(whole)) return model::value_of(about[2].text, whole);
    }
    return std::nullopt;
  }

  const Millis pause_max_{rng_.between(100, 600)};
  CommandSource source_;
  RespConnection connection_{*this, rng_.fork()};
  model::Store model_;
  std::vector<Expected> expected_;
};

}  // namespace

void add_command_clients(Stage& stage, Rng rng, Actors& actors) {
  for (uint64_t number = rng.between(1, 2); number > 0; --number)
    actors.push_back(std::make_unique<CommandClient>(stage, number, rng.fork()));
}

}  // namespace flux::sim
