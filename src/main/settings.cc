#include "main/settings.h"

#include <fmt/format.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <numeric>
#include <optional>

#include "base/text.h"
#include "base/text_file.h"
#include "main/user_file.h"

namespace flux::main {
namespace {

constexpr std::string_view kPrefix = "FLUXKV_";
// Limit for a configuration file. A file with all settings and a page of comments on each is far smaller.
constexpr size_t kSettingsBytesMax = 1_MiB;

Status bad(std::string_view name, std::string_view value, std::string_view wanted) {
  return Status(ErrorCode::kInvalidArgument, fmt::format("--{} is '{}'; expected {}", name, value, wanted));
}

// "DATA_DIR" and "Data-Dir" are "data-dir".
std::string setting_name(std::string_view spelled) {
  std::string name = lower(trimmed(spelled));
  std::ranges::replace(name, '_', '-');
  return name;
}

// For a service fluxkv or fluxkv-NAME, Kubernetes and Docker set FLUXKV_SERVICE_HOST, FLUXKV_NAME_PORT_6379_TCP and
// the like.
bool is_service_link(std::string_view variable, std::string_view value) {
  const auto has = [&](std::string_view part) { return variable.find(part) != std::string_view::npos; };
  return has("_SERVICE_") || has("_PORT_") || (variable.ends_with("_PORT") && value.find("://") != std::string::npos);
}

// Appends the items of a YAML list, or of a map as NAME=VALUE, with commas. Returns false for anything else. Aliases
// can make a small file stand for an endless list, so the depth and the size are limited.
bool append_items(const YAML::Node& node, int depth_left, std::string& out) {
  if (node.IsScalar()) return out.append(node.Scalar()).size() <= kSettingsBytesMax;
  if (depth_left == 0 || node.IsNull()) return false;
  std::string_view separator;
  for (const auto& item : node) {
    out += std::exchange(separator, ",");
    if (node.IsMap()) out += item.first.Scalar() + "=";
    const YAML::Node& value = node.IsMap() ? item.second : static_cast<const YAML::Node&>(item);
    if (out.size() > kSettingsBytesMax || !append_items(value, depth_left - 1, out)) return false;
  }
  return true;
}

// The line end of a YAML block, or of a file with variables that was saved on Windows, is no part of a value.
std::string without_line_end(std::string_view value) {
  return std::string(value.substr(0, value.find_last_not_of("\r\n") + 1));
}

size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  for (size_t i = 1; i <= a.size(); ++i) {
    size_t diagonal = std::exchange(row[0], i);
    for (size_t j = 1; j <= b.size(); ++j) {
      const size_t replaced = diagonal + (a[i - 1] == b[j - 1] ? 0 : 1);
      diagonal = std::exchange(row[j], std::min({row[j] + 1, row[j - 1] + 1, replaced}));
    }
  }
  return row[b.size()];
}

// Returns the text as one YAML document, with the same line numbers. The parser would silently ignore all after a
// second "---".
std::string as_one_document(std::string_view text) {
  std::string out;
  bool has_content = false;
  while (!text.empty()) {
    std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    const bool is_marker = line.starts_with("---") || line.starts_with("...");
    if (is_marker && has_content) line.remove_prefix(3);
    const size_t first = line.find_first_not_of(" \t");
    if (!is_marker && first != std::string_view::npos && line[first] != '#' && line[first] != '%') has_content = true;
    out.append(line).push_back('\n');
  }
  return out;
}

// The amount in the largest unit that divides it; "0" has no unit.
std::string in_units(uint64_t amount, std::initializer_list<std::pair<uint64_t, const char*>> largest_first) {
  for (const auto& [size, unit] : largest_first) {
    if (amount != 0 && amount % size == 0) return fmt::format("{}{}", amount / size, unit);
  }
  return std::to_string(amount);
}

std::string size_text(uint64_t bytes) { return in_units(bytes, {{1_GiB, "GiB"}, {1_MiB, "MiB"}, {1_KiB, "KiB"}}); }

}  // namespace

std::string nearest_name(std::string_view wanted, const std::vector<std::string>& names) {
  std::string best;
  size_t best_distance = std::max<size_t>(2, wanted.size() / 3) + 1;
  for (const std::string& name : names) {
    const size_t distance = edit_distance(wanted, name);
    if (distance < best_distance) best = name, best_distance = distance;
  }
  return best;
}

void accept_help_and_version_as_words(std::vector<std::string>& arguments) {
  // Options may come first. Each has a value: in the next argument, or attached as in --output=json and -ojson.
  size_t at = 0;
  while (at < arguments.size() && arguments[at].starts_with('-')) {
    const std::string& option = arguments[at];
    const bool has_value = option.starts_with("--") ? option.find('=') != std::string::npos : option.size() > 2;
    at += has_value ? 1 : 2;
  }
  if (at >= arguments.size() || (arguments[at] != "help" && arguments[at] != "version")) return;
  arguments.push_back("--" + arguments[at]);
  arguments.erase(arguments.begin() + static_cast<ptrdiff_t>(at));
}

const Setting* Settings::find(std::string_view name) const {
  const auto it =
      std::find_if(known_.begin(), known_.end(), [&](const Setting& setting) { return setting.name == name; });
  return it == known_.end() ? nullptr : &*it;
}

std::string Settings::nearest(std::string_view name) const {
  std::vector<std::string> names;
  for (const Setting& setting : known_) names.push_back(setting.name);
  return nearest_name(name, names);
}

Status Settings::unknown(std::string_view name, std::string_view where) const {
  const std::string near = nearest(name);
  return Status(ErrorCode::kInvalidArgument,
                fmt::format("{} has the unknown setting '{}'{}", where, name,
                            near.empty() ? std::string() : fmt::format("; did you mean '{}'?", near)));
}

Status Settings::read_environment(char** environment) {
  for (; *environment != nullptr; ++environment) {
    const std::string_view entry = *environment;
    if (!entry.starts_with(kPrefix)) continue;
    const size_t equals = entry.find('=');
    if (equals == std::string_view::npos) continue;  // not a variable, but a parent process may pass such an entry
    const std::string_view variable = entry.substr(0, equals);
    const std::string name = setting_name(variable.substr(kPrefix.size()));
    const std::string value = without_line_end(entry.substr(equals + 1));
    if (const Setting* const setting = find(name)) {
      // Templates such as FLUXKV_WORKERS=${WORKERS} leave a variable empty to say nothing.
      if (value.empty() && !setting->default_value.empty() && !setting->may_be_empty) continue;
      if (environment_.try_emplace(name, value).first->second == value) continue;
      return invalid_argument(fmt::format("the environment sets '{}' twice, once as {}", name, variable));
    }
    if (is_service_link(variable, value)) continue;
    warnings_.push_back(unknown(name, fmt::format("the environment ({})", variable)).message() + " -> ignored");
  }
  return {};
}

Status Settings::read_file(const std::string& path) {
  const Result<std::string> bytes = read_user_file(path, kSettingsBytesMax);
  if (!bytes.ok()) return invalid_argument("the configuration file " + bytes.status().message());
  return read_text(*bytes, path);
}

Status Settings::read_text(const std::string& text, const std::string& path) {
  try {
    const YAML::Node root = YAML::Load(as_one_document(decode_text_file(text)));
    if (root.IsNull()) return {};
    if (!root.IsMap()) return Status(ErrorCode::kInvalidArgument, path + " is not a map of settings, like 'name: n1'");
    for (const auto& pair : root) {
      const std::string name = setting_name(pair.first.as<std::string>());
      const std::string where = fmt::format("{}:{}", path, pair.first.Mark().line + 1);
      if (find(name) == nullptr) return unknown(name, where);
      if (name == "config") {
        return Status(ErrorCode::kInvalidArgument,
                      fmt::format("{}: a configuration file cannot name another one", where));
      }
      const bool is_list = find(name)->placeholder.ends_with("...");
      std::string value;
      if (!append_items(pair.second, is_list ? 2 : 0, value)) {
        return invalid_argument(fmt::format("{}: '{}' is not a single value{}{}", where, name,
                                            is_list ? " or a list" : "",
                                            pair.second.IsNull() ? "; write '' for an empty one" : ""));
      }
      if (file_.contains(name))
        return Status(ErrorCode::kInvalidArgument, fmt::format("{}: '{}' is set twice", where, name));
      file_[name] = without_line_end(value);
    }
  } catch (const YAML::ParserException& error) {
    if (decode_text_file(text).find("\u00A0") != std::string::npos) {
      return invalid_argument(fmt::format(
          "{}:{} is not valid YAML ({}); the file has no-break spaces, as text from a web page may: replace them", path,
          error.mark.line + 1, error.msg));
    }
    return Status(ErrorCode::kInvalidArgument,
                  fmt::format("{}:{} is not valid YAML ({}); a setting begins in the first column, like 'name: n1'",
                              path, error.mark.line + 1, error.msg));
  } catch (const YAML::Exception& error) {
    return Status(ErrorCode::kInvalidArgument, fmt::format("the configuration file {}: {}", path, error.what()));
  }
  return {};
}

std::string Settings::get(const std::string& name) const {
  for (const auto* source : {&flags_, &environment_, &stored_, &file_}) {
    const auto it = source->find(name);
    if (it != source->end()) return it->second;
  }
  const Setting* setting = find(name);
  FLUX_CHECK(setting != nullptr, "{}", name);
  return setting->default_value;
}

std::string Settings::shown(const std::string& name) const {
  std::string text = get(name);
  const size_t scheme_end = text.find("://");
  if (scheme_end == std::string::npos) return text;
  const size_t host = scheme_end + 3;
  const size_t host_end = std::min(text.find_first_of("/?#", host), text.size());
  if (text.size() > host_end + 1) text.replace(host_end + 1, std::string::npos, "(hidden)");
  if (const size_t login_end = text.rfind('@'); login_end != std::string::npos && login_end > host)
    text.replace(host, login_end - host, "(hidden)");
  return text;
}

std::string_view Settings::source(const std::string& name) const {
  if (flags_.contains(name)) return "flag";
  if (environment_.contains(name)) return "environment";
  if (stored_.contains(name)) return stored_sources_.at(name);
  return file_.contains(name) ? "file" : "default";
}

Result<uint64_t> Settings::number(const std::string& name, uint64_t low, uint64_t high) const {
  const std::string text = get(name);
  const std::optional<uint64_t> value = parse_whole_number(text);
  if (!value || *value < low || *value > high) return bad(name, text, fmt::format("a number from {} to {}", low, high));
  return *value;
}

Result<Micros> Settings::duration(const std::string& name, Micros low, Micros high) const {
  const std::string text = get(name);
  const std::optional<Micros> value = parse_duration(text);
  if (!value) return bad(name, text, "a duration like 300ms, 5s or 2m");
  if (*value < low || *value > high) {
    return bad(name, text, fmt::format("a duration from {}ms to {}ms", low.count() / 1000, high.count() / 1000));
  }
  return *value;
}

Result<uint64_t> Settings::bytes(const std::string& name, UnitLetter letter) const {
  const std::optional<uint64_t> value = parse_size(get(name), letter);
  if (!value) return bad(name, get(name), "a size like 512MiB or 2GiB");
  return *value;
}

std::string Settings::word(const std::string& name) const { return lower(trimmed(get(name))); }

Result<bool> Settings::boolean(const std::string& name) const {
  const std::optional<bool> value = parse_switch(get(name));
  if (!value) return bad(name, get(name), "yes or no");
  return *value;
}

Result<size_t> Settings::choice(const std::string& name, const std::vector<std::string>& words) const {
  for (size_t i = 0; i < words.size(); ++i) {
    if (words[i] == word(name) || (words[i] == "no" && parse_switch(get(name)) == false)) return i;
  }
  return bad(name, get(name), fmt::format("one of {}", fmt::join(words, ", ")));
}

Setting size_row(const std::string& name, uint64_t& member, uint64_t low, std::string help) {
  return {name, "SIZE", std::move(help), size_text(member), false, [=, &member](const Settings& settings) -> Status {
            FLUX_TRY(member, settings.bytes(name));
            return member >= low ? Status()
                                 : invalid_argument(fmt::format("--{} is less than {}", name, size_text(low)));
          }};
}

Setting time_row(const std::string& name, Micros& member, Micros low, Micros high, std::string help) {
  const std::string usual =
      in_units(static_cast<uint64_t>(member / Millis(1)), {{60'000, "m"}, {1'000, "s"}, {1, "ms"}});
  return {name, "TIME", std::move(help), usual, false, [=, &member](const Settings& settings) -> Status {
            FLUX_TRY(member, settings.duration(name, low, high));
            return {};
          }};
}

Setting switch_row(const std::string& name, bool& member, std::string help) {
  return {
      name, "yes|no", std::move(help), member ? "yes" : "no", false, [=, &member](const Settings& settings) -> Status {
        FLUX_TRY(member, settings.boolean(name));
        return {};
      }};
}

Setting text_row(const std::string& name, std::string placeholder, std::string& member,
                 Status (*check)(std::string_view), std::string help) {
  return {name, std::move(placeholder), std::move(help), member, false, [=, &member](const Settings& settings) {
            member = settings.get(name);
            const Status status = check(member);
            return status.ok() ? status : status.with("--" + name);
          }};
}

Status store_rows(const std::vector<Setting>& rows, const Settings& settings) {
  for (const Setting& row : rows) {
    if (row.store) FLUX_RETURN_IF_ERROR(row.store(settings));
  }
  return {};
}

std::vector<Setting> without_members(std::vector<Setting> rows) {
  for (Setting& row : rows) row.store = nullptr;
  return rows;
}

}  // namespace flux::main
