#include "server/resp/operators/refused_commands.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <utility>

#include "base/text.h"

namespace flux::server::resp {
namespace {

constexpr std::string_view kByRaft = "Raft replicates the data; see fluxctl node";
constexpr std::string_view kByController = "the cluster places its shards itself; see fluxctl";
constexpr std::string_view kByImport = "use fluxctl import and export, or DUMP and RESTORE";
constexpr std::string_view kNoModules = "FluxKV loads no modules";
constexpr std::string_view kInternal = "it is a test of Redis's own code";

constexpr std::pair<std::string_view, std::string_view> kRefusedCommands[] = {
    {"clusterscan", "SCAN covers all nodes; in cluster mode after FLUX.FORWARD yes"},
    {"cluster addslots", kByController},
    {"cluster addslotsrange", kByController},
    {"cluster bumpepoch", kByController},
    {"cluster delslots", kByController},
    {"cluster delslotsrange", kByController},
    {"cluster failover", kByRaft},
    {"cluster flushslots", kByController},
    {"cluster forget", kByRaft},
    {"cluster meet", kByRaft},
    {"cluster migrateslots", kByController},
    {"cluster replicate", kByRaft},
    {"cluster reset", kByRaft},
    {"cluster saveconfig", kByController},
    {"cluster set-config-epoch", kByController},
    {"cluster setslot", kByController},
    {"failover", "use fluxctl transfer-leader"},
    {"migrate", kByImport},
    {"module load", kNoModules},
    {"module loadex", kNoModules},
    {"module unload", kNoModules},
    {"pfdebug", kInternal},
    {"pfselftest", kInternal},
    {"psync", kByImport},
    {"replconf", kByImport},
    {"replicaof", kByRaft},
    {"restore-asking", kByImport},
    {"script debug", "a script runs at the leader of its keys"},
    {"slaveof", kByRaft},
    {"sync", kByImport},
};

}  // namespace

std::string refusal_by_name(commands::Arguments words) {
  const std::string name = lower(commands::shown(words[0]));
  const std::string with_subcommand = words.size() > 1 ? name + ' ' + lower(commands::shown(words[1])) : name;
  for (const auto& [refused, why] : kRefusedCommands) {
    if (refused == name || refused == with_subcommand)
      return fmt::format("{} is not supported: {}", absl::AsciiStrToUpper(std::string(refused)), why);
  }
  return {};
}

}  // namespace flux::server::resp
