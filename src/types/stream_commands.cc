// The commands that add, delete and read the entries of streams.
#include "api/feed.h"
#include "types/stream_words.h"

namespace flux::types {
namespace {

struct Trim {
  std::optional<uint64_t> length;
  std::optional<StreamId> first_id;
  bool is_rough = false;
  uint64_t most = 0;  // entries that a rough trim removes; 0: no limit
  static void fields(auto& self, auto& io) { io(self.length, self.first_id, self.is_rough, self.most); }

  // Takes options until another word comes. `creates`: null unless NOMKSTREAM is one.
  static Trim parse(Args& args, bool* creates) {
    constexpr uint64_t kRoughMost = 10'000;
    Trim trim;
    std::optional<uint64_t> limit;
    for (;;) {
      if (const bool by_length = args.option("maxlen", 1); by_length || args.option("minid", 1)) {
        if (trim.length || trim.first_id)
          args.fail("syntax error, MAXLEN and MINID options at the same time are not compatible");
        trim.is_rough = args.option("~", 1);
        if (!trim.is_rough) args.option("=", 1);
        by_length ? void(trim.length = parse_size(args, "MAXLEN")) : void(trim.first_id = parse_id(args, args.word()));
      } else if (args.option("limit", 1)) {
        limit = parse_size(args, "LIMIT");
      } else if (creates != nullptr && args.option("nomkstream")) {
        *creates = false;
      } else {
        break;
      }
    }
    if (creates == nullptr && !args.done()) args.fail();
    const bool has_bound = trim.length || trim.first_id;
    if (limit > 0 && !has_bound) args.fail("syntax error, LIMIT cannot be used without specifying a trimming strategy");
    if (creates == nullptr && !has_bound) args.fail("syntax error, XTRIM must be called with a trimming strategy");
    if (limit && !trim.is_rough) args.fail("syntax error, LIMIT cannot be used without the special ~ option");
    if (trim.is_rough) trim.most = limit.value_or(kRoughMost);
    return trim;
  }
  static uint64_t parse_size(Args& args, std::string_view name) {
    const int64_t size = args.integer();
    if (size < 0) args.fail(fmt::format("The {} argument must be >= 0.", name));
    return static_cast<uint64_t>(size);
  }

  // Returns the number of entries that it has removed.
  uint64_t apply(Keys& keys, Stream& stream) const {
    constexpr uint64_t kRoughStep = 100;  // as many as a node of Redis has
    uint64_t count = length ? stream.size() - std::min(*length, stream.size()) : 0;
    if (first_id) count = stream.size() - stream.span_of(*first_id, StreamId::max()).count;
    if (is_rough && most != 0) count = std::min(count, most);
    if (is_rough && count < stream.size()) count -= count % kRoughStep;
    if (count == 0) return 0;
    stream.trim(count);
    keys.save(stream, "xtrim");
    return count;
  }
};

struct StreamAdd {
  bool creates = true;
  Trim trim;
  std::optional<uint64_t> millis, sequence;
  Words pairs;
  static void fields(auto& self, auto& io) { io(self.creates, self.trim, self.millis, self.sequence, self.pairs); }
  static StreamAdd parse(Args& args) {
    args.key();
    StreamAdd add;
    add.trim = Trim::parse(args, &add.creates);
    if (args.done()) args.fail_arity();
    if (const std::string_view word = args.word(); word != "*") {
      const bool has_sequence = !word.ends_with("-*") || word.find('-') + 2 != word.size();
      const StreamId id = parse_id(args, has_sequence ? word : word.substr(0, word.size() - 2));
      add.millis = id.millis;
      if (has_sequence) add.sequence = id.sequence;
    }
    if (args.done() || args.left() % 2 != 0) args.fail_arity();
    if (add.millis == 0 && add.sequence == 0) args.fail("The ID specified in XADD must be greater than 0-0");
    add.pairs = args.rest();
    return add;
  }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    if (!stream.exists() && !creates) return answer.null();
    if (pairs.empty() || pairs.size() % 2 != 0) return keys.fail("an entry needs pairs of names and values");
    const StreamId last = stream.counters().last_id;
    const std::optional<StreamId> next = last.next();
    if (!next) return keys.fail("The stream has exhausted the last possible ID, unable to add more items");
    StreamId id{millis.value_or(keys.time_of_day().value()), sequence.value_or(0)};
    if (!millis) id = std::max(id, *next);
    if (millis == next->millis && !sequence) id = *next;
    if (id <= last) return keys.fail("The ID specified in XADD is equal or smaller than the target stream top item");
    stream.add(id, pairs);
    keys.save(stream, "xadd");
    trim.apply(keys, stream);
    answer.string(id.text());
  }
};

struct StreamTrim {
  Trim trim;
  static void fields(auto& self, auto& io) { io(self.trim); }
  static StreamTrim parse(Args& args) { return args.key(), StreamTrim{Trim::parse(args, nullptr)}; }
  void run(Keys& keys, Answer& answer) const { answer.integer(trim.apply(keys, keys.open<Stream>(0))); }
};

struct StreamDelete {
  Several<StreamId> ids;
  static void fields(auto& self, auto& io) { io(self.ids); }
  static StreamDelete parse(Args& args) { return args.key(), StreamDelete{parse_ids(args)}; }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    const auto deleted = std::ranges::count_if(ids, [&](StreamId id) { return stream.erase(id); });
    if (deleted > 0) keys.save(stream, "xdel");
    answer.integer(deleted);
  }
};

struct StreamSetId {
  StreamId last_id, last_deleted;
  std::optional<uint64_t> added;
  static void fields(auto& self, auto& io) { io(self.last_id, self.last_deleted, self.added); }
  static StreamSetId parse(Args& args) {
    args.key();
    StreamSetId command{.last_id = parse_id(args, args.word())};
    while (!args.done()) {
      if (args.option("entriesadded", 1)) {
        const int64_t count = args.integer();
        if (count < 0) args.fail("entries_added must be positive");
        command.added = static_cast<uint64_t>(count);
      } else if (args.option("maxdeletedid", 1)) {
        command.last_deleted = parse_id(args, args.word());
        if (command.last_id < command.last_deleted)
          args.fail("The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
      } else {
        args.fail();
      }
    }
    return command;
  }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    if (!stream.exists()) return keys.fail("no such key");
    if (stream.size() > 0 && last_id < stream.id_at(stream.size() - 1))
      return keys.fail("The ID specified in XSETID is smaller than the target stream top item");
    if (added && *added < stream.size())
      return keys.fail("The entries_added specified in XSETID is smaller than the target stream length");
    StreamCounters& counters = stream.counters();
    counters = {last_id, last_deleted != StreamId() ? last_deleted : counters.last_deleted,
                added.value_or(counters.added)};
    keys.save(stream, "xsetid");
    answer.ok();
  }
};

struct StreamLength : NoFields {
  void run(Keys& keys, Answer& answer) const { answer.integer(keys.open<Stream>(0).size()); }
};

template <Direction direction>
struct StreamRange {
  StreamId first, last;
  std::optional<uint64_t> count;
  static void fields(auto& self, auto& io) { io(self.first, self.last, self.count); }
  static StreamRange parse(Args& args) {
    args.key();
    std::string_view low = args.word(), high = args.word();
    if (direction == Direction::kBackward) std::swap(low, high);
    StreamRange range{parse_range_end(args, low, false), parse_range_end(args, high, true), {}};
    while (args.option("count", 1)) range.count = parse_amount(args);
    return range;
  }
  uint64_t elements() const { return count.value_or(UINT64_MAX); }
  void run(Keys& keys, Answer& answer) const {
    const Stream& stream = keys.open<Stream>(0);
    if (stream.exists() && count == 0) return answer.null_array();
    const Span span = stream.span_of(first, last).limit(direction, 0, elements());
    answer.array(span.count);
    answer_entries(answer, stream, span, direction);
  }
};

// XREAD and XREADGROUP may return fewer entries than were asked for. They stop well before a reply is too large.
template <bool in_group>
struct StreamRead {
  static constexpr size_t kEnoughBytes = 8_MiB;
  static constexpr uint64_t kEnoughEntries = 100'000;

  uint64_t count = 0;  // 0: all
  std::string_view group, consumer;
  bool needs_ack = true;
  bool has_waited = false;
  Several<std::optional<StreamId>> after;  // for each key; nothing: "$", or in a group ">"
  static void fields(auto& self, auto& io) {
    io(self.count, self.group, self.consumer, flags(self.needs_ack, self.has_waited), self.after);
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
      } else {
        args.fail();
      }
    }
    if (args.left() % 2 != 0) {
      args.fail("Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.");
    }
    if (in_group && !has_group) args.fail("Missing GROUP option for XREADGROUP");
    args.keys(args.left() / 2);
    while (!args.done()) read.after.push_back(parse_position(args));
    const bool reads_history =
        in_group && std::ranges::any_of(read.after, [](const auto& id) { return id.has_value(); });
    if (timeout && !reads_history) args.blocking = read.blocking(*timeout);
    return read;
  }
  static std::optional<StreamId> parse_position(Args& args) {
    if (args.option(in_group ? ">" : "$")) return std::nullopt;
    if (args.option(">"))
      args.fail("The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.");
    if (args.option("$")) {
      args.fail(
          "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "
          "specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result "
          "set.");
    }
    return parse_id(args, args.word());
  }
  Blocking blocking(Millis timeout) const {
    Blocking wait{.timeout = timeout, .wanted = {}, .count = elements()};
    for (const std::optional<StreamId>& id : after) {
      Wanted& wanted = wait.wanted.emplace_back(Wanted{.type = Stream::kType});
      if (in_group) wanted.group = group;
      if (id) wanted.after = id->key();
    }
    wait.arguments_for = [read = *this](std::span<const Wanted> some, bool waited) mutable {
      read.has_waited = waited;
      read.after.clear();
      for (const Wanted& each : some)
        read.after.push_back(each.after ? std::optional(StreamId::of_key(*each.after)) : std::nullopt);
      return write_fields(read);
    };
    return wait;
  }

  uint64_t elements() const { return count == 0 ? kEnoughEntries : std::min(count, kEnoughEntries); }
  void run(Keys& keys, Answer& answer) const {
    if (after.size() != keys.size()) return keys.fail("each stream needs an id");
    const size_t streams = answer.open(AnswerKind::kMapOrPairs);
    uint64_t answered = 0;
    for (size_t i = 0; i < keys.size() && keys.ok(); ++i) {
      if (has_waited && keys.type(i) != Stream::kType) {
        if (in_group) return keys.fail_with("UNBLOCKED the stream key no longer exists");
        continue;
      }
      const size_t begin = answer.bytes();
      answer.string(keys.name(i));
      const size_t entries = answer.open(AnswerKind::kArray);
      const uint64_t found =
          in_group ? read_in_group(keys, i, answer) : read_alone(keys.open<Stream>(i), after[i], answer);
      answer.close(entries, found);
      found > 0 || (in_group && after[i]) ? void(++answered) : answer.cut(begin);
    }
    answered > 0 ? answer.close(streams, answered) : (answer.cut(0), answer.null_array());
  }

  // Answers with entries from the first of a span on, and passes their ids to `take`.
  uint64_t answer_some(const Stream& stream, Span span, Answer& answer, absl::FunctionRef<void(StreamId)> take) const {
    uint64_t found = 0;
    stream.visit(span.limit(Direction::kForward, 0, elements()), Direction::kForward, [&](StreamId id, auto pairs) {
      size_t bytes = answer.bytes();
      for (const std::string_view each : pairs) bytes += each.size();
      if (bytes > kEnoughBytes && (found > 0 || answer.bytes() > 32_KiB)) return false;
      answer_entry(answer, id, pairs);
      take(id);
      return ++found, true;
    });
    return found;
  }
  uint64_t read_alone(const Stream& stream, std::optional<StreamId> id, Answer& answer) const {
    return id ? answer_some(stream, stream.span_after(*id), answer, [](StreamId) {}) : 0;
  }
  uint64_t read_in_group(Keys& keys, size_t place, Answer& answer) const {
    Stream& stream = keys.open<Stream>(place);
    if (has_waited && !stream.groups().find(group))
      keys.fail_with("NOGROUP the consumer group this client was blocked on no longer exists");
    std::optional<StreamGroup> state = need_group(keys, place, group, " in XREADGROUP with GROUP option");
    if (!state) return 0;
    const Span unread = after[place] ? Span() : stream.span_after(state->last_delivered);
    if (!after[place] && unread.count == 0) return 0;
    see_consumer(keys, stream, group, consumer);
    keys.save(stream, "xreadgroup", api::kSilentEvent);
    if (after[place]) return read_history(keys, stream, *after[place], answer);
    const uint64_t found = answer_some(stream, unread, answer, [&](StreamId id) {
      stream.deliver(*state, id);
      if (needs_ack) stream.groups().put(StreamPending{group, id, consumer, keys.time_of_day()});
    });
    stream.groups().put(*state);
    return found;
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
        delivered.push_back({group, pending.id, consumer, keys.time_of_day(), pending.deliveries + 1});
      };
      if (entry.count > 0 && answer_some(stream, entry, answer, again) == 0) return false;
      return ++found, true;
    });
    for (const StreamPending& pending : delivered) groups.put(pending);
    return found;
  }
};

}  // namespace

Rows stream_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<StreamAdd>(v2, 110, "xadd", -5, kOneKey, kGrows, kSmall, "Appends an entry to a stream.",
                     "key [NOMKSTREAM] [(MAXLEN|MINID) [=|~] threshold [LIMIT count]] (*|id) (field value) ..."),
      row<StreamTrim>(v2, 111, "xtrim", -4, kOneKey, kFrees, kAll, "Removes the oldest entries of a stream.",
                      "key (MAXLEN|MINID) [=|~] threshold [LIMIT count]"),
      row<StreamDelete>(v2, 112, "xdel", -3, kOneKey, kFrees, kSmall, "Deletes entries of a stream.", "key id ..."),
      row<StreamSetId>(v2, 113, "xsetid", -3, kOneKey, kGrows, kSmall, "Sets the last id of a stream.",
                       "key id [ENTRIESADDED count] [MAXDELETEDID id]"),
      row<StreamLength, parse_keys<StreamLength>>(v2, 114, "xlen", 2, kOneKey, kReads, kSmall, "Counts the entries.",
                                                  "key"),
      row<StreamRange<Direction::kForward>>(v2, 115, "xrange", -4, kOneKey, kReads, kSome,
                                            "Returns the entries between two ids.", "key start end [COUNT count]"),
      row<StreamRange<Direction::kBackward>>(v2, 116, "xrevrange", -4, kOneKey, kReads, kSome,
                                             "Returns the entries between two ids, in reverse.",
                                             "key end start [COUNT count]"),
      row<StreamRead<false>>(v2, 117, "xread", -4, kCountedKeys, kReads, kSome,
                             "Returns the entries after an id, or waits for them.",
                             "[COUNT count] [BLOCK milliseconds] STREAMS key ... id ..."),
      row<StreamRead<true>>(v2, 118, "xreadgroup", -7, kCountedKeys, kFrees, kSome,
                            "Delivers entries to a consumer of a group, or waits for them.",
                            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key ... id ..."),
  };
}

}  // namespace flux::types
