#include "types/json_answers.h"

#include <fmt/core.h>

#include <cmath>

#include "types/call.h"
#include "types/json.h"
#include "types/json_number.h"

namespace flux::types {
namespace {

static_assert(kJsonRespDepthMax <= size_t{kAnswerDepthMax},
              "the doors read that many levels inside the list of matches");

// A double of RESP has no ".0".
std::string resp_double(double number) {
  if (std::isinf(number)) return score_text(number);
  std::string text = json::text_of_real(number);
  if (text.ends_with(".0")) text.resize(text.size() - 2);
  return text;
}

void begin_array(Encoder& out, size_t count) {
  out.u8(static_cast<uint8_t>(AnswerKind::kArray));
  out.u32(static_cast<uint32_t>(count));
}

// `results`: one JSON number, or an array of numbers and nulls.
std::optional<std::string> numbers_for_resp3(std::string_view results) {
  const Result<std::string_view> checked = json::check(results);
  if (!checked.ok()) return std::nullopt;
  const std::vector<std::string_view> texts =
      checked->front() == '[' ? json::children_of(*checked) : std::vector{*checked};
  std::string answer;
  Encoder out(answer);
  begin_array(out, texts.size());
  for (const std::string_view text : texts) {
    if (json::Node{text}.kind() != json::Kind::kNumber) {
      out.u8(static_cast<uint8_t>(AnswerKind::kNull));
      continue;
    }
    const json::Number number = json::Number::of(text);
    out.u8(static_cast<uint8_t>(number.as_int64() ? AnswerKind::kInteger : AnswerKind::kDouble));
    number.as_int64() ? out.zigzag(*number.as_int64()) : out.bytes(resp_double(number.real));
  }
  return answer;
}

void write_levels(json::Document& document, json::Node& node, size_t levels_left, Answer& answer) {
  json::Budget& budget = document.budget();
  const json::Kind kind = node.kind();
  if (kind < json::Kind::kArray && !budget.spend_on(node.text)) return;
  if (kind == json::Kind::kNull) return answer.null();
  if (kind == json::Kind::kBoolean) return answer.text(AnswerKind::kStatus, node.text);
  if (kind == json::Kind::kString) return answer.string(json::text_of(node.text));
  if (kind == json::Kind::kNumber) {
    const json::Number number = json::Number::of(node.text);
    if (number.as_int64()) return answer.integer(*number.as_int64());
    return answer.text(AnswerKind::kDouble, resp_double(number.real));
  }
  if (levels_left == 0)
    return budget.fail(invalid_argument(fmt::format("JSON.RESP returns {} levels; use JSON.GET", kJsonRespDepthMax)));
  const auto children = document.children(node);
  const bool is_object = kind == json::Kind::kObject;
  answer.array(1 + children.size() * (is_object ? 2 : 1));
  answer.text(AnswerKind::kStatus, is_object ? "{" : "[");
  for (json::Node& child : children) {
    if (!budget.spend_on(child.name)) return;
    if (is_object) answer.string(json::text_of(child.name));
    write_levels(document, child, levels_left - 1, answer);
  }
}

}  // namespace

std::optional<std::string> answer_for_resp3(uint16_t number, std::string_view answer) {
  const bool has_numbers = number == kJsonIncrementRow || number == kJsonMultiplyRow || number == kJsonPowerRow;
  if (!has_numbers && number != kJsonTypeRow) return std::nullopt;
  Decoder decoder(answer);
  const AnswerToken first = read_token(decoder);
  if (!decoder.ok() || first.kind == AnswerKind::kError) return std::nullopt;
  if (has_numbers) return numbers_for_resp3(first.text);
  std::string wrapped;
  Encoder out(wrapped);
  begin_array(out, 1);
  return wrapped.append(answer);
}

void write_json_as_resp(json::Document& document, json::Node& node, Answer& answer) {
  write_levels(document, node, kJsonRespDepthMax, answer);
}

}  // namespace flux::types
