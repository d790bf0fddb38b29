#include "acl/rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "acl/commands.h"
#include "base/text.h"

namespace flux::acl {
namespace {

constexpr uint8_t kBoth = kReads | kWrites;
constexpr std::string_view kSyntax = "Syntax error";
constexpr std::string_view kUnknown = "Unknown command or category name in ACL";
constexpr std::string_view kBadHash =
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";

Status refuse(std::string_view why) { return {ErrorCode::kInvalidArgument, std::string(why)}; }

Status after_all(std::string_view all, std::string_view reset, std::string_view what) {
  return refuse(
      fmt::format("Adding a pattern after the * pattern (or the '{}' flag) is not valid and does not have any "
                  "effect. Try '{}' to start with an empty list of {}",
                  all, reset, what));
}

bool has_space(std::string_view text) {
  return std::any_of(text.begin(), text.end(),
                     [](char c) { return c == ' ' || (c >= '\t' && c <= '\r') || c == '\0'; });
}

bool is_hex(std::string_view text, size_t size) {
  return text.size() == size &&
         std::all_of(text.begin(), text.end(), [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); });
}

template <typename T>
void add_once(std::vector<T>& list, T value) {
  if (std::find(list.begin(), list.end(), value) == list.end()) list.push_back(std::move(value));
}

// "~pattern", or "%RW~pattern" with at least one of the letters.
Status take_key_pattern(std::string_view modifier, KeyPattern& out) {
  out.access = modifier[0] == '~' ? kBoth : 0;
  size_t at = 1;
  for (; modifier[0] == '%'; ++at) {
    if (at == modifier.size()) return refuse(kSyntax);
    if (modifier[at] == '~') break;
    const uint8_t access = lower(modifier.substr(at, 1)) == "r"   ? kReads
                           : lower(modifier.substr(at, 1)) == "w" ? kWrites
                                                                  : 0;
    if (access == 0 || (out.access & access) != 0) return refuse(kSyntax);
    out.access |= access;
  }
  if (modifier[0] == '%') ++at;
  out.pattern = modifier.substr(at);
  return out.access == 0 || has_space(out.pattern) ? refuse(kSyntax) : Status();
}

// Whether rules may name the command or category now. Stored rules may have names of other versions.
Status check_command_rule(std::string_view rule) {
  const std::string_view name = rule.substr(1);
  if (name.starts_with('@')) return find_category(name.substr(1)) == 0 ? refuse(kUnknown) : Status();
  const size_t bar = name.rfind('|');
  if (rule[0] == '-' || bar == std::string_view::npos) {
    return find_command(name) == kNoCommand ? refuse(kUnknown) : Status();
  }
  const std::string_view parent = name.substr(0, bar);
  const CommandId id = find_command(parent);
  if (id == kNoCommand) return refuse(kUnknown);
  if (parent.find('|') != std::string_view::npos) return refuse("Allowing first-arg of a subcommand is not supported");
  if (bar + 1 == name.size()) return refuse(kSyntax);
  return has_subcommands(id) && find_command(name) == kNoCommand ? refuse(kUnknown) : Status();
}

// Replaces the earlier rules that a new one makes void: those for the same name, and for its subcommands.
void add_command_rule(std::vector<std::string>& rules, std::string_view rule) {
  // The first argument of a command may be a name, so it keeps its letters.
  const size_t bar = rule.find('|');
  const bool has_argument = bar != std::string_view::npos && !has_subcommands(find_command(rule.substr(1, bar - 1)));
  std::string added = has_argument ? lower(rule.substr(0, bar)) + std::string(rule.substr(bar)) : lower(rule);
  const std::string_view name = std::string_view(added).substr(1);
  std::erase_if(rules, [&](const std::string& each) {
    const std::string_view old = std::string_view(each).substr(1);
    return old.starts_with(name) && (old.size() == name.size() || old[name.size()] == '|');
  });
  rules.push_back(std::move(added));
}

// "0,1"
Result<std::vector<uint32_t>> read_databases(std::string_view list) {
  std::vector<uint32_t> databases;
  for (const auto each : std::views::split(list, ',')) {
    const std::optional<int64_t> number = parse_integer(std::string_view(each));
    if (!number) return refuse(kSyntax);
    if (*number < 0 || *number > INT32_MAX) return refuse("The provided database ID is out of range");
    databases.push_back(static_cast<uint32_t>(*number));
  }
  if (databases.empty()) return refuse(kSyntax);
  std::ranges::sort(databases);
  databases.erase(std::ranges::unique(databases).begin(), databases.end());
  return databases;
}

enum class Names : uint8_t { kMustExist, kAny };

Status apply_to(Selector& selector, std::string_view modifier, Names names) {
  const std::string word = lower(modifier);
  if (word == "alldbs") {
    selector.databases.reset();
  } else if (word == "resetdbs") {
    selector.databases.emplace();
  } else if (word.starts_with("db=")) {
    FLUX_TRY(selector.databases, read_databases(std::string_view(word).substr(3)));
  } else if (word == "allkeys" || word == "~*" || word == "resetkeys") {
    selector.all_keys = word != "resetkeys";
    selector.keys.clear();
  } else if (word == "allchannels" || word == "&*" || word == "resetchannels") {
    selector.all_channels = word != "resetchannels";
    selector.channels.clear();
  } else if (word == "allcommands" || word == "+@all" || word == "nocommands" || word == "-@all") {
    selector.all_commands = word == "allcommands" || word == "+@all";
    selector.commands.clear();
  } else if (modifier.starts_with('~') || modifier.starts_with('%')) {
    if (selector.all_keys) return after_all("allkeys", "resetkeys", "patterns");
    KeyPattern pattern;
    FLUX_RETURN_IF_ERROR(take_key_pattern(modifier, pattern));
    const auto same = std::find_if(selector.keys.begin(), selector.keys.end(),
                                   [&](const KeyPattern& each) { return each.pattern == pattern.pattern; });
    KeyPattern& kept = same != selector.keys.end() ? *same : selector.keys.emplace_back(pattern);
    kept.access |= pattern.access;
    if (kept.pattern == "*" && kept.access == kBoth) return apply_to(selector, "allkeys", names);
  } else if (modifier.starts_with('&')) {
    if (selector.all_channels) return after_all("allchannels", "resetchannels", "channels");
    if (has_space(modifier)) return refuse(kSyntax);
    add_once(selector.channels, std::string(modifier.substr(1)));
  } else if (modifier.starts_with('+') || modifier.starts_with('-')) {
    if (modifier.size() == 1) return refuse(kUnknown);
    if (names == Names::kMustExist) FLUX_RETURN_IF_ERROR(check_command_rule(modifier));
    if (has_space(modifier)) return refuse(kSyntax);
    add_command_rule(selector.commands, modifier);
  } else {
    return refuse(kSyntax);
  }
  return {};
}

std::vector<std::string_view> split_words(std::string_view text) {
  std::vector<std::string_view> words;
  while (!text.empty()) {
    const size_t end = std::min(text.find(' '), text.size());
    if (end > 0) words.push_back(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return words;
}

// `words`: "(...)".
Result<Selector> selector_of(std::string_view words, Names names) {
  Selector selector;
  for (const std::string_view word : split_words(words.substr(1, words.size() - 2))) {
    // In text(), such a word would end the selector.
    if (word.ends_with(')')) return refuse(kSyntax);
    FLUX_RETURN_IF_ERROR(apply_to(selector, word, names));
  }
  return selector;
}

Status apply_to(Rules& rules, std::string_view modifier, Names names) {
  const std::string word = lower(modifier);
  if (word.empty() || word == "sanitize-payload" || word == "skip-sanitize-payload") return {};  // there is no RESTORE
  if (word == "on" || word == "off") {
    rules.on = word == "on";
  } else if (word == "nopass" || word == "resetpass") {
    rules.nopass = word == "nopass";
    rules.passwords.clear();
  } else if (modifier.starts_with('#')) {
    if (!is_password_hash(modifier.substr(1))) return refuse(kBadHash);
    add_once(rules.passwords, std::string(modifier.substr(1)));
    rules.nopass = false;
  } else if (modifier.starts_with('!')) {
    if (!is_password_hash(modifier.substr(1))) return refuse(kBadHash);
    if (std::erase(rules.passwords, modifier.substr(1)) == 0) {
      return refuse("The password you are trying to remove from the user does not exist");
    }
  } else if (modifier.starts_with('(') && modifier.ends_with(')')) {
    FLUX_TRY(Selector selector, selector_of(modifier, names));
    rules.selectors.push_back(std::move(selector));
  } else if (word == "clearselectors") {
    rules.selectors.clear();
    rules.roles.clear();
  } else if (word.starts_with("as:")) {
    if (!is_user_name(modifier.substr(3))) return refuse(kSyntax);
    add_once(rules.roles, std::string(modifier.substr(3)));
  } else if (word == "reset") {
    rules = {};
  } else {
    return apply_to(rules.root, modifier, names);
  }
  return {};
}

}  // namespace

std::string Selector::keys_text() const {
  std::vector<std::string> words;
  if (all_keys) words.emplace_back("~*");
  for (const KeyPattern& each : keys) {
    words.push_back((each.access == kBoth ? "~" : each.access == kReads ? "%R~" : "%W~") + each.pattern);
  }
  return fmt::format("{}", fmt::join(words, " "));
}

std::string Selector::channels_text() const {
  if (all_channels) return "&*";
  return channels.empty() ? "" : fmt::format("&{}", fmt::join(channels, " &"));
}

std::string Selector::commands_text() const {
  return fmt::format("{}{}{}", all_commands ? "+@all" : "-@all", commands.empty() ? "" : " ", fmt::join(commands, " "));
}

std::string Selector::databases_text() const {
  if (!databases) return "";
  return databases->empty() ? "resetdbs" : fmt::format("db={}", fmt::join(*databases, ","));
}

std::string Selector::text() const {
  const std::string patterns = keys_text();
  return fmt::format("{}{}{}{}{}{}{}{}", patterns, patterns.empty() ? "" : " ", all_channels ? "" : "resetchannels ",
                     channels_text(), all_channels || !channels.empty() ? " " : "", databases_text(),
                     databases ? " " : "", commands_text());
}

Status Rules::apply(std::string_view modifier) { return apply_to(*this, modifier, Names::kMustExist); }

std::string Rules::text() const {
  std::string out = on ? "on " : "off ";
  if (nopass) out += "nopass ";
  for (const std::string& each : passwords) out += "#" + each + " ";
  for (const std::string& each : roles) out += "as:" + each + " ";
  out += root.text();
  for (const Selector& each : selectors) out += " (" + each.text() + ")";
  return out;
}

Result<Rules> Rules::parse(std::string_view text) {
  Result<std::vector<std::string>> modifiers = join_selectors(split_words(text));
  Rules rules;
  for (const std::string& modifier : modifiers.ok() ? *modifiers : std::vector<std::string>()) {
    if (const Status status = apply_to(rules, modifier, Names::kAny); !status.ok()) modifiers = status;
    if (!modifiers.ok()) break;
  }
  if (!modifiers.ok()) return Status(ErrorCode::kCorruption, "the rules of a user: " + modifiers.status().message());
  return rules;
}

Result<std::vector<std::string>> join_selectors(const std::vector<std::string_view>& words) {
  std::vector<std::string> modifiers;
  std::string_view open;  // the word that has begun a selector
  for (const std::string_view word : words) {
    if (open.empty()) {
      modifiers.emplace_back(word);
      if (word.starts_with('(') && !word.ends_with(')')) open = word;
    } else {
      modifiers.back() += " " + std::string(word);
      if (word.ends_with(')')) open = {};
    }
  }
  if (open.empty()) return modifiers;
  return refuse(fmt::format("Unmatched parenthesis in acl selector starting at '{}'.", open));
}

bool is_password_hash(std::string_view text) {
  constexpr std::string_view kScrypt = "scrypt:";
  constexpr size_t kCostEnd = kScrypt.size() + 2;
  if (!text.starts_with(kScrypt)) return is_hex(text, 64);
  return text.size() == kCostEnd + 1 + 32 + 1 + 64 && parse_integer(text.substr(kScrypt.size(), 2)).has_value() &&
         text[kCostEnd] == ':' && text[kCostEnd + 33] == ':' && is_hex(text.substr(kCostEnd + 1, 32), 32) &&
         is_hex(text.substr(kCostEnd + 34), 64);
}

bool is_user_name(std::string_view name) { return !name.empty() && !has_space(name); }

}  // namespace flux::acl
