// The keys or ranges that each command touches. This is the only list of them: routing, the shard check and prefetching
// use it. A new command does not compile until it is in the list.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string_view>

#include "api/command.h"
#include "base/codec.h"
#include "base/overloaded.h"

namespace flux::api {

enum class Access : uint8_t { kRead, kWrite };

struct KeyAccess {
  std::string_view key;  // as the client names it, in the request's keyspace
  Access access = Access::kWrite;
};

// Views point into the command.
struct CommandScope {
  enum class Kind : uint8_t {
    kKeys,        // keys()
    kRange,       // the encoded keys in [start, end); an empty end is no bound
    kEncodedKey,  // the encoded key `start`
    kEveryGroup,  // no keys: something that each group keeps for itself
    kOneGroup,    // the group to which the command is proposed
  };

  // Points into this object, which therefore needs a name.
  std::span<const KeyAccess> keys() const& { return {long_list ? long_list.get() : key_list.data(), key_count}; }
  std::span<const KeyAccess> keys() && = delete;

  Kind kind = Kind::kKeys;
  uint32_t key_count = 0;
  std::array<KeyAccess, 2> key_list;
  std::unique_ptr<KeyAccess[]> long_list;  // replaces key_list for a command with any number of keys
  std::string_view start;
  std::string_view end;
};

// The destination comes first. A malformed list of sources names no keys; such a command is refused.
CommandScope scope_of_sources(std::string_view destination, std::string_view sources);

// The key of a list that has exactly one.
inline std::optional<std::string_view> only_key_of(std::string_view keys) {
  Decoder decoder(keys);
  const std::string_view key = decoder.bytes();
  return decoder.done() ? std::optional(key) : std::nullopt;
}
// A malformed list of keys counts as the empty key; such a command is refused.
CommandScope scope_of_keys(std::string_view keys, Access access);

inline CommandScope scope_of(const Command& command) {
  using Kind = CommandScope::Kind;
  const auto one = [](std::string_view key) { return CommandScope{.key_count = 1, .key_list = {KeyAccess{key}}}; };
  return std::visit(
      Overloaded{
          [&](const Put& c) { return one(c.key); },
          [&](const Delete& c) { return one(c.key); },
          [&](const Increment& c) { return one(c.key); },
          [&](const IncrementFloat& c) { return one(c.key); },
          [&](const Append& c) { return one(c.key); },
          [&](const SetRange& c) { return one(c.key); },
          [&](const SetExpiry& c) { return one(c.key); },
          [&](const HashPut& c) { return one(c.key); },
          [&](const HashDelete& c) { return one(c.key); },
          [&](const HashIncrement& c) { return one(c.key); },
          [&](const SetBits& c) { return one(c.key); },
          [&](const Restore& c) { return one(c.key); },
          [&](const Load& c) { return one(c.key); },
          [](const CombineBits& c) { return scope_of_sources(c.destination, c.sources); },
          [](const Operation& c) {
            return scope_of_keys(c.keys, c.has(Operation::kWrites) ? Access::kWrite : Access::kRead);
          },
          [](const Look& c) { return CommandScope{.key_count = 1, .key_list = {KeyAccess{c.key, Access::kRead}}}; },
          [](const Copy& c) {
            const Access source = c.remove_source ? Access::kWrite : Access::kRead;
            return CommandScope{.key_count = 2, .key_list = {KeyAccess{c.source, source}, KeyAccess{c.destination}}};
          },
          [](const Compare& c) { return CommandScope{.key_count = 1, .key_list = {KeyAccess{c.key, Access::kRead}}}; },
          [](const DeleteAll&) { return CommandScope{.kind = Kind::kRange}; },
          [](const DeleteRange& c) { return CommandScope{.kind = Kind::kRange, .start = c.start, .end = c.end}; },
          [](const ExpireDue& c) { return CommandScope{.kind = Kind::kEncodedKey, .start = c.encoded_key}; },
          [&](const OpenSession& c) { return c.key ? one(*c.key) : CommandScope{.kind = Kind::kEveryGroup}; },
          [](const CloseSession&) { return CommandScope{.kind = Kind::kEveryGroup}; },
          [&](const Script& c) { return one(c.key); },
          [](const KillScript&) { return CommandScope{.kind = Kind::kEveryGroup}; },
          [](const Effects&) { return CommandScope{.kind = Kind::kOneGroup}; },
          [](const Control&) { return CommandScope{.kind = Kind::kOneGroup}; },
          [](const ShardChange&) { return CommandScope{.kind = Kind::kOneGroup}; },
          [](const TxnStep&) { return CommandScope{.kind = Kind::kOneGroup}; },
          [](const UseKeyspace&) { return CommandScope{.kind = Kind::kOneGroup}; },
      },
      command);
}

// Follows the UseKeyspace commands of a request.
class KeyspaceCursor {
 public:
  explicit KeyspaceCursor(KeyspaceRef first) : present_(first) {}
  // Call it for each command, in order.
  void advance(const Command& command) {
    const auto* const use = std::get_if<UseKeyspace>(&command);
    destination_ = std::holds_alternative<Copy>(command) ? next_destination_.value_or(present_) : present_;
    next_destination_.reset();
    if (use != nullptr && use->is_for_destination) next_destination_ = use->keyspace;
    if (use != nullptr && !use->is_for_destination) present_ = use->keyspace;
  }
  KeyspaceRef present() const { return present_; }
  // The keyspace of the key at this place in the scope of the newest command.
  KeyspaceRef of_key(size_t place) const { return place == 1 ? destination_ : present_; }

 private:
  KeyspaceRef present_;
  KeyspaceRef destination_;
  std::optional<KeyspaceRef> next_destination_;
};

// Whether the command works without the old value of its key.
inline bool ignores_value(const Command& command) {
  if (const auto* put = std::get_if<Put>(&command)) return !put->return_old;
  if (const auto* erase = std::get_if<Delete>(&command)) return !erase->return_old;
  if (const auto* look = std::get_if<Look>(&command)) return look->query.aspect == Aspect::kNothing;
  return std::holds_alternative<Compare>(command);
}

// Whether a request is a read that the log orders among writes.
inline bool is_lone_read(std::span<const Command> commands) {
  return commands.size() == 1 && std::holds_alternative<Look>(commands.front());
}

inline bool returns_value(const Command& command) {
  if (const auto* operation = std::get_if<Operation>(&command)) return operation->has(Operation::kReturnsMuch);
  if (const auto* put = std::get_if<Put>(&command)) return put->return_old;
  if (const auto* erase = std::get_if<Delete>(&command)) return erase->return_old;
  if (std::holds_alternative<Look>(command) || std::holds_alternative<SetBits>(command)) return true;
  if (const auto* increment = std::get_if<HashIncrement>(&command)) return increment->is_float;
  const auto* expiry = std::get_if<SetExpiry>(&command);
  return expiry != nullptr && expiry->return_value;
}

// Whether the command may write or examine more bytes than it has in the log.
inline bool writes_more(const Command& command) {
  if (const auto* operation = std::get_if<Operation>(&command)) return operation->has(Operation::kWorksMuch);
  return std::holds_alternative<SetRange>(command) || std::holds_alternative<Append>(command) ||
         std::holds_alternative<Copy>(command) || std::holds_alternative<SetExpiry>(command) ||
         std::holds_alternative<SetBits>(command) || std::holds_alternative<CombineBits>(command) ||
         std::holds_alternative<Look>(command);
}

// Whether the command may be part of a run: it writes one key, and its size bounds its work. A leader ends an entry
// between two requests when their work is large, and could not do so inside a run.
inline bool fits_run(const Command& command) {
  if (const auto* operation = std::get_if<Operation>(&command)) {
    return (operation->traits & ~Operation::kGrows) == Operation::kWrites && only_key_of(operation->keys);
  }
  const bool is_plain = std::holds_alternative<Put>(command) || std::holds_alternative<Delete>(command) ||
                        std::holds_alternative<Increment>(command) || std::holds_alternative<HashPut>(command) ||
                        std::holds_alternative<HashDelete>(command) || std::holds_alternative<HashIncrement>(command);
  return is_plain && !returns_value(command);
}

template <typename... Kinds>
bool is_one_of(const Command& command) {
  return (std::holds_alternative<Kinds>(command) || ...);
}

// Whether the command may be part of a mixed run: it reads or writes one key. Logs depend on this.
inline bool fits_mixed_run(const Command& command) {
  if (const auto* operation = std::get_if<Operation>(&command))
    return operation->has(Operation::kWrites) && !operation->has(Operation::kReadsAnyKey) &&
           only_key_of(operation->keys);
  return is_one_of<Look, Put, Delete, Increment, IncrementFloat, Append, SetRange, SetExpiry, HashPut, HashDelete,
                   HashIncrement, SetBits>(command);
}

}  // namespace flux::api
