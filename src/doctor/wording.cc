#include "doctor/wording.h"

#include <fmt/format.h>

#include <algorithm>

namespace flux::doctor {

std::string listed(const std::vector<std::string>& words) {
  constexpr ptrdiff_t kShownMax = 4;
  if (words.size() < 2) return words.empty() ? "" : words.front();
  const ptrdiff_t before = std::min(std::ssize(words), kShownMax) - 1;
  const std::string last =
      std::ssize(words) > kShownMax ? fmt::format("{} more", std::ssize(words) - before) : words.back();
  return fmt::format("{} and {}", fmt::join(words.begin(), words.begin() + before, ", "), last);
}

std::string listed(const Facts& facts, const std::vector<NodeId>& nodes) {
  std::vector<std::string> names(nodes.size());
  std::ranges::transform(nodes, names.begin(), [&](NodeId node) { return facts.name_of(node); });
  return listed(names);
}

std::string groups_that(const std::vector<GroupId>& groups, std::string_view singular, std::string_view plural) {
  std::vector<std::string> numbers(groups.size());
  std::ranges::transform(groups, numbers.begin(), [](GroupId group) { return std::to_string(group.value()); });
  const bool is_one = groups.size() == 1;
  return fmt::format("{} {} {}", is_one ? "Group" : "Groups", listed(numbers), is_one ? singular : plural);
}

std::string roughly(Millis time) {
  const int64_t seconds = time.count() / 1'000;
  for (const auto& [unit, name] : {std::pair(86'400, "days"), std::pair(3'600, "hours"), std::pair(60, "minutes")}) {
    if (seconds / unit >= 2) return fmt::format("{} {}", seconds / unit, name);
  }
  return fmt::format("{} second{}", seconds, seconds == 1 ? "" : "s");
}

std::string shell_word(std::string_view text) {
  constexpr std::string_view kPlain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.,:/";
  if (!text.empty() && text.find_first_not_of(kPlain) == std::string_view::npos) return std::string(text);
  std::string word = "'";
  for (const char c : text) c == '\'' ? word += R"('\'')" : word += c;
  return word + "'";
}

std::string connection_flags(const Facts& facts, std::string_view flag) {
  std::vector<std::string_view> addresses;
  bool has_tls = false;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.report || node.report->http_address.empty()) continue;
    addresses.push_back(node.report->http_address);
    has_tls = has_tls || node.report->has_client_tls;
  }
  const std::string all = addresses.empty() ? "HOST:PORT" : fmt::format("{}", fmt::join(addresses, ","));
  return fmt::format("{} {}{}", flag, shell_word(all), has_tls ? " --tls-ca CA-FILE" : "");
}

std::string one_line(std::string_view text) {
  std::string line;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    byte < ' ' || byte == 0x7F ? line += fmt::format("\\x{:02x}", byte) : line += c;
  }
  return line;
}

}  // namespace flux::doctor
