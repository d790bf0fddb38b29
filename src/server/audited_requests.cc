#include "server/audited_requests.h"

#include <fmt/core.h>
#include <array>
#include <boost/json.hpp>

#include "api/command_scope.h"
#include "base/text.h"
#include "base/values.h"
#include "server/access/secret.h"

namespace flux::server {
namespace {

// Scripts for Redis also send settings that FluxKV lacks, such as requirepass.
bool has_public_value(std::string_view setting) {
  constexpr auto kSettings = std::to_array<std::string_view>(
      {"appendfsync", "appendonly", "bind", "cluster-enabled", "databases", "dir", "loglevel", "maxclients",
       "maxmemory", "maxmemory-policy", "notify-keyspace-events", "port", "save", "slowlog-log-slower-than",
       "slowlog-max-len", "timeout"});
  return std::ranges::count(kSettings, lower(commands::shown(setting))) > 0;
}

}  // namespace

std::string library_details(std::string_view code) {
  const std::string_view head = code.substr(0, code.starts_with("#!") ? code.find('\n') : 0);
  const std::string_view name = head.substr(std::min(head.find("name="), head.size()));
  return fmt::format("{} sha256={}", name.substr(0, name.find_first_of(" \t\r")), access::sha256_hex(code));
}

void end_change(access::AuditLine& line, std::string_view request, const Status& status) {
  boost::system::error_code error;
  const boost::json::value fields = boost::json::parse(request, error);
  // A request that was not understood may have anything in it. Spaces must not push the fields out of the line.
  if (!error && status.code() != ErrorCode::kInvalidArgument) line.add_details(serialize(fields));
  line.end(status);
}

std::string audit_details(const commands::Command& command, commands::Arguments words, std::string_view keyspace) {
  if (command.name == "function|load") return library_details(words.back());
  words = words.subspan(command.parent != nullptr ? 2 : 1);
  const bool sets = command.name == "config|set";
  std::string text;
  for (size_t i = 0; i < std::min<size_t>(words.size(), command.audit.words); ++i) {
    // An unknown name may be a part of a password, unless it is the first word.
    const bool is_hidden = sets && i > 0 && !has_public_value(words[i - i % 2]);
    text.append(is_hidden ? "(hidden)" : commands::shown(words[i])) += ' ';
    if (is_hidden) break;
  }
  const bool is_of_keyspace = sets ? lower(text).find("maxmemory-policy") != std::string::npos
                                   : command.first_key != 0 || command.name == "flushdb" || command.name == "keys";
  return is_of_keyspace ? fmt::format("{}in keyspace {}", text, keyspace) : std::string(trimmed(text));
}

access::AuditLine audit_command(const access::Principal& principal, const commands::Command& command,
                                commands::Arguments words, std::string_view keyspace) {
  if (!command.is_audited()) return {};
  const bool is_counted = command.audit.kind == commands::Audit::Kind::kCounted;
  return principal.audit(access::action_of(command.name), audit_details(command, words, keyspace),
                         is_counted ? access::Repeats::kCounted : access::Repeats::kRecorded);
}

access::AuditLine audit_write(const access::Principal& principal, const api::WriteRequest& request,
                              std::string_view keyspace) {
  if (std::ranges::none_of(request.commands,
                           api::is_one_of<api::DeleteAll, api::DeleteRange, api::KillScript, api::Restore>))
    return {};
  const auto has = [&](auto is_it) { return std::ranges::any_of(request.commands, is_it); };
  if (has(api::is_one_of<api::DeleteAll>)) return principal.audit("FLUSHALL");
  std::string present = keyspace.empty() ? fmt::format("with id {}", request.keyspace.id) : std::string(keyspace),
              flushed;
  if (request.keyspace.is_default()) present = api::kDefaultKeyspaceName;
  for (const api::Command& command : request.commands) {
    const auto* const use = std::get_if<api::UseKeyspace>(&command);
    if (use != nullptr && !use->is_for_destination) present = use->name;
    if (std::holds_alternative<api::DeleteRange>(command))
      flushed += (flushed.empty() ? "in keyspace " : ", ") + present;
  }
  if (!flushed.empty()) return principal.audit("FLUSHDB", flushed);
  if (has(api::is_one_of<api::KillScript>)) return principal.audit("SCRIPT KILL");
  return principal.audit("RESTORE", "in keyspace " + present, access::Repeats::kCounted);
}

void end_write(access::AuditLine& line, api::Branches branches, const api::WriteReply& reply) {
  const auto compares = std::span(reply.results).first(std::min<size_t>(branches.compares, reply.results.size()));
  if (!reply.status.ok() || std::ranges::all_of(compares, &api::CommandResult::applied)) return line.end(reply.status);
  line.end_as(branches.otherwise == 0 ? "failed: a watched key has changed" : "unknown: the second branch has run");
}

}  // namespace flux::server
