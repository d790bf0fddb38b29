#include "server/aggregations.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::server {
namespace {

constexpr size_t kCursorsMax = 4'096;
constexpr size_t kAggregatedBytesMax = 512_MiB;
// The ids of 65,536 nodes stay below 2^53, so JavaScript keeps them.
constexpr unsigned kCursorNumberBits = 36;

Status no_such_cursor() { return {ErrorCode::kNotFound, std::string(kUnknownCursor)}; }

IndexGroups::Done answer_on(env::Loop& loop, IndexGroups::Done done) {
  return [&loop, done = std::move(done)](Result<index::GroupAnswer> answer) mutable {
    loop.post([done = std::move(done), answer = std::move(answer)]() mutable { done(std::move(answer)); });
  };
}

}  // namespace

void Aggregations::begin(env::Loop& loop, std::shared_ptr<IndexGroups> groups, const AggregateIndex& call,
                         IndexGroups::Done done) {
  const uint64_t memory = options_.memory_bytes_max ? options_.memory_bytes_max() : 0;
  const size_t bytes_max =
      memory == 0 ? kAggregatedBytesMax : std::clamp<size_t>(memory / 8, 8_MiB, kAggregatedBytesMax);
  const api::IndexId index = groups->index().id;
  const Result<std::shared_ptr<Aggregation>> made = Aggregation::make(loop, std::move(groups), call, means_, bytes_max);
  if (!made.ok()) return done(made.status());
  Aggregation* const aggregation = made->get();
  if (!call.cursor) {
    return aggregation->read(
        UINT64_MAX, [aggregation, done = std::move(done)](Result<index::GroupAnswer> rows) mutable {
          if (!rows.ok() || aggregation->has_ended()) return done(std::move(rows));
          done(Status(ErrorCode::kTooLarge, "the rows have too many bytes for one reply; use WITHCURSOR or LIMIT"));
        });
  }
  const Cursor cursor{*made, index, *call.cursor};
  const Result<uint64_t> id = add_cursor(loop, cursor);
  id.ok() ? read_next(*id, cursor, 0, std::move(done)) : done(id.status());
}

Result<uint64_t> Aggregations::add_cursor(env::Loop& loop, Cursor cursor) {
  const std::lock_guard lock(mutex_);
  if (cursors_.size() >= kCursorsMax)
    return Status(ErrorCode::kOverloaded, fmt::format("a node may have {} cursors; read or delete some", kCursorsMax));
  // The numbers follow the clock, so that a client's cursor from before a restart does not name a new one.
  last_number_ = std::max(last_number_ + 1, loop.wall_now().value() * 64);
  const uint64_t id = options_.self.value() << kCursorNumberBits | last_number_ % (uint64_t{1} << kCursorNumberBits);
  cursors_.emplace(id, std::move(cursor));
  return id;
}

void Aggregations::read(env::Loop& loop, const CursorCall& call, IndexGroups::Done done) {
  const NodeId node(call.read.id >> kCursorNumberBits);
  if (node == options_.self || !options_.pass_on) return read_own(loop, call, std::move(done));
  options_.pass_on(node, write_fields(call),
                   [done = answer_on(loop, std::move(done))](const Result<std::string>& answer) mutable {
                     done(answer.ok() ? read_fields<index::GroupAnswer>(*answer, "rows") : answer.status());
                   });
}

void Aggregations::serve(env::Loop& loop, std::string_view bytes, api::CallDone done) {
  const Result<CursorCall> call = read_fields<CursorCall>(bytes, "a read of a cursor");
  if (!call.ok()) return done(call.status());
  read_own(loop, *call, [done = std::move(done)](const Result<index::GroupAnswer>& rows) mutable {
    done(rows.ok() ? Result<std::string>(write_fields(*rows)) : rows.status());
  });
}

void Aggregations::read_own(env::Loop& loop, const CursorCall& call, IndexGroups::Done done) {
  std::unique_lock lock(mutex_);
  const auto found = cursors_.find(call.read.id);
  if (found == cursors_.end() || found->second.index != call.index) return lock.unlock(), done(no_such_cursor());
  if (std::exchange(found->second.is_busy, true))
    return lock.unlock(), done(Status(ErrorCode::kPrecondition, "another read of the cursor is under way"));
  const Cursor cursor = found->second;
  lock.unlock();
  env::Loop& home = cursor.aggregation->loop();
  home.post([self = shared_from_this(), cursor, read = call.read, done = answer_on(loop, std::move(done))]() mutable {
    cursor.aggregation->loop().cancel(cursor.timer);
    if (!read.deletes) return self->read_next(read.id, cursor, read.count, std::move(done));
    self->release(read.id, false);
    done(index::GroupAnswer());
  });
}

void Aggregations::read_next(uint64_t id, const Cursor& cursor, uint64_t count, IndexGroups::Done done) {
  Aggregation* const aggregation = cursor.aggregation.get();
  aggregation->read(
      count != 0 ? count : std::max<uint64_t>(cursor.options.count, 1),
      [table = weak_from_this(), id, aggregation, done = std::move(done)](Result<index::GroupAnswer> rows) mutable {
        const bool goes_on = rows.ok() && !aggregation->has_ended();
        if (goes_on) rows->cursor = std::to_string(id);
        if (const std::shared_ptr<Aggregations> self = table.lock()) self->release(id, goes_on);
        done(std::move(rows));
      });
}

void Aggregations::release(uint64_t id, bool goes_on) {
  const std::lock_guard lock(mutex_);
  if (!goes_on) return void(cursors_.erase(id));
  Cursor& cursor = cursors_.at(id);
  cursor.is_busy = false;
  const Millis idle(std::clamp<uint64_t>(cursor.options.idle_ms, 1, CursorOptions().idle_ms));
  cursor.timer = cursor.aggregation->loop().call_after(idle, [table = weak_from_this(), id] {
    if (const std::shared_ptr<Aggregations> self = table.lock()) self->end_if_idle(id);
  });
}

void Aggregations::end_if_idle(uint64_t id) {
  const std::lock_guard lock(mutex_);
  if (const auto found = cursors_.find(id); found != cursors_.end() && !found->second.is_busy) cursors_.erase(found);
}

}  // namespace flux::server
