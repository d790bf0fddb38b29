#include "acl/user.h"

#include <algorithm>
#include <tuple>

#include "base/glob.h"

namespace flux::acl {
namespace {

// The databases that a command uses.
enum class Reach : uint8_t { kNone, kOwn, kFirst, kSelected, kAll };

Reach reach_of(CommandId id) {
  static const std::vector<Reach> kReaches = [] {
    const uint32_t of_keys = find_category("keyspace") | find_category("read") | find_category("write");
    std::vector<Reach> reaches;
    for (const Command& command : commands()) {
      const bool has_keys = (command.categories & of_keys) != 0 || command.first_key != 0;
      reaches.push_back(has_keys && !command.name.starts_with("function") ? Reach::kOwn : Reach::kNone);
    }
    reaches[find_command("watch")] = Reach::kOwn;
    for (const char* const name : {"cluster|getkeysinslot", "cluster|countkeysinslot"})
      reaches[find_command(name)] = Reach::kFirst;
    for (const char* const name : {"flushall", "flux.backup", "flux.restore", "flux.cluster"})
      reaches[find_command(name)] = Reach::kAll;
    reaches[find_command("select")] = Reach::kSelected;
    return reaches;
  }();
  return kReaches[id];
}

}  // namespace

std::string_view Decision::database_of(const Use& use) const {
  const Reach reach = reach_of(use.command);
  if (reach == Reach::kAll) return "*";
  if (reach == Reach::kFirst) return "0";
  const std::string_view name = reach == Reach::kSelected ? use.first_argument
                                : place == 1              ? use.other_database.value_or("")
                                                          : use.database;
  return name == "default" ? "0" : name;
}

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
  if (!selector.databases) return;
  databases.emplace();
  for (const uint32_t number : *selector.databases) databases->push_back(std::to_string(number));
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

bool Grants::Compiled::allows_database(std::string_view database) const {
  return std::ranges::contains(*databases, database == "default" ? "0" : database);
}

std::optional<size_t> Grants::Compiled::denied_database(const Use& use) const {
  const Reach reach = !databases ? Reach::kNone : use.changes_database ? Reach::kOwn : reach_of(use.command);
  if (reach == Reach::kNone) return std::nullopt;
  if (reach == Reach::kAll) return 0;
  if (reach == Reach::kFirst) return allows_database("0") ? std::nullopt : std::optional<size_t>(0);
  if (use.other_database && !allows_database(*use.other_database)) return 1;
  if (use.is_in_any_database && !databases->empty()) return std::nullopt;
  if (allows_database(reach == Reach::kSelected ? use.first_argument : use.database)) return std::nullopt;
  return 0;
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
    return each.all_keys && each.all_channels && !each.databases && each.commands.all();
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

void Grants::append_databases(std::vector<std::string>& numbers) const {
  for (const Compiled& each : selectors_) {
    if (each.databases) numbers.append_range(*each.databases);
  }
}

std::vector<std::string> User::named_databases() const {
  std::vector<std::string> numbers;
  own_->append_databases(numbers);
  for (const auto& role : roles_) role->append_databases(numbers);
  return numbers;
}

void Grants::check(const Use& use, Decision& decision) const {
  for (const Compiled& each : selectors_) {
    if (!each.allows_command(use)) continue;
    Decision found;
    if (const std::optional<size_t> database = each.denied_database(use)) {
      found = {.verdict = Verdict::kDeniedDatabase, .place = *database};
    } else if (const size_t key = each.first_denied(use); key < use.keys.size()) {
      found = {.verdict = Verdict::kDeniedKey, .place = key};
    } else if (const size_t channel = each.first_denied_channel(use); channel < use.channels.size()) {
      found = {.verdict = Verdict::kDeniedChannel, .place = channel};
    } else {
      decision = {};
      return;
    }
    if (std::tie(found.verdict, found.place) > std::tie(decision.verdict, decision.place)) decision = found;
  }
}

}  // namespace flux::acl
