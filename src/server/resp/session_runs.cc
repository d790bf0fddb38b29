// How a session joins the reads of a pipeline into runs.
#include <algorithm>
#include <array>

#include "api/read_codec.h"
#include "server/resp/session.h"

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

std::optional<GroupId> Session::group_for_run(const api::ReadRequest& request) {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (get == nullptr || get->keys.size() != 1 || get->query.aspect == api::Aspect::kUse) return std::nullopt;
  if (get->wanted().aspect != api::Aspect::kString && !has_version_2()) return std::nullopt;
  return kv().group_for_run(request.keyspace, get->keys.front());
}

void Session::join_run(GroupId group, uint64_t slot, const api::ReadRequest& request) {
  auto run = std::ranges::find(runs_, group, &ReadRun::group);
  if (run == runs_.end()) run = runs_.insert(run, std::make_unique<ReadRun>(group, request));
  const auto& get = std::get<api::GetRequest>(request.what);
  (*run)->add(slot, get.keys.front(), get.wanted());
  if ((*run)->slots().size() == ReadRun::kReadsMax || runs_.size() == ReadRun::kReadsMax) send_runs();
}

void Session::send_runs() {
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
    open_runs_.emplace(slots.front(), run->group());
    for (const uint64_t slot : slots) slots_[slot - first_slot_].sent = sends_;
    kv().read(request, [self = SessionPtr(this), run = std::move(run)](const api::ReadReply& answer) {
      self->on_run_answered(*run, answer);
    });
  }
  runs_.clear();
}

void Session::keep_read(uint64_t slot, const api::ReadRequest& small) {
  const Status kept = api::OwnedRead::encode(small, slots_[slot - first_slot_].bytes);
  FLUX_CHECK(kept.ok());
}

// A run waits if one of its keys must expire first. Its other keys would then be read after later reads of them, and
// show a newer value than those.
bool Session::has_passed_run(uint64_t slot, const api::ReadReply& answer) const {
  const std::span<const api::Position> positions = answer.positions();
  return answer.status.ok() && std::any_of(open_runs_.begin(), open_runs_.lower_bound(slot), [&](const auto& run) {
           return std::ranges::find(positions, run.second, &api::Position::group) != positions.end();
         });
}

void Session::on_run_answered(const ReadRun& run, const api::ReadReply& answer) {
  const std::span<const uint64_t> slots = run.slots();
  open_runs_.erase(slots.front());
  const bool is_unusable = answer.status.ok() ? has_passed_run(slots.front(), answer) : concerns_only_some(answer);
  api::ReadReply one = answer;
  for (size_t i = 0; i < slots.size(); ++i) {
    const bool has_item = i < answer.items.size();
    one.items = has_item ? answer.items.subspan(i, 1) : std::span<const api::Item>();
    if (answer_read(slots[i], one, is_unusable || (answer.status.ok() && !has_item))) continue;
    ReadRun::Views views;
    keep_read(slots[i], run.alone(i, views));
    postpone(slots[i]);
  }
}

}  // namespace flux::server::resp
