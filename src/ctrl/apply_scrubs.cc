// Commands about the comparison of replicas.
#include <algorithm>

#include "ctrl/transition.h"

#include "base/planted.h"

namespace flux::ctrl {
namespace {

constexpr uint64_t kScrubEveryMinMs = 1'000;
constexpr uint64_t kScrubEveryMaxMs = uint64_t{3'650} * 24 * 3'600'000;

bool can_be_scrubbed(const Config& config, GroupId id) {
  return id == kControlGroup || (config.group(id) != nullptr && config.group(id)->alive());
}

// These three REQUIRE can_be_scrubbed().
bool has_replica(const Config& config, GroupId id, NodeId node) {
  if (config.node(node) == nullptr || config.node(node)->state == NodeState::kRemoved) return false;
  return id == kControlGroup || config.group(id)->has(node);
}

// If so, a disaster has taken the trusted replicas, and no repair can ever come.
bool are_all_wrong(const Config& config, GroupId id, const api::ScrubRecord& record) {
  return std::ranges::all_of(config.nodes, [&](const auto& each) {
    return !has_replica(config, id, each.first) || record.wrong.contains(each.first);
  });
}

void forget_non_members(const Config& config, GroupId id, api::ScrubRecord& record) {
  const auto has_left = [&](NodeId node) { return !has_replica(config, id, node); };
  std::erase_if(record.hashes, [&](const auto& each) { return has_left(each.first); });
  std::erase_if(record.damage, [&](const auto& each) { return has_left(each.first); });
  std::erase_if(record.wrong, has_left);
}

// A replica without an answer counts against every hash, so that a minority can never outvote the others.
std::optional<uint64_t> hash_of_majority(const ReportScrub& report) {
  std::map<uint64_t, size_t> votes;
  for (const auto& [node, hash] : report.hashes) {
    if (report.voters.contains(node) && 2 * ++votes[hash] > report.voters.size()) return hash;
  }
  return std::nullopt;
}

// Judges the replicas that have answered. A replica that differed before and has not answered stays wrong.
void judge_replicas(api::ScrubRecord& record) {
  for (const auto& [node, hash] : record.hashes) {
    if (record.trusted == hash) record.wrong.erase(node);
    if (record.trusted && record.trusted != hash && !is_planted("scrub_calls_nobody_wrong")) record.wrong.insert(node);
  }
}

bool is_undecided(const api::ScrubRecord& record) {
  const auto differs = [&](const auto& each) { return each.second != record.hashes.begin()->second; };
  return !record.trusted && std::ranges::any_of(record.hashes, differs);
}

Status no_such_group(GroupId id) { return refuse(ErrorCode::kNotFound, "there is no group {}", id); }

}  // namespace

void Transition::forget_stale_scrubs() {
  std::erase_if(state_.upkeep.scrubs, [&](const auto& each) { return !can_be_scrubbed(config(), each.first); });
  for (auto& [id, record] : state_.upkeep.scrubs) forget_non_members(config(), id, record);
}

void Transition::renew_scrubs() {
  for (auto& [id, record] : state_.upkeep.scrubs) {
    record.index = Index();
    record.is_requested = state_.upkeep.scrub_every_ms != 0 || record.is_requested;
  }
}

Status on(Transition& transition, const SetScrub& command) {
  if (command.every_ms != 0 && (command.every_ms < kScrubEveryMinMs || command.every_ms > kScrubEveryMaxMs)) {
    return refuse(ErrorCode::kInvalidArgument, "the time between scrubs must be from one second to ten years");
  }
  transition.state().upkeep.scrub_every_ms = command.every_ms;
  return {};
}

Status on(Transition& transition, const RequestScrub& command) {
  const Config& config = transition.config();
  if (command.group && !can_be_scrubbed(config, *command.group)) return no_such_group(*command.group);
  auto& scrubs = transition.state().upkeep.scrubs;
  scrubs[command.group.value_or(kControlGroup)].is_requested = true;
  for (const auto& [id, group] : config.groups) {
    if (!command.group && group.alive()) scrubs[id].is_requested = true;
  }
  return {};
}

Status on(Transition& transition, const ReportScrub& command) {
  const Config& config = transition.config();
  if (!can_be_scrubbed(config, command.group) ||
      (command.group != kControlGroup && config.group(command.group)->born != command.born)) {
    return no_such_group(command.group);
  }
  if (std::ranges::any_of(command.damage, [](const auto& each) { return each.second.size() > kReasonBytesMax; })) {
    return refuse(ErrorCode::kTooLarge, "the report of the scrub is too large");
  }
  auto& scrubs = transition.state().upkeep.scrubs;
  const api::ScrubRecord before = scrubs.contains(command.group) ? scrubs.at(command.group) : api::ScrubRecord();
  if (command.index <= before.index) {
    return refuse(ErrorCode::kPrecondition, "group {} was compared at index {} already", command.group, before.index);
  }
  api::ScrubRecord record{.index = command.index,
                          .hashes = command.hashes,
                          .trusted = hash_of_majority(command),
                          .wrong = before.wrong,
                          .damage = command.damage,
                          .repairs = before.repairs};
  judge_replicas(record);
  forget_non_members(config, command.group, record);
  // A replica that does not answer must not end an alarm.
  if (is_undecided(before) && !record.trusted && !is_undecided(record)) record = before;
  record.time = command.time;
  record.is_requested = false;
  scrubs[command.group] = std::move(record);
  return {};
}

Status on(Transition& transition, const TrustReplica& command) {
  if (!can_be_scrubbed(transition.config(), command.group)) return no_such_group(command.group);
  auto& scrubs = transition.state().upkeep.scrubs;
  const auto found = scrubs.find(command.group);
  if (found == scrubs.end() || !found->second.hashes.contains(command.node)) {
    return refuse(ErrorCode::kPrecondition, "node {} took no part in the newest comparison of group {}", command.node,
                  command.group);
  }
  api::ScrubRecord& record = found->second;
  const uint64_t hash = record.hashes.at(command.node);
  if (record.trusted == hash) return {};
  if (record.trusted) {
    return refuse(ErrorCode::kPrecondition, "the comparison of group {} is decided, against node {}", command.group,
                  command.node);
  }
  const bool may_be_wrong =
      transition.rules() >= kVersion4 && are_all_wrong(transition.config(), command.group, record);
  if (record.wrong.contains(command.node) && !may_be_wrong) {
    return refuse(ErrorCode::kPrecondition, "node {} has differed before, and awaits its repair", command.node);
  }
  record.trusted = hash;
  judge_replicas(record);
  return {};
}

Status on(Transition& transition, const ReportRepair& command) {
  auto& scrubs = transition.state().upkeep.scrubs;
  const auto found = scrubs.find(command.group);
  if (found == scrubs.end() || found->second.index != command.index) {
    return refuse(ErrorCode::kPrecondition, "group {} has another comparison", command.group);
  }
  found->second.repairs += found->second.wrong.erase(command.node);
  return {};
}

}  // namespace flux::ctrl
