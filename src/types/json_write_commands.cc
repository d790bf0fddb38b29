// The commands of RedisJSON that set, merge and delete values of any kind.
#include <fmt/core.h>

#include "types/json.h"
#include "types/json_key.h"
#include "types/json_number.h"

namespace flux::types {
namespace {

// Puts a value at a path of one document.
class JsonPut {
 public:
  enum class Way : uint8_t { kSet, kOnlyAdd, kOnlyReplace, kMerge };

  JsonPut(Keys& keys, json::Budget& budget, size_t place, std::string_view path, std::string_view value)
      : keys_(keys),
        path_(json_path_of(path, budget)),
        value_(json::Input::read(value, budget)),
        key_(keys, budget, place) {}

  // Returns whether it has saved the document.
  bool run(Way way, std::string_view event) {
    if (!key_.exists()) {
      if (way == Way::kOnlyReplace) return false;
      if (!path_.steps.empty()) keys_.fail("new objects must be created at the root");
      return key_.save(value_.text, event), true;
    }
    if (way == Way::kOnlyAdd && !path_.is_static()) return refuse_to_add();
    const json::Matches matches = key_.find(path_);
    if (matches.empty() ? way == Way::kOnlyReplace || !add_member() : way == Way::kOnlyAdd) return false;
    json::Document& document = key_.document();
    key_.change_each(matches, [&](size_t place) {
      way == Way::kMerge ? document.merge(*matches[place], value_) : document.replace(*matches[place], value_);
    });
    return key_.save(event), true;
  }

 private:
  bool refuse_to_add() {
    return keys_.fail("wrong static path: a new member needs a path of names and indexes"), false;
  }

  // Only the last step of a path can make a member.
  bool add_member() {
    if (!keys_.ok()) return false;
    if (!path_.is_static()) return refuse_to_add();
    const auto* const names = std::get_if<json::Step::Names>(&path_.steps.back().choice);
    if (names == nullptr) return keys_.fail("array index out of range"), false;
    const json::Matches parents = json::find(key_.document(), std::span(path_.steps).first(path_.steps.size() - 1));
    if (parents.empty() || parents.front()->kind() != json::Kind::kObject) return false;
    return key_.document().add_member(*parents.front(), names->front(), value_), true;
  }

  Keys& keys_;
  const json::JsonPath path_;
  const json::Input value_;
  JsonKey key_;
};

struct JsonPathAndValue {
  std::string_view path;
  std::string_view value;
  static void fields(auto& self, auto& io) { io(self.path, self.value); }
  static JsonPathAndValue take(Args& args) { return args.key(), JsonPathAndValue{take_json_path(args), args.word()}; }
};

// Returns false if the option is not next.
bool take_json_input_format(Args& args) {
  if (!args.option("format", 1)) return false;
  if (!args.option("json") && !args.option("string")) args.fail("wrong format: only JSON is supported");
  return true;
}

struct JsonSetPath {
  JsonPathAndValue put;
  bool must_be_new = false;
  bool must_exist = false;
  static void fields(auto& self, auto& io) { io(self.put, flags(self.must_be_new, self.must_exist)); }
  static JsonSetPath parse(Args& args) {
    JsonSetPath set{JsonPathAndValue::take(args)};
    // Otherwise a cluster of version 2 would blame its version for a malformed document.
    if (const Result<std::string_view> value = json::check(set.put.value); !value.ok())
      args.fail(value.status().message());
    while (!args.done()) {
      const bool has_condition = set.must_be_new || set.must_exist;
      if (!has_condition && args.option("nx")) {
        set.must_be_new = true;
      } else if (!has_condition && args.option("xx")) {
        set.must_exist = true;
      } else if (args.option("fpha", 1)) {  // numbers are text here, so they keep all their digits
        if (!args.option("bf16") && !args.option("fp16") && !args.option("fp32") && !args.option("fp64"))
          args.fail("invalid FPHA type");
      } else if (!take_json_input_format(args)) {
        args.fail();
      }
    }
    return set;
  }
  void run(Keys& keys, Answer& answer) const {
    using enum JsonPut::Way;
    json::Budget budget(keys);
    const JsonPut::Way way = must_be_new ? kOnlyAdd : must_exist ? kOnlyReplace : kSet;
    JsonPut(keys, budget, 0, put.path, put.value).run(way, "json.set") ? answer.ok() : answer.null();
  }
};

struct JsonMerge {
  JsonPathAndValue put;
  static void fields(auto& self, auto& io) { io(self.put); }
  static JsonMerge parse(Args& args) {
    const JsonMerge merge{JsonPathAndValue::take(args)};
    take_json_input_format(args);
    return merge;
  }
  void run(Keys& keys, Answer& answer) const {
    json::Budget budget(keys);
    JsonPut(keys, budget, 0, put.path, put.value).run(JsonPut::Way::kMerge, "json.merge") ? answer.ok() : answer.null();
  }
};

struct JsonSetMany {
  Several<JsonPathAndValue> puts;
  static void fields(auto& self, auto& io) { io(self.puts); }
  static JsonSetMany parse(Args& args) {
    if (args.left() % 3 != 0) args.fail_arity();
    JsonSetMany set;
    while (!args.done()) set.puts.push_back(JsonPathAndValue::take(args));
    return set;
  }
  void run(Keys& keys, Answer& answer) const {
    json::Budget budget(keys);
    uint64_t bytes = 0;  // that stay in memory until the command ends
    bool has_all = true;
    for (size_t place = 0; place < puts.size() && keys.ok(); ++place) {
      String& string = keys.open<String>(place);
      string.detach();
      has_all &= JsonPut(keys, budget, place, puts[place].path, puts[place].value).run(JsonPut::Way::kSet, "json.mset");
      if ((bytes += string.size()) <= api::kWholeStringBytesMax) continue;
      keys.check({ErrorCode::kTooLarge, fmt::format("the documents of JSON.MSET may have {} MiB together",
                                                    api::kWholeStringBytesMax / 1_MiB)});
    }
    has_all || keys.cluster_version() < kVersion4 ? answer.ok() : answer.null();
  }
};

struct JsonDeletePath : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonLookup lookup(keys, path);
    if (lookup.matches.empty()) return answer.integer(0);
    if (lookup.path.steps.empty()) return erase_document(keys), answer.integer(1);
    json::Document& document = lookup.key.document();
    for (json::Node* const match : lookup.matches) match->is_removed = true;
    answer.integer(document.sweep(document.root()));
    document.size(document.root()) == 0 ? erase_document(keys) : lookup.key.save("json.del");
  }
};

struct JsonClear : JsonAtPath {
  void run(Keys& keys, Answer& answer) const {
    JsonLookup lookup(keys, path);
    if (!lookup.key.exists()) return lookup.fail(kNoJsonKey);
    size_t cleared = 0;
    lookup.key.change_each(lookup.matches, [&](size_t place) {
      json::Node& node = *lookup.matches[place];
      if (node.kind() == json::Kind::kNumber) {
        if (lookup.budget.spend_on(node.text) && json::Number::of(node.text).real != 0) node.assign("0"), ++cleared;
      } else if (lookup.key.document().size(node) > 0) {
        node.assign(node.kind() == json::Kind::kArray ? "[]" : "{}"), ++cleared;
      }
    });
    if (cleared > 0) lookup.key.save("json.clear");
    answer.integer(cleared);
  }
};

template <typename T>
Row json_freeing_row(uint16_t number, std::string_view name, std::string_view summary) {
  return row<T, parse_json_at_path<T>>(kVersion3, number, name, -2, kOneKey, kFrees, kAll, summary, "key [path]");
}

}  // namespace

Rows json_write_rows() {
  constexpr ClusterVersion v3 = kVersion3;
  return {
      row<JsonSetPath>(v3, 200, "json.set", -4, kOneKey, kGrows, kAll, "Sets the JSON values at a path.",
                       "key path json [NX|XX] [FPHA (BF16|FP16|FP32|FP64)]"),
      json_freeing_row<JsonDeletePath>(202, "json.del", "Deletes the JSON values at a path."),
      json_freeing_row<JsonDeletePath>(203, "json.forget", "The same as JSON.DEL."),
      // Each third word is a key, which only the parser can tell.
      row<JsonSetMany>(v3, 205, "json.mset", -4, kKeyThenCounted, kGrows, kAll, "Sets JSON values in several keys.",
                       "(key path json) ..."),
      row<JsonMerge>(v3, 206, "json.merge", -4, kOneKey, kGrows, kAll, "Applies a JSON merge patch at a path.",
                     "key path json"),
      json_freeing_row<JsonClear>(207, "json.clear", "Empties JSON arrays and objects, and makes numbers 0."),
  };
}

}  // namespace flux::types
