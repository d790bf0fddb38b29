// The command `fluxctl import --users`.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "api/key_text.h"
#include "transfer/destination.h"
#include "transfer/events.h"
#include "transfer/mapped_file.h"
#include "transfer/source.h"
#include "transfer/transfer.h"
#include "transfer/users.h"

namespace flux::transfer {
namespace {

Result<std::vector<ImportedUser>> users_of(tool::RespClient& server) {
  FLUX_TRY(const tool::RespReply list, ask(server, {"ACL", "LIST"}));
  std::string lines;
  for (const tool::RespReply& line : list.items) lines += line.text + '\n';
  return read_users(lines);
}

Result<std::vector<ImportedUser>> users_of_source(const ImportOptions& options) {
  if (options.source.empty()) {
    FLUX_TRY(const auto file, MappedFile::open(options.files.front()));
    return read_users(file->bytes());
  }
  FLUX_TRY(const Source source, Source::parse(options.source, options.source_password, options.source_tls));
  FLUX_TRY(const auto server, source.connect(source.address()));
  return users_of(*server);
}

struct UserPlan {
  std::vector<ImportedUser> new_users;
  std::vector<std::string> notes;
};

// Puts the users without roles first, because a role must exist before its users.
Status order_by_roles(std::vector<ImportedUser>& users, std::span<const ImportedUser> present) {
  std::ranges::stable_partition(users, [](const ImportedUser& each) { return each.rights.roles.empty(); });
  std::set<std::string_view> names;
  for (const ImportedUser& user : present) names.insert(user.name);
  for (const ImportedUser& user : users) {
    for (const std::string& role : user.rights.roles) {
      if (names.contains(role)) continue;
      return invalid_argument(fmt::format("the role {} of {} is neither in the cluster nor in an earlier line",
                                          api::key_text(role), api::key_text(user.name)));
    }
    names.insert(user.name);
  }
  return {};
}

// Nothing is changed unless all users can come.
Result<UserPlan> plan_users(std::vector<ImportedUser> wanted, std::span<const ImportedUser> present, bool skips) {
  UserPlan plan;
  for (ImportedUser& user : wanted) {
    const std::string name = api::key_text(user.name);
    // Most sources let this user in without a password.
    if (user.name == "default") {
      plan.notes.emplace_back("The user default keeps its rules and its password.");
      continue;
    }
    if (!user.unknown.empty()) {
      const std::string rules = api::key_text(fmt::format("{}", fmt::join(user.unknown, ",")));
      const std::string note = fmt::format("FluxKV has no command or category for the rules {} of {}", rules, name);
      if (!skips) return Status(ErrorCode::kPrecondition, note + "; --skip-unsupported goes on without them");
      plan.notes.push_back(note + ", so they are left out.");
    }
    if (reads_documents_only_as_strings(user.rights)) {
      plan.notes.push_back(fmt::format(
          "The user {} may not run JSON.GET, but can read documents with GET: they are strings here.", name));
    }
    withhold_own_commands(user.rights);
    const auto same = std::ranges::find(present, user.name, &ImportedUser::name);
    if (same == present.end()) {
      plan.new_users.push_back(std::move(user));
    } else if (same->rights == user.rights) {
      plan.notes.push_back(fmt::format("The user {} exists with the same rights, and keeps its passwords.", name));
    } else {
      return Status(ErrorCode::kAlreadyExists,
                    fmt::format("the cluster has a user {} with other rights; ACL DELUSER removes it", name));
    }
  }
  FLUX_RETURN_IF_ERROR(order_by_roles(plan.new_users, present));
  return plan;
}

}  // namespace

Status import_users(const tool::Common& common, const ImportOptions& options) {
  Result<std::vector<ImportedUser>> wanted = users_of_source(options);
  if (!wanted.ok()) return Status(wanted.status()).with(options.source.empty() ? options.files.front() : "the source");
  FLUX_TRY(const auto node, connect_to_node(common));
  FLUX_TRY(const std::vector<ImportedUser> present, users_of(*node));
  FLUX_TRY(const UserPlan plan, plan_users(*std::move(wanted), present, options.skips_unsupported));
  std::vector<std::string> names;
  for (const ImportedUser& user : plan.new_users) {
    std::vector<std::string> words = {"ACL", "SETUSER", user.name};
    words.append_range(user.modifiers());
    Status created = options.is_dry_run ? Status() : ask(*node, words).status();
    if (!created.ok()) {
      return std::move(created).with(
          fmt::format("after {}, the user {}", tool::counted(names.size(), "user"), api::key_text(user.name)));
    }
    names.push_back(api::key_text(user.name));
  }
  std::string text =
      fmt::format("{} {}{}{}.", options.is_dry_run ? "Would import" : "Imported", tool::counted(names.size(), "user"),
                  names.empty() ? "" : ": ", fmt::join(names, ", "));
  for (const std::string& note : plan.notes) text += '\n' + note;
  tell(common, options.is_dry_run ? "dry_run" : "imported", text,
       {{"users", boost::json::array(names.begin(), names.end())}});
  return {};
}

}  // namespace flux::transfer
