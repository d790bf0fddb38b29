#include "types/json.h"

#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "types/json_scanner.h"

namespace flux::types::json {
namespace {

static_assert(kDepthMax == Scanner::kLevelsMax);

void append_utf8(std::string& out, uint32_t code) {
  const int more = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
  out += static_cast<char>(more == 0 ? code : 0xFF80U >> more | code >> 6 * more);
  for (int i = more - 1; i >= 0; --i) out += static_cast<char>(0x80 | (code >> 6 * i & 0x3F));
}

uint32_t code_at(std::string_view text, size_t at) {
  uint32_t code = 0;
  for (const char digit : text.substr(at, 4)) code = code << 4 | static_cast<uint32_t>(hex_digit(digit));
  return code;
}

void select_member(std::string_view object, std::string_view wanted, std::vector<std::string_view>& selected) {
  std::string_view found;
  Scanner{object}.take_children(0, [&](std::string_view name, std::string_view value) {
    const bool is_plain = name.find('\\') == std::string_view::npos;
    if (is_plain ? name.substr(1, name.size() - 2) == wanted : text_of(name) == wanted) found = value;
  });
  if (!found.empty()) selected.push_back(found);
}

// A name that occurs twice has its first place.
void select_each_name(std::string_view object, std::vector<std::string_view>& selected) {
  absl::flat_hash_map<std::string, size_t> places;
  Scanner{object}.take_children(0, [&](std::string_view name, std::string_view value) {
    const auto [place, is_new] = places.try_emplace(text_of(name), selected.size());
    (is_new ? selected.emplace_back() : selected[place->second]) = value;
  });
}

// Takes what follows a '['.
bool take_subscript(Scanner& scanner, Path& path) {
  const size_t begin = scanner.at;
  const auto taken = [&] { return scanner.text.substr(begin, scanner.at - begin); };
  if (scanner.take("*")) {
    path.steps.emplace_back(Path::Any());
  } else if (scanner.take("'")) {
    scanner.at = std::min(scanner.text.find('\'', scanner.at), scanner.text.size());
    path.steps.emplace_back(std::string(taken().substr(1)));
    if (!scanner.take("'")) return false;
  } else if (scanner.text.substr(begin).starts_with('"')) {
    if (!scanner.take_string()) return false;
    path.steps.emplace_back(text_of(taken()));
  } else {
    const std::optional<int64_t> place = scanner.take_number() ? parse_integer(taken()) : std::nullopt;
    if (!place) return false;
    path.steps.emplace_back(*place);
  }
  return scanner.take("]");
}

bool take_name(Scanner& scanner, Path& path) {
  const size_t begin =
      std::exchange(scanner.at, std::min(scanner.text.find_first_of(".[", scanner.at), scanner.text.size()));
  const std::string_view name = scanner.text.substr(begin, scanner.at - begin);
  name == "*" ? path.steps.emplace_back(Path::Any()) : path.steps.emplace_back(std::string(name));
  return !name.empty();
}

}  // namespace

Result<std::string_view> check(std::string_view text) { return Scanner{text}.take_all(); }

bool is_too_deep(std::string_view text) {
  Scanner scanner{text};
  scanner.skip_spaces();
  return !scanner.take_value(0) && scanner.is_too_deep;
}

Result<Path> Path::parse(std::string_view text) {
  Scanner scanner{text};
  Path path;
  path.is_legacy = !scanner.take("$");
  if (text == ".") return path;
  bool is_good = !path.is_legacy || text.starts_with('.') || text.starts_with('[') || take_name(scanner, path);
  while (is_good && scanner.at < text.size()) {
    is_good = path.steps.size() < kDepthMax &&
              (scanner.take("[") ? take_subscript(scanner, path) : scanner.take(".") && take_name(scanner, path));
  }
  if (is_good) return path;
  return invalid_argument(
      fmt::format("the JSON path is malformed at offset {}; it can have names, [N] and [*]", scanner.at));
}

std::vector<std::string_view> children_of(std::string_view value) {
  std::vector<std::string_view> children;
  if (value.front() != '[' && value.front() != '{') return children;
  Scanner{value}.take_children(0, [&](std::string_view, std::string_view child) { children.push_back(child); });
  return children;
}

std::vector<std::string_view> select(std::string_view value, const Path& path) {
  std::vector<std::string_view> selected{value};
  for (const auto& step : path.steps) {
    for (const std::string_view parent : std::exchange(selected, {})) {
      if (const auto* const name = std::get_if<std::string>(&step)) {
        if (parent.front() == '{') select_member(parent, *name, selected);
        continue;
      }
      const auto* const place = std::get_if<int64_t>(&step);
      if (place == nullptr && path.joins_namesakes && parent.front() == '{') {
        select_each_name(parent, selected);
        continue;
      }
      const std::vector<std::string_view> children = children_of(parent);
      if (place == nullptr) selected.insert(selected.end(), children.begin(), children.end());
      if (place == nullptr || parent.front() != '[') continue;
      const auto from_start = static_cast<size_t>(*place < 0 ? *place + std::ssize(children) : *place);
      if (from_start < children.size()) selected.push_back(children[from_start]);
    }
  }
  return selected;
}

std::string text_of(std::string_view value) {
  if (value.front() != '"') return std::string(value);
  constexpr std::string_view kEscaped = "\"\\/bfnrt", kMeant = "\"\\/\b\f\n\r\t";
  std::string text;
  for (size_t at = 1; at + 1 < value.size(); ++at) {
    if (value[at] != '\\') {
      text += value[at];
    } else if (value[++at] != 'u') {
      text += kMeant[kEscaped.find(value[at])];
    } else {
      uint32_t code = code_at(value, at + 1);
      at += 4;
      const uint32_t next = value.substr(at + 1).starts_with("\\u") ? code_at(value, at + 3) : 0;
      if (code >> 10 == 0x36 && next >> 10 == 0x37) {  // a pair of surrogates
        code = 0x10000 + ((code & 0x3FF) << 10 | (next & 0x3FF));
        at += 6;
      }
      append_utf8(text, code);
    }
  }
  return text;
}

std::string compact(std::string_view value) {
  std::string text;
  for (Scanner scanner{value}; scanner.skip_spaces(), scanner.at < value.size();) {
    const size_t begin = scanner.at;
    if (!scanner.take_string()) ++scanner.at;
    text += value.substr(begin, scanner.at - begin);
  }
  return text;
}

}  // namespace flux::types::json
