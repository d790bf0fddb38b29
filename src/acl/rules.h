// The rules of one user: whether he may log in, with which secrets, and what he may do. They are changed by the
// modifiers of Redis's ACL SETUSER (https://redis.io/docs/management/security/acl), by Valkey's db=, alldbs and
// resetdbs, and by one of our own:
//
//   as:ROLE    grants all that the rules of the user ROLE grant, without that user's own roles; clearselectors ends it
//
// A value type. What it takes is bounded by its callers only.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::acl {

struct KeyPattern {
  std::string pattern;  // base/glob.h
  uint8_t access = 0;   // acl/commands.h: kReads, kWrites or both
  bool operator==(const KeyPattern&) const = default;
};

// A command must be allowed as a whole by one selector: its name, its databases, and all of its keys and channels.
struct Selector {
  bool all_keys = false;
  std::vector<KeyPattern> keys;
  bool all_channels = false;
  std::vector<std::string> channels;  // patterns
  // The numbers of the databases that it holds in, ascending. Nothing: it holds in all keyspaces.
  std::optional<std::vector<uint32_t>> databases;
  bool all_commands = false;          // what `commands` begins with: +@all or -@all
  std::vector<std::string> commands;  // such as "+get" or "-@dangerous"; a later one counts more

  std::string text() const;
  // The parts of the text, such as "~app:* %R~cfg:*", "&news", "-@all +get".
  std::string keys_text() const;
  std::string channels_text() const;
  std::string commands_text() const;
  // "db=0,1" or "resetdbs"; empty if it holds in all keyspaces.
  std::string databases_text() const;
  bool operator==(const Selector&) const = default;
};

struct Rules {
  bool on = false;
  bool nopass = false;                 // any secret fits
  std::vector<std::string> passwords;  // see is_password_hash()
  std::vector<std::string> roles;
  Selector root;
  std::vector<Selector> selectors;  // more than the root

  // Carries out one modifier, with a whole selector "(...)" as one. kInvalidArgument has Redis's words; the rules are
  // unchanged then. Takes hashes of passwords only: the caller replaces ">secret" by "#hash" and "<secret" by "!hash".
  Status apply(std::string_view modifier);

  // The rules as ACL LIST shows them. parse() makes the same rules from it.
  std::string text() const;
  // Commands that this build does not know are kept, but have no effect. kCorruption: the text is not from text().
  static Result<Rules> parse(std::string_view text);
  bool operator==(const Rules&) const = default;
};

// Joins the words of selectors: "(~a", "+get)" becomes "(~a +get)". kInvalidArgument: a parenthesis is not closed.
Result<std::vector<std::string>> join_selectors(const std::vector<std::string_view>& words);

// Whether the text is a hash that rules may hold: 64 hexadecimal digits of a SHA-256, or "scrypt:" with the logarithm
// of the cost, the salt and the hash, such as "scrypt:14:<32 digits>:<64 digits>".
bool is_password_hash(std::string_view text);

// Whether the name may belong to a user: it has no spaces or zero bytes, and is not empty.
bool is_user_name(std::string_view name);

}  // namespace flux::acl
