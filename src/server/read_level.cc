#include "server/read_level.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <charconv>

#include "api/limits.h"

namespace flux::server {
namespace {

std::optional<uint64_t> parse_number(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

std::optional<api::Position> parse_position(std::string_view text) {
  std::array<uint64_t, 4> numbers = {};
  const auto count = static_cast<size_t>(std::ranges::count(text, ':')) + 1;
  if (count != 2 && count != numbers.size()) return std::nullopt;
  for (size_t i = 0; i < count; ++i) {
    const std::string_view word = text.substr(0, text.find(':'));
    text.remove_prefix(std::min(word.size() + 1, text.size()));
    const std::optional<uint64_t> number = parse_number(word);
    if (!number) return std::nullopt;
    numbers[i] = *number;
  }
  api::Position position{
      .group = GroupId(numbers[0]), .index = Index(numbers[1]), .version = {}, .config = ConfigNum(numbers[2])};
  position.set_era(numbers[3]);
  return position;
}

std::optional<std::vector<api::Position>> parse_positions(std::string_view text) {
  std::vector<api::Position> positions;
  while (!text.empty()) {
    const std::string_view one = text.substr(0, text.find(','));
    text.remove_prefix(std::min(one.size() + 1, text.size()));
    const std::optional<api::Position> position = parse_position(one);
    if (!position || positions.size() == api::kPositionsMax) return std::nullopt;
    positions.push_back(*position);
  }
  return positions;
}

std::string_view name_of(api::Consistency level) {
  switch (level) {
    case api::Consistency::kDefault:
    case api::Consistency::kLinearizable:
      return "linearizable";
    case api::Consistency::kLease:
      return "lease";
    case api::Consistency::kStale:
      return "stale";
    case api::Consistency::kSession:
      return "session";
    case api::Consistency::kBounded:
      return "bounded";
  }
  return "unknown";
}

}  // namespace

Result<ReadLevel> ReadLevel::parse(std::string_view text) {
  constexpr std::string_view kSession = "session=";
  constexpr std::string_view kBounded = "bounded=";
  if (text == "linearizable") return ReadLevel{.consistency = api::Consistency::kLinearizable};
  if (text == "lease") return ReadLevel{.consistency = api::Consistency::kLease};
  if (text == "stale") return ReadLevel{.consistency = api::Consistency::kStale};
  if (text == "session") return ReadLevel{.consistency = api::Consistency::kSession};
  if (text.starts_with(kSession)) {
    if (auto after = parse_positions(text.substr(kSession.size()))) {
      return ReadLevel{.consistency = api::Consistency::kSession, .after = std::move(*after)};
    }
  }
  if (text.starts_with(kBounded)) {
    const std::optional<uint64_t> millis = parse_number(text.substr(kBounded.size()));
    if (millis && *millis <= UINT32_MAX) {
      return ReadLevel{.consistency = api::Consistency::kBounded, .after = {}, .age_max = Millis(*millis)};
    }
  }
  return Status(ErrorCode::kInvalidArgument,
                "the consistency is none of linearizable, lease, stale, bounded=MILLISECONDS, "
                "session and session=GROUP:INDEX,...");
}

std::string to_text(const api::Position& position) {
  return fmt::format("{}:{}", position.group.value(), position.index.value());
}

std::string to_long_text(std::span<const api::Position> positions) {
  std::string text;
  for (const api::Position& position : positions) {
    if (!text.empty()) text += ',';
    text += to_text(position);
    if (position.config != ConfigNum()) text += fmt::format(":{}:{}", position.config.value(), position.era());
  }
  return text;
}

std::string served_text(api::Consistency served, std::optional<Millis> age) {
  const std::string_view name = name_of(served);
  const bool is_newest = served == api::Consistency::kLinearizable || served == api::Consistency::kLease;
  return age && !is_newest ? fmt::format("{}; age={}", name, age->count()) : std::string(name);
}

}  // namespace flux::server
