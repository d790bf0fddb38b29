#include "main/ctl/lost_writes.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "env/posix/posix_fs.h"
#include "kv/entry_codec.h"
#include "kv/record_format.h"
#include "main/ctl/answers.h"
#include "main/ctl/old_directory.h"
#include "main/ctl/request_json.h"
#include "main/user_file.h"
#include "node/storage/identity.h"

namespace flux::main::ctl {
namespace {

constexpr size_t kInputBytesMax = 64_MiB;
constexpr std::string_view kForksAdvice = "write the file after the failover, with 'fluxctl -o json timeline list'";

Result<node::Identity> read_old_identity(const std::string& data_dir) {
  const Result<std::string> bytes = read_user_file(data_dir + "/identity", kInputBytesMax);
  if (!bytes.ok()) return bytes.status().with("name the data directory of a node");
  return node::decode_identity(*bytes);
}

bool has_id(const json::array& ids, uint64_t id) { return std::ranges::find(ids, json::value(id)) != ids.end(); }

// The timeline that has removed the node. The log of a survivor goes on with the new timeline, so it shows no loss.
Result<json::object> read_timeline(const std::string& path, const node::Identity& identity) {
  FLUX_TRY(const std::string bytes, read_user_file(path, kInputBytesMax));
  const Result<json::object> file = parse_object(bytes);
  if (!file.ok() || !file->contains("timelines") || !file->contains("cluster_id")) {
    return invalid_argument(fmt::format("{} is no list of timelines; {}", path, kForksAdvice));
  }
  const std::string cluster = fmt::format("{:016x}", identity.cluster.value());
  if (text(*file, "cluster_id") != cluster) {
    return invalid_argument(fmt::format("{} is of cluster {}, and the directory of cluster {}", path,
                                        escape(text(*file, "cluster_id")), cluster));
  }
  for (const json::value& each : list(*file, "timelines")) {
    if (each.is_object() && has_id(list(each.get_object(), "removed_nodes"), identity.node.value()))
      return each.get_object();
  }
  return invalid_argument(fmt::format("no failover in {} has removed '{}'. Name a directory of the old primary, or {}",
                                      path, escape(identity.name), kForksAdvice));
}

Result<std::map<GroupId, api::Fork>> forks_of(const json::object& timeline) {
  std::map<GroupId, api::Fork> forks;
  for (const json::value& each : list(timeline, "forks")) {
    const json::object* const fork = each.if_object();
    if (fork == nullptr || !fork->contains("group") || !fork->contains("index") || !fork->contains("term")) {
      return invalid_argument(fmt::format("the list of timelines has a malformed fork; {}", kForksAdvice));
    }
    const GroupId group(number(*fork, "group"));
    forks[group] = {.group = group,
                    .last = {.index = flux::Index(number(*fork, "index")), .term = Term(number(*fork, "term"))},
                    .time = WallMillis(number(*fork, "time_ms")),
                    .node = NodeId(number(*fork, "node"))};
  }
  // Nothing of a dropped group was kept.
  for (const json::value& each : list(timeline, "dropped_groups")) {
    if (each.is_int64()) forks[GroupId(static_cast<uint64_t>(each.get_int64()))] = {};
  }
  return forks;
}

// The log does not store its commit index. An entry is committed if the node has applied it or a later one, or if the
// node was the only voter and needed no standby.
flux::Index known_commit(const OldLog& log, const raft::SnapshotMeta& stored, NodeId self) {
  const auto commits_alone = [self](const raft::Membership& members) {
    return members.voters.size() == 1 && members.voters.contains(self) && !members.is_changing() && !members.is_bound();
  };
  flux::Index commit = std::max(log.base.index, stored.last.index);
  bool is_alone = commits_alone(stored.membership);
  for (auto it = log.entries.upper_bound(stored.last.index); it != log.entries.end(); ++it) {
    if (it->second.type == EntryType::kConfig) {
      const Result<raft::ConfigRecord> config = raft::decode_config(it->second.data.view());
      is_alone = config.ok() && commits_alone(config->membership);
    }
    if (is_alone) commit = std::max(commit, it->first);
  }
  return commit;
}

bool lacks_lost_entries(const OldLog& log, EntryId fork) {
  if (log.base.index <= fork.index) return log.base.term > fork.term;
  const auto present = std::distance(log.entries.upper_bound(fork.index), log.entries.upper_bound(log.base.index));
  return static_cast<uint64_t>(present) < log.base.index - fork.index;
}

// The fork has only the millisecond of its newest write, so the keys of that millisecond count as later.
Status print_later_keys(GroupId group, const OldState& state, WallMillis fork_time) {
  return state.for_each_key([&](std::string_view encoded, std::string_view bytes) -> Status {
    FLUX_TRY(const kv::Record record, kv::read_record(bytes));
    const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded);
    if (!keyspace || wall_of(record.version) < fork_time) return {};
    json::object line{{"group", group.value()},
                      {"time", date_time_text(wall_of(record.version))},
                      {"known_committed", true},
                      {"keyspace", keyspace->id.value()},
                      {"key", api::key_text(api::decoded_key(encoded))},
                      {"version", std::to_string(record.version.value())}};
    if (record.is_packed_string()) line["value"] = api::key_text(record.value);
    if (!record.is_packed_string()) line["type"] = api::name_of(record.type);
    if (record.deadline) line["expires_at_ms"] = record.deadline->value();
    fmt::print("{}\n", json::serialize(line));
    return {};
  });
}

// Returns the number of requests that it has printed.
Result<uint64_t> print_requests(GroupId group, const Entry& entry, bool is_committed) {
  kv::EntryReader reader(entry.data.view());
  FLUX_RETURN_IF_ERROR(reader.status());
  uint64_t count = 0;
  for (api::DecodedRequest request; !reader.done();) {
    FLUX_RETURN_IF_ERROR(reader.next(request));
    json::object line{{"group", group.value()},
                      {"index", entry.index.value()},
                      {"term", entry.term.value()},
                      {"time", date_time_text(wall_of(reader.stamp()))},
                      {"known_committed", is_committed}};
    if (!add_request_fields(line, request)) continue;
    fmt::print("{}\n", json::serialize(line));
    ++count;
  }
  return count;
}

Status print_group_loss(GroupId group, const OldLog& log, const OldState& state, const api::Fork& fork, NodeId self) {
  const bool is_cut = lacks_lost_entries(log, fork.last);
  if (is_cut) FLUX_RETURN_IF_ERROR(print_later_keys(group, state, fork.time));
  const flux::Index commit = known_commit(log, state.meta(), self);
  uint64_t count = 0;
  for (const auto& [index, entry] : log.entries) {
    if (entry.type != EntryType::kCommand || (is_cut && index <= state.meta().last.index)) continue;
    FLUX_TRY(const uint64_t printed, print_requests(group, entry, index <= commit));
    count += printed;
  }
  std::fflush(stdout);
  if (is_cut) {
    fmt::print(stderr,
               "Group {}: the log was cut after the fork. Up to index {} only the keys with later versions are listed, "
               "and deletions are missing. {} requests follow them.\n",
               group, state.meta().last.index, count);
  } else {
    fmt::print(stderr, "Group {}: {} requests after index {}.\n", group, count, fork.last.index);
  }
  return {};
}

}  // namespace

Status print_lost_writes(const std::string& data_dir, const std::string& forks_path) {
  env::PosixFs fs;
  FLUX_TRY(const node::Identity identity, read_old_identity(data_dir));
  FLUX_TRY(const json::object timeline, read_timeline(forks_path, identity));
  FLUX_TRY(const auto forks, forks_of(timeline));
  std::map<GroupId, EntryId> ends;
  for (const auto& [group, fork] : forks) ends[group] = fork.last;
  FLUX_TRY(const OldLogs logs, read_old_logs(fs, data_dir, ends));
  for (const auto& [group, log] : logs.groups) {
    if (group == kControlGroup) {
      const auto is_command = [](const auto& each) { return each.second.type == EntryType::kCommand; };
      fmt::print(stderr,
                 "Group 0: {} entries after the fork are not listed. They may change users, scripts or the cluster.\n",
                 std::ranges::count_if(log.entries, is_command));
      continue;
    }
    if (!forks.contains(group)) {
      fmt::print(stderr, "Group {} is not listed: it kept its quorum, or the old primary created it later.\n", group);
      continue;
    }
    FLUX_TRY(const OldState state, OldState::open(fs, data_dir, group));
    FLUX_RETURN_IF_ERROR(print_group_loss(group, log, state, forks.at(group), identity.node));
  }
  for (const auto& [group, fork] : forks) {
    if (group == kControlGroup || logs.groups.contains(group)) continue;
    fmt::print(stderr, "Group {} has no replica here; read the directory of one of its old voters.\n", group);
  }
  if (logs.damage.empty()) return {};
  return {ErrorCode::kCorruption,
          fmt::format("the log is damaged, so the list may be wrong ({}); read the directory of another old voter",
                      logs.damage.front())};
}

}  // namespace flux::main::ctl
