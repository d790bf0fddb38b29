#include "history/resp_reply.h"

#include <algorithm>
#include <optional>

#include "base/text.h"

namespace flux::history {
namespace {

constexpr int kReplyDepthMax = 8;
constexpr size_t kReplyBytesShown = 120;

size_t parse_nested_reply(std::string_view data, RespReply& reply, int depth) {
  using Type = RespReply::Type;
  const size_t line_end = data.find("\r\n");
  if (line_end == std::string_view::npos) return 0;
  const auto invalid = [&] {
    reply = {.type = Type::kInvalid, .text = std::string(data.substr(0, kReplyBytesShown))};
    return data.size();
  };
  if (line_end == 0 || depth > kReplyDepthMax) return invalid();
  const char mark = data[0];
  const std::string_view line = data.substr(1, line_end - 1);
  size_t end = line_end + 2;
  if (mark == '+' || mark == '-' || mark == ':') {
    reply = {.type = mark == '+'   ? Type::kSimple
                     : mark == '-' ? Type::kError
                                   : Type::kInteger,
             .text = std::string(line)};
    return end;
  }
  const std::optional<int64_t> number = mark == '_' ? -1 : parse_integer(line);
  if (!number || std::string_view("$*%>_").find(mark) == std::string_view::npos) return invalid();
  reply = {};
  if (*number < 0) return end;
  const auto size = static_cast<size_t>(*number);
  if (mark == '$') {
    if (data.size() - end < size + 2) return 0;
    reply = {.type = Type::kBulk, .text = std::string(data.substr(end, size))};
    return end + size + 2;
  }
  reply.type = mark == '>' ? Type::kPush : Type::kArray;
  for (size_t i = 0; i < (mark == '%' ? 2 * size : size); ++i) {
    const size_t taken = parse_nested_reply(data.substr(end), reply.items.emplace_back(), depth + 1);
    if (taken == 0) return 0;
    if (reply.items.back().type == Type::kInvalid) return invalid();
    end += taken;
  }
  return end;
}

}  // namespace

size_t parse_reply(std::string_view data, RespReply& reply) { return parse_nested_reply(data, reply, 0); }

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
