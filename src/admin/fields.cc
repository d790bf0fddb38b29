#include "admin/fields.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json.hpp>

#include "api/key_text.h"

namespace flux::admin {

Status Fields::run(Mode mode, json::value& place, Describe describe) {
  if (mode == Mode::kWrite) place.emplace_object();
  if (mode == Mode::kSchema) place = {{"type", "object"}, {"properties", json::object()}, {"required", json::array()}};
  if (!place.is_object()) return invalid_argument("the body is not a JSON object");
  Fields io(mode, place.get_object());
  describe(io);
  if (mode != Mode::kReadRequest || !io.problem_.ok()) return io.problem_;
  for (const auto& member : io.object_) {
    const std::string_view name = member.key();
    if (std::ranges::count(io.asked_, name) > 0) continue;
    return invalid_argument(fmt::format("\"{}\" is not a field of this request; its fields are: {}", name,
                                        io.asked_.empty() ? "none" : fmt::to_string(fmt::join(io.asked_, ", "))));
  }
  return {};
}

json::object Fields::write(Describe describe) {
  json::value out;
  std::ignore = run(Mode::kWrite, out, describe);
  return std::move(out.get_object());
}

json::object Fields::schema(Describe describe) {
  json::value out;
  std::ignore = run(Mode::kSchema, out, describe);
  return std::move(out.get_object());
}

Status Fields::read_request(std::string_view text, Describe describe) {
  json::parse_options limits;
  limits.max_depth = 8;
  boost::system::error_code error;
  json::value body = json::parse(text.empty() ? "{}" : text, error, {}, limits);
  if (error) return invalid_argument("the body is not a JSON object: " + error.message());
  return run(Mode::kReadRequest, body, describe);
}

Status Fields::read_answer(std::string_view text, Describe describe) {
  boost::system::error_code error;
  json::value body = json::parse(text, error);
  if (!body.is_object()) return {ErrorCode::kCorruption, "the node's answer is not a JSON object"};
  const Status status = run(Mode::kReadAnswer, body, describe);
  return status.ok() ? status : Status(ErrorCode::kCorruption, "in the node's answer, " + status.message());
}

void Fields::title(std::string_view name) {
  if (mode_ == Mode::kSchema) object_["title"] = name;
}

void Fields::refuse(std::string why) {
  if (is_reading() && problem_.ok()) problem_ = invalid_argument(std::move(why));
}

void Fields::complain(std::string_view rest) { refuse(fmt::format("\"{}\"{}", name_, rest)); }

json::value* Fields::begin(std::string_view name, Need need) {
  name_ = name;
  element_.reset();
  if (mode_ == Mode::kWrite) return &object_[name];
  if (mode_ == Mode::kSchema) {
    if (need == Need::kRequired) object_["required"].get_array().emplace_back(name);
    return &object_["properties"].get_object()[name];
  }
  json::value* const place = object_.if_contains(name);
  if (mode_ == Mode::kReadAnswer) return place != nullptr && !place->is_null() ? place : nullptr;
  asked_.emplace_back(name);
  if (place == nullptr && need == Need::kRequired) complain(" is missing");
  return place;
}

void Fields::convert(json::value& place, bool& member, const Rule&) {
  if (mode_ == Mode::kSchema) place = {{"type", "boolean"}};
  if (mode_ == Mode::kWrite) place = member;
  if (!is_reading()) return;
  if (!place.is_bool()) return complain(" must be true or false");
  member = place.get_bool();
}

void Fields::convert(json::value& place, double& member, const Rule&) {
  if (mode_ == Mode::kSchema) place = {{"type", "number"}};
  if (mode_ == Mode::kWrite) place = member;
  if (!is_reading()) return;
  if (!place.is_number()) return complain(" must be a number");
  member = place.to_number<double>();
}

void Fields::convert_number(json::value& place, uint64_t& member, uint64_t low, uint64_t high) {
  if (mode_ == Mode::kSchema) place = {{"type", "integer"}, {"minimum", low}};
  if (mode_ == Mode::kSchema && high != UINT64_MAX) place.get_object()["maximum"] = high;
  if (mode_ == Mode::kWrite) place = member;
  if (!is_reading()) return;
  boost::system::error_code error;
  const auto number = place.to_number<uint64_t>(error);
  if (!error && !place.is_double() && number >= low && number <= high) {
    member = number;
  } else {
    complain(element_ ? fmt::format(": every id must be a whole number from {} on", low)
                      : fmt::format(" must be a whole number from {} to {}", low, high));
  }
}

void Fields::convert_word(json::value& place, size_t& index, const std::vector<std::string_view>& words) {
  if (mode_ == Mode::kSchema) place = {{"type", "string"}, {"enum", json::array(words.begin(), words.end())}};
  if (mode_ == Mode::kWrite) place = words.at(index);
  if (!is_reading()) return;
  const auto found = place.is_string() ? std::ranges::find(words, std::string_view(place.get_string())) : words.end();
  if (found == words.end()) return complain(fmt::format(" must be one of \"{}\"", fmt::join(words, "\", \"")));
  index = static_cast<size_t>(found - words.begin());
}

void Fields::convert(json::value& place, std::string& member, const Rule& rule) {
  if (!rule.words.empty() && (mode_ == Mode::kSchema || mode_ == Mode::kReadRequest)) {
    size_t index = 0;
    convert_word(place, index, rule.words);
    if (is_reading()) member = rule.words[index];
    return;
  }
  if (mode_ == Mode::kSchema) place = {{"type", "string"}};
  if (mode_ == Mode::kWrite) place = rule.is_key ? api::key_text(member) : member;
  if (!is_reading()) return;
  if (!place.is_string()) {
    return complain(element_ ? fmt::format(": element {} is not a string", *element_) : " is not a string");
  }
  // The empty prefix is a valid element of a list of keys.
  if (mode_ == Mode::kReadRequest && place.get_string().empty() && !(element_ && rule.is_key) && !rule.may_be_empty) {
    return complain(element_ ? ": every element must be a string that is not empty" : " is empty");
  }
  member = place.get_string();
  if (!rule.is_key) return;
  Result<std::string> bytes = api::parse_key_text(member);
  if (!bytes.ok()) return complain((element_ ? fmt::format(" at {}: ", *element_) : ": ") + bytes.status().message());
  member = std::move(bytes).value();
}

void Fields::convert_object(json::value& place, Describe describe) {
  if (const Status status = run(mode_, place, describe); !status.ok()) refuse(status.message());
}

}  // namespace flux::admin
