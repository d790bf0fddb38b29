// A client that writes texts and vectors of its own under a derived index. Words, scores and FLAT must equal brute
// force. HNSW must give enough live keys that match, with their true distances.
#include <absl/strings/str_join.h>

#include <cmath>

#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kNotesIndex = "notes";
constexpr const char* kNotePrefix = "note:";
constexpr uint64_t kNotes = 24;
constexpr uint64_t kVocabulary = 6;
constexpr size_t kNoteDimensions = 64;  // enough for codes of bytes
constexpr size_t kNearestNotes = 4;

struct Note {
  Words words;
  std::string vector;  // of INT8
};

int64_t squared_distance(std::string_view first, std::string_view second) {
  int64_t sum = 0;
  for (size_t i = 0; i < first.size(); ++i) sum += int64_t{first[i] - second[i]} * (first[i] - second[i]);
  return sum;
}

class SearchClient final : public Actor {
 public:
  SearchClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  // Returns false if that has to be repeated. An old cluster has no such index.
  bool create() {
    Words command = {"ft.create", kNotesIndex, "prefix", "1", kNotePrefix, "schema", "text", "text", "nostem"};
    for (const char* const algorithm : {"flat", "hnsw"}) {
      command.insert(command.end(), {"vector", "as", algorithm, "vector", algorithm, "6", "type", "int8", "dim",
                                     std::to_string(kNoteDimensions), "distance_metric", "l2"});
    }
    const RespReply reply = connection_.ask(command);
    is_created_ = !is_error(reply) || reply.text.ends_with("already exists");
    return is_created_ || reply.text.contains("cluster version");
  }

  void step() override {
    if (!rest(Millis(0), Millis(400))) return;
    if (!is_created_ && rng_.chance(0.15)) create();
    if (!is_created_ || rng_.chance(0.6)) return write();
    const uint64_t way = rng_.below(4);
    way == 0 ? rank(draw_word()) : way == 1 ? aggregate(draw_word()) : find_nearest(draw_word(), way == 2);
  }

  // Only FLUSHALL changes these keys otherwise.
  bool relearn() override {
    for (const auto& [key, note] : std::map(notes_)) {
      const RespReply reply = connection_.ask({"exists", key});
      if (is_error(reply)) return false;
      if (reply.integer == 0) notes_.erase(key);
    }
    return true;
  }

  void audit() override {
    insist("FT.CREATE", [this] { return is_created_ || create(); });
    if (!is_created_) return;
    for (const std::string& key : in_doubt_) connection_.insist({"del", key});
    in_doubt_.clear();
    for (uint64_t number = 0; number < kVocabulary; number += 2) {
      const std::string word = fmt::format("w{}", number);
      insist("a search for texts and vectors",
             [&] { return rank(word) && aggregate(word) && find_nearest(word, false) && find_nearest(word, true); });
    }
  }

  // --- Writing

  std::string draw_word() { return fmt::format("w{}", rng_.below(kVocabulary)); }
  // A key in doubt is never written again.
  std::string draw_key() {
    uint64_t number = rng_.below(kNotes);
    while (in_doubt_.contains(kNotePrefix + std::to_string(number))) number += kNotes;
    return kNotePrefix + std::to_string(number);
  }
  std::string draw_vector() {
    std::string vector(kNoteDimensions, 'a');
    if (rng_.chance(0.8)) std::ranges::generate(vector, [this] { return static_cast<char>(rng_.between('a', 'z')); });
    return vector;
  }

  void write() {
    const std::string key = draw_key(), other = draw_key();
    const uint64_t way = rng_.below(12);
    if (way == 0) {
      if (has_run({"del", key}, {key})) notes_.erase(key);
    } else if (way == 1) {
      if (key != other && has_run({"rename", key, other}, {key, other})) notes_[other] = notes_[key], notes_.erase(key);
    } else if (way == 2) {
      expire(key);
    } else {
      Note note{Words(rng_.between(1, 5)), draw_vector()};
      std::ranges::generate(note.words, [this] { return draw_word(); });
      Words command = {"hset", key, "text", absl::StrJoin(note.words, " "), "vector", note.vector};
      // Such a hash has parts, which move later than its head.
      if (way == 3) command.insert(command.end(), {"pad", std::string(5'000, 'p')});
      if (has_run(command, {key})) notes_[key] = std::move(note);
    }
  }

  void expire(const std::string& key) {
    if (!has_run({"pexpire", key, "1"}, {key})) return;
    notes_.erase(key);
    sleep(Millis(20));
    if (const RespReply reply = connection_.ask({"exists", key}); is_error(reply) || reply.integer != 0)
      in_doubt_.insert(key);
  }

  bool has_run(const Words& command, const Words& keys) {
    const RespReply reply = connection_.ask(command);
    for (const std::string& key : is_unknown(reply) ? keys : Words()) in_doubt_.insert(key), notes_.erase(key);
    return !is_error(reply);
  }

  // --- Searching. These return whether they were answered.

  std::set<std::string> holders_of(const std::string& word) const {
    std::set<std::string> keys;
    for (const auto& [key, note] : notes_) {
      if (std::ranges::contains(note.words, word)) keys.insert(key);
    }
    return keys;
  }

  void compare(std::string_view what, Words found, const std::string& word) {
    std::erase_if(found, [this](const std::string& key) { return in_doubt_.contains(key); });
    std::ranges::sort(found);
    if (const std::set<std::string> wanted = holders_of(word); !std::ranges::equal(found, wanted)) {
      report_difference(fmt::format("{} for {} finds [{}], and not [{}]", what, word, absl::StrJoin(found, " "),
                                    absl::StrJoin(wanted, " ")));
    }
  }

  double score_of(const Note& note, const std::string& word) const {
    double lengths = 0;
    for (const auto& [key, each] : notes_) lengths += static_cast<double>(each.words.size());
    const auto all = static_cast<double>(notes_.size()), holders = static_cast<double>(holders_of(word).size());
    const auto count = static_cast<double>(std::ranges::count(note.words, word));
    const double relative_length = static_cast<double>(note.words.size()) * all / lengths;
    return std::log(1 + (all - holders + 0.5) / (holders + 0.5)) * 2.2 * count /
           (count + 1.2 * (0.25 + 0.75 * relative_length));
  }

  bool rank(const std::string& word) {
    const RespReply reply =
        connection_.ask({"ft.search", kNotesIndex, word, "nocontent", "withscores", "limit", "0", "1000"});
    if (is_error(reply)) return false;
    FLUX_PROBE("check: ranked texts are compared with brute force");
    Words found;
    for (size_t i = 1; i + 1 < reply.items.size(); i += 2) {
      const std::string& key = found.emplace_back(reply.items[i].text);
      if (!in_doubt_.empty() || !notes_.contains(key)) continue;
      const double wanted = score_of(notes_[key], word), given = std::stod(reply.items[i + 1].text);
      if (std::abs(given - wanted) > 1e-6)
        report_difference(fmt::format("{} has the score {} for {}, and not {}", key, given, word, wanted));
    }
    return compare("a search", found, word), true;
  }

  bool aggregate(const std::string& word) {
    Words found, command = {"ft.aggregate", kNotesIndex, word, "load", "1", "@__key", "withcursor", "count", "3"};
    for (int64_t cursor = -1; cursor != 0;) {
      const RespReply reply = connection_.ask(command);
      if (is_error(reply) || is_cancelled()) return false;
      for (const RespReply& row : std::span(reply.items.at(0).items).subspan(1)) found.push_back(row.items.at(1).text);
      cursor = reply.items.at(1).integer;
      command = {"ft.cursor", "read", kNotesIndex, std::to_string(cursor)};
    }
    FLUX_PROBE("check: the rows of a cursor are compared with the keys");
    return compare("an aggregation", found, word), true;
  }

  bool find_nearest(const std::string& word, bool has_graph) {
    const std::string origin = draw_vector();
    const std::string query =
        fmt::format("({})=>[KNN {} @{} $v AS d]", word, kNearestNotes + in_doubt_.size(), has_graph ? "hnsw" : "flat");
    const RespReply reply = connection_.ask({"ft.search", kNotesIndex, query, "params", "2", "v", origin, "return", "1",
                                             "d", "limit", "0", "1000", "dialect", "2"});
    if (is_error(reply)) return false;
    FLUX_PROBE("check: near vectors are compared with brute force");
    std::vector<std::pair<int64_t, std::string>> found, wanted;
    for (size_t i = 1; i + 1 < reply.items.size(); i += 2) {
      if (!in_doubt_.contains(reply.items[i].text))
        found.emplace_back(std::stoll(reply.items[i + 1].items.at(1).text), reply.items[i].text);
    }
    for (const std::string& key : holders_of(word))
      wanted.emplace_back(squared_distance(origin, notes_[key].vector), key);
    std::ranges::sort(wanted);
    const bool are_true = has_graph ? std::ranges::is_sorted(found) && std::ranges::includes(wanted, found)
                                    : std::ranges::starts_with(wanted, found);
    if (!are_true || found.size() < std::min(wanted.size(), kNearestNotes)) {
      const auto text_of = [](const auto& keys) { return absl::StrJoin(keys, " ", absl::PairFormatter("=")); };
      report_difference(fmt::format("'{}' finds [{}] among [{}]", query, text_of(found), text_of(wanted)));
    }
    return true;
  }

  RespConnection connection_{*this, rng_.fork()};
  bool is_created_ = false;
  std::map<std::string, Note> notes_;
  std::set<std::string> in_doubt_;
};

}  // namespace

void add_search_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<SearchClient>(stage, rng));
}

}  // namespace flux::sim
