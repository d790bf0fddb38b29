// Reads of indexes take turns with all other work of the loop (docs/design/0034-indexes.md).
#include "base/portion.h"
#include "base/probe.h"
#include "node/replica/replica.h"

namespace flux::node {
namespace {

constexpr Micros kSearchSlice = Millis(2);
// The clock of the simulator stands still during a turn.
constexpr size_t kStepsOfSliceMax = 32;
// Each one holds a snapshot.
constexpr size_t kLongSearchesMax = 64;

}  // namespace

void Replica::begin_search(WaitingRead read, WallMillis wall) {
  if (read.consistency == api::Consistency::kLease && leads() && !core_->lease_valid(host_.loop().precise_now())) {
    read.consistency = api::Consistency::kLinearizable;
    reads_.add_new(std::move(read));
    return host_.wake(*this);
  }
  Result<std::unique_ptr<kv::IndexRead>> work =
      state_machine_.begin_read(std::get<api::IndexRequest>(read.view(read_keys_).what), read.keyspace(), wall);
  if (!work.ok()) return read.slot.free(), read.done({.status = work.status()});
  api::ReadReply reply = reply_now();
  set_served(reply, read.consistency);
  go_on_searching({.work = *std::move(work), .reply = std::move(reply), .read = std::move(read)});
}

void Replica::go_on_searching(ReadQueue::Searching search) {
  if (reads_.searching_count() > 0) host_.wake(*this);
  const MonoTime until = host_.loop().precise_now() + kSearchSlice;
  Result<bool> has_ended = search.work->step();
  for (size_t steps = 1;
       has_ended.ok() && !*has_ended && steps < portion(kStepsOfSliceMax) && host_.loop().precise_now() < until;
       ++steps)
    has_ended = search.work->step();
  if (has_ended.ok() && !*has_ended) {
    FLUX_PROBE("a search takes several rounds");
    if (host_.loop().now() >= search.read.deadline) {
      has_ended = Status(ErrorCode::kTimeout, "the search did not end in time (--request-timeout); narrow it");
    } else if (reads_.searching_count() >= kLongSearchesMax) {
      has_ended = Status(ErrorCode::kOverloaded, "too many long searches are running");
    } else {
      reads_.add_searching(std::move(search));
      return host_.wake(*this);
    }
  }
  if (has_ended.ok() && search.work->overdue())
    return commit_expiry_then_read({*search.work->overdue()}, std::move(search.read));
  if (has_ended.ok() && !search.work->answer().is_built && !may_grow())
    search.work->answer().faults = {
        "building waits until a node uses less memory than --max-memory, and has space on its disk"};
  const std::string answer = has_ended.ok() ? write_fields(search.work->answer()) : "";
  const api::Item item{.found = true, .value = answer};
  search.reply.status = has_ended.status();
  search.reply.items = {&item, 1};
  search.read.slot.free();
  search.read.done(search.reply);
}

}  // namespace flux::node
