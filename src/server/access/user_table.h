// The users of the cluster, compiled for checks. Immutable, so any thread may use it.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "acl/rules.h"
#include "acl/user.h"
#include "api/users.h"

namespace flux::server::access {

// The rules of one user, which may also be those of a role.
struct ParsedRules {
  acl::Rules rules;
  acl::Grants grants;
};

struct Account {
  std::string text;  // the rules as stored
  uint64_t created;  // api::UserRecord::created
  std::shared_ptr<const ParsedRules> parsed;
  acl::User user;  // checks

  const acl::Rules& rules() const { return parsed->rules; }
};
using AccountPtr = std::shared_ptr<const Account>;

class UserTable {
 public:
  // Users that have not changed are taken from `before`, which may be null.
  static std::shared_ptr<const UserTable> make(const api::Users& users, const UserTable* before);

  uint64_t revision() const { return revision_; }  // api::Users::revision
  const std::map<std::string, AccountPtr, std::less<>>& all() const { return accounts_; }
  // Null if there is no such user.
  AccountPtr find(std::string_view name) const;
  // The rules of the user without his secrets, then those of his roles, a line each.
  std::string public_rules(const Account& account) const;
  // Finds the user with this SHA-256 among his secrets, unless he is off. Null if there is none.
  AccountPtr find_token(std::string_view sha256_hex) const;

 private:
  uint64_t revision_ = 0;
  std::map<std::string, AccountPtr, std::less<>> accounts_;
  std::map<std::string, AccountPtr, std::less<>> tokens_;
};

// Makes an account from the text of UserTable::public_rules().
AccountPtr account_from_public_rules(const std::string& name, const std::string& text);

// The user of those who have not logged in, where no user can be known: he may do everything.
const AccountPtr& open_account();

}  // namespace flux::server::access
