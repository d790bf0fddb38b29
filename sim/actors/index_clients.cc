// Clients that write hashes of their own under one index, and search it. Among a client's keys, a search must find
// exactly those that match. The index may be built while they write, or have a unique field for which they compete.
#include <absl/strings/str_join.h>

#include "actors/cast.h"
#include "actors/people.h"

namespace flux::sim {
namespace {

constexpr uint64_t kCities = 3;
constexpr uint64_t kAges = 10;
constexpr uint64_t kMails = 12;
constexpr uint64_t kPeopleOfAClient = 6;

Words search_for(const std::string& query) { return {"ft.search", kPeople, query, "nocontent", "limit", "0", "1000"}; }

class IndexClient final : public Actor {
 public:
  IndexClient(Stage& stage, uint64_t number, bool is_unique, Rng rng)
      : Actor(stage, Role::kClient, rng), prefix_(fmt::format("{}{}:", kPersonPrefix, number)), is_unique_(is_unique) {}

 private:
  using Person = std::map<std::string, std::string>;

  void prepare() override {
    if (is_unique_) insist("FT.CREATE", [this] { return create(); });
  }

  bool create() {
    Words command = {"ft.create", kPeople, "prefix", "1",       kPersonPrefix, "schema",
                     "city",      "tag",   "age",    "numeric", "mail",        "tag"};
    if (is_unique_) command.emplace_back("unique");
    const RespReply reply = connection_.ask(command);
    return is_created_ = !is_error(reply) || reply.text.ends_with("already exists");
  }

  void step() override {
    if (!rest(Millis(0), Millis(600))) return;
    if (!is_created_ && rng_.chance(0.05)) create();
    is_created_&& rng_.chance(0.35) ? void(search(draw_city(), rng_.below(kAges))) : write();
  }

  bool learn(const std::string& key) {
    const RespReply reply = connection_.ask({"hgetall", key});
    if (is_error(reply)) return false;
    people_.erase(key);
    for (size_t i = 0; i + 1 < reply.items.size(); i += 2) people_[key][reply.items[i].text] = reply.items[i + 1].text;
    return true;
  }

  bool relearn() override {
    return std::ranges::all_of(written_,
                               [this](const std::string& key) { return in_doubt_.contains(key) || learn(key); });
  }

  void audit() override {
    insist("FT.CREATE", [this] { return is_created_ || create(); });
    for (const std::string& key : std::exchange(in_doubt_, {})) insist("HGETALL", [&] { return learn(key); });
    for (uint64_t city = 0; city < kCities; ++city)
      insist("a search", [&] { return search(fmt::format("c{}", city), 0); });
    check_unique_mails(*this, connection_);
  }

  std::string draw_city() { return fmt::format("c{}", rng_.below(kCities)); }
  // A key in doubt is never written again.
  std::string draw_key() {
    uint64_t number = rng_.below(kPeopleOfAClient);
    while (in_doubt_.contains(prefix_ + std::to_string(number))) number += kPeopleOfAClient;
    return prefix_ + std::to_string(number);
  }

  void write() {
    const std::string key = draw_key();
    const std::string other = draw_key();
    const Person person = {{"city", draw_city()},
                           {"age", std::to_string(rng_.below(kAges))},
                           {"mail", fmt::format("m{}", rng_.below(kMails))}};
    switch (rng_.below(6)) {
      case 0:
        if (has_run({"del", key}, {key})) people_.erase(key);
        return;
      case 1:
        if (has_run({"hdel", key, "city"}, {key}) && people_.contains(key)) people_[key].erase("city");
        return;
      case 2:
        if (key != other && has_run({"rename", key, other}, {key, other}))
          people_[other] = people_[key], people_.erase(key);
        return;
      default:
        Words command = {"hset", key};
        for (const auto& [field, value] : person) command.insert(command.end(), {field, value});
        if (has_run(command, {key})) people_[key] = person;
    }
  }

  bool has_run(const Words& command, const Words& keys) {
    written_.insert(keys.begin(), keys.end());
    const RespReply reply = connection_.ask(command);
    for (const std::string& key : is_unknown(reply) ? keys : Words()) in_doubt_.insert(key), people_.erase(key);
    return !is_error(reply);
  }

  // Returns whether the search was answered.
  bool search(const std::string& city, uint64_t age_min) {
    const std::string query = fmt::format("@city:{{{}}} @age:[{} +inf]", city, age_min);
    const RespReply reply = connection_.ask(search_for(query));
    if (is_error(reply)) return false;
    FLUX_PROBE("check: a search is compared with the keys");
    std::set<std::string> found = texts_of(reply);
    std::erase_if(found,
                  [this](const std::string& key) { return !key.starts_with(prefix_) || in_doubt_.contains(key); });
    std::set<std::string> expected;
    for (const auto& [key, person] : people_) {
      if (person.contains("city") && person.at("city") == city && std::stoul(person.at("age")) >= age_min)
        expected.insert(key);
    }
    if (found != expected)
      report_difference(
          fmt::format("'{}' finds [{}], and not [{}]", query, absl::StrJoin(found, " "), absl::StrJoin(expected, " ")));
    return true;
  }

  const std::string prefix_;
  const bool is_unique_;
  RespConnection connection_{*this, rng_.fork()};
  bool is_created_ = false;
  std::map<std::string, Person> people_;
  std::set<std::string> written_;
  std::set<std::string> in_doubt_;
};

}  // namespace

void check_unique_mails(Actor& actor, RespConnection& connection) {
  const auto& indexes = actor.stage().truth.of(kControlGroup).replay().control().indexes;
  if (std::ranges::none_of(indexes, [](const auto& each) { return each.second.has_unique_field(); })) return;
  FLUX_PROBE("check: unique values are counted");
  for (uint64_t mail = 0; mail < kMails; ++mail) {
    const RespReply reply = connection.insist(search_for(fmt::format("@mail:{{m{}}}", mail)));
    if (reply.items.size() > 2) actor.report("several keys have a unique value: " + history::to_text(reply));
  }
}

void add_index_clients(Stage& stage, Rng rng, Actors& actors) {
  const bool is_unique = rng.chance(0.5);
  for (const uint64_t number : {1U, 2U})
    actors.push_back(std::make_unique<IndexClient>(stage, number, is_unique, rng.fork()));
}

}  // namespace flux::sim
