#include "transfer/replica_guard.h"

#include <absl/strings/str_split.h>
#include <fmt/core.h>
#include <algorithm>
#include <condition_variable>

#include "base/log.h"
#include "base/text.h"

namespace flux::transfer {
namespace {

constexpr Micros kGuardLooksEvery = Millis(100);
constexpr Micros kGuardTimeout = Millis(3'000);

bool is_online_import(const ListedReplica& replica) { return replica.is_import && replica.is_online; }

Result<int64_t> read_number_setting(tool::RespClient& server, const std::string& name) {
  FLUX_TRY(const tool::RespReply answer, ask(server, {"CONFIG", "GET", name}));
  const std::optional<int64_t> number = answer.items.size() == 2 ? parse_integer(answer.items[1].text) : std::nullopt;
  if (!number) return Status(ErrorCode::kPrecondition, "the source does not tell " + name);
  return *number;
}

}  // namespace

std::vector<ListedReplica> replicas_in(const std::map<std::string, std::string>& facts) {
  std::vector<ListedReplica> replicas;
  for (const auto& [name, line] : facts) {
    if (!name.starts_with("slave") || !parse_integer(name.substr(5))) continue;
    std::map<std::string, std::string> parts;
    for (const absl::string_view part : absl::StrSplit(line, ',')) {
      parts.insert(std::pair<std::string, std::string>(absl::StrSplit(part, absl::MaxSplits('=', 1))));
    }
    replicas.push_back(
        {.address = fmt::format(fmt::runtime(parts["ip"].find(':') == std::string::npos ? "{}:{}" : "[{}]:{}"),
                                parts["ip"], parts["port"]),
         .is_import = parts["ip"] == ReplicaGuard::kAnnouncedHost,
         .is_online = parts["state"] == "online",
         .lag_seconds = parse_integer(parts["lag"]).value_or(0)});
  }
  return replicas;
}

Status ReplicaGuard::check() {
  Status objection;
  FLUX_RETURN_IF_ERROR(look(Link::kPlanned, objection));
  return objection;
}

void ReplicaGuard::watch(std::function<void()> end_link) {
  thread_ = std::jthread([this, end = std::move(end_link)](const std::stop_token& stop) {
    Status objection;
    for (std::condition_variable_any never; objection.ok();) {
      // A master that does not answer may only be busy with a script. The link notices by itself if it is gone.
      if (!look(Link::kOpen, objection).ok()) server_.reset();
      std::unique_lock lock(mutex_);
      objection_ = objection;
      if (objection.ok()) never.wait_for(lock, stop, kGuardLooksEvery, [] { return false; });
      if (stop.stop_requested()) return;
    }
    end();
  });
}

Status ReplicaGuard::objection() const {
  const std::lock_guard lock(mutex_);
  return objection_;
}

Status ReplicaGuard::look(Link link, Status& objection) {
  if (server_ == nullptr) {
    FLUX_TRY(server_, source_.connect(master_, kGuardTimeout));
  }
  FLUX_TRY(const Facts of_server, read_info(*server_, "server"));
  FLUX_TRY(Facts facts, read_info(*server_, "replication"));
  abort_hopeless_failover(facts);
  const bool is_receiving = link == Link::kOpen && std::ranges::any_of(replicas_in(facts), is_online_import) &&
                            std::cmp_less(received_.load(), parse_integer(facts["master_repl_offset"]).value_or(0));
  if (of_server.contains("shutdown_in_milliseconds") && !is_receiving) {
    objection = {ErrorCode::kUnavailable, "the source shuts down"};
    return {};
  }
  // INFO has this line only while the setting is on.
  if (facts["role"] != "master" || !facts.contains("min_slaves_good_slaves")) return {};
  return weigh_minimum(facts, link, objection);
}

Status ReplicaGuard::weigh_minimum(Facts& facts, Link link, Status& objection) {
  const Result<int64_t> wanted = read_number_setting(*server_, "min-replicas-to-write");
  const Result<int64_t> lag_max = wanted.ok() ? read_number_setting(*server_, "min-replicas-max-lag") : wanted;
  if (lag_max.status().code() == ErrorCode::kPrecondition) {
    objection = {ErrorCode::kPermissionDenied,
                 "its min-replicas-to-write could count the import as a replica, and " + lag_max.status().message()};
    return {};
  }
  FLUX_RETURN_IF_ERROR(lag_max.status());
  const std::vector<ListedReplica> replicas = replicas_in(facts);
  const int64_t good = std::ranges::count_if(replicas, [&](const ListedReplica& each) {
    return !each.is_import && each.is_online && each.lag_seconds <= *lag_max;
  });
  const int64_t imports = std::ranges::count_if(replicas, is_online_import) + (link == Link::kPlanned ? 1 : 0);
  if (good < *wanted && good + imports >= *wanted) {
    objection = {ErrorCode::kOverloaded,
                 "its min-replicas-to-write would count the import for a replica that it lacks"};
  }
  return {};
}

void ReplicaGuard::abort_hopeless_failover(Facts& facts) {
  const std::vector<ListedReplica> replicas = replicas_in(facts);
  const bool has_replicas = !std::ranges::all_of(replicas, &ListedReplica::is_import);
  if (facts["master_failover_state"] != "waiting-for-sync") {
    had_replicas_ = has_replicas;
    has_warned_ = false;
    return;
  }
  if (replicas.empty() || has_replicas || had_replicas_) return;
  const Status aborted = ask(*server_, {"FAILOVER", "ABORT"}).status();
  const std::string what = fmt::format("{} waits in a FAILOVER, and has no replica", master_.to_string());
  if (aborted.ok()) log::warn("{} -> aborting the failover", what);
  if (!aborted.ok() && !std::exchange(has_warned_, true)) {
    log::error("{}; {} -> it takes no writes until you run FAILOVER ABORT there", what, aborted.message());
  }
}

}  // namespace flux::transfer
