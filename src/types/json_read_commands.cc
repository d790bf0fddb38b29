// The commands of RedisJSON that only read. A path with `$` gives an array with an answer for each match, and null for
// a match of another kind. A path of the older form gives the answer for its first match, or an error.
#include <absl/container/flat_hash_set.h>

#include <algorithm>

#include "types/json.h"
#include "types/json_answers.h"
#include "types/json_key.h"
#include "types/json_number.h"

namespace flux::types {
namespace {

// The text of a reply.
class JsonText {
 public:
  JsonText(Keys& keys, json::Budget& budget) : budget_(budget), bytes_max_(keys.limits().read_answer_bytes) {}

  void add(std::string_view bytes) { json::append_within(text_, bytes, bytes_max_, budget_); }
  // Adds the first match of the older form, and otherwise an array of all. Returns false if there is nothing to add.
  bool add_matches(JsonKey& key, const json::JsonPath& path, bool is_legacy) {
    const json::Matches matches = key.find(path);
    std::string buffer;
    const auto add_match = [&](size_t i) { add(key.document().text_as_read(*matches[i], buffer)); };
    if (is_legacy) return !matches.empty() && (add_match(0), true);
    add("[");
    for (size_t i = 0; i < matches.size() && budget_.spend(); ++i) add(i > 0 ? "," : ""), add_match(i);
    return add("]"), true;
  }
  std::string take() { return std::move(text_); }
  std::string take(const json::Layout& layout) {
    if (!budget_.ok() || (layout.indent.empty() && layout.newline.empty() && layout.space.empty())) return take();
    return json::lay_out(take(), layout, bytes_max_, budget_);
  }

 private:
  json::Budget& budget_;
  const size_t bytes_max_;
  std::string text_;
};

struct JsonGetPaths {
  json::Layout layout;
  Words paths;
  static void fields(auto& self, auto& io) { io(self.layout, self.paths); }
  static JsonGetPaths parse(Args& args) {
    args.key();
    JsonGetPaths get;
    while (!args.done()) {
      if (args.option("indent")) {
        get.layout.indent = args.word();
      } else if (args.option("newline")) {
        get.layout.newline = args.word();
      } else if (args.option("space")) {
        get.layout.space = args.word();
      } else if (args.option("format", 1)) {
        take_json_reply_format(args, "string");
      } else if (!args.option("noescape")) {
        get.paths.push_back(take_json_path(args));
      }
    }
    if (get.paths.empty()) get.paths.emplace_back(".");
    return get;
  }
  void run(Keys& keys, Answer& answer) const {
    json::Budget budget(keys);
    JsonKey key(keys, budget);
    if (!key.exists()) return answer.null();
    const bool is_legacy = std::ranges::all_of(paths, json::JsonPath::is_legacy_text);
    const bool has_names = paths.size() != 1;
    JsonText text(keys, budget);
    absl::flat_hash_set<std::string_view> seen;
    text.add(has_names ? "{" : "");
    for (const std::string_view path : paths) {
      if (!budget.spend_on(path) || !seen.insert(path).second) continue;
      if (has_names) text.add((seen.size() > 1 ? "," : "") + json::quote(path) + ":");
      if (!text.add_matches(key, json_path_of(path, budget), is_legacy)) keys.fail(std::string(kNoJsonPath));
    }
    text.add(has_names ? "}" : "");
    answer.string(text.take(layout));
  }
};

struct JsonGetMany : JsonAtPath {
  static JsonGetMany parse(Args& args) {
    args.keys(args.left() - 1);
    return {{take_json_path(args)}};
  }
  void run(Keys& keys, Answer& answer) const {
    json::Budget of_path(keys);
    const json::JsonPath parsed = json_path_of(path, of_path);
    absl::flat_hash_map<std::string_view, std::optional<std::string>> texts;  // JsonKey opens a key only once
    answer.array(keys.size());
    for (size_t place = 0; place < keys.size() && keys.ok(); ++place) {
      const auto [text, is_new] = texts.try_emplace(keys.name(place));
      if (is_new) text->second = text_at(keys, place, parsed);
      text->second ? answer.string(*text->second) : answer.null();
    }
  }
  // Each document has a budget of its own.
  static std::optional<std::string> text_at(Keys& keys, size_t place, const json::JsonPath& parsed) {
    json::Budget budget(keys);
    JsonKey key(keys, budget, place, JsonKey::Others::kAreMissing);
    JsonText text(keys, budget);
    if (!key.exists() || !text.add_matches(key, parsed, parsed.is_legacy)) return std::nullopt;
    return text.take();
  }
};

// A command that answers for each match.
struct JsonRead : JsonLookup {
  using JsonLookup::JsonLookup;

  // Writes the answer. `write` answers for one match. It returns false instead if the match has another kind, and so
  // does this function if the older form has met such a match or none.
  bool answer_each(Answer& answer, absl::FunctionRef<bool(json::Node&)> write) {
    if (path.is_legacy) return !matches.empty() && write(*matches.front());
    answer.array(matches.size());
    for (json::Node* const match : matches) {
      if (budget.spend() && !write(*match)) answer.null();
    }
    return true;
  }
  // Answers with the numbers of children of the matches that have this kind.
  bool answer_sizes(Answer& answer, json::Kind kind) {
    return answer_each(answer, [&](json::Node& node) {
      return node.kind() == kind && (answer.integer(key.document().size(node)), true);
    });
  }
};

struct JsonType : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    const auto write = [&](json::Node& node) { return answer.string(name_of(node, lookup.budget)), true; };
    if (!lookup.key.exists() || !lookup.answer_each(answer, write)) answer.null();
  }
  static std::string_view name_of(const json::Node& node, json::Budget& budget) {
    constexpr std::string_view kNames[] = {"null", "boolean", "number", "string", "array", "object"};
    const bool is_number = node.kind() == json::Kind::kNumber && budget.spend_on(node.text);
    return is_number && json::Number::of(node.text).whole ? "integer" : kNames[static_cast<size_t>(node.kind())];
  }
};

struct JsonResp : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    if (!lookup.key.exists()) return answer.null();
    const auto write = [&](json::Node& node) { return write_json_as_resp(lookup.key.document(), node, answer), true; };
    if (!lookup.answer_each(answer, write)) lookup.fail(kNoJsonPath);
  }
};

struct JsonMemory : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    if (lookup.answer_each(answer, [&](json::Node& node) { return answer.integer(node.bytes()), true; })) return;
    lookup.key.exists() ? lookup.fail(kNoJsonPath) : answer.integer(0);
  }
};

struct JsonStringLength : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    if (!lookup.key.exists()) return lookup.path.is_legacy ? answer.null() : lookup.fail(kNoJsonKey);
    const auto write = [&](json::Node& node) {
      if (node.kind() != json::Kind::kString || !lookup.budget.spend_on(node.text)) return false;
      return answer.integer(json::text_of(node.text).size()), true;
    };
    if (lookup.answer_each(answer, write)) return;
    lookup.matches.empty() ? lookup.fail(kNoJsonPath) : fail_expecting(keys, "string");
  }
};

struct JsonArrayLength : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    if (!lookup.key.exists()) return lookup.path.is_legacy ? answer.null() : lookup.fail(kNoJsonKey);
    if (lookup.answer_sizes(answer, json::Kind::kArray)) return;
    lookup.matches.empty() ? lookup.fail(kNoJsonPath) : fail_without_match(keys, "not an array");
  }
};

struct JsonObjectLength : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    if (!lookup.key.exists() && !lookup.path.is_legacy) return fail_without_match(keys, "not an object");
    if (lookup.answer_sizes(answer, json::Kind::kObject)) return;
    lookup.matches.empty() ? answer.null() : fail_expecting(keys, "object");
  }
};

struct JsonObjectKeys : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    if (!lookup.key.exists() && !lookup.path.is_legacy) return lookup.fail(kNoJsonKey);
    const auto write = [&](json::Node& node) {
      if (node.kind() != json::Kind::kObject) return false;
      const auto members = lookup.key.document().children(node);
      answer.array(members.size());
      for (const json::Node& member : members) {
        if (lookup.budget.spend_on(member.name)) answer.string(json::text_of(member.name));
      }
      return true;
    };
    if (lookup.answer_each(answer, write)) return;
    lookup.matches.empty() ? answer.null() : fail_without_match(keys, "not an object");
  }
};

struct JsonArrayIndex {
  std::string_view path;
  std::string_view value;
  int64_t first = 0;
  int64_t end = 0;  // 0: the end of the array
  static void fields(auto& self, auto& io) { io(self.path, self.value, self.first, self.end); }
  static JsonArrayIndex parse(Args& args) {
    args.key();
    return {take_json_path(args), args.word(), args.done() ? 0 : args.integer(), args.done() ? 0 : args.integer()};
  }
  void run(Keys& keys, Answer& answer) const {
    JsonRead lookup(keys, path);
    const json::Input input = json::Input::read(value, lookup.budget);
    if (!lookup.key.exists()) return lookup.fail(kNoJsonPath);
    json::Node wanted{input.text};
    const auto write = [&](json::Node& node) {
      return node.kind() == json::Kind::kArray && (answer.integer(place_in(lookup.key.document(), node, wanted)), true);
    };
    if (lookup.answer_each(answer, write)) return;
    lookup.matches.empty() ? lookup.fail(kNoJsonPath) : fail_expecting(keys, "array");
  }
  int64_t place_in(json::Document& document, json::Node& array, json::Node& wanted) const {
    const int64_t size = static_cast<int64_t>(document.size(array)), stop = end <= 0 ? size + end : std::min(end, size);
    for (int64_t place = nearest_json_place(first, size); place < stop && document.budget().ok(); ++place) {
      if (document.equal(document.child(array, static_cast<size_t>(place)), wanted, json::Numbers::kByValueAndType))
        return place;
    }
    return -1;
  }
};

template <typename T>
Row json_read_row(uint16_t number, std::string_view name, std::string_view summary) {
  return row<T, parse_json_at_path<T>>(kVersion3, number, name, -2, kOneKey, kReads, kAll, summary, "key [path]");
}

}  // namespace

Rows json_read_rows() {
  constexpr ClusterVersion v3 = kVersion3;
  return {
      row<JsonGetPaths>(v3, 201, "json.get", -2, kOneKey, kReads, kAll, "Returns the JSON values at paths.",
                        "key [INDENT indent] [NEWLINE newline] [SPACE space] [path ...]"),
      row<JsonGetMany>(v3, 204, "json.mget", -3, {1, -2}, kReads, kAll, "Returns the values at a path of several keys.",
                       "key ... path"),
      json_read_row<JsonType>(kJsonTypeRow, "json.type", "Returns the types of JSON values."),
      json_read_row<JsonResp>(209, "json.resp", "Returns JSON values as nested replies."),
      row<JsonMemory, parse_json_at_path<JsonMemory>>(v3, 210, "json.debug|memory", -3, kKeyOfSubcommand, kReads, kAll,
                                                      "Returns the bytes of JSON values.", "key [path]"),
      json_read_row<JsonStringLength>(211, "json.strlen", "Returns the lengths of JSON strings."),
      json_read_row<JsonArrayLength>(212, "json.arrlen", "Counts the elements of JSON arrays."),
      json_read_row<JsonObjectLength>(213, "json.objlen", "Counts the members of JSON objects."),
      json_read_row<JsonObjectKeys>(214, "json.objkeys", "Returns the names in JSON objects."),
      row<JsonArrayIndex>(v3, 215, "json.arrindex", -4, kOneKey, kReads, kAll, "Finds a value in JSON arrays.",
                          "key path json [start [stop]]"),
  };
}

}  // namespace flux::types
