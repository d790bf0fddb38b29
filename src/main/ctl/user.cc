// The commands user list, create, change, remove and test.
#include <fmt/format.h>

#include "admin/operations.h"
#include "main/ctl/answers.h"
#include "main/ctl/change.h"
#include "main/password.h"
#include "server/access/secret.h"

namespace flux::main::ctl {
namespace {

struct UserFlags {
  std::string name;
  std::vector<std::string> words;
  std::string password_file;
  bool makes_token = false;
};

Status print_users(const Common& common) {
  FLUX_TRY(const std::string body, ask(common, "GET", "/users", ""));
  FLUX_TRY(const json::object answer, parse_object(body));
  if (common.format() == Format::kJson) return show_json(answer);
  Rows rows = {{"NAME", "SECRETS", "RULES"}};
  for (const json::value& each : list(answer, "users")) {
    const json::object& user = each.as_object();
    rows.push_back({escape(bytes_of(user, "name")), cell(number(user, "passwords")), escape(bytes_of(user, "rules"))});
  }
  print_table(rows);
  return {};
}

Status send_user(const Common& common, const std::string& verb, const UserFlags& flags) {
  if (std::ranges::any_of(flags.words, [](const std::string& rule) { return rule.find_first_of("><") == 0; }))
    return invalid_argument("others could see a password among the arguments; use --new-password-file or --token");
  admin::UserEdit edit{.name = flags.name, .rules = flags.words};
  if (!flags.password_file.empty()) {
    FLUX_TRY(const std::string password, read_password(flags.password_file, "", "--new-password-file"));
    edit.rules.push_back(">" + password);
  }
  const std::string token = flags.makes_token ? server::access::random_hex(64) : "";
  if (flags.makes_token) edit.rules.push_back("#" + server::access::sha256_hex(token));
  if (verb == "create" && edit.rules.size() > flags.words.size()) edit.rules.insert(edit.rules.begin(), "on");
  if (verb == "change" && edit.rules.empty()) return invalid_argument("give rules, --new-password-file or --token");
  const json::object request = verb == "remove" ? admin::to_json(admin::UserName{flags.name}) : admin::to_json(edit);
  FLUX_RETURN_IF_ERROR(ask(common, "POST", "/users/" + verb, json::serialize(request)).status());
  if (common.format() == Format::kJson) return show_json(json::object{{"ok", true}, {"token", token}});
  fmt::print("The user {} is {}d.\n", escape(flags.name), verb);
  if (flags.makes_token) fmt::print("This token is its password, and is shown only now:\n{}\n", token);
  return {};
}

Status try_user(const Common& common, const UserFlags& flags) {
  const std::string request = json::serialize(admin::to_json(admin::UserTest{flags.name, flags.words}));
  FLUX_TRY(const std::string body, ask(common, "POST", "/users/test", request));
  FLUX_TRY(const auto verdict, admin::parse_answer<admin::UserVerdict>(body));
  fmt::print("{}", common.format() == Format::kJson ? body : verdict.allowed ? "Allowed.\n" : "");
  return verdict.allowed ? Status() : Status(ErrorCode::kPermissionDenied, escape(verdict.reason));
}

}  // namespace

void add_user_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("user", "Users and their rights")->require_subcommand(1);
  const auto flags = std::make_shared<UserFlags>();
  const auto add = [&](const std::string& verb, const std::string& help) {
    CLI::App* const command = add_command(family, run, verb, help, [&common, flags, verb] {
      return verb == "test" ? try_user(common, *flags) : send_user(common, verb, *flags);
    });
    command->add_option("name", flags->name, "Name of the user")->required();
    return command;
  };
  add_command(family, run, "list", "List the users and their rules", [&common] { return print_users(common); });
  for (CLI::App* const command :
       {add("create", "Create a user, who is on if it gets a secret"), add("change", "Add rules to those of a user")}) {
    command->add_option("rules", flags->words,
                        "As ACL SETUSER takes them; put -- before them if one begins with a dash");
    command->add_option("--new-password-file", flags->password_file, "File with a password to add")->type_name("FILE");
    command->add_flag("--token", flags->makes_token, "Add a random token as a password, and print it");
  }
  add("remove", "Remove a user");
  add("test", "Exit with 1 unless a user may run a command")
      ->add_option("command", flags->words, "The words of a command of Redis")
      ->required();
}

}  // namespace flux::main::ctl
