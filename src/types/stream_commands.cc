// The commands that add and delete the entries of streams, and return ranges of them.
#include "api/feed.h"
#include "types/stream_producers.h"
#include "types/stream_words.h"

namespace flux::types {
namespace {

struct Trim {
  std::optional<uint64_t> length;
  std::optional<StreamId> first_id;
  bool is_rough = false;
  uint64_t most = 0;             // entries that a rough trim removes; 0: no limit
  std::optional<Needed> needed;  // only the rows of cluster version 3 store it
  static void fields(auto& self, auto& io) { io(self.length, self.first_id, self.is_rough, self.most); }

  // Takes options until another word comes. `take_option` takes one of XADD; XTRIM has none.
  static Trim parse(Args& args, bool takes_needed, std::optional<absl::FunctionRef<bool()>> take_option = {}) {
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
      } else if (takes_needed && !trim.needed && (trim.needed = parse_needed(args))) {
        continue;
      } else if (!take_option || !(*take_option)()) {
        break;
      }
    }
    if (!take_option && !args.done()) args.fail();
    const bool has_bound = trim.length || trim.first_id;
    if (limit > 0 && !has_bound) args.fail("syntax error, LIMIT cannot be used without specifying a trimming strategy");
    if (!take_option && !has_bound) args.fail("syntax error, XTRIM must be called with a trimming strategy");
    if (limit && !trim.is_rough) args.fail("syntax error, LIMIT cannot be used without the special ~ option");
    if (trim.is_rough) trim.most = limit.value_or(kRoughMost);
    return trim;
  }
  static uint64_t parse_size(Args& args, std::string_view name) {
    const int64_t size = args.integer();
    if (size < 0) args.fail(fmt::format("The {} argument must be >= 0.", name));
    return static_cast<uint64_t>(size);
  }

  // A rough trim removes whole nodes of Redis, which have up to 100 entries or 4 KiB. The size of one entry stands for
  // all: that of the pairs which XADD has just added, and otherwise that of the oldest entry.
  static uint64_t rough_step(Keys& keys, const Stream& stream, std::span<const std::string_view> added) {
    constexpr uint64_t kNodeEntries = 100, kNodeBytes = 4_KiB;
    if (keys.cluster_version() < kVersion4) return kNodeEntries;
    uint64_t bytes = 1;
    // A node has the names only once.
    const auto measure = [&bytes](StreamId, std::span<const std::string_view> pairs) {
      for (size_t i = 1; i < pairs.size(); i += 2) bytes += pairs[i].size();
      return false;
    };
    added.empty() ? stream.visit({0, 1}, Direction::kForward, measure) : void(measure({}, added));
    return std::clamp<uint64_t>(kNodeBytes / bytes, 1, kNodeEntries);
  }
  // Returns the number of entries that it has removed.
  uint64_t apply(Keys& keys, Stream& stream, std::span<const std::string_view> added = {}) const {
    uint64_t count = length ? stream.size() - std::min(*length, stream.size()) : 0;
    if (first_id) count = stream.size() - stream.span_of(*first_id, StreamId::max()).count;
    if (is_rough && most != 0) count = std::min(count, most);
    if (is_rough && count > 0 && count < stream.size()) count -= count % rough_step(keys, stream, added);
    if (count == 0) return 0;
    if (needed == Needed::kErasePending) erase_pending(keys, stream, stream.id_at(count - 1));
    const bool spares = needed == Needed::kKeepEntry && stream.groups().size() > 0;
    spares ? void(count = trim_acknowledged(keys, stream, count)) : stream.trim(count);
    if (count > 0) keys.save(stream, "xtrim");
    return count;
  }
  // Lets all groups forget the entries up to an id. Those that were deleted before stay pending.
  static void erase_pending(Keys& keys, Stream& stream, StreamId last) {
    StreamGroups& groups = stream.groups();
    uint64_t looks = 0;
    for (const auto& [group, last_delivered] : readers_of(groups)) {
      const Span pending = groups.pending_of({group}, stream.id_at(0), last);
      if (!keys.allows(looks += pending.count)) return;
      std::vector<StreamId> ids;
      groups.visit_pending(pending, false, [&](const StreamPending& each) { return ids.push_back(each.id), true; });
      for (const StreamId id : ids) {
        if (stream.span_of(id, id).count > 0) groups.erase_pending(group, id);
      }
    }
  }
  // Adds the entries of a span that are pending in no group. One walk for each group is cheaper than a search for each
  // entry, if most are pending.
  static void add_acknowledged(Stream& stream, const Readers& readers, Span span, std::vector<StreamId>& found) {
    std::vector<StreamId> ids, pending, rest;
    stream.visit(span, Direction::kForward, [&](StreamId id, auto) { return ids.push_back(id), true; });
    for (auto reader = readers.begin(); reader != readers.end() && !ids.empty(); ++reader) {
      pending.clear(), rest.clear();
      stream.groups().visit_pending(stream.groups().pending_of({reader->first}, ids.front(), ids.back()), false,
                                    [&](const StreamPending& each) { return pending.push_back(each.id), true; });
      std::ranges::set_difference(ids, pending, std::back_inserter(rest));
      ids.swap(rest);
    }
    found.insert(found.end(), ids.begin(), ids.end());
  }
  // Removes up to `count` entries that all groups have got and acknowledged. Returns their number.
  uint64_t trim_acknowledged(Keys& keys, Stream& stream, uint64_t count) const {
    constexpr uint64_t kPiece = 256;
    const StreamGroups& groups = stream.groups();
    const Readers readers = readers_of(groups);
    uint64_t end = first_id ? count : stream.size();
    uint64_t unneeded = count;  // no group has a pending entry among so many of the oldest
    for (const auto& [group, last_delivered] : readers) {
      end = std::min(end, stream.span_of({}, last_delivered).count);
      groups.visit_pending(groups.pending_of({group}, stream.id_at(0)), false, [&](const StreamPending& oldest) {
        unneeded = std::min(unneeded, stream.size() - stream.span_of(oldest.id, StreamId::max()).count);
        return false;
      });
    }
    unneeded = std::min(unneeded, end);
    std::vector<StreamId> later;
    for (uint64_t at = unneeded; at < end && unneeded + later.size() < count && keys.allows(later.size()); at += kPiece)
      add_acknowledged(stream, readers, Span::between(at, std::min(end, at + kPiece)), later);
    later.resize(std::min<uint64_t>(later.size(), count - unneeded));
    stream.trim(unneeded);
    for (const StreamId id : later) stream.trim_entry(id);
    return unneeded + later.size();
  }
};

// A program over several groups logs its effects and not its commands, so no leader checks the versions of their rows.
bool may_store_producers(Keys& keys) {
  const Status reached = check_version_reached(kVersion3, keys.cluster_version());
  if (!reached.ok()) keys.fail(reached.message());
  return keys.ok();
}

// IDMP producer name | IDMPAUTO producer
struct Production {
  std::string_view producer;
  std::optional<std::string_view> name;  // nothing: it follows from the pairs of the entry
  static void fields(auto& self, auto& io) { io(self.producer, self.name); }
  // Returns whether it has taken an option.
  static bool parse_option(Args& args, std::optional<Production>& production) {
    const bool has_name = args.option("idmp", 2);
    if (!has_name && !args.option("idmpauto", 1)) return false;
    if (production) args.fail("syntax error, IDMP/IDMPAUTO specified multiple times");
    production = {.producer = args.word(), .name = has_name ? std::optional(args.word()) : std::nullopt};
    if (production->producer.empty())
      args.fail(fmt::format("syntax error, {} requires a non-empty producer ID", has_name ? "IDMP" : "IDMPAUTO"));
    if (production->name == "") args.fail("syntax error, IDMP requires a non-empty idempotent ID");
    return true;
  }
  std::string name_for(Keys& keys, const Words& pairs) const {
    if (name) return std::string(*name);
    for (const std::string_view word : pairs) keys.count(1 + word.size() / WorkMeter::kStepBytes);
    return automatic_name(pairs, keys.cluster_version());
  }
};

struct StreamAdd {
  bool creates = true;
  Trim trim;
  std::optional<uint64_t> millis, sequence;
  Words pairs;
  static void fields(auto& self, auto& io) { io(self.creates, self.trim, self.millis, self.sequence, self.pairs); }
  static StreamAdd parse(Args& args) { return parse_words(args, nullptr); }
  // `production`: null unless the options of cluster version 3 are allowed.
  static StreamAdd parse_words(Args& args, std::optional<Production>* production) {
    args.key();
    StreamAdd add;
    add.trim = Trim::parse(args, production != nullptr, [&] {
      if (args.option("nomkstream")) return add.creates = false, true;
      return production != nullptr && Production::parse_option(args, *production);
    });
    if (args.done()) args.fail_arity();
    if (const std::string_view word = args.word(); word != "*") {
      const bool has_sequence = !word.ends_with("-*") || word.find('-') + 2 != word.size();
      const StreamId id = parse_id(args, has_sequence ? word : word.substr(0, word.size() - 2));
      add.millis = id.millis;
      if (has_sequence) add.sequence = id.sequence;
      if (production != nullptr && *production)
        args.fail("syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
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
    trim.apply(keys, stream, pairs);
    answer.string(id.text());
  }
};

// XADD with KEEPREF, DELREF, ACKED, IDMP or IDMPAUTO.
struct StreamAddWithPolicies {
  StreamAdd add;
  std::optional<Production> production;
  static void fields(auto& self, auto& io) { io(self.add, self.add.trim.needed, self.production); }
  static StreamAddWithPolicies parse(Args& args) {
    StreamAddWithPolicies command;
    command.add = StreamAdd::parse_words(args, &command.production);
    return command;
  }
  uint64_t elements() const { return add.trim.needed > Needed::kKeepPending ? UINT64_MAX : 1; }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    if (!production || (!stream.exists() && !add.creates)) return add.run(keys, answer);
    if (production->producer.empty()) return keys.fail("a producer needs a name");
    if (!may_store_producers(keys)) return;
    StreamProducers producers = stream.producers();
    StreamProducing state = producers.state().value_or(StreamProducing());
    const std::string name = production->name_for(keys, add.pairs);
    std::optional<StreamId> earlier = producers.find(production->producer, name);
    if (!earlier && !production->name && keys.cluster_version() >= kVersion4)
      earlier = producers.find(production->producer, automatic_name(add.pairs, kVersion3));
    if (earlier && state.keeps(*earlier, keys.time_of_day())) {
      ++state.repeated;
      answer.string(earlier->text());
      keys.save(stream, "xadd", api::kSilentEvent);
    } else {
      ++state.added;
      add.run(keys, answer);
      if (!keys.ok()) return;
      producers.add({production->producer, name, stream.counters().last_id}, state, keys.time_of_day());
    }
    producers.put(state);
  }
};

// Gives an entry a name, as XADD with IDMP would have.
struct ProducedRecord {
  std::string_view producer;
  std::string_view name;
  StreamId id;
  static void fields(auto& self, auto& io) { io(self.producer, self.name, self.id); }
  static ProducedRecord parse(Args& args) {
    args.key();
    return {args.word(), args.word(), parse_id(args, args.word())};
  }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    if (!stream.exists()) return keys.fail("no such key");
    if (producer.empty()) return keys.fail("producer ID must be non-empty");
    if (name.empty()) return keys.fail("idempotent ID must be non-empty");
    if (stream.span_of(id, id).count == 0) return keys.fail("No such message in stream");
    StreamProducers producers = stream.producers();
    StreamProducing state = producers.state().value_or(StreamProducing());
    const std::optional<StreamId> earlier = producers.find(producer, name);
    if (earlier == id) return answer.ok();
    // An import repeats this command later than its source has run it, so the time is that of the entry.
    const WallMillis now = std::min(keys.time_of_day(), WallMillis(id.millis));
    if (earlier && state.keeps(*earlier, now))
      return keys.fail("IID already exists for this producer with a different stream ID");
    ++state.added;
    producers.add({producer, name, id}, state, now);
    producers.put(state);
    keys.save(stream, "xidmprecord", api::kSilentEvent);
    answer.ok();
  }
};

struct ProducersConfigure {
  std::optional<uint64_t> seconds, names_max;
  static void fields(auto& self, auto& io) { io(self.seconds, self.names_max); }
  static ProducersConfigure parse(Args& args) {
    args.key();
    ProducersConfigure command;
    const auto take = [&](std::optional<uint64_t>& setting, std::string_view name, uint64_t most,
                          std::string_view unit) {
      if (setting) args.fail(fmt::format("{} specified multiple times", name));
      setting = static_cast<uint64_t>(args.integer());
      if (*setting < 1 || *setting > most) args.fail(fmt::format("{} must be between 1 and {} {}", name, most, unit));
    };
    if (args.done()) args.fail("At least one parameter must be specified");
    while (!args.done()) {
      if (args.option("idmp-duration", 1)) {
        take(command.seconds, "IDMP-DURATION", StreamProducing::kSecondsMax, "seconds");
      } else if (args.option("idmp-maxsize", 1)) {
        take(command.names_max, "IDMP-MAXSIZE", StreamProducing::kNamesMax, "entries");
      } else {
        args.fail();
      }
    }
    return command;
  }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    if (!stream.exists()) return keys.fail("no such key");
    if (!may_store_producers(keys)) return;
    StreamProducers producers = stream.producers();
    const StreamProducing old = producers.state().value_or(StreamProducing());
    StreamProducing state = old;
    state.seconds = seconds.value_or(old.seconds);
    state.names_max = names_max.value_or(old.names_max);
    if (!state.is_valid()) return keys.fail("a setting of the stream is out of range");
    if (state.seconds != old.seconds || state.names_max != old.names_max) producers.clear();
    producers.put(state);
    keys.save(stream, "xcfgset", api::kSilentEvent);
    answer.ok();
  }
};

struct StreamTrim {
  Trim trim;
  static void fields(auto& self, auto& io) { io(self.trim); }
  static StreamTrim parse(Args& args) { return args.key(), StreamTrim{Trim::parse(args, false)}; }
  uint64_t elements_among(uint64_t size) const {
    return trim.length && !trim.needed ? size - std::min(*trim.length, size) : size;
  }
  void run(Keys& keys, Answer& answer) const { answer.integer(trim.apply(keys, keys.open<Stream>(0))); }
};

// XTRIM with KEEPREF, DELREF or ACKED.
struct StreamTrimWithPolicy : StreamTrim {
  static void fields(auto& self, auto& io) { io(self.trim, self.trim.needed); }
  static StreamTrimWithPolicy parse(Args& args) { return args.key(), StreamTrimWithPolicy{{Trim::parse(args, true)}}; }
};

struct StreamDelete {
  Several<StreamId> ids;
  static void fields(auto& self, auto& io) { io(self.ids); }
  static StreamDelete parse(Args& args) { return args.key(), StreamDelete{parse_ids(args)}; }
  auto& named() { return ids; }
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
    if (keys.cluster_version() >= kVersion3 && last_id < stream.counters().last_deleted)
      return keys.fail("The ID specified in XSETID is smaller than current max_deleted_entry_id");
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

}  // namespace

Rows stream_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  Rows rows = {
      row<StreamAdd>(v2, 110, "xadd", -5, kOneKey, kGrows, kSmall, "Appends an entry to a stream."),
      row<StreamAddWithPolicies>(kVersion3, 238, "xadd", -5, kOneKey, kGrows, kSome, "Appends an entry to a stream.",
                                 "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO producer|IDMP producer name] "
                                 "[(MAXLEN|MINID) [=|~] threshold [LIMIT count]] (*|id) (field value) ..."),
      row<StreamTrim>(v2, 111, "xtrim", -4, kOneKey, kFrees, kAll, "Removes the oldest entries of a stream."),
      row<StreamTrimWithPolicy>(kVersion3, 239, "xtrim", -4, kOneKey, kFrees, kAll,
                                "Removes the oldest entries of a stream.",
                                "key (MAXLEN|MINID) [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]"),
      row<ProducersConfigure>(kVersion3, 242, "xcfgset", -2, kOneKey, kFrees, kAll,
                              "Sets how long a stream remembers the entries of IDMP, and how many.",
                              "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]"),
      row<ProducedRecord>(kVersion4, 245, "xidmprecord", 5, kOneKey, kGrows, kSmall,
                          "Gives an entry the name that XADD with IDMP would have.", "key producer name id"),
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
  };
  append_stream_read_rows(rows);
  return rows;
}

}  // namespace flux::types
