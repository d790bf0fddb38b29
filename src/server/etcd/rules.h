// The users and roles of a store, and the rights that follow from them. They are apart from FluxKV's own users, because
// etcd's rights are for ranges, and must open nothing else.
#pragma once

#include <array>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "server/etcd/interval.h"

namespace flux::server::etcd {

inline constexpr const char* kRoot = "root";  // a user and a role

// The numbers are etcd's.
enum class Use : uint8_t { kRead, kWrite, kBoth };
constexpr Use last_of(Use) { return Use::kBoth; }

// These are stored (docs/formats/etcd.md).
struct Permission {
  std::string key;
  std::string end;
  Use use = Use::kRead;
  static void fields(auto& self, auto& io) { io(self.key, self.end, from_zero(self.use)); }
};
struct User {
  std::string hash;  // of the password; empty: no password logs in
  std::set<std::string> roles;
  static void fields(auto& self, auto& io) { io(self.hash, self.roles); }
};
struct Token {
  std::string user;
  WallMillis until;
};
struct Rules {
  bool is_enabled = false;
  std::string secret;  // signs tokens
  std::map<std::string, User> users;
  std::map<std::string, std::vector<Permission>> roles;
  static void fields(auto& self, auto& io) { io(self.is_enabled, self.secret, self.users, self.roles); }

  // A token is signed for every node, until its user's password changes, or logins are turned off.
  // REQUIRES: there is such a user.
  std::string make_token(const Token& token) const;
  // nullopt: its signature is wrong.
  std::optional<Token> read_token(std::string_view token) const;
};

class Rights {
 public:
  static Rights of_root() { return Rights(true); }
  // A user that does not exist has none.
  static Rights of_user(const Rules& rules, const std::string& name);

  const std::string& user() const { return user_; }
  bool is_root() const { return is_root_; }
  bool has_role(const std::string& role) const { return roles_.contains(role); }
  bool allows(Use use, types::etcd::Range range) const;
  // The keys that the user may write, ascending; none for root, who may write all. They point into this object.
  std::optional<std::vector<types::etcd::Range>> writable() const;

 private:
  explicit Rights(bool is_root) : is_root_(is_root) {}

  bool is_root_;
  std::string user_;
  std::set<std::string> roles_;
  std::array<std::vector<Interval>, 2> allowed_;  // for kRead and kWrite. Invariant: ascending, and no two touch
};

}  // namespace flux::server::etcd
