#include "cdc/event.h"

#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>

#include "api/key_text.h"
#include "base/text.h"

namespace flux::cdc {
namespace {

namespace json = boost::json;

std::string_view text(const json::object& object, std::string_view name) {
  const json::value* const found = object.if_contains(name);
  return found != nullptr && found->is_string() ? std::string_view(found->get_string()) : std::string_view();
}

Version version(const json::object& object, std::string_view name) { return parse_version(text(object, name)); }

// The bytes under `name`, or those of `name`_base64; nullopt: there are none.
std::optional<std::string> bytes(const json::object& object, const std::string& name) {
  if (object.contains(name)) return std::string(text(object, name));
  const std::string_view encoded = text(object, name + "_base64");
  std::string out;
  if (!object.contains(name + "_base64") || !absl::Base64Unescape({encoded.data(), encoded.size()}, &out)) {
    return std::nullopt;
  }
  return out;
}

// The 16 bytes of the hash in an id such as 1178...-37df...; empty: the id has another form.
std::string hash_in(std::string_view id) {
  constexpr size_t kDigits = 32;
  const size_t dash = id.find('-');
  if (dash == std::string_view::npos || id.size() != dash + 1 + kDigits) return {};
  std::string hash;
  for (size_t i = dash + 1; i < id.size(); i += 2) {
    const int high = hex_digit(id[i]);
    const int low = hex_digit(id[i + 1]);
    if (high < 0 || low < 0) return {};
    hash += static_cast<char>(high * 16 + low);
  }
  return hash;
}

uint32_t slot(const json::object& object, std::string_view name) {
  const json::value* const found = object.if_contains(name);
  boost::system::error_code error;
  const uint32_t number = found != nullptr && found->is_number() ? found->to_number<uint32_t>(error) : 0;
  return error ? 0 : number;
}

std::string causes_in(const json::object& object) {
  const json::value* const list = object.if_contains("causes");
  std::string causes;
  if (list == nullptr || !list->is_array()) return causes;
  for (const json::value& cause : list->get_array()) {
    if (cause.is_string()) causes.append(causes.empty() ? "" : ",").append(std::string_view(cause.get_string()));
  }
  return causes;
}

void keep_edits(const json::object& object, std::string_view name, Event& event) {
  event.is_whole = object.contains("whole") && object.at("whole") == true;
  event.edits =
      fmt::format(R"({{{}"{}":{}}})", event.is_whole ? R"("whole":true,)" : "", name, json::serialize(object.at(name)));
}

// UINT64_MAX, which fits no list, if the number is missing or malformed.
uint64_t list_number(const json::object& object, std::string_view name) {
  const json::value* const found = object.if_contains(name);
  const bool is_valid = found != nullptr && found->is_int64() && found->get_int64() >= 0;
  return is_valid ? static_cast<uint64_t>(found->get_int64()) : UINT64_MAX;
}

void read_elements(const json::object& object, Event& event) {
  const json::value* const list = object.if_contains("elements");
  if (list == nullptr || !list->is_array()) return;
  std::vector<Element> elements;
  for (const json::value& each : list->get_array()) {
    if (!each.is_object()) return;
    const json::object& edit = each.get_object();
    const json::value* const pairs = edit.if_contains("pairs");
    elements.push_back({.op = std::string(text(edit, "op")),
                        .name = bytes(edit, "member").value_or(std::string(text(edit, "id"))),
                        .value = pairs != nullptr ? json::serialize(*pairs)
                                                  : bytes(edit, "value").value_or(std::string(text(edit, "score"))),
                        .index = list_number(edit, "index"),
                        .count = list_number(edit, "count")});
  }
  event.elements = std::move(elements);
  keep_edits(object, "elements", event);
}

void read_fields_of_hash(const json::object& object, Event& event) {
  const json::value* const list = object.if_contains("fields");
  if (list == nullptr || !list->is_array()) return;
  std::vector<Field> fields;
  for (const json::value& field : list->get_array()) {
    std::optional<std::string> name = field.is_object() ? bytes(field.get_object(), "name") : std::nullopt;
    if (!name) return;
    fields.push_back({.name = std::move(*name), .value = bytes(field.get_object(), "value")});
  }
  event.fields = std::move(fields);
  keep_edits(object, "fields", event);
}

json::object object_without_old_value(std::string_view line) {
  json::object change = json::parse(json::string_view(line.data(), line.size())).as_object();
  change.erase("old");
  change.erase("old_base64");
  return change;
}

}  // namespace

Version parse_version(std::string_view text) {
  return Version(static_cast<uint64_t>(std::max<int64_t>(parse_integer(text).value_or(0), 0)));
}

Version version_of(std::string_view place) { return parse_version(place.substr(0, place.find('.'))); }

bool is_among_keys(std::string_view place) { return place.find('.') != std::string_view::npos; }

Place with_all_keys(std::string_view place) {
  return place.empty() ? Place() : fmt::format("{0}.{0}.", version_of(place).value());
}

bool is_before_all_keys(std::string_view place) { return is_among_keys(place) && place.ends_with('.'); }

Result<Event> parse_event(std::string_view line) {
  boost::system::error_code error;
  const json::value parsed = json::parse(json::string_view(line.data(), line.size()), error);
  if (error || !parsed.is_object()) {
    return Status(ErrorCode::kCorruption,
                  fmt::format("this is no line of a stream: '{}'", api::key_text(line.substr(0, 60))));
  }
  const json::object& object = parsed.get_object();
  Event event;
  event.op = text(object, "op");
  event.cause = text(object, "cause");
  event.keyspace = text(object, "keyspace");
  event.key = bytes(object, "key").value_or("");
  event.value = bytes(object, "value");
  event.causes = causes_in(object);
  if (event.op == "set" || event.op == "read") event.type = object.contains("type") ? text(object, "type") : "string";
  event.type == "hash" ? read_fields_of_hash(object, event) : read_elements(object, event);
  event.id = text(object, "id");
  event.key_hash = hash_in(event.id);
  event.version = version(object, "version");
  event.previous = version(object, "prev");
  event.as_of = version(object, "as_of");
  event.time = text(object, "time");
  event.expires = text(object, "expires");
  event.has_slots = object.contains("first_slot");
  event.first_slot = slot(object, "first_slot");
  event.last_slot = slot(object, "last_slot");
  event.start = bytes(object, "start").value_or("");
  event.end = bytes(object, "end").value_or("");
  event.place = text(object, "place");
  const bool has_key = event.op == "set" || event.op == "del" || event.op == "expire" || event.op == "read";
  if (event.op.empty() || (has_key && event.key_hash.empty())) {
    return Status(ErrorCode::kCorruption, "a line of a stream lacks its 'op' or its 'id'");
  }
  return event;
}

std::string without_old_value(std::string_view line) { return json::serialize(object_without_old_value(line)); }

std::string without_values(std::string_view line) {
  json::object change = object_without_old_value(line);
  if (const std::optional<std::string> value = bytes(change, "value")) change["value_size"] = value->size();
  for (const char* const name : {"value", "value_base64", "fields", "elements", "whole"}) change.erase(name);
  return json::serialize(change);
}

std::string mark_line(std::string_view op, std::string_view place, std::string_view keyspace, std::string_view time) {
  return fmt::format(R"({{"op":"{}","place":"{}","keyspace":{},"time":"{}"}})", op, place,
                     json::serialize(json::string(keyspace)), time);
}

std::string gap_line(std::string_view keyspace) {
  return json::serialize(json::object{{"op", "gap"}, {"keyspace", keyspace}});
}

std::optional<std::string_view> place_in(std::string_view line) {
  for (const std::string_view begin :
       {std::string_view(R"({"op":"resolved","place":")"), std::string_view(R"({"op":"progress","place":")"),
        std::string_view(R"({"op":"begin","place":")")}) {
    if (!line.starts_with(begin)) continue;
    const std::string_view rest = line.substr(begin.size());
    return rest.substr(0, std::min(rest.find('"'), rest.size()));
  }
  return std::nullopt;
}

}  // namespace flux::cdc
