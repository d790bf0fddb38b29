#include "acl/user.h"

#include <algorithm>
#include <tuple>

#include "base/glob.h"

namespace flux::acl {

std::string_view prefix_of_range(std::string_view start, std::string_view end) {
  const auto [at, ignored] = std::mismatch(start.begin(), start.end(), end.begin(), end.end());
  const auto common = static_cast<size_t>(at - start.begin());
  // Such as "user:" up to "user;".
  const bool is_next = common < start.size() && end.size() == common + 1 &&
                       static_cast<unsigned char>(start[common]) + 1 == static_cast<unsigned char>(end[common]);
  return start.substr(0, common + (is_next ? 1 : 0));
}

Grants::Keys::Keys(const KeyPattern& rule) : pattern(rule.pattern), access(rule.access) {
  const size_t special = pattern.find_first_of("*?[\\");
  if (special == std::string::npos) {
    kind = Kind::kName;
    literal = pattern;
    return;
  }
  literal = pattern.substr(0, special);
  if (pattern.find_first_not_of('*', special) == std::string::npos) kind = Kind::kBeginning;
  is_open = glob_is_open(pattern);
}

bool Grants::Keys::match(std::string_view key) const {
  if (kind == Kind::kName) return key == literal;
  return kind == Kind::kBeginning ? key.starts_with(literal) : glob_match(pattern, key);
}

// If a pattern that ends with '*' matches the prefix, then also each longer key: the last '*' takes the rest.
bool Grants::Keys::cover(std::string_view prefix) const { return is_open && match(prefix); }

Grants::Compiled::Compiled(const Selector& selector)
    : all_keys(selector.all_keys), all_channels(selector.all_channels), channels(selector.channels) {
  if (selector.all_commands) commands.set();
  for (const std::string& rule : selector.commands) take(rule);
  for (const KeyPattern& each : selector.keys) keys.emplace_back(each);
}

// Changes the command with all of its subcommands.
void Grants::Compiled::allow(CommandId id, bool on) {
  const std::span<const Command> all = acl::commands();
  const std::string_view name = all[id].name;
  std::erase_if(first_arguments, [&](const auto& each) { return each.first == id; });
  commands[id] = on;
  for (size_t i = id + 1U; i < all.size() && all[i].name.starts_with(name); ++i) {
    if (all[i].name[name.size()] == '|') commands[i] = on;
  }
}

// A name that this build does not know has no effect: there is nothing to allow.
void Grants::Compiled::take(std::string_view rule) {
  const bool on = rule[0] == '+';
  const std::string_view name = rule.substr(1);
  if (name.starts_with('@')) {
    const uint32_t category = find_category(name.substr(1));
    for (size_t i = 0; i < acl::commands().size(); ++i) {
      if ((acl::commands()[i].categories & category) != 0) allow(static_cast<CommandId>(i), on);
    }
    return;
  }
  if (const CommandId id = find_command(name); id != kNoCommand) return allow(id, on);
  const size_t bar = name.find('|');
  const CommandId parent = bar == std::string_view::npos ? kNoCommand : find_command(name.substr(0, bar));
  if (on && parent != kNoCommand) first_arguments.emplace_back(parent, name.substr(bar + 1));
}

bool Grants::Compiled::allows_command(const Use& use) const {
  if (use.command >= kCommandsMax || commands[use.command]) return use.command < kCommandsMax;
  return std::any_of(first_arguments.begin(), first_arguments.end(),
                     [&](const auto& each) { return each.first == use.command && each.second == use.first_argument; });
}

size_t Grants::Compiled::first_denied(const Use& use) const {
  if (all_keys) return use.keys.size();
  const auto reads_all = [](const Keys& each) { return (each.access & kReads) != 0 && each.cover({}); };
  if (use.reads_any_key && std::none_of(keys.begin(), keys.end(), reads_all)) return 0;
  const Command& command = acl::commands()[use.command];
  for (size_t at = 0; at < use.keys.size(); at += use.key_step) {
    const uint8_t listed = at == 0 ? command.first_key : command.other_keys;
    const uint8_t access = use.access == Use::kAsListed ? listed : use.access;
    const bool allowed = std::any_of(keys.begin(), keys.end(), [&](const Keys& each) {
      if ((each.access & access) != access) return false;
      return use.are_prefixes ? each.cover(use.keys[at]) : each.match(use.keys[at]);
    });
    if (!allowed) return at;
  }
  return use.keys.size();
}

size_t Grants::Compiled::first_denied_channel(const Use& use) const {
  if (all_channels) return use.channels.size();
  const auto denied = std::find_if(use.channels.begin(), use.channels.end(), [&](std::string_view channel) {
    return std::none_of(channels.begin(), channels.end(), [&](const std::string& pattern) {
      return use.are_patterns ? pattern == channel : glob_match(pattern, channel);
    });
  });
  return static_cast<size_t>(denied - use.channels.begin());
}

Grants::Grants(const Rules& rules) {
  selectors_.emplace_back(rules.root);
  for (const Selector& each : rules.selectors) selectors_.emplace_back(each);
  everything_ = std::any_of(selectors_.begin(), selectors_.end(), [](const Compiled& each) {
    return each.all_keys && each.all_channels && each.commands.all();
  });
  const uint32_t write = find_category("write");
  for (size_t i = 0; i < commands().size() && !a_write_; ++i) {
    a_write_ =
        (commands()[i].categories & write) != 0 &&
        std::any_of(selectors_.begin(), selectors_.end(), [&](const Compiled& each) { return each.commands[i]; });
  }
  const uint32_t read = find_category("read");
  for (size_t i = 0; i < commands().size(); ++i) {
    if ((commands()[i].categories & read) == 0) continue;
    for (Compiled& each : selectors_) each.has_read_command = each.has_read_command || each.commands[i];
  }
}

bool Grants::allow_reading(std::string_view key) const {
  const auto matches = [key](const Keys& each) { return (each.access & kReads) != 0 && each.match(key); };
  return std::ranges::any_of(selectors_, [&](const Compiled& each) {
    return each.has_read_command && (each.all_keys || std::ranges::any_of(each.keys, matches));
  });
}

void Grants::check(const Use& use, Decision& decision) const {
  for (const Compiled& each : selectors_) {
    if (!each.allows_command(use)) continue;
    Decision found{.verdict = Verdict::kDeniedKey, .place = each.first_denied(use)};
    if (found.place >= use.keys.size()) {
      found = {.verdict = Verdict::kDeniedChannel, .place = each.first_denied_channel(use)};
      if (found.place >= use.channels.size()) {
        decision = {};
        return;
      }
    }
    if (std::tie(found.verdict, found.place) > std::tie(decision.verdict, decision.place)) decision = found;
  }
}

}  // namespace flux::acl
