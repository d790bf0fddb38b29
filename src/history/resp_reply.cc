#include "history/resp_reply.h"

#include <algorithm>
#include <optional>

#include "base/text.h"

namespace flux::history {
namespace {

constexpr int kReplyDepthMax = 8;
constexpr size_t kReplyBytesShown = 120;

// One element of a reply, without the elements that it contains.
struct Element {
  RespReply::Type type = RespReply::Type::kInvalid;
  size_t size = 0;  // 0: the element is not complete
  std::string_view text = {};
  uint64_t children = 0;
};

Element read_element(std::string_view data) {
  using Type = RespReply::Type;
  const size_t line_end = data.find("\r\n");
  if (line_end == std::string_view::npos) return {};
  const size_t end = line_end + 2;
  if (line_end == 0) return {.size = end};
  const char mark = data[0];
  const std::string_view line = data.substr(1, line_end - 1);
  if (mark == '+' || mark == '-' || mark == ':') {
    return {.type = mark == '+'   ? Type::kSimple
                    : mark == '-' ? Type::kError
                                  : Type::kInteger,
            .size = end,
            .text = line};
  }
  const std::optional<int64_t> number = mark == '_' ? -1 : parse_integer(line);
  if (!number || std::string_view("$*%>_").find(mark) == std::string_view::npos) return {.size = end};
  if (*number < 0) return {.type = Type::kNull, .size = end};
  const auto count = static_cast<size_t>(*number);
  if (mark != '$') {
    return {.type = mark == '>' ? Type::kPush : Type::kArray, .size = end, .children = mark == '%' ? 2 * count : count};
  }
  if (data.size() - end < count + 2) return {};
  return {.type = Type::kBulk, .size = end + count + 2, .text = data.substr(end, count)};
}

size_t parse_nested_reply(std::string_view data, RespReply& reply, int depth) {
  using Type = RespReply::Type;
  const Element element = read_element(data);
  if (element.size == 0) return 0;
  const auto invalid = [&] {
    reply = {.type = Type::kInvalid, .text = std::string(data.substr(0, kReplyBytesShown))};
    return data.size();
  };
  if (element.type == Type::kInvalid || depth > kReplyDepthMax) return invalid();
  reply = {.type = element.type, .text = std::string(element.text)};
  if (element.type == Type::kInteger) reply.integer = parse_integer(element.text).value_or(0);
  size_t end = element.size;
  for (uint64_t i = 0; i < element.children; ++i) {
    const size_t taken = parse_nested_reply(data.substr(end), reply.items.emplace_back(), depth + 1);
    if (taken == 0) return 0;
    if (reply.items.back().type == Type::kInvalid) return invalid();
    end += taken;
  }
  return end;
}

}  // namespace

size_t parse_reply(std::string_view data, RespReply& reply) { return parse_nested_reply(data, reply, 0); }

bool ReplyScanner::advance(std::string_view data) {
  while (missing_ > 0 && !is_invalid_) {
    const Element element = read_element(data.substr(size_));
    if (element.size == 0) return false;
    is_invalid_ = element.type == RespReply::Type::kInvalid || element.children > UINT64_MAX - missing_;
    size_ += element.size;
    missing_ += element.children - 1;
  }
  return true;
}

std::string to_text(const RespReply& reply) {
  if (reply.type == RespReply::Type::kNull) return "null";
  if (reply.type != RespReply::Type::kArray && reply.type != RespReply::Type::kPush) {
    std::string text = reply.text.substr(0, kReplyBytesShown);
    std::ranges::replace_if(text, [](char c) { return c < ' ' || c > '~'; }, '?');
    return reply.text.size() > kReplyBytesShown ? text + "..." : text;
  }
  std::string text;
  for (const RespReply& item : reply.items) text += (text.empty() ? "" : ", ") + to_text(item);
  return "[" + text + "]";
}

}  // namespace flux::history
