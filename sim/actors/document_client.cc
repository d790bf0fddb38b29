// A client that changes documents of its own, which span parts, alone and in scripts over groups. Each must have the
// text of a plain model, and an index of all their elements must find exactly those that match.
#include <absl/strings/str_join.h>

#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kIndex = "documents";
constexpr const char* kPrefix = "doc:";
constexpr uint64_t kDocuments = 3;
constexpr uint64_t kKinds = 40;
constexpr size_t kElementsAtFirst = 24;
constexpr size_t kElementsMax = 60;
constexpr const char* kScript = R"(
local at = 1
while ARGV[at] do
  redis.call(unpack(ARGV, at + 1, at + ARGV[at]))
  at = at + ARGV[at] + 1
end)";

// The kinds of the elements of a document.
using Kinds = std::vector<uint64_t>;

std::string element_of(uint64_t kind) { return fmt::format(R"({{"kind":"k{}","pad":"{:x<400}"}})", kind, ""); }

// The long text keeps the document in parts while its list is short.
std::string text_of(const Kinds& kinds) {
  const auto append = [](std::string* out, uint64_t kind) { *out += element_of(kind); };
  return fmt::format(R"({{"list":[{}],"text":"{:y<5000}"}})", absl::StrJoin(kinds, ",", append), "");
}

class DocumentClient final : public Actor {
 public:
  DocumentClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  using Documents = std::map<std::string, Kinds>;

  bool create() {
    const RespReply reply = connection_.ask(
        {"ft.create", kIndex, "on", "json", "prefix", "1", kPrefix, "schema", "$.list[*].kind", "as", "kind", "tag"});
    return is_created_ = !is_error(reply) || reply.text.ends_with("already exists");
  }

  void step() override {
    if (!rest(Millis(0), Millis(600))) return;
    if (!is_created_ && rng_.chance(0.1)) create();
    if (rng_.chance(0.7)) return write();
    if (is_created_ && rng_.chance(0.5)) {
      search(rng_.below(kKinds));
    } else {
      compare(draw_key());
    }
  }

  // Only FLUSHALL changes these keys otherwise.
  bool relearn() override {
    for (const auto& [key, kinds] : Documents(documents_)) {
      const RespReply reply = connection_.ask({"exists", key});
      if (is_error(reply)) return false;
      if (reply.integer == 0) documents_.erase(key);
    }
    return true;
  }

  void audit() override {
    insist("FT.CREATE", [this] { return is_created_ || create(); });
    for (const auto& [key, kinds] : Documents(documents_)) insist("GET", [&] { return compare(key); });
    for (uint64_t kind = 0; kind < kKinds; kind += 7) insist("a search", [&] { return search(kind); });
  }

  // A key in doubt is never used again.
  std::string draw_key() {
    uint64_t number = rng_.below(kDocuments);
    while (in_doubt_.contains(kPrefix + std::to_string(number))) number += kDocuments;
    return kPrefix + std::to_string(number);
  }

  // Changes the model, and returns the command that does the same.
  Words draw_change(const std::string& key, Documents& documents) {
    Kinds& kinds = documents[key];
    const uint64_t kind = rng_.below(kKinds), way = rng_.below(20);
    if (kinds.empty() || kinds.size() > kElementsMax || way == 0) {
      kinds.resize(kElementsAtFirst);
      std::ranges::generate(kinds, [this] { return rng_.below(kKinds); });
      return {"json.set", key, "$", text_of(kinds)};
    }
    const uint64_t place = rng_.below(kinds.size());
    const auto at = kinds.begin() + static_cast<ptrdiff_t>(place);
    if (way < 6) {
      *at = kind;
      return {"json.set", key, fmt::format("$.list[{}].kind", place), fmt::format(R"("k{}")", kind)};
    }
    if (way < 8) {
      kinds.erase(kinds.begin(), at);
      return {"json.arrtrim", key, "$.list", std::to_string(place), "-1"};
    }
    if (way < 12) {
      kinds.erase(at);
      return {"json.del", key, fmt::format("$.list[{}]", place)};
    }
    Words insert = {"json.arrinsert", key, "$.list", std::to_string(place)};
    const uint64_t count = rng_.between(1, 7);
    kinds.insert(at, count, kind);
    insert.insert(insert.end(), count, element_of(kind));
    return insert;
  }

  void write() {
    Documents changed = documents_;
    const Words keys = {draw_key(), draw_key()};
    Words command = draw_change(keys[0], changed);
    if (rng_.chance(0.3)) {
      Words script = {"eval", kScript, "2", keys[0], keys[1]};
      for (const Words& each : {command, draw_change(keys[1], changed), draw_change(keys[0], changed)}) {
        script.push_back(std::to_string(each.size()));
        script.append_range(each);
      }
      command = std::move(script);
    }
    const RespReply reply = connection_.ask(command);
    if (!is_error(reply)) documents_ = std::move(changed);
    // A script that fails keeps its earlier writes.
    if (!is_unknown(reply) && !(is_error(reply) && reply.text.starts_with("ERR") && command[0] == "eval")) return;
    for (const std::string& key : keys) {
      in_doubt_.insert(key);
      documents_.erase(key);
    }
  }

  // These two return whether they were answered.
  bool compare(const std::string& key) {
    const RespReply reply = connection_.ask({"get", key});
    if (is_error(reply)) return false;
    FLUX_PROBE("check: a document is compared with its model");
    if (reply.text != (documents_.contains(key) ? text_of(documents_[key]) : ""))
      report_difference(fmt::format("the document {} has another text, of {} bytes", key, reply.text.size()));
    return true;
  }

  bool search(uint64_t kind) {
    const RespReply reply =
        connection_.ask({"ft.search", kIndex, fmt::format("@kind:{{k{}}}", kind), "nocontent", "limit", "0", "1000"});
    if (is_error(reply)) return false;
    std::set<std::string> found = texts_of(reply), expected;
    std::erase_if(found,
                  [this](const std::string& key) { return !key.starts_with(kPrefix) || in_doubt_.contains(key); });
    for (const auto& [key, kinds] : documents_) {
      if (std::ranges::contains(kinds, kind)) expected.insert(key);
    }
    if (found != expected) {
      report_difference(fmt::format("the kind {} finds [{}], and not [{}]", kind, absl::StrJoin(found, " "),
                                    absl::StrJoin(expected, " ")));
    }
    return true;
  }

  RespConnection connection_{*this, rng_.fork()};
  bool is_created_ = false;
  Documents documents_;
  std::set<std::string> in_doubt_;
};

}  // namespace

void add_document_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<DocumentClient>(stage, rng.fork()));
}

}  // namespace flux::sim
