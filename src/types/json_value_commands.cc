// The commands of RedisJSON that change booleans, numbers, strings and arrays. A path with `$` gives an array with a
// result for each match, and null for a match of another kind. A path of the older form changes the same values, but
// gives only the last result, or an error.
#include <variant>

#include "base/overloaded.h"
#include "types/json.h"
#include "types/json_answers.h"
#include "types/json_key.h"
#include "types/json_number.h"

namespace flux::types {
namespace {

// A change of all matches that have one kind.
class JsonChange : public JsonLookup {
 public:
  using Outcome = std::variant<std::monostate, size_t, std::string>;  // std::monostate: the match stays as it is

  // `otherwise` ends the error of the older form if no match has the kind.
  JsonChange(Keys& of, std::string_view text, json::Kind kind, std::string_view otherwise)
      : JsonLookup(of, text), kind_(kind) {
    if (!key.exists()) fail(kNoJsonKey);
    for (size_t place = 0; place < matches.size(); ++place) {
      if (matches[place]->kind() == kind) last_ = place;
    }
    if (path.is_legacy && !last_) fail_without_match(keys, otherwise);
  }

  // Changes the matches and saves the document. Returns the outcome for each match; the older form has exactly one.
  std::vector<Outcome> run(std::string_view event, absl::FunctionRef<Outcome(json::Document&, json::Node&)> change) {
    std::vector<Outcome> outcomes(matches.size());
    bool has_changed = false;
    key.change_each(matches, [&](size_t place) {
      if (matches[place]->kind() == kind_) outcomes[place] = change(key.document(), *matches[place]);
      has_changed = has_changed || !std::holds_alternative<std::monostate>(outcomes[place]);
    });
    if (has_changed) key.save(event);
    if (path.is_legacy) return {last_ ? std::move(outcomes[*last_]) : Outcome()};
    return outcomes;
  }

  void write(const std::vector<Outcome>& outcomes, Answer& answer) const {
    if (!path.is_legacy) answer.array(outcomes.size());
    for (const Outcome& outcome : outcomes) {
      std::visit(Overloaded{[&](std::monostate) { answer.null(); }, [&](size_t number) { answer.integer(number); },
                            [&](const std::string& text) { answer.string(text); }},
                 outcome);
    }
  }

 private:
  const json::Kind kind_;
  std::optional<size_t> last_;  // the place of the last match of that kind
};

struct JsonToggle : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonChange change(keys, path, json::Kind::kBoolean, "not a bool");
    const auto toggle = [&](json::Document&, json::Node& node) -> JsonChange::Outcome {
      node.assign(node.text == "true" ? "false" : "true");
      if (change.path.is_legacy) return std::string(node.text);
      return size_t{node.text == "true" ? 1U : 0U};
    };
    change.write(change.run("json.toggle", toggle), answer);
  }
};

template <json::Arithmetic kOperation>
struct JsonCalculate {
  // The price of one result.
  static constexpr uint64_t kSteps = kOperation == json::Arithmetic::kPower ? 64 : 4;
  static constexpr std::string_view kEvents[] = {"json.numincrby", "json.nummultby", "json.numpowby"};

  std::string_view path;
  std::string_view number;
  static void fields(auto& self, auto& io) { io(self.path, self.number); }
  static JsonCalculate parse(Args& args) { return args.key(), JsonCalculate{take_json_path(args), args.word()}; }
  void run(Keys& keys, Answer& answer) const {
    JsonChange change(keys, path, json::Kind::kNumber, "does not contains a number");  // as RedisJSON spells it
    const json::Input input = json::Input::read(number, change.budget);
    if (json::Node{input.text}.kind() != json::Kind::kNumber) return keys.fail("bad input number");
    const json::Number operand = json::Number::of(input.text);
    const auto calculate = [&](json::Document& document, json::Node& node) -> JsonChange::Outcome {
      if (!change.budget.spend(kSteps) || !change.budget.spend_on(node.text)) return {};
      std::string result = keys.take(json::calculate(json::Number::of(node.text), kOperation, operand));
      if (keys.ok()) node.assign(document.keep(result));
      return result;
    };
    // The results are one JSON text; see answer_for_resp3().
    std::string results;
    for (const JsonChange::Outcome& outcome : change.run(kEvents[static_cast<size_t>(kOperation)], calculate)) {
      const auto* const result = std::get_if<std::string>(&outcome);
      results.append(results.empty() ? "" : ",").append(result != nullptr ? *result : "null");
      keys.count();
    }
    answer.string(change.path.is_legacy ? results : "[" + results + "]");
  }
};

struct JsonStringAppend {
  std::string_view path;
  std::string_view value;
  static void fields(auto& self, auto& io) { io(self.path, self.value); }
  static JsonStringAppend parse(Args& args) {
    args.key();
    return {args.left() > 1 ? take_json_path(args) : ".", args.word()};
  }
  void run(Keys& keys, Answer& answer) const {
    JsonChange change(keys, path, json::Kind::kString, "not a string");
    const json::Input tail = json::Input::read(value, change.budget);
    if (json::Node{tail.text}.kind() != json::Kind::kString) return fail_expecting(keys, "string");
    const auto append = [&](json::Document& document, json::Node& node) -> JsonChange::Outcome {
      // The quotes between the two texts go.
      node.assign(document.keep(std::string(node.text.substr(0, node.text.size() - 1)).append(tail.text, 1)));
      return json::text_of(node.text).size();
    };
    change.write(change.run("json.strappend", append), answer);
  }
};

struct JsonArrayInsert {
  std::string_view path;
  std::optional<int64_t> place;  // nothing: after the last element
  Words values;
  static void fields(auto& self, auto& io) { io(self.path, self.place, self.values); }
  static JsonArrayInsert parse(Args& args) {
    return args.key(), JsonArrayInsert{take_json_path(args), args.integer(), args.rest()};
  }
  static JsonArrayInsert parse_append(Args& args) {
    return args.key(), JsonArrayInsert{take_json_path(args), std::nullopt, args.rest()};
  }
  void run(Keys& keys, Answer& answer) const {
    JsonChange change(keys, path, json::Kind::kArray, "not an array");
    if (!keys.allows(values.size())) return;
    std::vector<json::Input> inputs;
    for (const std::string_view value : values) inputs.push_back(json::Input::read(value, change.budget));
    const auto insert = [&](json::Document& document, json::Node& array) -> JsonChange::Outcome {
      const int64_t size = static_cast<int64_t>(document.size(array)), given = place.value_or(size);
      if (given < -size || given > size) return keys.fail("index out of bounds"), JsonChange::Outcome();
      document.insert(array, static_cast<size_t>(given < 0 ? given + size : given), inputs);
      return document.size(array);
    };
    change.write(change.run(place ? "json.arrinsert" : "json.arrappend", insert), answer);
  }
};

struct JsonArrayPop {
  std::string_view path;
  int64_t place = -1;
  static void fields(auto& self, auto& io) { io(self.path, self.place); }
  static JsonArrayPop parse(Args& args) {
    args.key();
    if (args.option("format", 1)) take_json_reply_format(args, "strings");
    return {take_json_path(args), args.done() ? -1 : args.integer()};
  }
  void run(Keys& keys, Answer& answer) const {
    JsonChange change(keys, path, json::Kind::kArray, "not an array");
    const auto pop = [&](json::Document& document, json::Node& array) -> JsonChange::Outcome {
      const auto size = static_cast<int64_t>(document.size(array));
      if (size == 0) return {};
      const auto at = static_cast<size_t>(nearest_json_place(place, size));
      std::string popped = document.write(document.child(array, at));
      document.erase(array, at, at + 1);
      return popped;
    };
    change.write(change.run("json.arrpop", pop), answer);
  }
};

struct JsonArrayTrim {
  std::string_view path;
  int64_t first = 0;
  int64_t last = 0;
  static void fields(auto& self, auto& io) { io(self.path, self.first, self.last); }
  static JsonArrayTrim parse(Args& args) {
    return args.key(), JsonArrayTrim{take_json_path(args), args.integer(), args.integer()};
  }
  void run(Keys& keys, Answer& answer) const {
    JsonChange change(keys, path, json::Kind::kArray, "not an array");
    const auto trim = [&](json::Document& document, json::Node& array) -> JsonChange::Outcome {
      const auto size = static_cast<int64_t>(document.size(array));
      const int64_t end = first >= size || size == 0 ? 0 : nearest_json_place(last, size) + 1;
      document.erase(array, static_cast<size_t>(end), static_cast<size_t>(size));
      document.erase(array, 0, static_cast<size_t>(std::min(nearest_json_place(first, size), end)));
      return document.size(array);
    };
    change.write(change.run("json.arrtrim", trim), answer);
  }
};

}  // namespace

Rows json_value_rows() {
  using enum json::Arithmetic;
  constexpr ClusterVersion v3 = kVersion3;
  return {
      row<JsonToggle, parse_json_at_path<JsonToggle>>(v3, 216, "json.toggle", 3, kOneKey, kGrows, kAll,
                                                      "Negates JSON booleans.", "key path"),
      row<JsonCalculate<kAdd>>(v3, kJsonIncrementRow, "json.numincrby", 4, kOneKey, kGrows, kAll,
                               "Adds to JSON numbers.", "key path number"),
      row<JsonCalculate<kMultiply>>(v3, kJsonMultiplyRow, "json.nummultby", 4, kOneKey, kGrows, kAll,
                                    "Multiplies JSON numbers.", "key path number"),
      row<JsonCalculate<kPower>>(v3, kJsonPowerRow, "json.numpowby", 4, kOneKey, kGrows, kAll,
                                 "Raises JSON numbers to a power.", "key path number"),
      row<JsonStringAppend>(v3, 220, "json.strappend", -3, kOneKey, kGrows, kAll, "Appends to JSON strings.",
                            "key [path] json"),
      row<JsonArrayInsert, &JsonArrayInsert::parse_append>(v3, 221, "json.arrappend", -4, kOneKey, kGrows, kAll,
                                                           "Appends to JSON arrays.", "key path json ..."),
      row<JsonArrayInsert>(v3, 222, "json.arrinsert", -5, kOneKey, kGrows, kAll, "Inserts into JSON arrays.",
                           "key path index json ..."),
      row<JsonArrayPop>(v3, 223, "json.arrpop", -2, kOneKey, kFrees, kAll, "Takes an element out of JSON arrays.",
                        "key [path [index]]"),
      row<JsonArrayTrim>(v3, 224, "json.arrtrim", 5, kOneKey, kFrees, kAll, "Keeps a range of JSON arrays.",
                         "key path start stop"),
  };
}

}  // namespace flux::types
