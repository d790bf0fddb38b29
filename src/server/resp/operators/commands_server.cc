// Commands about the server: description, settings, replication.
#include <fmt/core.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>

#include "base/glob.h"
#include "base/text.h"
#include "base/values.h"
#include "server/resp/cluster/cluster_map.h"
#include "server/resp/cluster/sentinel.h"
#include "server/resp/nodes/one_server.h"
#include "server/resp/operators/eviction_setting.h"
#include "server/resp/pubsub/key_events.h"
#include "server/resp/scripts/running_script.h"
#include "server/resp/session.h"
#include "server/resp/version.h"

namespace flux::server::resp {
namespace {

std::string human_bytes(uint64_t bytes) {
  constexpr std::string_view kUnits = "BKMGT";
  double value = static_cast<double>(bytes);
  size_t unit = 0;
  while (value >= 1024 && unit + 1 < kUnits.size()) value /= 1024, ++unit;
  return fmt::format("{:.2f}{}", value, kUnits[unit]);
}

// The first group that holds data. Group 0 is the controller's.
const api::GroupStatus* first_group(const api::NodeStatus& status) {
  const auto it = std::find_if(status.groups.begin(), status.groups.end(),
                               [](const api::GroupStatus& group) { return group.id != kControlGroup; });
  return it == status.groups.end() ? nullptr : &*it;
}

// The data that INFO shows, and the text so far.
struct Info {
  SessionContext& context;
  const api::NodeStatus& status;
  const api::ExpiryCounts& expiries;
  std::string_view eviction_policy;  // of the selected keyspace
  std::string_view mode;
  std::string text;

  template <typename Value>
  void line(std::string_view name, const Value& value) {
    text += fmt::format("{}:{}\r\n", name, value);
  }
  DoorStats counted() const { return context.controls.stats_origin.counted_since(context.door.stats()); }
  std::string setting(std::string_view name) const {
    const auto it = std::find_if(context.settings.begin(), context.settings.end(),
                                 [&](const Setting& each) { return each.name == name; });
    return it != context.settings.end() ? it->get() : std::string();
  }
};

void info_server(Info& info) {
  info.line("redis_version", redis_version());
  info.line("fluxkv_version", info.status.version);
  info.line("redis_mode", info.mode);
  info.line("arch_bits", sizeof(void*) * 8);
  info.line("process_id", info.status.process_id);
  info.line("run_id", member_name(info.status.node_id));
  info.line("tcp_port", info.setting("port"));
  info.line("server_time_usec", info.context.loop.wall_now().value() * 1000);
  info.line("node_name", info.status.name);
  info.line("uptime_in_seconds", info.status.uptime_seconds);
  info.line("uptime_in_days", info.status.uptime_seconds / 86400);
}

void info_clients(Info& info) {
  info.line("connected_clients", info.context.door.stats().connections);
  info.line("maxclients", info.setting("maxclients"));
  info.line("blocked_clients", info.context.door.stats().blocked_clients);
}

// 0 if the system does not tell.
uint64_t resident_bytes() {
  uint64_t mapped_pages = 0;
  uint64_t resident_pages = 0;
  std::ifstream("/proc/self/statm") >> mapped_pages >> resident_pages;
  return resident_pages * static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
}

void info_memory(Info& info) {
  info.line("used_memory", info.status.memory_used_bytes);
  info.line("used_memory_human", human_bytes(info.status.memory_used_bytes));
  const uint64_t resident = resident_bytes();
  info.line("used_memory_rss", resident);
  info.line("used_memory_rss_human", human_bytes(resident));
  info.line("used_memory_peak", info.status.memory_peak_bytes);
  info.line("used_memory_peak_human", human_bytes(info.status.memory_peak_bytes));
  if (const uint64_t used = info.status.memory_used_bytes; used != 0) {
    info.line("mem_fragmentation_ratio",
              fmt::format("{:.2f}", static_cast<double>(resident) / static_cast<double>(used)));
  }
  const auto system = static_cast<uint64_t>(::sysconf(_SC_PHYS_PAGES) * ::sysconf(_SC_PAGESIZE));
  info.line("total_system_memory", system);
  info.line("total_system_memory_human", human_bytes(system));
  info.line("number_of_cached_scripts", info.context.scripts != nullptr ? info.context.scripts->size() : 0);
  info.line("maxmemory", info.status.memory_max_bytes);
  info.line("maxmemory_human", human_bytes(info.status.memory_max_bytes));
  info.line("maxmemory_policy", info.eviction_policy);
}

void info_persistence(Info& info) {
  const api::GroupStatus* group = first_group(info.status);
  info.line("loading", 0);
  info.line("rdb_changes_since_last_save", 0);
  info.line("rdb_bgsave_in_progress", info.context.controls.is_saving ? 1 : 0);
  info.line("rdb_last_save_time", info.context.controls.last_save_millis / 1000);
  info.line("rdb_last_bgsave_status", info.context.controls.has_save_failed ? "err" : "ok");
  info.line("aof_enabled", 1);
  info.line("aof_rewrite_in_progress", 0);
  info.line("aof_last_write_status", "ok");
  info.line("fluxkv_engine", info.status.engine);
  info.line("fluxkv_fsync", info.status.fsync);
  info.line("fluxkv_snapshot_index", group ? group->snapshot_index.value() : 0);
}

void info_stats(Info& info) {
  const DoorStats stats = info.counted();
  info.line("total_connections_received", stats.connections_accepted);
  info.line("total_commands_processed", stats.commands);
  info.line("instantaneous_ops_per_sec", info.context.door.commands_per_second(info.context.loop.now()));
  info.line("rejected_connections", stats.connections_refused);
  info.line("total_net_input_bytes", stats.usage.input_bytes);
  info.line("total_net_output_bytes", stats.usage.output_bytes);
  info.line("expired_keys", info.expiries.expired);
  uint64_t evicted = 0;
  for (const api::GroupStatus& group : info.status.groups) evicted += group.evicted_keys;
  info.line("evicted_keys", evicted);
  info.line("keyspace_hits", stats.usage.hits);
  info.line("keyspace_misses", stats.usage.misses);
  info.line("pubsub_channels", stats.pubsub.channels);
  info.line("pubsub_patterns", stats.pubsub.patterns);
  info.line("pubsubshard_channels", stats.pubsub.shard_channels);
  info.line("total_error_replies", stats.errors);
}

// The lag of a copy is the sum over the groups that this node leads, and its age the greatest.
void info_copies(Info& info) {
  const api::Topology& topology = *info.status.topology;
  info.line("fluxkv_node_role", to_string(topology.role_of(info.status.node_id)));
  info.line("fluxkv_region", topology.site_of(info.status.node_id).region);
  info.line("fluxkv_zone", topology.site_of(info.status.node_id).zone);
  info.line("fluxkv_replication_mode", to_string(topology.mode));
  std::map<NodeId, api::Lag> lags;
  for (const api::GroupStatus& group : info.status.groups) {
    for (const api::CopyStatus& copy : group.replication.copies) {
      api::Lag& lag = lags[copy.node];
      lag.entries += copy.synced.entries;
      lag.bytes += copy.synced.bytes;
      lag.micros = std::max(lag.micros, copy.synced.micros);
    }
  }
  for (const auto& [node, lag] : lags) {
    info.line(fmt::format("fluxkv_copy{}", node.value()),
              fmt::format("role={},lag_entries={},lag_bytes={},lag_seconds={:.3f}", to_string(topology.role_of(node)),
                          lag.entries, lag.bytes, lag.seconds()));
  }
}

void info_replication(Info& info) {
  const api::GroupStatus* group = first_group(info.status);
  // Every node takes every command, so to its clients each node is a master.
  info.line("role", "master");
  info.line("connected_slaves", group && group->voters.size() > 1 ? group->voters.size() - 1 : 0);
  info.line("master_replid", member_name(info.status.node_id));
  info.line("master_repl_offset", group ? group->commit_index.value() : 0);
  info.line("fluxkv_group_role", group ? group->role : "none");
  info.line("fluxkv_group_leader", group ? group->leader.value() : 0);
  info.line("fluxkv_term", group ? group->term.value() : 0);
  if (info.status.topology != nullptr && info.status.topology->is_in_use()) info_copies(info);
}

void info_cpu(Info& info) {
  const auto seconds = [](const timeval& time) {
    return fmt::format("{}.{:06}", static_cast<int64_t>(time.tv_sec), static_cast<int64_t>(time.tv_usec));
  };
  for (const auto& [suffix, who] : {std::pair("", RUSAGE_SELF), std::pair("_children", RUSAGE_CHILDREN)}) {
    rusage usage{};
    ::getrusage(who, &usage);
    info.line(fmt::format("used_cpu_sys{}", suffix), seconds(usage.ru_stime));
    info.line(fmt::format("used_cpu_user{}", suffix), seconds(usage.ru_utime));
  }
}

void info_commandstats(Info& info) {
  const UsageTotals usage = info.counted().usage;
  for (size_t i = 0; i < usage.commands.size(); ++i) {
    const CommandUsage<uint64_t>& each = usage.commands[i];
    if (each.calls == 0 && each.rejected == 0) continue;
    const double mean = static_cast<double>(each.micros) / static_cast<double>(std::max<uint64_t>(each.calls, 1));
    info.line(fmt::format("cmdstat_{}", command_table().all()[i].name),
              fmt::format("calls={},usec={},usec_per_call={:.2f},rejected_calls={},failed_calls={}", each.calls,
                          each.micros, mean, each.rejected, each.errors - std::min(each.errors, each.rejected)));
  }
}

void info_errorstats(Info& info) {
  for (const auto& [word, count] : info.context.controls.errors.counts())
    info.line("errorstat_" + word, fmt::format("count={}", count));
}

void info_cluster(Info& info) {
  info.line("cluster_enabled", info.context.owners != nullptr ? 1 : 0);
  info.line("fluxkv_cluster_id", info.status.cluster_id);
  info.line("fluxkv_nodes", info.status.nodes.size());
  info.line("fluxkv_groups", info.status.groups.size());
}

void info_keyspace(Info& info) {
  for (const auto& [name, keys] : info.status.keyspaces) {
    if (keys == 0) continue;
    const auto pending = info.expiries.pending.find(name);
    const uint64_t expires = pending == info.expiries.pending.end() ? 0 : std::min(pending->second, keys);
    const bool numbered = parse_integer(name).has_value();
    info.line(name == api::kDefaultKeyspaceName ? "db0" : (numbered ? "db" : "fluxkv_keyspace_") + name,
              fmt::format("keys={},expires={},avg_ttl=0", keys, expires));
  }
}

struct InfoSection {
  std::string_view name;
  std::string_view title;
  void (*write)(Info& info);
  bool is_default = true;
};
constexpr InfoSection kSections[] = {
    {"server", "Server", info_server},
    {"clients", "Clients", info_clients},
    {"memory", "Memory", info_memory},
    {"persistence", "Persistence", info_persistence},
    {"stats", "Stats", info_stats},
    {"replication", "Replication", info_replication},
    {"cpu", "CPU", info_cpu},
    {"commandstats", "Commandstats", info_commandstats, false},
    {"errorstats", "Errorstats", info_errorstats},
    {"cluster", "Cluster", info_cluster},
    {"keyspace", "Keyspace", info_keyspace},
};

// `wanted`: the arguments of INFO, in lower case.
bool is_section_wanted(const std::vector<std::string>& wanted, std::string_view name, bool is_default = true) {
  const auto has = [&](std::string_view word) { return std::ranges::count(wanted, word) > 0; };
  return has(name) || has("all") || has("everything") || (is_default && (wanted.empty() || has("default")));
}

std::string info_text(Info info, const std::vector<std::string>& wanted) {
  for (const InfoSection& section : kSections) {
    if (!is_section_wanted(wanted, section.name, section.is_default)) continue;
    info.text += fmt::format("{}# {}\r\n", info.text.empty() ? "" : "\r\n", section.title);
    section.write(info);
  }
  for (const std::string& warning : info.status.warnings) info.text += fmt::format("\r\n# Warning: {}\r\n", warning);
  return std::move(info.text);
}

// The name for the reply, if a pattern asks for this setting. A name is returned as the client spelled it, like in
// Redis: some clients look for their own spelling.
std::optional<std::string> wanted_as(Arguments patterns, std::string_view name) {
  const auto wanted = std::ranges::find_if(
      patterns, [&](std::string_view pattern) { return glob_match(lower(pattern.substr(0, kPatternBytesMax)), name); });
  if (wanted == patterns.end()) return std::nullopt;
  return std::string(equals_ignoring_case(*wanted, name) ? *wanted : name);
}

using SettingValues = std::vector<std::pair<std::string, std::string>>;

void write_settings(Reply& reply, const SettingValues& settings) {
  reply.map(settings.size());
  for (const auto& [name, value] : settings) {
    reply.bulk(name);
    reply.bulk(value);
  }
}

// Nodes publish the events of keys, so a gateway passes that setting on. Later requests wait for the answer.
void relay_config(Session& session, std::vector<std::string_view> words,
                  absl::AnyInvocable<void(Reply&, const Result<std::string_view>&)> write) {
  relay_of(session)->send({.subscriber = 0, .words = std::move(words)},
                          [pending = session.defer(Wait::kSettings),
                           write = std::move(write)](const Result<std::string_view>& answer) mutable {
                            pending.finish([&](Reply& reply) { write(reply, answer); });
                          });
}

// Adds the setting of events if a gateway must ask a node for it, and answers.
void finish_config_get(PendingReply pending, SettingValues found, std::optional<std::string> events_name) {
  if (!events_name || pending->closed()) return pending.finish([&](Reply& reply) { write_settings(reply, found); });
  RelayLink& node = *relay_of(*pending);
  node.send({.subscriber = 0, .words = {"config", "get", kEventsSetting}},
            [pending = std::move(pending), found = std::move(found),
             name = std::move(*events_name)](const Result<std::string_view>& letters) mutable {
              if (letters.ok()) found.emplace_back(name, *letters);
              finish_config_get(std::move(pending), std::move(found), std::nullopt);
            });
}

void config_get(Session& session, Arguments patterns) {
  SettingValues found;
  const bool is_gateway = relay_of(session) != nullptr;
  bool has_policy = is_gateway;
  for (const Setting& setting : session.context().settings) {
    has_policy = has_policy || setting.name == kEvictionSetting;
    if (setting.name == kEvictionSetting) continue;
    if (auto name = wanted_as(patterns, setting.name)) found.emplace_back(std::move(*name), setting.get());
  }
  std::optional<std::string> events_name = is_gateway ? wanted_as(patterns, kEventsSetting) : std::nullopt;
  std::optional<std::string> policy_name = has_policy ? wanted_as(patterns, kEvictionSetting) : std::nullopt;
  PendingReply pending = session.defer(Wait::kSettings);
  if (!policy_name) return finish_config_get(std::move(pending), std::move(found), std::move(events_name));
  get_eviction_policy(session, "config",
                      [pending = std::move(pending), found = std::move(found), name = std::move(*policy_name),
                       events_name = std::move(events_name)](const Result<std::string_view>& policy) mutable {
                        if (policy.ok()) found.emplace_back(name, *policy);
                        finish_config_get(std::move(pending), std::move(found), std::move(events_name));
                      });
}

std::string set_failed(std::string_view name, std::string_view why) {
  return fmt::format("ERR CONFIG SET failed (possibly related to argument '{}') - {}", name, why);
}

void set_events_at_nodes(Session& session, std::string_view letters) {
  if (const Result<EventClasses> classes = parse_event_classes(letters); !classes.ok()) {
    return session.reply_error(set_failed(kEventsSetting, classes.status().message()));
  }
  relay_config(session, {"config", "set", kEventsSetting, letters},
               [](Reply& reply, const Result<std::string_view>& answer) {
                 answer.ok() ? reply.ok() : reply.error(answer.status());
               });
}

void config_set(Session& session, Arguments pairs) {
  if (pairs.size() % 2 != 0) return session.reply_error(kSyntaxError);
  if (relay_of(session) != nullptr && pairs.size() == 2 && equals_ignoring_case(pairs[0], kEventsSetting)) {
    return set_events_at_nodes(session, pairs[1]);
  }
  // All names and values are checked before anything changes.
  std::vector<std::function<void()>> changes;
  std::optional<api::EvictionPolicy> policy;
  bool sets_events = false;
  for (size_t i = 0; i < pairs.size(); i += 2) {
    if (equals_ignoring_case(pairs[i], kEvictionSetting)) {
      const Result<api::EvictionPolicy> named = api::parse_eviction_policy(shown(pairs[i + 1]));
      if (!named.ok()) return session.reply_error(set_failed(kEvictionSetting, named.status().message()));
      const acl::Use use{
          .command = session.command().rule, .database = session.keyspace_name(), .changes_database = true};
      if (const Status right = session.principal().check(use); !right.ok())
        return session.reply([&](Reply& reply) { reply.error(right); });
      if (std::exchange(policy, *named))
        return session.reply_error(set_failed(kEvictionSetting, "duplicate parameter"));
      continue;
    }
    const auto& all = session.context().settings;
    const auto it = std::find_if(all.begin(), all.end(),
                                 [&](const Setting& setting) { return equals_ignoring_case(setting.name, pairs[i]); });
    if (it == all.end()) {
      return session.reply_error(
          fmt::format("ERR Unknown option or number of arguments for CONFIG SET - '{}'", shown(pairs[i])));
    }
    if (!it->prepare) {
      // Start-up scripts set what is set already.
      const std::optional<bool> is_on = parse_switch(it->get());
      if (it->get() == pairs[i + 1] || (is_on && is_on == parse_switch(pairs[i + 1]))) continue;
      return session.reply_error(set_failed(it->name, "can't set immutable config"));
    }
    Result<std::function<void()>> change = it->prepare(pairs[i + 1]);
    if (!change.ok()) return session.reply_error(set_failed(it->name, change.status().message()));
    for (size_t before = 0; before < i; before += 2) {
      if (!equals_ignoring_case(pairs[before], pairs[i])) continue;
      return session.reply_error(set_failed(it->name, "duplicate parameter"));
    }
    changes.push_back(std::move(change).value());
    sets_events = sets_events || it->name == kEventsSetting;
  }
  // Only the policy can still fail, so it goes first.
  auto finish = [&session, pending = session.defer(Wait::kSettings), changes,
                 sets_events](const Status& status) mutable {
    for (const std::function<void()>& change : changes) {
      if (status.ok()) change();
    }
    if (status.code() == ErrorCode::kUnsupported)
      return pending.finish([&](Reply& reply) { reply.error(set_failed(kEvictionSetting, status.message())); });
    if (!sets_events || !status.ok()) return pending.finish(status);
    when_known_everywhere(session, [pending = std::move(pending)]() mutable { pending.finish(Status()); });
  };
  policy ? set_eviction_policy(session, *policy, std::move(finish)) : finish({});
}

void store_settings(PendingReply pending, std::vector<api::SetSetting> left, const Status& status) {
  if (left.empty() || !status.ok()) return pending.finish(status);
  api::ClusterChange change{.request = std::move(left.back()), .expected = {}};
  left.pop_back();
  api::AdminService& admin = pending->context().admin;
  admin.change_cluster(std::move(change), [pending = std::move(pending), left](const api::ClusterReply& reply) mutable {
    store_settings(std::move(pending), left, reply.status);
  });
}

void config_rewrite(Session& session, Arguments) {
  store_settings(session.defer(Wait::kSettings), session.context().controls.process.changed_settings(), {});
}

void config_resetstat(Session& session, Arguments) {
  session.context().controls.errors.clear();
  session.context().controls.stats_origin.set(session.context().door.stats());
  reply_ok(session);
}

void module_list(Session& session, Arguments) {
  session.reply([](Reply& reply) { reply.array(0); });
}

void answer_info(PendingReply pending, const std::vector<std::string>& wanted, std::string policy) {
  Session& session = *pending;
  auto answer = [&session, pending = std::move(pending), wanted,
                 policy = std::move(policy)](api::ExpiryCounts counts) mutable {
    session.context().admin.status([&session, pending = std::move(pending), wanted, policy,
                                    expiries = std::move(counts)](const api::NodeStatus& status) mutable {
      const std::string text = info_text({.context = session.context(),
                                          .status = status,
                                          .expiries = expiries,
                                          .eviction_policy = policy,
                                          .mode = mode_for(session),
                                          .text = {}},
                                         wanted);
      pending.finish([&](Reply& reply) { reply.verbatim(text); });
    });
  };
  const bool needs_expiries = is_section_wanted(wanted, "stats") || is_section_wanted(wanted, "keyspace");
  needs_expiries ? session.context().admin.count_expiries(std::move(answer)) : answer({});
}

void reply_from_status(Session& session, void (*write)(Reply&, const api::NodeStatus&)) {
  session.context().admin.status([pending = session.defer(), write](const api::NodeStatus& status) mutable {
    pending.finish([&](Reply& reply) { write(reply, status); });
  });
}

// Scripts ask INFO for the version, to choose their commands.
void info_in_script(Call& call, Arguments) {
  script_of(call).reply().verbatim(fmt::format("# Server\r\nredis_version:{}\r\n", redis_version()));
}

}  // namespace

static void cmd_info(Session& session, Arguments arguments) {
  std::vector<std::string> wanted;
  for (const std::string_view name : arguments.subspan(1)) wanted.push_back(lower(name));
  auto go_on = [pending = session.defer(), wanted](const Result<std::string_view>& policy) mutable {
    answer_info(std::move(pending), wanted, policy.ok() ? std::string(*policy) : "unknown");
  };
  is_section_wanted(wanted, "memory") ? get_eviction_policy(session, "info", std::move(go_on))
                                      : go_on(std::string_view());
}

// Every node takes every command, so it is a master. It names no replicas, which clients would treat as read-only.
static void cmd_role(Session& session, Arguments) {
  if (session.info().is_of_sentinel) {
    return session.reply([&](Reply& reply) {
      reply.array(2);
      reply.bulk("sentinel");
      reply.array(1);
      reply.bulk(session.context().sentinel->name());
    });
  }
  reply_from_status(session, [](Reply& reply, const api::NodeStatus& status) {
    const api::GroupStatus* group = first_group(status);
    reply.array(3);
    reply.bulk("master");
    reply.integer(group != nullptr ? static_cast<int64_t>(group->commit_index.value()) : 0);
    reply.array(0);
  });
}

void add_server_commands(Rows& rows) {
  rows.group = "server";
  rows.add_container("config", kNoKeys, kOfConnection,
                     "Shows settings, and changes those that can change at run time.");
  add_subcommand<config_get>(rows, "config|get", "pattern ...", 1, kMany, kOfConnection,
                             "Returns the settings of this node that match.");
  add_subcommand<config_resetstat>(rows, "config|resetstat", "", 0, 0, kOfConnection,
                                   "Lets this node's counts of requests in INFO begin anew.");
  add_subcommand<config_rewrite>(rows, "config|rewrite", "", 0, 0, kOfConnection.with(AtGateway::kRefused),
                                 "Stores in the cluster what CONFIG SET has changed at this node.");
  add_subcommand<config_set>(rows, "config|set", "(name value) ...", 2, kMany, kOfConnection,
                             "Changes settings of this node, or of the cluster.");
  add_command<cmd_info>(rows, "info", "[section ...]", -1, kNoKeys, kOfConnection.with(InScript::kRuns),
                        "Describes this server and its cluster.", {.run_in_script = info_in_script});
  rows.add_container("module", kNoKeys, kOfConnection, "Says that there are no modules.");
  add_subcommand<module_list>(rows, "module|list", "", 0, 0, kOfConnection, "Returns an empty list.");
  add_command<cmd_role>(rows, "role", "", 1, kNoKeys, kOfConnection, "Says that this node takes writes.");
}

}  // namespace flux::server::resp
