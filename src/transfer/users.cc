#include "transfer/users.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <ranges>
#include <set>

#include "acl/user.h"
#include "api/key_text.h"
#include "base/text.h"
#include "base/text_file.h"
#include "base/values.h"
#include "server/access/secret.h"

namespace flux::transfer {
namespace {

std::vector<std::string_view> words_of(std::string_view text) {
  std::vector<std::string_view> words;
  while (!(text = trimmed(text)).empty()) {
    words.push_back(text.substr(0, text.find_first_of(" \t")));
    text.remove_prefix(words.back().size());
  }
  return words;
}

bool is_unknown_command(std::string_view word) {
  return word.find_first_of("+-") == 0 && acl::Rules().apply(word).message().starts_with("Unknown command");
}

std::string without_unknown_commands(std::string_view modifier, std::vector<std::string>& unknown) {
  const bool is_selector = modifier.starts_with('(');
  std::string known;
  for (const std::string_view word : words_of(is_selector ? modifier.substr(1, modifier.size() - 2) : modifier)) {
    if (is_unknown_command(word)) {
      unknown.emplace_back(word);
    } else {
      known.append(known.empty() ? "" : " ").append(word);
    }
  }
  return is_selector ? '(' + known + ')' : known;
}

// Carries out a modifier that begins with one of >, <, # and !, as Redis does. FluxKV salts its hashes, so only the
// passwords that stay in the end may be sent to it.
Status change_passwords(const std::string& modifier, std::vector<std::string>& passwords) {
  const auto hash_in = [](const std::string& each) {
    const bool is_secret = each.starts_with('>') || each.starts_with('<');
    return is_secret ? server::access::sha256_hex(each.substr(1)) : each.substr(1);
  };
  const std::string hash = hash_in(modifier);
  const bool was_there = std::erase_if(passwords, [&](const std::string& each) { return hash_in(each) == hash; }) > 0;
  if (modifier.starts_with('<') || modifier.starts_with('!'))
    return was_there ? Status() : invalid_argument("the password that it removes does not exist");
  if (modifier.starts_with('#')) FLUX_RETURN_IF_ERROR(acl::Rules().apply(modifier));
  std::erase(passwords, "nopass");
  passwords.push_back(modifier);
  return {};
}

Status apply_modifier(const std::string& modifier, ImportedUser& user) {
  if (modifier.find_first_of("><#!") == 0) return change_passwords(modifier, user.passwords);
  const std::string word = lower(modifier);
  if (word == "nopass" || word == "resetpass" || word == "reset") user.passwords.clear();
  if (word == "nopass") user.passwords.push_back(word);
  return user.rights.apply(without_unknown_commands(modifier, user.unknown));
}

Result<ImportedUser> read_user(std::span<const std::string_view> words) {
  if (words.size() < 2 || lower(words[0]) != "user") return invalid_argument("it does not begin with 'user NAME'");
  if (!acl::is_user_name(words[1])) return invalid_argument("the name of the user has a zero byte or a space");
  ImportedUser user;
  user.name = words[1];
  const Result<std::vector<std::string>> modifiers = acl::join_selectors({words.begin() + 2, words.end()});
  if (!modifiers.ok()) return invalid_argument("a parenthesis is not closed");
  for (const auto& [place, modifier] : std::views::enumerate(*modifiers)) {
    // A word that is no rule may be a part of a password.
    if (const Status status = apply_modifier(modifier, user); !status.ok())
      return invalid_argument(fmt::format("rule {} of {}: {}", place + 1, api::key_text(user.name), status.message()));
  }
  user.rights.nopass = false;
  return user;
}

bool allows(const acl::Rules& rules, std::string_view command) {
  const acl::User user("", std::make_shared<const acl::Grants>(rules), {});
  return user.may({.command = acl::find_command(command), .is_in_any_database = true});
}

}  // namespace

bool reads_documents_only_as_strings(const acl::Rules& rules) {
  const std::string text = rules.text();
  return (text.contains(" -@json") || text.contains(" -json.get")) && allows(rules, "get") &&
         !allows(rules, "json.get");
}

void withhold_own_commands(acl::Rules& rules) {
  if (allows(rules, "acl|setuser")) return;
  const auto withhold = [&](acl::Selector& selector) {
    acl::Rules alone;
    alone.root = selector;
    std::vector<std::string> names = {"flux.backup", "flux.cluster", "flux.restore"};
    if (!allows(alone, "get") || !(allows(alone, "scan") || allows(alone, "keys")))
      names.append_range(std::array{"flux.scan", "flux.watch"});
    for (const std::string& name : names) {
      if (allows(alone, name) && !std::ranges::contains(selector.commands, '+' + name))
        selector.commands.push_back('-' + name);
    }
  };
  withhold(rules.root);
  std::ranges::for_each(rules.selectors, withhold);
}

std::vector<std::string> ImportedUser::modifiers() const {
  const std::string text = rights.text();
  std::vector<std::string> all = acl::join_selectors(words_of(text)).value();
  all.append_range(passwords);
  return all;
}

Result<std::vector<ImportedUser>> read_users(std::string_view bytes) {
  std::vector<ImportedUser> users;
  std::set<std::string> names;
  const std::string text = decode_text_file(bytes);
  for (const auto& [place, line] : std::views::enumerate(std::views::split(text, '\n'))) {
    const std::vector<std::string_view> words = words_of(std::string_view(line));
    if (words.empty() || words.front().starts_with('#')) continue;
    Result<ImportedUser> user = read_user(words);
    if (user.ok() && !names.insert(user->name).second)
      user = invalid_argument(fmt::format("an earlier line has the user {}, too", api::key_text(user->name)));
    if (!user.ok()) return Status(user.status()).with(fmt::format("line {}", place + 1));
    users.push_back(*std::move(user));
  }
  if (users.empty()) return invalid_argument("it has no line 'user NAME RULE...'");
  return users;
}

}  // namespace flux::transfer
