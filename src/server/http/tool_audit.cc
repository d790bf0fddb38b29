#include "server/http/tool_audit.h"

#include <fmt/core.h>

#include "api/backup_calls.h"
#include "base/overloaded.h"
#include "ctrl/command.h"

namespace flux::server::http {
namespace {

using access::AuditLine;
using access::Repeats;

AuditLine audit_backup(const access::Principal& by, const api::BackupCall& call) {
  if (const auto* const base = std::get_if<api::OpenBase>(&call)) {
    const bool has_users = base->life.group == kControlGroup;
    return by.audit("backup/base", has_users ? "users, hashes of passwords, and functions"
                                             : fmt::format("all keys of group {}", base->life.group));
  }
  return std::holds_alternative<api::ReadLog>(call) ? by.audit("backup/log", "the newest changes", Repeats::kCounted)
                                                    : AuditLine();
}

AuditLine audit_submitted(const access::Principal& by, std::string_view bytes) {
  const Result<ctrl::Command> command = ctrl::decode_command(bytes);
  if (!command.ok()) return {};
  const std::string action = fmt::format("restore/{}", name_of(*command));
  return std::visit(
      [&]<typename Body>(const Body& body) {
        std::string details;
        if constexpr (std::is_same_v<Body, ctrl::EndRestore>) {
          details = body.timeline == api::TimelineId() ? "cancels a whole restore" : "completes a whole restore";
          if (!body.users.empty()) details += ", and sets the users";
          for (const auto& [name, rules] : body.users) details += " " + name;
        } else if constexpr (std::is_same_v<Body, ctrl::NoteRestore>) {
          details = "closes the cluster for a whole restore";
        } else if constexpr (std::is_same_v<Body, ctrl::NoteImport>) {
          details = "closes keyspaces for an import from Redis";
        } else if constexpr (std::is_same_v<Body, ctrl::EndImport>) {
          details = "ends an import from Redis";
        } else if constexpr (std::is_same_v<Body, ctrl::SetQuota>) {
          details = "in keyspace " + body.wanted.keyspace;
        } else if constexpr (requires { details = body.keyspace; }) {
          details = "in keyspace " + body.keyspace;
        }
        constexpr bool kIsProgress = std::is_same_v<Body, ctrl::NoteRestore> || std::is_same_v<Body, ctrl::NoteImport>;
        return by.audit(action, details, kIsProgress ? Repeats::kCounted : Repeats::kRecorded);
      },
      command->body);
}

AuditLine audit_restore(const access::Principal& by, const api::RestoreCall& call) {
  const auto counted = [&](const char* action) { return by.audit(action, {}, Repeats::kCounted); };
  return std::visit(
      Overloaded{
          [&](const api::SubmitCommand& submit) { return audit_submitted(by, submit.command); },
          [&](const api::MakeKeyspace& make) { return by.audit("restore/keyspace", make.name); },
          [&](const api::LoadLibraries&) { return by.audit("restore/functions"); },
          [&](const api::LoadScripts&) { return counted("restore/scripts"); },
          [&](const api::LoadKeys& load) { return counted(load.import != 0 ? "import/keys" : "restore/keys"); },
          [&](const api::LoadEachKey&) { return counted("restore/keys"); },
          [&](const api::AskStore&) { return counted("import/etcd"); },
          [&](const api::GetState&) {
            return by.audit("backup/state", "users and hashes of passwords", Repeats::kCounted);
          },
          [&](const api::CountKeys&) { return AuditLine(); },
          [&](const auto&) { return counted("restore/read"); },
      },
      call);
}

AuditLine audit_recovery(const access::Principal& by, std::string_view call) {
  // In the order of node::RecoveryCall.
  constexpr const char* kSteps[] = {"examines this node", "closes this node to clients and to the lost nodes",
                                    "makes this node the only voter of a group", "raises the cluster version",
                                    "removes the lost nodes, and begins a new timeline"};
  const size_t number = Decoder(call).u8();
  if (number == 0 || number > std::size(kSteps)) return {};
  return by.audit("recover", kSteps[number - 1]);
}

}  // namespace

AuditLine audit_tool_call(const access::Principal& principal, api::Tool tool, std::string_view call) {
  if (tool == api::Tool::kRecovery) return audit_recovery(principal, call);
  if (tool == api::Tool::kBackup) {
    const Result<api::BackupCall> backup = read_fields<api::BackupCall>(call, "a call");
    return backup.ok() ? audit_backup(principal, *backup) : AuditLine();
  }
  const Result<api::RestoreCall> restore = read_fields<api::RestoreCall>(call, "a call");
  return restore.ok() ? audit_restore(principal, *restore) : AuditLine();
}

}  // namespace flux::server::http
