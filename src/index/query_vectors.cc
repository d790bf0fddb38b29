// The places, vectors and attributes of a query.
#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <ranges>

#include "api/key_text.h"
#include "base/text.h"
#include "index/query_parser.h"
#include "index/terms.h"
#include "index/vectors.h"
#include "types/json.h"

namespace flux::index {
namespace {

constexpr std::string_view kEndsOfValue = " \t\r\n],;}";
constexpr double kWeightMax = 1e12;  // of one word, after all attributes
constexpr std::pair<std::string_view, double> kMetresOfUnits[] = {
    {"m", 1}, {"km", 1'000}, {"mi", 1'609.34}, {"ft", 0.3048}};

}  // namespace

Result<std::string> QueryParser::take_value() {
  if (take('$')) return take_parameter(kEndsOfValue);
  std::string text = take_text(kEndsOfValue);
  if (text.empty()) return error("expected a value");
  return text;
}

Result<double> QueryParser::take_number(std::string_view what, double least, double most) {
  is_at_end();
  const size_t begin = at_;
  FLUX_TRY(const std::string text, take_value());
  const std::optional<double> number = parse_number(text);
  if (number && *number >= least && *number <= most) return *number;
  return at_ = begin, error(fmt::format("{} must be a number from {} to {}", what, least, most));
}

Result<uint32_t> QueryParser::take_count(std::string_view what, uint32_t least, uint32_t most) {
  FLUX_TRY(const double number, take_number(what, least, most));
  if (number != std::floor(number)) return error(fmt::format("{} must be an integer", what));
  return static_cast<uint32_t>(number);
}

Status QueryParser::take_circle(size_t place) {
  if (!take(':') || !take('[')) return error("the field is GEO; expected @field:[longitude latitude radius unit]");
  Circle circle{.place = static_cast<uint32_t>(place)};
  FLUX_TRY(circle.centre.longitude, take_number("a longitude", -180, 180));
  take(',');
  FLUX_TRY(circle.centre.latitude, take_number("a latitude", -90, 90));
  FLUX_TRY(const double radius, take_number("a radius", 0, HUGE_VAL));
  FLUX_TRY(const std::string unit, take_value());
  const auto* const known = std::ranges::find(kMetresOfUnits, lower(unit), [](const auto& each) { return each.first; });
  if (known == std::end(kMetresOfUnits)) return error("the unit must be m, km, mi or ft");
  circle.metres = radius * known->second;
  FLUX_RETURN_IF_ERROR(expect(']'));
  return add(circle);
}

Result<Origin> QueryParser::take_origin(size_t place) {
  const api::VectorOptions& options = index_.schema[place].vector;
  if (!take('$')) return error("expected a vector, as a parameter");
  FLUX_TRY(std::string bytes, take_parameter(kEndsOfValue));
  if (options_.has_json_vectors) {
    const Result<std::string_view> text = types::json::check(bytes);
    const std::optional<Vector> vector = text.ok() ? vector_of_json(options, *text) : std::nullopt;
    if (!vector)
      return error(fmt::format("the vector must be an array of {} numbers of the field's type", options.dimensions));
    bytes = bytes_of(options, *vector);
  }
  if (bytes.size() != vector_bytes(options))
    return error(fmt::format("the vector has {} bytes, and the field needs {}", bytes.size(), vector_bytes(options)));
  if (!vector_of_bytes(options, bytes)) return error("an element of the vector is NaN or infinite");
  return Origin{.place = static_cast<uint32_t>(place), .bytes = std::move(bytes)};
}

Status QueryParser::take_vector_range(size_t place) {
  if (!take(':') || !take('[') || is_at_end() || lower(take_text(kEndsOfValue)) != "vector_range")
    return error("the field is a VECTOR; expected @field:[VECTOR_RANGE radius $vector]");
  VectorRange range;
  FLUX_TRY(range.radius, take_number("a radius", -HUGE_VAL, HUGE_VAL));
  FLUX_TRY(range.origin, take_origin(place));
  FLUX_RETURN_IF_ERROR(expect(']'));
  return add(std::move(range));
}

Status QueryParser::take_nearest() {
  if (is_at_end() || lower(take_text(kEndsOfValue)) != "knn") return error("expected KNN");
  FLUX_TRY(const uint32_t count, take_count("the count of KNN", 0, UINT32_MAX));
  FLUX_RETURN_IF_ERROR(expect('@'));
  if (!std::ranges::contains(index_.schema, api::FieldKind::kVector, &api::IndexField::kind))
    return error("the index has no VECTOR field");
  FLUX_TRY(const size_t place, take_place());
  const api::IndexField& field = index_.schema[place];
  if (field.kind != api::FieldKind::kVector) return error("KNN needs a VECTOR field");
  FLUX_TRY(Origin origin, take_origin(place));
  origin.distance_name = fmt::format("__{}_score", field.name);
  FLUX_RETURN_IF_ERROR(add(Nearest{std::move(origin), count, field.vector.ef_runtime}, 1));
  while (!take(']')) {
    const std::string name = lower(take_text(kEndsOfValue));
    if (name.empty()) return error("expected ']'");
    FLUX_RETURN_IF_ERROR(take_vector_option(name));
  }
  return take_arrow('{') ? take_attributes(0) : Status();
}

Status QueryParser::take_attributes(size_t first_node) {
  if (!index_.is_derived()) return error("attributes need an index with a TEXT or VECTOR field");
  while (!take('}')) {
    FLUX_RETURN_IF_ERROR(expect('$'));
    const std::string name = lower(take_text(": \t\r\n;}"));
    FLUX_RETURN_IF_ERROR(expect(':'));
    FLUX_RETURN_IF_ERROR(take_attribute(name, first_node));
    if (!is_at('}')) FLUX_RETURN_IF_ERROR(expect(';'));
  }
  return {};
}

Status QueryParser::take_attribute(std::string_view name, size_t first_node) {
  const std::span<Condition::Node> nodes = std::span(condition_.nodes).subspan(first_node);
  if (name == "weight") {
    FLUX_TRY(const double weight, take_number("$weight", 0, kWeightMax));
    for (Condition::Node& node : nodes) {
      if (Word* const word = node.as<Word>()) word->weight = std::min(word->weight * weight, kWeightMax);
    }
    return {};
  }
  if (name != "slop" && name != "inorder") {
    return nodes.empty() ? error("the attribute needs a vector") : take_vector_option(name);
  }
  if (!nodes.empty() && nodes.back().kind == Kind::kAnd && nodes.back().operands > 0)
    nodes.back() = {Kind::kDerived, nodes.back().operands, {}, options_.near};
  Near of_one_word;
  Near& near = !nodes.empty() && nodes.back().as<Near>() != nullptr ? *nodes.back().as<Near>() : of_one_word;
  if (name == "slop") {
    FLUX_TRY(near.slop, take_count("$slop", 0, UINT32_MAX));
    return {};
  }
  FLUX_TRY(const std::string value, take_value());
  near.is_ordered = lower(value) == "true";
  return near.is_ordered || lower(value) == "false" ? Status() : error("$inorder must be true or false");
}

// The option is about the last node.
Status QueryParser::take_vector_option(std::string_view name) {
  constexpr std::string_view kHints[] = {"epsilon", "hybrid_policy", "batch_size"};
  const bool is_name = name == "as" || name == "yield_distance_as";
  if (!is_name && name != "ef_runtime" && !std::ranges::contains(kHints, name))
    return error(fmt::format("the option '{}' is not supported", api::key_text(name.substr(0, 64))));
  Nearest* const nearest = condition_.nodes.back().as<Nearest>();
  VectorRange* const range = condition_.nodes.back().as<VectorRange>();
  if (nearest == nullptr && (range == nullptr || name == "ef_runtime"))
    return error(fmt::format("the option '{}' does not belong here", name));
  if (name == "ef_runtime") {
    FLUX_TRY(nearest->ef_runtime, take_count("EF_RUNTIME", 1, api::kGraphBreadthMax));
    return {};
  }
  FLUX_TRY(std::string value, take_value());
  if (!is_name) return {};
  if (index_.place_of(value).ok()) return error("a distance cannot have the name of a field");
  (nearest != nullptr ? nearest->origin : range->origin).distance_name = std::move(value);
  return {};
}

}  // namespace flux::index
