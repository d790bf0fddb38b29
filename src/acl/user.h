// The rules of a user, compiled for checks: a bit for each command, then patterns for its keys and channels. A usual
// check takes less than 100 ns (user_bench.cc). Immutable, so any thread may use it.
#pragma once

#include <algorithm>
#include <bitset>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "acl/commands.h"
#include "acl/rules.h"

namespace flux::acl {

inline constexpr size_t kCommandsMax = 512;

// A command with its keys and channels, as a user wants to run it.
struct Use {
  static constexpr uint8_t kAsListed = UINT8_MAX;

  CommandId command = kNoCommand;
  // For rules such as +select|0.
  std::string_view first_argument = {};
  // The number or the name of the keyspace that the command runs in. Without one, a command on keys is allowed only by
  // a selector that holds in all keyspaces. For SELECT, `first_argument` counts instead.
  std::string_view database = {};
  // Another one that the command uses, as MOVE does.
  std::optional<std::string_view> other_database = {};
  // The command has no keys, but this use of it changes `database`.
  bool changes_database = false;
  // The check is only a first one, and a later one will know the database.
  bool is_in_any_database = false;
  // Every `key_step`-th text is a key, from the first one on.
  std::span<const std::string_view> keys = {};
  size_t key_step = 1;
  // kReads and kWrites for all keys. kAsListed: the command's entry in commands() says it.
  uint8_t access = kAsListed;
  // Each key stands for all keys that begin with it.
  bool are_prefixes = false;
  // The command may also read keys that it does not name. A denial has the place of the first key.
  bool reads_any_key = false;
  std::span<const std::string_view> channels = {};
  // Each channel is a pattern of channels. A user may use only the patterns that his rules have.
  bool are_patterns = false;
  // Has `keys`, if they are no row of the request's words.
  std::shared_ptr<const std::vector<std::string_view>> memory = {};
};

// A later verdict came closer to being allowed.
enum class Verdict : uint8_t { kAllowed, kDeniedCommand, kDeniedDatabase, kDeniedKey, kDeniedChannel };
struct Decision {
  Verdict verdict = Verdict::kAllowed;
  size_t place = 0;  // of what was denied, in Use::keys or Use::channels; 1 for Use::other_database
  bool ok() const { return verdict == Verdict::kAllowed; }
  // REQUIRES: the verdict is kDeniedDatabase.
  std::string_view database_of(const Use& use) const;
};

// A text with which all keys from `start` up to `end` begin, as a part of `start`; an empty end is no bound. For
// Use::are_prefixes.
std::string_view prefix_of_range(std::string_view start, std::string_view end);

// The rules of one user without his roles.
class Grants {
 public:
  explicit Grants(const Rules& rules);

  // Improves `decision`, which is the best one so far.
  void check(const Use& use, Decision& decision) const;
  // Whether one selector allows everything.
  bool allow_everything() const { return everything_; }
  // Whether some command of @write is allowed.
  bool allow_a_write() const { return a_write_; }
  // Whether some command of @read is allowed for the key.
  bool allow_reading(std::string_view key) const;
  // Appends the databases that the selectors name.
  void append_databases(std::vector<std::string>& numbers) const;

 private:
  struct Keys {
    explicit Keys(const KeyPattern& rule);
    bool match(std::string_view key) const;
    bool cover(std::string_view prefix) const;

    std::string pattern;
    uint8_t access;
    // Most patterns are a name, or a beginning and '*': these need no search.
    enum class Kind : uint8_t { kName, kBeginning, kAny } kind = Kind::kAny;
    std::string literal;   // of the first two kinds
    bool is_open = false;  // see glob_is_open()
  };
  struct Compiled {
    explicit Compiled(const Selector& selector);
    void allow(CommandId id, bool on);
    void take(std::string_view rule);
    bool allows_command(const Use& use) const;
    bool allows_database(std::string_view database) const;
    // Returns Decision::place if one is not allowed.
    std::optional<size_t> denied_database(const Use& use) const;
    // Returns the place of the first key that is not allowed; the number of texts if there is none.
    size_t first_denied(const Use& use) const;
    // The same for channels.
    size_t first_denied_channel(const Use& use) const;

    std::bitset<kCommandsMax> commands;
    bool has_read_command = false;
    std::vector<std::pair<CommandId, std::string>> first_arguments;  // allowed although the command is not
    bool all_keys;
    std::vector<Keys> keys;
    bool all_channels;
    std::vector<std::string> channels;
    std::optional<std::vector<std::string>> databases;  // their numbers
  };
  std::vector<Compiled> selectors_;
  bool everything_ = false;
  bool a_write_ = false;
};

class User {
 public:
  User(std::string name, std::shared_ptr<const Grants> own, std::vector<std::shared_ptr<const Grants>> roles)
      : name_(std::move(name)), own_(std::move(own)), roles_(std::move(roles)) {}

  const std::string& name() const { return name_; }
  // If several selectors deny the use, the decision is that of the one which came closest.
  Decision check(const Use& use) const {
    Decision decision;
    if (own_->allow_everything()) return decision;
    decision.verdict = Verdict::kDeniedCommand;
    own_->check(use, decision);
    for (size_t i = 0; i < roles_.size() && !decision.ok(); ++i) roles_[i]->check(use, decision);
    return decision;
  }
  bool may(const Use& use) const { return check(use).ok(); }
  // For what only serves writes, such as sessions: whether the user may run some command of @write.
  bool may_write() const {
    return own_->allow_a_write() ||
           std::any_of(roles_.begin(), roles_.end(), [](const auto& role) { return role->allow_a_write(); });
  }
  // For what tells only the name of a key: whether the user may read it with some command of @read.
  bool may_read(std::string_view key) const {
    return own_->allow_everything() || own_->allow_reading(key) ||
           std::ranges::any_of(roles_, [key](const auto& role) { return role->allow_reading(key); });
  }
  // The numbers of the databases that the rules of the user and of his roles name.
  std::vector<std::string> named_databases() const;
  // Whether every check succeeds.
  bool may_everything() const { return own_->allow_everything(); }

 private:
  const std::string name_;
  const std::shared_ptr<const Grants> own_;
  const std::vector<std::shared_ptr<const Grants>> roles_;
};

}  // namespace flux::acl
