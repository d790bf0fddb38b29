#include "server/access/user_table.h"

#include <utility>
#include <vector>

#include "base/log.h"

namespace flux::server::access {
namespace {

std::shared_ptr<const ParsedRules> parse(const std::string& name, std::string_view text) {
  Result<acl::Rules> parsed = acl::Rules::parse(text);
  // Rules that a newer version has written may have words that this one does not know. They could be restrictions.
  if (!parsed.ok()) log::error("user '{}' has rules that this version does not know -> he may do nothing here", name);
  acl::Rules rules = parsed.ok() ? std::move(parsed).value() : acl::Rules();
  acl::Grants grants(rules);
  return std::make_shared<const ParsedRules>(ParsedRules{.rules = std::move(rules), .grants = std::move(grants)});
}

std::shared_ptr<const acl::Grants> grants_of(const std::shared_ptr<const ParsedRules>& parsed) {
  return {parsed, &parsed->grants};
}

}  // namespace

std::shared_ptr<const UserTable> UserTable::make(const api::Users& users, const UserTable* before) {
  auto table = std::make_shared<UserTable>();
  table->revision_ = users.revision;
  std::map<std::string_view, std::shared_ptr<const ParsedRules>> parsed;
  for (const auto& [name, record] : users.records) {
    const AccountPtr old = before != nullptr ? before->find(name) : nullptr;
    parsed[name] = old != nullptr && old->text == record.rules ? old->parsed : parse(name, record.rules);
  }
  for (const auto& [name, record] : users.records) {
    const std::shared_ptr<const ParsedRules>& own = parsed.at(name);
    AccountPtr account = before != nullptr ? before->find(name) : nullptr;
    // A user with roles may have changed with them.
    if (account == nullptr || account->parsed != own || account->created != record.created ||
        !own->rules.roles.empty()) {
      std::vector<std::shared_ptr<const acl::Grants>> roles;
      for (const std::string& role : own->rules.roles) {
        if (const auto found = parsed.find(role); found != parsed.end()) roles.push_back(grants_of(found->second));
      }
      account = std::make_shared<const Account>(Account{.text = record.rules,
                                                        .created = record.created,
                                                        .parsed = own,
                                                        .user = acl::User(name, grants_of(own), std::move(roles))});
    }
    table->accounts_.emplace(name, account);
    if (!own->rules.on) continue;
    for (const std::string& hash : own->rules.passwords) table->tokens_.emplace(hash, account);
  }
  return table;
}

AccountPtr UserTable::find(std::string_view name) const {
  const auto found = accounts_.find(name);
  return found == accounts_.end() ? nullptr : found->second;
}

AccountPtr UserTable::find_token(std::string_view sha256_hex) const {
  const auto found = tokens_.find(sha256_hex);
  return found == tokens_.end() ? nullptr : found->second;
}

std::string UserTable::public_rules(const Account& account) const {
  acl::Rules rules = account.rules();
  rules.passwords.clear();
  std::string text = rules.text();
  for (const std::string& name : account.rules().roles) {
    const AccountPtr role = find(name);
    if (role == nullptr) continue;
    rules = role->rules();
    rules.passwords.clear();
    rules.roles.clear();
    text += "\n" + rules.text();
  }
  return text;
}

AccountPtr account_from_public_rules(const std::string& name, const std::string& text) {
  size_t end = text.find('\n');
  const std::shared_ptr<const ParsedRules> own = parse(name, text.substr(0, end));
  std::vector<std::shared_ptr<const acl::Grants>> roles;
  while (end != std::string::npos) {
    const size_t start = end + 1;
    end = text.find('\n', start);
    roles.push_back(grants_of(parse(name, text.substr(start, end - start))));
  }
  return std::make_shared<const Account>(
      Account{.text = text, .created = 0, .parsed = own, .user = acl::User(name, grants_of(own), std::move(roles))});
}

const AccountPtr& open_account() {
  static const AccountPtr kOpen =
      UserTable::make({.records = {{std::string(api::kDefaultUser), {.rules = std::string(api::kOpenRules)}}}}, nullptr)
          ->find(api::kDefaultUser);
  return kOpen;
}

}  // namespace flux::server::access
