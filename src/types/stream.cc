#include "types/stream.h"

#include <algorithm>

#include "types/stream_producers.h"

namespace flux::types {
namespace {

// The head has the shapes, and each XADD writes it.
constexpr size_t kShapesBytesMax = 256;
constexpr size_t kShapesMax = 16;

// Entries are named by their ids, which trimming does not shift. Other records are counted.
struct StreamCursor {
  uint8_t section = 0;  // the index of a StreamRecord
  StreamId id;
  uint64_t position = 0;
  static void fields(auto& self, auto& io) { io(self.section, self.id, self.position); }
};

}  // namespace

Stream::Stream(Context& context, std::string_view encoded_key, const Record* record)
    : Collection(context, encoded_key, record), exists_(record != nullptr) {
  if (exists_) state_ = context.take(read_fields<State>(stored_state(), "the state of a stream"));
}

StreamProducers Stream::producers() const { return StreamProducers(pages); }

Span Stream::span_of(StreamId first, StreamId last) const {
  return Span::between(first == StreamId() ? 0 : entries_.rank(first.key()),
                       last >= counters().last_id ? size() : entries_.rank(key_after(last.key())));
}

Span Stream::span_after(StreamId id) const {
  return id < counters().last_id ? span_of(*id.next(), StreamId::max()) : Span();
}

StreamId Stream::id_at(uint64_t position) const {
  const Tree::Walk walk(entries_, {position, 1}, Direction::kForward);
  return walk.is_done() ? StreamId() : StreamId::of_key(walk.item().bytes);
}

void Stream::visit(Span span, Direction direction, Visitor visit) const {
  absl::InlinedVector<std::string_view, 16> pairs;
  for (const std::string_view element : entries_.walk(span, direction)) {
    Decoder values(element);
    const StreamId id = StreamId::read_key(values);
    const size_t shape = values.u8();
    if (shape > state_.shapes.size()) return pages.fail_as_damaged();
    Decoder shaped(shape > 0 ? std::string_view(state_.shapes[shape - 1]) : std::string_view());
    for (pairs.clear(); values.remaining() > 0; pairs.push_back(values.bytes()))
      pairs.push_back((shape > 0 ? shaped : values).bytes());
    if (!visit(id, pairs)) return;
  }
}

uint8_t Stream::shape_of(std::span<const std::string_view> pairs) {
  std::string names;
  for (size_t i = 0; i < pairs.size() && names.size() <= kShapesBytesMax; i += 2) Encoder(names).bytes(pairs[i]);
  std::vector<std::string>& shapes = state_.shapes;
  size_t bytes = names.size();
  for (size_t i = 0; i < shapes.size(); bytes += shapes[i++].size()) {
    if (shapes[i] == names) return static_cast<uint8_t>(i + 1);
  }
  if (bytes > kShapesBytesMax || shapes.size() >= kShapesMax) return 0;
  shapes.push_back(std::move(names));
  return static_cast<uint8_t>(shapes.size());
}

void Stream::add(StreamId id, std::span<const std::string_view> pairs) {
  const uint8_t shape = shape_of(pairs);
  std::string element = id.key();
  Encoder encoder(element);
  encoder.u8(shape);
  for (size_t i = 0; i < pairs.size(); ++i) {
    if (shape == 0 || i % 2 == 1) encoder.bytes(pairs[i]);
  }
  // A larger entry could never be read.
  if (element.size() + pairs.size() > context().limits().element_bytes + 32_KiB)
    return context().fail(check_string_size(UINT64_MAX, context().limits().element_bytes));
  entries_.insert(size(), element);
  counters().last_id = id;
  ++counters().added;
  if (!is_heard()) return;
  // The edits will be unlisted whatever bytes they get, so a very large entry needs no other copy.
  if (element.size() > 2 * api::kHashEditsBytesMax) return note(api::HashEdit::Kind::kSet, id.text(), element);
  note(api::HashEdit::Kind::kSet, id.text(), api::write_strings(pairs));
}

bool Stream::erase(StreamId id) {
  const Span span = span_of(id, id);
  if (span.count == 0) return false;
  entries_.erase(span);
  counters().last_deleted = std::max(counters().last_deleted, id);
  note(api::HashEdit::Kind::kDelete, id.text());
  return true;
}

void Stream::trim(uint64_t count) {
  if (count > 0 && is_heard()) note(api::HashEdit::Kind::kDeleteRange, id_at(count - 1).text());
  entries_.erase({0, count});
}

void Stream::trim_entry(StreamId id) {
  const StreamId last_deleted = counters().last_deleted;
  erase(id);
  counters().last_deleted = last_deleted;
}

bool Stream::has_hole_from(StreamId id) const {
  const StreamId hole = counters().last_deleted;
  return size() > 0 && hole != StreamId() && id <= hole && id_at(0) <= hole;
}

std::optional<uint64_t> Stream::added_through(StreamId id) const {
  const StreamCounters& all = counters();
  if (all.added == 0 || id == all.last_id || (size() == 0 && id < all.last_id)) return all.added;
  const StreamId first = id_at(0);
  const bool has_holes = all.last_deleted != StreamId() && all.last_deleted >= first;
  if (id > all.last_id || id > first || has_holes) return std::nullopt;
  return all.added - size() + (id == first ? 1 : 0);
}

void Stream::deliver(StreamGroup& group, StreamId id) const {
  // The count must not go on across entries that were trimmed or deleted before the group came to them.
  const bool has_skipped =
      follows_version_3() ? group.last_delivered < id_at(0) || has_hole_from(group.last_delivered) : has_hole_from(id);
  const bool counts_on = group.entries_read && !has_skipped;
  if (counts_on || counters().added > 0) group.entries_read = counts_on ? *group.entries_read + 1 : added_through(id);
  group.last_delivered = id;
}

std::optional<int64_t> Stream::lag_of(const StreamGroup& group) const {
  if (size() == 0 && follows_version_3()) return 0;
  // What was trimmed before the group came to it is no lag.
  const bool is_counted =
      group.entries_read && !has_hole_from(group.last_delivered) && size() > 0 && group.last_delivered >= id_at(0);
  const std::optional<uint64_t> read =
      is_counted && counters().added > 0 ? group.entries_read : added_through(group.last_delivered);
  return read ? std::optional(static_cast<int64_t>(counters().added - *read)) : std::nullopt;
}

bool Stream::has_idle_entry(std::string_view group, uint64_t idle_min) const {
  constexpr uint64_t kLooksMax = 256;  // each change of a stream with waiters comes here
  const WallMillis now = context().now;
  bool is_found = false;
  groups_.visit_pending(groups_.pending_of({group}).limit(Direction::kForward, 0, kLooksMax), false,
                        [&](const StreamPending& each) {
                          is_found = each.delivered <= now && now.value() - each.delivered.value() >= idle_min &&
                                     span_of(each.id, each.id).count > 0;
                          return !is_found;
                        });
  return is_found;
}

Supply Stream::supply(const Wanted& wanted) const {
  if (wanted.group) {
    const std::optional<StreamGroup> group = groups_.find(*wanted.group);
    if (!group) return {.waiters = Supply::kForAll};  // all get the error
    const uint64_t unread = span_after(group->last_delivered).count;
    if (!wanted.after) return {.waiters = unread};
    const Result<ClaimWanted> claim = read_fields<ClaimWanted>(*wanted.after, "a wait");
    if (!claim.ok()) return {.waiters = unread};
    // The door waits with `last_id` in the place of `after`.
    if (!claim->has_tried)
      return {.waiters = Supply::kForAll, .last_id = write_fields(ClaimWanted{claim->idle_min, true})};
    return {.waiters = unread + (has_idle_entry(group->name, claim->idle_min) ? 1 : 0)};
  }
  if (!wanted.after) return {.last_id = counters().last_id.key()};
  return {.waiters = span_after(StreamId::of_key(*wanted.after)).count > 0 ? Supply::kForAll : 0};
}

std::string Stream::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  const Result<StreamCursor> given = read_fields<StreamCursor>(cursor, "a cursor");
  StreamCursor at = given.ok() ? *given : StreamCursor();
  bool is_full = false;
  const auto append = [&](const StreamRecord& record) {
    const std::string text = write_fields(record);
    is_full = !contents.empty() && contents.size() + text.size() > bytes;
    if (!is_full) Encoder(contents).bytes(text), ++at.position;
    return !is_full;
  };
  for (; at.section < std::variant_size_v<StreamRecord>; at = {.section = static_cast<uint8_t>(at.section + 1)}) {
    const Span rest{at.position, UINT64_MAX};
    if (at.section == 0) {
      visit(span_of(at.id, StreamId::max()), Direction::kForward,
            [&](StreamId id, std::span<const std::string_view> pairs) {
              return append(StreamEntry{at.id = id, api::write_strings(pairs)});
            });
    }
    if (at.section == 1) append(counters());
    if (at.section == 2) groups_.visit_groups(rest, append);
    if (at.section == 3) groups_.visit_consumers(rest, append);
    if (at.section == 4) groups_.visit_pending(rest, false, append);
    if (at.section == 5) {
      groups_.visit_consumers(rest, [&](const StreamConsumer& each) {
        const std::optional<StreamGroups::Times> times = groups_.times_of(each.group, each.name);
        if (times && times->active != each.seen) return append(StreamActivity{each.group, each.name, times->active});
        return ++at.position, true;
      });
    }
    if (at.section == 6) {
      if (const std::optional<StreamProducing> producing = producers().state()) append(*producing);
    }
    if (at.section == 7) producers().visit(rest, append);
    if (is_full) return write_fields(at);
  }
  return {};
}

void Stream::import_piece(std::string_view contents) {
  for (const std::string_view text : read_piece(contents, 1)) {
    const Result<StreamRecord> record = read_fields<StreamRecord>(text, "a record of a stream");
    const bool is_known = record.ok() && (follows_version_3() || !needs_version_3(*record));
    if (is_known && std::visit([this](const auto& each) { return import(each); }, *record)) continue;
    return context().fail(invalid_argument("the contents of a stream are malformed"));
  }
}

bool Stream::import(const StreamEntry& entry) {
  const api::Strings pairs = read_piece(entry.pairs, 2);
  return entry.id > counters().last_id && !pairs.empty() && (add(entry.id, pairs), true);
}

bool Stream::import(const StreamCounters& given) {
  return (size() == 0 || given.last_id >= id_at(size() - 1)) && (counters() = given, true);
}

bool Stream::import(const StreamGroup& group) { return !groups_.find(group.name) && (groups_.put(group), true); }

bool Stream::import(const StreamConsumer& consumer) {
  const bool is_left_out = consumer.is_nobody() && context().store.cluster_version() >= kVersion4;
  return groups_.find(consumer.group) && (is_left_out || groups_.put(consumer));
}

bool Stream::import(const StreamPending& pending) {
  if (pending.is_released() && context().store.cluster_version() >= kVersion4) {
    if (!groups_.find(pending.group) || groups_.find_pending(pending.group, pending.id)) return false;
    groups_.release(pending.group, pending.id, pending.deliveries, pending.delivered.value());
    return true;
  }
  const bool is_valid =
      groups_.has_consumer(pending.group, pending.consumer) && !groups_.find_pending(pending.group, pending.id);
  return is_valid && (groups_.put(pending), true);
}

bool Stream::import(const StreamActivity& activity) {
  const std::optional<StreamGroups::Times> times = groups_.times_of(activity.group, activity.consumer);
  return times && (groups_.put({activity.group, activity.consumer, times->seen}, activity.active), true);
}

bool Stream::import(const StreamProducing& producing) {
  return producing.is_valid() && (producers().put(producing), true);
}

bool Stream::import(const StreamProduced& produced) {
  StreamProducers all = producers();
  const bool is_valid = all.state() && !produced.producer.empty() && !all.find(produced.producer, produced.name);
  return is_valid && (all.put(produced), true);
}

std::optional<Record> Stream::finish() {
  const uint64_t count = size();
  pages.flush();
  return make_record(kType, count, write_fields(state_));
}

}  // namespace flux::types
