// The named fields of a request or an answer. One function describes a type, and serves for writing JSON, for reading
// JSON and for making a JSON Schema:
//
//     void describe(api::MoveShard& move, Fields& io) {
//       io.required("shard", move.shard, "Number of the shard", {.low = 1});
//       io.optional("pin", move.pin, "Rebalancing leaves the shard there");
//     }
//
// A member is a bool, a string, a double, an unsigned integer, a strong id, an enum that counts from 1, a described
// type, or an optional or a vector of these.
#pragma once

#include <absl/functional/function_ref.h>

#include <boost/json/value.hpp>
#include <limits>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flux::admin {

namespace json = boost::json;

// The values that a field may have. Only requests are held to them, because a newer node may answer with other words.
// An answer fails only if an enum cannot hold its word.
struct Rule {
  uint64_t low = 0;                          // the smallest number
  std::vector<std::string_view> words = {};  // empty: any text
  bool is_key = false;                       // bytes in the notation of api/key_text.h
  bool may_be_empty = false;
};

class Fields {
 public:
  using Describe = absl::FunctionRef<void(Fields&)>;

  static json::object write(Describe describe);
  static json::object schema(Describe describe);
  // An empty text is an empty object. kInvalidArgument names the first field that is wrong, missing or unknown.
  static Status read_request(std::string_view text, Describe describe);
  // Skips unknown fields, and leaves the members of missing ones alone, so that any release may have sent the text.
  // kCorruption names a field of another type.
  static Status read_answer(std::string_view text, Describe describe);

  // Names the type in its schema.
  void title(std::string_view name);

  // --- Requests ---

  void required(std::string_view name, auto& member, std::string_view help, const Rule& rule = {}) {
    bind(name, member, Need::kRequired, help, rule);
  }
  // If the field is absent, the member keeps its value.
  void optional(std::string_view name, auto& member, std::string_view help, const Rule& rule = {}) {
    bind(name, member, Need::kOptional, help, rule);
  }
  // For conditions on several fields. refuse() has no effect unless JSON is being read.
  bool has(std::string_view name) const { return object_.contains(name); }
  void refuse(std::string why);

  // --- Answers ---

  // An empty std::optional is null.
  void field(std::string_view name, auto& member, const Rule& rule = {}) {
    bind(name, member, Need::kRequired, {}, rule);
  }
  void field_if(bool is_written, std::string_view name, auto& member, const Rule& rule = {}) {
    if (is_written || mode_ != Mode::kWrite) bind(name, member, Need::kOptional, {}, rule);
  }
  // A field that is no member. Returns the value that was read, or else `value`.
  template <typename T>
  T derived(std::string_view name, T value, const Rule& rule = {}) {
    field(name, value, rule);
    return value;
  }
  // A list of objects whose fields depend on more than the element. Calls each(element, fields).
  template <typename T>
  void list(std::string_view name, std::vector<T>& all, auto each) {
    json::value* const place = begin(name, Need::kRequired);
    if (place == nullptr) return;
    convert_list(*place, all,
                 [&](json::value& item, T& element) { convert_object(item, [&](Fields& io) { each(element, io); }); });
  }
  // The same for a map. Calls each(key, value, fields).
  template <typename Key, typename Value>
  void list(std::string_view name, std::map<Key, Value>& all, auto each) {
    std::vector<std::pair<Key, Value>> pairs(all.begin(), all.end());
    list(name, pairs, [&](std::pair<Key, Value>& pair, Fields& io) { each(pair.first, pair.second, io); });
    all = {pairs.begin(), pairs.end()};
  }

 private:
  enum class Mode : uint8_t { kWrite, kSchema, kReadRequest, kReadAnswer };
  enum class Need : uint8_t { kRequired, kOptional };

  Fields(Mode mode, json::object& object) : mode_(mode), object_(object) {}
  static Status run(Mode mode, json::value& place, Describe describe);
  bool is_reading() const { return mode_ >= Mode::kReadRequest; }
  // Returns the place of the field's value or schema; null if there is nothing to read.
  json::value* begin(std::string_view name, Need need);
  // Refuses the current field: `rest` follows its name.
  void complain(std::string_view rest);

  template <typename T>
  void bind(std::string_view name, T& member, Need need, std::string_view help, const Rule& rule) {
    json::value* const place = begin(name, need);
    if (place == nullptr) return;
    convert(*place, member, rule);
    if (mode_ != Mode::kSchema) return;
    constexpr bool kMayBeNull = requires { member.has_value(); };
    if (kMayBeNull && need == Need::kRequired) *place = {{"anyOf", {*place, json::object{{"type", "null"}}}}};
    if (!help.empty()) place->get_object()["description"] = help;
  }

  // Each of these writes `member` or its schema to `place`, or reads `member` from there.
  void convert(json::value& place, bool& member, const Rule& rule);
  void convert(json::value& place, double& member, const Rule& rule);
  void convert(json::value& place, std::string& member, const Rule& rule);
  void convert_number(json::value& place, uint64_t& member, uint64_t low, uint64_t high);
  // `index` is into `words`.
  void convert_word(json::value& place, size_t& index, const std::vector<std::string_view>& words);
  void convert_object(json::value& place, Describe describe);

  template <typename T>
  void convert(json::value& place, T& member, const Rule& rule) {
    if constexpr (std::is_unsigned_v<T>) {
      uint64_t number = member;
      convert_number(place, number, rule.low, std::numeric_limits<T>::max());
      member = static_cast<T>(number);
    } else if constexpr (std::is_enum_v<T>) {
      std::vector<std::string_view> words;
      for (int each = 1; each <= static_cast<int>(last_of(member)); ++each) words.push_back(to_string(T(each)));
      size_t index = static_cast<size_t>(member) - 1;
      convert_word(place, index, words);
      member = static_cast<T>(index + 1);
    } else {
      convert_object(place, [&](Fields& io) { describe(member, io); });
    }
  }

  template <typename Tag, typename Rep>
  void convert(json::value& place, StrongId<Tag, Rep>& member, const Rule& rule) {
    Rep number = member.value();
    convert(place, number, rule);
    member = StrongId<Tag, Rep>(number);
    // fluxctl takes the name of a node for such a field.
    if (mode_ == Mode::kSchema && std::is_same_v<StrongId<Tag, Rep>, NodeId>) place.get_object()["format"] = "node";
  }

  template <typename T>
  void convert(json::value& place, std::optional<T>& member, const Rule& rule) {
    if (mode_ != Mode::kWrite || member) convert(place, member ? *member : member.emplace(), rule);
  }

  template <typename T>
  void convert(json::value& place, std::vector<T>& member, const Rule& rule) {
    convert_list(place, member, [&](json::value& item, T& element) { convert(item, element, rule); });
  }

  template <typename T>
  void convert_list(json::value& place, std::vector<T>& all, auto convert_element) {
    if (mode_ == Mode::kSchema) {
      place = {{"type", "array"}, {"items", nullptr}};
      T sample{};
      return convert_element(place.get_object()["items"], sample);
    }
    if (mode_ == Mode::kWrite) place.emplace_array().resize(all.size());
    if (!place.is_array()) return complain(std::is_same_v<T, NodeId> ? " is not an array of ids" : " is not an array");
    all.resize(place.get_array().size());
    for (size_t i = 0; i < all.size(); ++i) {
      element_ = i;
      convert_element(place.get_array()[i], all[i]);
    }
  }

  const Mode mode_;
  json::object& object_;
  std::string_view name_;           // of the current field
  std::optional<size_t> element_;   // the current element, if that field is a list
  std::vector<std::string> asked_;  // the fields of a request
  Status problem_;
};

// `value` is a copy, because a description may add to it.
template <typename T>
json::object to_json(T value) {
  return Fields::write([&](Fields& io) { describe(value, io); });
}

template <typename T>
json::object schema_of() {
  T sample{};
  return Fields::schema([&](Fields& io) { describe(sample, io); });
}

// See Fields::read_request().
template <typename T>
Result<T> parse_request(std::string_view text, T request = {}) {
  FLUX_RETURN_IF_ERROR(Fields::read_request(text, [&](Fields& io) { describe(request, io); }));
  return request;
}

// See Fields::read_answer().
template <typename T>
Result<T> parse_answer(std::string_view text, T answer = {}) {
  FLUX_RETURN_IF_ERROR(Fields::read_answer(text, [&](Fields& io) { describe(answer, io); }));
  return answer;
}

}  // namespace flux::admin
