// How a session joins the reads of a pipeline into runs.
#include <algorithm>
#include <array>

#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// Whether some keys of a run may have had an answer, if they had been read alone.
bool concerns_only_some(const api::ReadReply& failed) {
  constexpr ErrorCode kOfOneKey[] = {ErrorCode::kWrongType, ErrorCode::kTooLarge,   ErrorCode::kNoSpace,
                                     ErrorCode::kIo,        ErrorCode::kCorruption, ErrorCode::kUnsupported};
  const bool has_moved = !failed.parts.empty();
  return has_moved || std::ranges::find(kOfOneKey, failed.status.code()) != std::end(kOfOneKey);
}

}  // namespace

bool Session::join_run(uint64_t slot, const api::ReadRequest& request) {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (get == nullptr || get->keys.size() != 1 || get->wanted().aspect != api::Aspect::kString) return false;
  const std::optional<GroupId> group = kv().group_of(request.keyspace, get->keys.front());
  if (!group) return false;
  auto run = std::ranges::find(runs_, *group, &ReadRun::group);
  if (run == runs_.end()) run = runs_.insert(run, {.group = *group, .request = request});
  if (run->slots.empty()) run->keys.reserve(ReadRun::kReadsMax * std::min<size_t>(get->keys.front().size(), 64));
  run->slots.push_back(slot);
  run->keys.append(get->keys.front());
  run->key_ends.push_back(static_cast<uint32_t>(run->keys.size()));
  if (run->slots.size() == ReadRun::kReadsMax || runs_.size() == ReadRun::kReadsMax) send_runs();
  return true;
}

void Session::send_runs() {
  for (ReadRun& run : runs_) {
    std::array<std::string_view, ReadRun::kReadsMax> keys;
    for (size_t i = 0, begin = 0; i < run.slots.size(); begin = run.key_ends[i++]) {
      keys[i] = std::string_view(run.keys).substr(begin, run.key_ends[i] - begin);
    }
    run.request.what = api::GetRequest{.keys = std::span(keys).first(run.slots.size())};
    if (run.slots.size() == 1) {
      send_read(run.slots.front(), run.request);
      continue;
    }
    add_positions(run.slots.front(), run.request);
    ++sends_;
    open_runs_.emplace(run.slots.front(), run.group);
    for (const uint64_t slot : run.slots) slots_[slot - first_slot_].sent = sends_;
    kv().read(run.request, [self = SessionPtr(this), slots = std::move(run.slots)](const api::ReadReply& answer) {
      self->on_run_answered(slots, answer);
    });
  }
  runs_.clear();
}

// A run waits if one of its keys must expire first. Its other keys would then be read after later reads of them, and
// show a newer value than those.
bool Session::has_passed_run(uint64_t slot, const api::ReadReply& answer) const {
  const std::span<const api::Position> positions = answer.positions();
  return answer.status.ok() && std::any_of(open_runs_.begin(), open_runs_.lower_bound(slot), [&](const auto& run) {
           return std::ranges::find(positions, run.second, &api::Position::group) != positions.end();
         });
}

void Session::on_run_answered(std::span<const uint64_t> slots, const api::ReadReply& answer) {
  open_runs_.erase(slots.front());
  const bool is_unusable = answer.status.ok()
                               ? answer.items.size() != slots.size() || has_passed_run(slots.front(), answer)
                               : concerns_only_some(answer);
  api::ReadReply one = answer;
  for (size_t i = 0; i < slots.size(); ++i) {
    one.items = i < answer.items.size() ? answer.items.subspan(i, 1) : std::span<const api::Item>();
    on_read_answered(slots[i], one, is_unusable);
  }
}

}  // namespace flux::server::resp
