// The answers of the commands JSON.* that are more than a text or a count.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "types/answer.h"
#include "types/json_document.h"

namespace flux::types {

// The rows whose replies have another shape in RESP3.
inline constexpr uint16_t kJsonTypeRow = 208;
inline constexpr uint16_t kJsonIncrementRow = 217;
inline constexpr uint16_t kJsonMultiplyRow = 218;
inline constexpr uint16_t kJsonPowerRow = 219;

// A row answers in the shape of RESP2. Returns the answer of the row with this number in the shape of RESP3; nothing if
// that is the same, or if the answer is an error or malformed.
std::optional<std::string> answer_for_resp3(uint16_t number, std::string_view answer);

// The levels of arrays and objects that JSON.RESP can return.
inline constexpr size_t kJsonRespDepthMax = 16;

// Writes a value as JSON.RESP returns it. Fails the budget of the document if it is too deep.
void write_json_as_resp(json::Document& document, json::Node& node, Answer& answer);

}  // namespace flux::types
