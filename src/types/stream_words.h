// The arguments and answers that the commands on streams share.
#pragma once

#include <fmt/core.h>

#include "api/feed.h"
#include "types/row.h"
#include "types/stream.h"

namespace flux::types {

// Takes neither "-" nor "+".
inline StreamId parse_id(Args& args, std::string_view word, uint64_t missing = 0) {
  const std::optional<StreamId> id = StreamId::parse(word, missing);
  if (!id) args.fail("Invalid stream ID specified as stream command argument");
  return id.value_or(StreamId());
}

inline StreamId parse_id_or_end(Args& args, std::string_view word, uint64_t missing = 0) {
  return word == "-" ? StreamId() : word == "+" ? StreamId::max() : parse_id(args, word, missing);
}

// Returns the first or the last id of a range. An id after "(" is left out.
inline StreamId parse_range_end(Args& args, std::string_view word, bool is_last) {
  const uint64_t missing = is_last ? UINT64_MAX : 0;
  if (word.size() < 2 || word.front() != '(') return parse_id_or_end(args, word, missing);
  const StreamId outside = parse_id(args, word.substr(1), missing);
  const std::optional<StreamId> inside = is_last ? outside.previous() : outside.next();
  if (!inside) args.fail(is_last ? "invalid end ID for the interval" : "invalid start ID for the interval");
  return inside.value_or(StreamId());
}

inline Several<StreamId> parse_ids(Args& args) {
  Several<StreamId> ids;
  while (!args.done()) ids.push_back(parse_id(args, args.word()));
  return ids;
}

// The policy for an entry that groups still need: KEEPREF, DELREF or ACKED.
enum class Needed : uint8_t { kKeepPending = 1, kErasePending = 2, kKeepEntry = 3 };
constexpr Needed last_of(Needed) { return Needed::kKeepEntry; }

// Takes the next word if it names a policy.
inline std::optional<Needed> parse_needed(Args& args) {
  if (args.option("keepref")) return Needed::kKeepPending;
  if (args.option("delref")) return Needed::kErasePending;
  return args.option("acked") ? std::optional(Needed::kKeepEntry) : std::nullopt;
}

// The names of all groups, with their last delivered ids.
using Readers = std::vector<std::pair<std::string, StreamId>>;
inline Readers readers_of(const StreamGroups& groups) {
  Readers readers;
  groups.visit_groups({0, groups.size()}, [&](const StreamGroup& each) {
    return readers.emplace_back(each.name, each.last_delivered), true;
  });
  return readers;
}

// A negative count is 0.
inline uint64_t parse_amount(Args& args, std::string_view error = Args::kNotInteger) {
  return static_cast<uint64_t>(std::max<int64_t>(args.integer(error), 0));
}

// The caller adds `more` elements to the entry.
inline void answer_entry(Answer& answer, StreamId id, std::span<const std::string_view> pairs, size_t more = 0) {
  answer.array(2 + more);
  answer.string(id.text());
  answer.array(pairs.size());
  for (const std::string_view each : pairs) answer.string(each);
}

// Answers with the entries one after another, in no array.
inline void answer_entries(Answer& answer, const Stream& stream, Span span, Direction direction = Direction::kForward) {
  stream.visit(span, direction, [&](StreamId id, auto pairs) { return answer_entry(answer, id, pairs), true; });
}

inline uint64_t idle_time(WallMillis since, WallMillis now) { return now.value() - std::min(since, now).value(); }

inline bool is_released(const Keys& keys, const StreamPending& pending) {
  return pending.is_released() && keys.cluster_version() >= kVersion4;
}

inline bool is_idle(const Keys& keys, const StreamPending& pending, WallMillis now, uint64_t idle_min) {
  return idle_time(pending.delivered, now) >= idle_min || is_released(keys, pending);
}

// The count of an entry that XNACK has given up.
inline constexpr uint64_t kDeliveriesMax = INT64_MAX;
inline uint64_t one_more_delivery(const Keys& keys, uint64_t deliveries) {
  return deliveries == kDeliveriesMax && keys.cluster_version() >= kVersion4 ? deliveries : deliveries + 1;
}

// A name as an error quotes it.
inline std::string_view quoted(std::string_view name) {
  return name.substr(0, std::min<size_t>(name.find('\0'), 1_KiB));
}

// Fails if the stream at a place lacks the group. `more` ends the error.
inline std::optional<StreamGroup> need_group(Keys& keys, size_t place, std::string_view name,
                                             std::string_view more = {}) {
  const std::optional<StreamGroup> group = keys.open<Stream>(place).groups().find(name);
  if (!group)
    keys.fail_with(
        fmt::format("NOGROUP No such key '{}' or consumer group '{}'{}", quoted(keys.name(place)), quoted(name), more));
  return group;
}

// The same for the subcommands, which tell a missing key apart.
inline std::optional<StreamGroup> need_group_of_key(Keys& keys, std::string_view name) {
  const std::optional<StreamGroup> group = keys.open<Stream>(0).groups().find(name);
  if (!group)
    keys.fail_with(
        fmt::format("NOGROUP No such consumer group '{}' for key name '{}'", quoted(name), quoted(keys.name(0))));
  return group;
}

// Notes that a consumer was seen and active now, and saves the stream if the consumer is new.
inline void see_consumer(Keys& keys, Stream& stream, std::string_view group, std::string_view name) {
  if (stream.groups().put(StreamConsumer{group, name, keys.time_of_day()})) keys.save(stream, "xgroup-createconsumer");
}

// Notes that a consumer was seen now, although it has got no pending entry. Saves the stream if that is a change.
// REQUIRES: cluster version 3.
inline void see_inactive_consumer(Keys& keys, Stream& stream, std::string_view group, std::string_view name) {
  const std::optional<StreamGroups::Times> old = stream.groups().times_of(group, name);
  // Each change aborts a WATCH of the stream, so a consumer that polls in a loop must not cause one each time.
  constexpr uint64_t kSeenStepMillis = 100;
  const uint64_t step = old && old->active != old->seen ? kSeenStepMillis : 1;
  if (old && old->seen <= keys.time_of_day() && keys.time_of_day() < old->seen + step) return;
  stream.groups().put({group, name, keys.time_of_day()}, old ? old->active : std::nullopt);
  old ? keys.save(stream, "xconsumer", api::kSilentEvent) : keys.save(stream, "xgroup-createconsumer");
}

// The rows of stream_read_commands.cc, for stream_rows().
void append_stream_read_rows(Rows& rows);

}  // namespace flux::types
