#include "server/resp/pipeline/read_pipeline.h"

#include <algorithm>
#include <array>

#include "api/read_codec.h"

namespace flux::server::resp {
namespace {

// Whether some keys of a run may have had an answer, if they had been read alone.
bool concerns_only_some(const api::ReadReply& failed) {
  constexpr ErrorCode kOfOneKey[] = {ErrorCode::kWrongType,  ErrorCode::kTooLarge,       ErrorCode::kNoSpace,
                                     ErrorCode::kIo,         ErrorCode::kCorruption,     ErrorCode::kUnsupported,
                                     ErrorCode::kCrossShard, ErrorCode::kInvalidArgument};
  const bool has_moved = !failed.parts.empty();
  return has_moved || std::ranges::find(kOfOneKey, failed.status.code()) != std::end(kOfOneKey);
}

}  // namespace

void ReadPipeline::begin(uint64_t number, api::ReadRequest& request, bool may_join_run) {
  request.keyspace = settings_.keyspace;
  request.cross_group = settings_.cross_group;
  settings_.read_level.set_in(request);
  if (owner_.needs_newest()) request.consistency = api::Consistency::kLinearizable;
  if (const std::optional<GroupId> group = may_join_run ? group_for_run(request) : std::nullopt)
    return join_run(*group, number, request);
  ReplySlot& slot = replies_.at(number);
  if (const Status status = api::OwnedRead::encode(request, slot.bytes); !status.ok())
    return complete(number, [&](Reply& reply) { reply.error(status); });
  if (has_unsent_runs()) send_runs();  // a later read must not show an older value
  send_read(number, request);
}

// A gateway caches and joins reads by their keys.
std::optional<GroupId> ReadPipeline::group_for_run(const api::ReadRequest& request) const {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (context_.proxy != nullptr || get == nullptr || get->keys.size() != 1 || get->query.aspect == api::Aspect::kUse)
    return std::nullopt;
  if (get->wanted().aspect != api::Aspect::kString && !owner_.has_version(kVersion2)) return std::nullopt;
  return owner_.kv().group_for_run(request.keyspace, get->keys.front());
}

// The positions are added only here. A slot does not store them, since a session of many groups has many.
void ReadPipeline::add_positions(uint64_t number, api::ReadRequest& request) const {
  if (request.consistency != api::Consistency::kSession) return;
  if (history_.seen.is_complete() && number >= history_.seen_since) {
    request.after = history_.seen.all();
  } else {
    request.consistency = api::Consistency::kLinearizable;
  }
}

void ReadPipeline::send_read(uint64_t number, api::ReadRequest& request) {
  add_positions(number, request);
  replies_.at(number).sent = ++sends_;
  if (Groups groups = groups_to_guard(request); !groups.empty()) open_.emplace(number, std::move(groups));
  owner_.kv().read(request, [this, held = ReadOwnerPtr(&owner_), number](const api::ReadReply& answer) {
    const bool is_early = !open_.empty() && has_passed(number, answer);
    if (!open_.empty()) open_.erase(number);
    replies_.at(number).has_passed = is_early;
    if (!answer_read(number, answer, is_early)) postpone(number);
  });
}

// A gateway answers weak reads from its cache, in any order.
ReadPipeline::Groups ReadPipeline::groups_to_guard(const api::ReadRequest& request) const {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (get == nullptr || get->wanted().aspect <= api::Aspect::kIfString) return {};
  if (context_.proxy != nullptr && request.consistency > api::Consistency::kLease) return {};
  if (const std::optional<GroupId> only = owner_.kv().only_group()) return {*only};
  Groups groups;
  for (const std::string_view key : get->keys) {
    const std::optional<GroupId> group = owner_.kv().group_for_run(request.keyspace, key);
    if (group && std::ranges::find(groups, *group) == groups.end()) groups.push_back(*group);
  }
  return groups;
}

bool ReadPipeline::answer_read(uint64_t number, const api::ReadReply& answer, bool is_unusable) {
  ReplySlot& at = replies_.at(number);
  if (std::exchange(at.repeated, false)) --repeated_;
  if ((is_unusable || is_overtaken(number)) && !replies_.is_closed()) return false;
  size_t bytes = answer.status.code() == ErrorCode::kOutOfMemory ? api::kReplyBytesMax : 1;
  for (const api::Item& item : answer.items) bytes += item.value.size();
  if (!has_room(number) || (replies_.may_wait_for_memory(bytes) && waits_for_memory(answer, bytes))) {
    repeated_max_ = std::clamp<size_t>(kUnsentBytesMax / bytes, 1, kRepeatedMax);
    return false;
  }
  const ReadFormatter formatter = at.read_format;
  const int64_t given = at.extra;
  replies_.note_end(at, answer.status.code(), answer.stages);
  context_.stats.usage.looked_up(*at.command, answer.items);
  if (answer.status.code() == ErrorCode::kLost) history_.seen.forget_lost();  // the client is told once
  if (answer.status.ok()) {
    history_.seen.note(answer.positions());
    history_.last_read = {.served = answer.served, .age = answer.age};
  }
  if (answer.shared != nullptr && answer.status.ok()) [[unlikely]] {
    replies_.write_in_pieces(number, answer);
    return owner_.finish(number), true;
  }
  complete(number, [&](Reply& reply) {
    if (!answer.status.ok()) return reply.error(answer.status);
    formatter(reply, answer, given);
  });
  return true;
}

// A few bytes of requests can ask for more than the memory holds: many large values, or one of them many times. So a
// reply that finds no room is dropped, and the read is sent again when the client has read what was before it.
bool ReadPipeline::has_room(uint64_t number) const {
  if (replies_.is_closed()) return true;
  // A later read of a key must not show an older value.
  if (!postponed_.empty() && *postponed_.begin() < number) return false;
  return replies_.has_room_for(number);
}

// The memory must hold the reply, and the next answer, which is made before anybody knows its size.
bool ReadPipeline::waits_for_memory(const api::ReadReply& answer, size_t bytes) {
  if (replies_.is_closed() || !replies_.reply_must_wait(2 * bytes)) return false;
  if (context_.large_values.find(answer) != nullptr) return false;
  if (!std::exchange(awaits_memory_, true)) await_memory(3 * bytes);
  return true;
}

void ReadPipeline::await_memory(size_t bytes) {
  replies_.room().retry_later([this, held = ReadOwnerPtr(&owner_), bytes] {
    if (replies_.is_closed()) return;
    if (replies_.reply_must_wait(bytes)) return await_memory(bytes);
    awaits_memory_ = false;
    repeat_postponed();
  });
}

void ReadPipeline::postpone(uint64_t number) {
  postponed_.insert(number);
  repeat_postponed();  // there may be room by now, for this read or for an earlier one
  owner_.on_postponed();
}

void ReadPipeline::repeat_postponed() {
  if (awaits_memory_) return;
  std::vector<std::string_view> keys;
  while (!replies_.is_closed() && repeated_ < repeated_max_ && !postponed_.empty() && has_room(*postponed_.begin())) {
    const uint64_t number = *postponed_.begin();
    ReplySlot& slot = replies_.at(number);
    if (slot.has_passed && !open_.empty() && open_.begin()->first < number) return;  // it would pass again
    postponed_.erase(postponed_.begin());
    slot.repeated = true;
    ++repeated_;
    note_repeated(number);
    const Result<api::OwnedRead> read = api::OwnedRead::decode(slot.bytes);
    api::ReadRequest request = read.value().view(keys);
    send_read(number, request);
  }
}

// A read that is sent again may see more than later reads that were sent before. Of the repetitions, only those are
// kept that no earlier read has had since, so both numbers of their list ascend.
void ReadPipeline::note_repeated(uint64_t number) {
  while (!repetitions_.empty() && repetitions_.back().number >= number) repetitions_.pop_back();
  repetitions_.push_back({.number = number, .sent = sends_ + 1});
  while (repetitions_.size() > 1 && repetitions_[1].number < replies_.first()) repetitions_.pop_front();
}

bool ReadPipeline::is_overtaken(uint64_t number) const {
  const auto later = std::partition_point(repetitions_.begin(), repetitions_.end(),
                                          [number](const Repetition& each) { return each.number < number; });
  return later != repetitions_.begin() && std::prev(later)->sent > replies_.at(number).sent;
}

void ReadPipeline::join_run(GroupId group, uint64_t slot, const api::ReadRequest& request) {
  auto run = std::ranges::find(runs_, group, &ReadRun::group);
  if (run == runs_.end()) run = runs_.insert(run, std::make_unique<ReadRun>(group, request));
  const auto& get = std::get<api::GetRequest>(request.what);
  (*run)->add(slot, get.keys.front(), get.wanted());
  if ((*run)->slots().size() == ReadRun::kReadsMax || runs_.size() == ReadRun::kReadsMax) send_runs();
}

void ReadPipeline::send_runs() {
  ReadRun::Views views;
  for (std::unique_ptr<ReadRun>& run : runs_) {
    const std::span<const uint64_t> slots = run->slots();
    api::ReadRequest request = slots.size() == 1 ? run->alone(0, views) : run->whole(views);
    if (slots.size() == 1) {
      keep_read(slots.front(), request);
      send_read(slots.front(), request);
      continue;
    }
    add_positions(slots.front(), request);
    ++sends_;
    open_.emplace(slots.front(), Groups{run->group()});
    for (const uint64_t slot : slots) replies_.at(slot).sent = sends_;
    owner_.kv().read(request, [this, held = ReadOwnerPtr(&owner_), run = std::move(run)](const api::ReadReply& answer) {
      on_run_answered(*run, answer);
    });
  }
  runs_.clear();
}

void ReadPipeline::keep_read(uint64_t slot, const api::ReadRequest& small) {
  const Status kept = api::OwnedRead::encode(small, replies_.at(slot).bytes);
  FLUX_CHECK(kept.ok());
}

// A long read waits for its thread, and any read waits if one of its keys must expire first. It then shows a newer
// state than the later reads that its group has answered meanwhile.
bool ReadPipeline::has_passed(uint64_t slot, const api::ReadReply& answer) const {
  const std::span<const api::Position> positions = answer.positions();
  const auto has_answered = [&](GroupId group) {
    return std::ranges::find(positions, group, &api::Position::group) != positions.end();
  };
  return answer.status.ok() && std::any_of(open_.begin(), open_.lower_bound(slot), [&](const auto& earlier) {
           return std::ranges::any_of(earlier.second, has_answered);
         });
}

void ReadPipeline::on_run_answered(const ReadRun& run, const api::ReadReply& answer) {
  const std::span<const uint64_t> slots = run.slots();
  open_.erase(slots.front());
  const bool is_early = has_passed(slots.front(), answer);
  const bool is_unusable = answer.status.ok() ? is_early : concerns_only_some(answer);
  api::ReadReply one = answer;
  for (size_t i = 0; i < slots.size(); ++i) {
    const bool has_item = i < answer.items.size();
    one.items = has_item ? answer.items.subspan(i, 1) : std::span<const api::Item>();
    if (answer_read(slots[i], one, is_unusable || (answer.status.ok() && !has_item))) continue;
    ReadRun::Views views;
    keep_read(slots[i], run.alone(i, views));
    replies_.at(slots[i]).has_passed = is_early;
    postpone(slots[i]);
  }
}

}  // namespace flux::server::resp
