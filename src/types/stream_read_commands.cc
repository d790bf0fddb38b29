// XREAD and XREADGROUP.
#include <queue>
#include <tuple>

#include "api/feed.h"
#include "types/stream_words.h"

namespace flux::types {
namespace {

// The Wanted::after of a reader with "+". It begins with the id 0-0, so any entry ends the wait.
std::string wanted_last() { return StreamId().key() + '+'; }

// XREAD and XREADGROUP may return fewer entries than were asked for. They stop well before a reply is too large.
// `of_version_3`: XREAD also takes "+", and XREADGROUP also CLAIM.
template <bool in_group, bool of_version_3>
struct StreamRead {
  static constexpr size_t kEnoughBytes = 8_MiB;
  static constexpr uint64_t kEnoughEntries = 100'000;

  uint64_t count = 0;  // 0: all
  std::string_view group, consumer;
  bool needs_ack = true;
  bool has_waited = false;
  Several<std::optional<StreamId>> after;  // for each key; nothing: "$", or in a group ">"
  Several<bool> takes_last;                // for each key: "+"
  std::optional<uint64_t> idle_min;        // of CLAIM
  static void fields(auto& self, auto& io) {
    io(self.count, self.group, self.consumer, flags(self.needs_ack, self.has_waited), self.after);
    if constexpr (of_version_3) in_group ? io(self.idle_min) : io(self.takes_last);
  }

  static StreamRead parse(Args& args) {
    StreamRead read;
    std::optional<Millis> timeout;
    bool has_group = false;
    const auto only_in_group = [&](std::string_view option) {
      if (!in_group)
        args.fail(fmt::format("The {} option is only supported by XREADGROUP. You called XREAD instead.", option));
    };
    while (args.ok() && !args.option("streams", 1)) {
      if (args.option("block", 1)) {
        timeout = args.milliseconds();
      } else if (args.option("count", 1)) {
        read.count = parse_amount(args);
      } else if (args.option("group", 2)) {
        only_in_group("GROUP");
        has_group = true, read.group = args.word(), read.consumer = args.word();
      } else if (args.option("noack")) {
        only_in_group("NOACK");
        read.needs_ack = false;
      } else if (of_version_3 && args.option("claim", 1)) {
        only_in_group("CLAIM");
        const int64_t millis = args.integer("min-idle-time is not an integer or out of range");
        if (millis < 0) args.fail("min-idle-time must be a positive integer");
        read.idle_min = static_cast<uint64_t>(millis);
      } else {
        args.fail();
      }
    }
    if (args.left() % 2 != 0) {
      args.fail(fmt::format("Unbalanced '{}' list of streams: for each stream key an {} must be specified.",
                            args.name(), in_group ? "ID or '>'" : "ID, '+', or '$'"));
    }
    if (in_group && !has_group) args.fail("Missing GROUP option for XREADGROUP");
    args.keys(args.left() / 2);
    while (!args.done()) {
      read.takes_last.push_back(of_version_3 && !in_group && args.option("+"));
      read.after.push_back(read.takes_last.back() ? StreamId() : parse_position(args));
    }
    const bool reads_history =
        in_group && std::ranges::any_of(read.after, [](const auto& id) { return id.has_value(); });
    if (timeout && !reads_history) args.blocking = read.blocking(*timeout);
    return read;
  }
  static std::optional<StreamId> parse_position(Args& args) {
    if (args.option(in_group ? ">" : "$")) return std::nullopt;
    if (args.option(">"))
      args.fail("The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.");
    if (in_group && (args.peek() == "$" || args.peek() == "+")) {
      args.fail(fmt::format(
          "The {0} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "
          "specifying a proper ID, or use the > ID to get new messages. The {0} ID would just return an empty result "
          "set.",
          args.peek()));
    }
    return parse_id(args, args.word());
  }
  Blocking blocking(Millis timeout) const {
    Blocking wait{.timeout = timeout, .wanted = {}, .count = elements()};
    for (size_t i = 0; i < after.size(); ++i) {
      Wanted& wanted = wait.wanted.emplace_back(Wanted{.type = Stream::kType});
      if (in_group) wanted.group = group;
      if (idle_min) wanted.after = write_fields(ClaimWanted{.idle_min = *idle_min});
      if (after[i]) wanted.after = takes_last[i] ? wanted_last() : after[i]->key();
    }
    wait.arguments_for = [read = *this](std::span<const Wanted> some, bool waited) mutable {
      read.has_waited = waited;
      read.after.clear(), read.takes_last.clear();
      for (const Wanted& each : some) {
        read.after.push_back(each.after && !in_group ? std::optional(StreamId::of_key(*each.after)) : std::nullopt);
        read.takes_last.push_back(each.after == wanted_last());
      }
      return write_fields(read);
    };
    return wait;
  }

  uint64_t elements() const { return count == 0 ? kEnoughEntries : std::min(count, kEnoughEntries); }
  // From cluster version 3 on, a reader in a group that has waited gets the errors of one that has not.
  bool tells_of_wait(const Keys& keys) const { return has_waited && keys.cluster_version() < kVersion3; }
  void run(Keys& keys, Answer& answer) const {
    if (after.size() != keys.size()) return keys.fail("each stream needs an id");
    const size_t streams = answer.open(AnswerKind::kMapOrPairs);
    uint64_t answered = 0;
    for (size_t i = 0; i < keys.size() && keys.ok(); ++i) {
      if ((in_group ? tells_of_wait(keys) : has_waited) && keys.type(i) != Stream::kType) {
        if (in_group) return keys.fail_with("UNBLOCKED the stream key no longer exists");
        continue;
      }
      const size_t begin = answer.bytes();
      answer.string(keys.name(i));
      const size_t entries = answer.open(AnswerKind::kArray);
      const uint64_t found = in_group ? read_in_group(keys, i, answer) : read_alone(keys.open<Stream>(i), i, answer);
      answer.close(entries, found);
      found > 0 || (in_group && after[i]) ? void(++answered) : answer.cut(begin);
    }
    answered > 0 ? answer.close(streams, answered) : (answer.cut(0), answer.null_array());
  }

  // CLAIM adds these to each entry.
  struct Earlier {
    uint64_t idle = 0;
    uint64_t deliveries = 0;
  };
  // Answers with entries from the first of a span on, and passes their ids to `take`.
  uint64_t answer_some(const Stream& stream, Span span, Answer& answer, absl::FunctionRef<void(StreamId)> take,
                       std::optional<Earlier> earlier = {}) const {
    uint64_t found = 0;
    stream.visit(span.limit(Direction::kForward, 0, elements()), Direction::kForward, [&](StreamId id, auto pairs) {
      size_t bytes = answer.bytes();
      for (const std::string_view each : pairs) bytes += each.size();
      if (bytes > kEnoughBytes && (found > 0 || answer.bytes() > 32_KiB)) return false;
      answer_entry(answer, id, pairs, earlier ? 2 : 0);
      if (earlier) answer.integer(earlier->idle), answer.integer(earlier->deliveries);
      take(id);
      return ++found, true;
    });
    return found;
  }
  uint64_t read_alone(const Stream& stream, size_t place, Answer& answer) const {
    if (!after[place] || stream.size() == 0) return 0;
    const bool is_last = place < takes_last.size() && takes_last[place];
    return answer_some(stream, is_last ? Span{stream.size() - 1, 1} : stream.span_after(*after[place]), answer,
                       [](StreamId) {});
  }
  uint64_t read_in_group(Keys& keys, size_t place, Answer& answer) const {
    Stream& stream = keys.open<Stream>(place);
    if (tells_of_wait(keys) && !stream.groups().find(group))
      keys.fail_with("NOGROUP the consumer group this client was blocked on no longer exists");
    std::optional<StreamGroup> state = need_group(keys, place, group, " in XREADGROUP with GROUP option");
    if (!state) return 0;
    const bool tells_activity = keys.cluster_version() >= kVersion3;
    const Span unread = after[place] ? Span() : stream.span_after(state->last_delivered);
    const std::vector<Idle> idle = idle_min && !after[place] ? find_idle(keys, stream) : std::vector<Idle>();
    const bool has_entries = after[place] || unread.count > 0 || !idle.empty();
    const bool is_active = tells_activity ? !idle.empty() || (unread.count > 0 && needs_ack) : has_entries;
    if (is_active) see_consumer(keys, stream, group, consumer);
    if (!is_active && tells_activity) see_inactive_consumer(keys, stream, group, consumer);
    if (!has_entries) return 0;
    keys.save(stream, "xreadgroup", api::kSilentEvent);
    if (after[place]) return read_history(keys, stream, *after[place], answer);
    const uint64_t claimed = claim(keys, stream, idle, answer);
    if (claimed < idle.size()) return claimed;  // the reply is full
    const auto deliver = [&](StreamId id) {
      stream.deliver(*state, id);
      if (needs_ack) stream.groups().put(StreamPending{group, id, consumer, keys.time_of_day()});
    };
    const uint64_t found = answer_some(stream, unread.limit(Direction::kForward, 0, elements() - claimed), answer,
                                       deliver, idle_min ? std::optional(Earlier()) : std::nullopt);
    stream.groups().put(*state);
    return claimed + found;
  }

  // A pending entry: the time of its last delivery, its id, and the number of its deliveries.
  using Idle = std::tuple<WallMillis, StreamId, uint64_t>;
  // Returns the entries to claim, from the most idle one on. No tree has that order, so it looks at all.
  std::vector<Idle> find_idle(Keys& keys, const Stream& stream) const {
    std::priority_queue<Idle> most_idle;
    stream.groups().visit_pending(stream.groups().pending_of({group}), false, [&](const StreamPending& each) {
      const Idle idle{each.delivered, each.id, each.deliveries};
      const bool is_full = most_idle.size() == elements();
      if (idle_time(each.delivered, keys.time_of_day()) < idle_min || (is_full && most_idle.top() < idle)) return true;
      if (stream.span_of(each.id, each.id).count == 0) return true;
      if (is_full) most_idle.pop();
      return most_idle.push(idle), true;
    });
    std::vector<Idle> sorted(most_idle.size());
    for (; !most_idle.empty(); most_idle.pop()) sorted[most_idle.size() - 1] = most_idle.top(), keys.count();
    return sorted;
  }
  uint64_t claim(Keys& keys, Stream& stream, std::span<const Idle> entries, Answer& answer) const {
    uint64_t claimed = 0;
    for (const auto& [delivered, id, deliveries] : entries) {
      const Earlier earlier{idle_time(delivered, keys.time_of_day()), deliveries};
      if (answer_some(stream, stream.span_of(id, id), answer, [](StreamId) {}, earlier) == 0) break;
      stream.groups().put(StreamPending{group, id, consumer, keys.time_of_day(), one_more_delivery(keys, deliveries)});
      ++claimed;
    }
    return claimed;
  }
  uint64_t read_history(Keys& keys, Stream& stream, StreamId id, Answer& answer) const {
    StreamGroups& groups = stream.groups();
    const Span own = id.next() ? groups.pending_of({group, consumer}, *id.next()) : Span();
    std::vector<StreamPending> delivered;
    uint64_t found = 0;
    groups.visit_pending(own.limit(Direction::kForward, 0, elements()), true, [&](const StreamPending& pending) {
      const Span entry = stream.span_of(pending.id, pending.id);
      if (entry.count == 0) answer.array(2), answer.string(pending.id.text()), answer.null_array();
      const auto again = [&](StreamId) {
        delivered.push_back(
            {group, pending.id, consumer, keys.time_of_day(), one_more_delivery(keys, pending.deliveries)});
      };
      if (entry.count > 0 && answer_some(stream, entry, answer, again) == 0) return false;
      return ++found, true;
    });
    for (const StreamPending& pending : delivered) groups.put(pending);
    return found;
  }
};

}  // namespace

void append_stream_read_rows(Rows& rows) {
  constexpr std::string_view kOfRead = "Returns the entries after an id, or waits for them.";
  constexpr std::string_view kOfGroup = "Delivers entries to a consumer of a group, or waits for them.";
  rows.insert(
      rows.end(),
      {row<StreamRead<false, false>>(kVersion2, 117, "xread", -4, kCountedKeys, kReads, kSome, kOfRead),
       row<StreamRead<false, true>>(kVersion3, 240, "xread", -4, kCountedKeys, kReads, kSome, kOfRead,
                                    "[COUNT count] [BLOCK milliseconds] STREAMS key ... (id|$|+) ..."),
       row<StreamRead<true, false>>(kVersion2, 118, "xreadgroup", -7, kCountedKeys, kFrees, kSome, kOfGroup),
       row<StreamRead<true, true>>(
           kVersion3, 241, "xreadgroup", -7, kCountedKeys, kFrees, kAll, kOfGroup,
           "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle] [NOACK] STREAMS key ... id ...")});
}

}  // namespace flux::types
