#include "history/list_commands.h"

#include <fmt/core.h>

#include <charconv>

namespace flux::history {
namespace {

constexpr size_t kPaddingBytes = 2000;
static_assert(kLargeListLength * kPaddingBytes > 16 * 1024);

constexpr std::string_view kListScript =
    "local out = {} for i = 1, #ARGV / 3 do "
    "local verb, key, element = ARGV[3 * i - 2], KEYS[i] or ARGV[3 * i - 1], ARGV[3 * i] "
    "if verb == 'GET' then out[i] = redis.call(verb, key) "
    "elseif verb == 'LRANGE' then out[i] = redis.call(verb, key, 0, -1) "
    "else out[i] = redis.call(verb, key, element) end end return out";

bool is_string_key(std::string_view key) { return key.ends_with('s') || key.ends_with('S'); }

// The padding depends on the number, so that a part of another element is noticed.
std::string element_text(std::string_view key, uint64_t element) {
  const auto filler = static_cast<char>('a' + element % 26);
  return std::to_string(element) + std::string(is_padded_key(key) ? kPaddingBytes : 0, filler) + ";";
}

// Moves the first element of `text` to `elements`. Returns false if `text` does not begin with an element.
bool take_element(std::string_view key, std::string_view& text, std::vector<uint64_t>& elements) {
  uint64_t element = 0;
  std::from_chars(text.data(), text.data() + text.size(), element);
  const std::string expected = element_text(key, element);
  if (!text.starts_with(expected)) return false;
  text.remove_prefix(expected.size());
  elements.push_back(element);
  return true;
}

}  // namespace

std::string list_key(std::string_view prefix, size_t number, bool is_string, bool is_padded) {
  return fmt::format("{}{}{}", prefix, number, (is_padded ? "LS" : "ls")[is_string ? 1 : 0]);
}

bool is_padded_key(std::string_view key) { return key.ends_with('L') || key.ends_with('S'); }

std::vector<std::string> command_of(const ListStep& step) {
  const bool is_string = is_string_key(step.key);
  if (!step.is_read()) return {is_string ? "APPEND" : "RPUSH", step.key, element_text(step.key, step.appended)};
  if (is_string) return {"GET", step.key};
  return {"LRANGE", step.key, "0", "-1"};
}

std::vector<std::string> eval_of(std::span<const ListStep> steps, size_t declared) {
  std::vector<std::string> words = {"EVAL", std::string(kListScript), std::to_string(declared)};
  for (const ListStep& step : steps.first(declared)) words.push_back(step.key);
  for (size_t i = 0; i < steps.size(); ++i) {
    const std::vector<std::string> command = command_of(steps[i]);
    words.insert(words.end(), {command[0], i < declared ? "" : command[1], steps[i].is_read() ? "" : command[2]});
  }
  return words;
}

std::optional<std::vector<uint64_t>> elements_of(std::string_view key, const RespReply& reply) {
  using Type = RespReply::Type;
  std::vector<uint64_t> elements;
  if (is_string_key(key)) {
    if (reply.type != Type::kBulk && reply.type != Type::kNull) return std::nullopt;
    for (std::string_view text = reply.text; !text.empty();) {
      if (!take_element(key, text, elements)) return std::nullopt;
    }
    return elements;
  }
  if (reply.type != Type::kArray) return std::nullopt;
  for (const RespReply& item : reply.items) {
    std::string_view text = item.text;
    if (item.type != Type::kBulk || !take_element(key, text, elements) || !text.empty()) return std::nullopt;
  }
  return elements;
}

}  // namespace flux::history
