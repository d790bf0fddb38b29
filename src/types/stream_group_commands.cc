// The commands that change the consumer groups of streams.
#include <absl/strings/ascii.h>

#include "api/feed.h"
#include "types/stream_words.h"

namespace flux::types {
namespace {

// Fails unless the stream exists.
Stream& open_for_xgroup(Keys& keys) {
  Stream& stream = keys.open<Stream>(0);
  if (!stream.exists()) {
    keys.fail(
        "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option "
        "to create an empty stream automatically.");
  }
  return stream;
}

template <bool creates>
struct GroupPut {
  std::string_view name;
  std::optional<StreamId> id;  // nothing: the last one
  std::optional<uint64_t> entries_read;
  bool makes_stream = false;
  static void fields(auto& self, auto& io) { io(self.name, self.id, self.entries_read, self.makes_stream); }
  static GroupPut parse(Args& args) {
    args.key();
    GroupPut put{.name = args.word()};
    const std::string_view word = args.word();
    bool is_valid = args.left() <= (creates ? 3 : 2);
    while (!args.done() && is_valid) {
      if (creates && args.option("mkstream")) {
        put.makes_stream = true;
      } else if (is_valid = args.option("entriesread", 1); is_valid) {
        const int64_t count = args.integer();
        if (count < -1) args.fail("value for ENTRIESREAD must be positive or -1");
        if (count >= 0) put.entries_read = static_cast<uint64_t>(count);
      }
    }
    if (!is_valid) {
      args.fail(fmt::format("unknown subcommand or wrong number of arguments for '{}'. Try XGROUP HELP.",
                            creates ? "CREATE" : "SETID"));
    }
    if (word != "$") put.id = creates ? parse_id(args, word) : parse_id_or_end(args, word);
    return put;
  }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = creates && makes_stream ? keys.open<Stream>(0) : open_for_xgroup(keys);
    if (creates && stream.groups().find(name)) return keys.fail_with("BUSYGROUP Consumer Group name already exists");
    if (!creates && !need_group_of_key(keys, name)) return;
    stream.groups().put(StreamGroup{name, id.value_or(stream.counters().last_id), entries_read});
    keys.save(stream, creates ? "xgroup-create" : "xgroup-setid");
    answer.ok();
  }
};

struct GroupDestroy {
  std::string_view name;
  static void fields(auto& self, auto& io) { io(self.name); }
  static GroupDestroy parse(Args& args) { return args.key(), GroupDestroy{args.word()}; }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = open_for_xgroup(keys);
    if (!stream.groups().find(name)) return answer.integer(0);
    stream.groups().erase(name);
    keys.save(stream, "xgroup-destroy");
    answer.integer(1);
  }
};

template <bool creates>
struct ConsumerChange {
  std::string_view group, name;
  static void fields(auto& self, auto& io) { io(self.group, self.name); }
  static ConsumerChange parse(Args& args) { return args.key(), ConsumerChange{args.word(), args.word()}; }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = open_for_xgroup(keys);
    if (!need_group_of_key(keys, group) || stream.groups().has_consumer(group, name) == creates)
      return answer.integer(0);
    if (creates) {
      (keys.cluster_version() >= kVersion3 ? see_inactive_consumer : see_consumer)(keys, stream, group, name);
      return answer.integer(1);
    }
    const uint64_t pending = stream.groups().pending_of({group, name}).count;
    if (!keys.allows(pending)) return;
    stream.groups().erase_consumer(group, name);
    keys.save(stream, "xgroup-delconsumer");
    answer.integer(pending);
  }
};

struct Acknowledge {
  std::string_view group;
  Several<StreamId> ids;
  static void fields(auto& self, auto& io) { io(self.group, self.ids); }
  static Acknowledge parse(Args& args) { return args.key(), Acknowledge{args.word(), parse_ids(args)}; }
  auto& named() { return ids; }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    const auto count =
        std::ranges::count_if(ids, [&](StreamId id) { return stream.groups().erase_pending(group, id); });
    if (count > 0) keys.save(stream, "xack", api::kSilentEvent);
    answer.integer(count);
  }
};

// XNACK.
struct ReleaseEntries {
  // SILENT, FAIL and FATAL.
  enum class Blame : uint8_t { kNone = 1, kConsumer = 2, kEntry = 3 };
  friend constexpr Blame last_of(Blame) { return Blame::kEntry; }

  std::string_view group;
  Blame blame = Blame::kConsumer;
  Several<StreamId> ids;
  std::optional<uint64_t> deliveries;
  bool forces = false;
  static void fields(auto& self, auto& io) { io(self.group, self.blame, self.ids, self.deliveries, self.forces); }
  static ReleaseEntries parse(Args& args) {
    args.key();
    ReleaseEntries command{.group = args.word(), .blame = parse_blame(args)};
    while (!args.done()) {
      if (args.option("ids", 1)) {
        const uint64_t count = args.at_least(1, "numids must be a positive integer");
        if (count > args.left()) args.fail("number of IDs doesn't match numids");
        command.ids.clear();
        for (const std::string_view word : args.words(count)) command.ids.push_back(parse_id(args, word));
      } else if (args.option("retrycount", 1)) {
        const int64_t count = args.integer();
        if (count < 0) args.fail("Invalid RETRYCOUNT value, must be >= 0");
        command.deliveries = static_cast<uint64_t>(count);
      } else if (args.option("force")) {
        command.forces = true;
      } else {
        args.fail(fmt::format("Unrecognized XNACK option '{}'", quoted(args.peek())));
      }
    }
    if (command.ids.empty()) args.fail("syntax error, expected IDS keyword");
    return command;
  }
  static Blame parse_blame(Args& args) {
    if (args.option("silent")) return Blame::kNone;
    if (args.option("fatal")) return Blame::kEntry;
    if (!args.option("fail")) args.fail("mode must be SILENT, FAIL, or FATAL");
    return Blame::kConsumer;
  }
  uint64_t deliveries_after(uint64_t before) const {
    if (deliveries) return *deliveries;
    if (blame == Blame::kEntry) return kDeliveriesMax;
    return blame == Blame::kNone && before > 0 ? before - 1 : before;
  }
  auto& named() { return ids; }
  void run(Keys& keys, Answer& answer) const {
    if (!need_group(keys, 0, group)) return;
    Stream& stream = keys.open<Stream>(0);
    uint64_t released = 0;
    for (const StreamId id : ids) {
      const std::optional<StreamPending> old = stream.groups().find_pending(group, id);
      if (!old && (!forces || stream.span_of(id, id).count == 0)) continue;
      stream.groups().release(group, id, deliveries_after(old ? old->deliveries : 0));
      ++released;
    }
    if (released > 0) keys.save(stream, "xnack", api::kSilentEvent);
    answer.integer(released);
  }
};

// XDELEX, and with a group XACKDEL.
template <bool acknowledges>
struct DeleteEntries {
  static constexpr int kMissing = -1, kDeleted = 1, kStillNeeded = 2;

  std::string_view group;
  std::optional<Needed> needed;
  Several<StreamId> ids;
  static void fields(auto& self, auto& io) { io(self.group, self.needed, self.ids); }
  static DeleteEntries parse(Args& args) {
    args.key();
    DeleteEntries command{.group = acknowledges ? args.word() : std::string_view()};
    while (!args.done()) {
      if (args.option("ids", 1)) {
        const uint64_t count = args.at_least(1, "Number of IDs must be a positive integer");
        if (count > args.left()) args.fail("The `numids` parameter must match the number of arguments");
        command.ids.clear();
        for (const std::string_view word : args.words(count)) command.ids.push_back(parse_id(args, word));
      } else if (command.needed || !(command.needed = parse_needed(args))) {
        args.fail();
      }
    }
    if (command.ids.empty()) args.fail("IDS option is required");
    return command;
  }
  uint64_t elements() const { return ids.size(); }
  auto& named() { return ids; }
  void run(Keys& keys, Answer& answer) const {
    Stream& stream = keys.open<Stream>(0);
    StreamGroups& groups = stream.groups();
    const bool asks_groups = needed > Needed::kKeepPending && keys.allows(groups.size() * ids.size());
    const Readers readers = asks_groups ? readers_of(groups) : Readers();
    bool has_deleted = false, has_acknowledged = false;
    const auto take = [&](StreamId id) {
      if (acknowledges && !groups.erase_pending(group, id)) return kMissing;
      has_acknowledged = has_acknowledged || acknowledges;
      for (const auto& [name, last_delivered] : readers) {
        if (needed == Needed::kErasePending) has_acknowledged = groups.erase_pending(name, id) || has_acknowledged;
        if (needed == Needed::kKeepEntry && (last_delivered < id || groups.find_pending(name, id))) return kStillNeeded;
      }
      const bool existed = stream.erase(id);
      has_deleted = has_deleted || existed;
      return existed || acknowledges ? kDeleted : kMissing;
    };
    answer.array(ids.size());
    for (const StreamId id : ids) answer.integer(take(id));
    if (has_deleted) return keys.save(stream, "xdel");
    if (has_acknowledged) keys.save(stream, "xack", api::kSilentEvent);
  }
};

// The words with which XCLAIM and XAUTOCLAIM begin, and what both do with an entry.
struct Claimant {
  std::string_view group, consumer;
  uint64_t idle_min = 0;
  bool just_ids = false;
  static void fields(auto& self, auto& io) { io(self.group, self.consumer, self.idle_min, self.just_ids); }
  static Claimant parse(Args& args) {
    args.key();
    return {
        args.word(), args.word(),
        parse_amount(args, "Invalid min-idle-time argument for " + absl::AsciiStrToUpper(std::string(args.name())))};
  }
  uint64_t deliveries_after(const Keys& keys, uint64_t before) const {
    return just_ids ? before : one_more_delivery(keys, before);
  }
  // For a call that has claimed nothing.
  void note_failure(Keys& keys, Stream& stream) const {
    if (keys.cluster_version() >= kVersion3) see_inactive_consumer(keys, stream, group, consumer);
  }
  // `pending` has the time and the number of deliveries that the entry is to have.
  void take(Stream& stream, StreamPending pending, Span entry, Answer& answer) const {
    pending.consumer = consumer;
    stream.groups().put(pending);
    just_ids ? answer.string(pending.id.text()) : answer_entries(answer, stream, entry);
  }
};

struct Claim {
  Claimant by;
  Several<StreamId> ids;
  bool forces = false;
  std::optional<int64_t> idle, time, deliveries;
  StreamId last_id;
  static void fields(auto& self, auto& io) {
    io(self.by, self.ids, self.forces, self.idle, self.time, self.deliveries, self.last_id);
  }
  static Claim parse(Args& args) {
    Claim claim{.by = Claimant::parse(args)};
    while (StreamId::parse(args.peek())) claim.ids.push_back(parse_id(args, args.word()));
    while (!args.done()) {
      if (args.option("force")) {
        claim.forces = true;
      } else if (args.option("justid")) {
        claim.by.just_ids = true;
      } else if (args.option("idle", 1)) {
        claim.time.reset(), claim.idle = args.integer("Invalid IDLE option argument for XCLAIM");
      } else if (args.option("time", 1)) {
        claim.idle.reset(), claim.time = args.integer("Invalid TIME option argument for XCLAIM");
      } else if (args.option("retrycount", 1)) {
        claim.deliveries = args.integer("Invalid RETRYCOUNT option argument for XCLAIM");
      } else if (args.option("lastid", 1)) {
        claim.last_id = parse_id(args, args.word());
      } else {
        args.fail(fmt::format("Unrecognized XCLAIM option '{}'", quoted(args.peek())));
      }
    }
    return claim;
  }
  // A time before 1970 or in the future is now.
  WallMillis delivery_time(WallMillis now) const {
    const uint64_t wanted = time ? static_cast<uint64_t>(*time) : now.value() - static_cast<uint64_t>(idle.value_or(0));
    return std::min(WallMillis(wanted), now);
  }
  uint64_t elements() const { return ids.size(); }
  auto& named() { return ids; }
  void run(Keys& keys, Answer& answer) const {
    std::optional<StreamGroup> group = need_group(keys, 0, by.group);
    if (!group) return;
    Stream& stream = keys.open<Stream>(0);
    bool has_changed = last_id > group->last_delivered;
    if (has_changed) group->last_delivered = last_id, stream.groups().put(*group);
    const size_t opened = answer.open(AnswerKind::kArray);
    uint64_t claimed = 0;
    for (const StreamId id : ids) {
      const Span entry = stream.span_of(id, id);
      if (entry.count == 0) {
        has_changed = stream.groups().erase_pending(by.group, id) || has_changed;
        continue;
      }
      const std::optional<StreamPending> old = stream.groups().find_pending(by.group, id);
      if (old ? !is_idle(keys, *old, keys.time_of_day(), by.idle_min) : !forces) continue;
      const uint64_t count =
          deliveries >= 0 ? static_cast<uint64_t>(*deliveries) : by.deliveries_after(keys, old ? old->deliveries : 1);
      if (claimed++ == 0) see_consumer(keys, stream, by.group, by.consumer);
      by.take(stream, {by.group, id, {}, delivery_time(keys.time_of_day()), count}, entry, answer);
    }
    answer.close(opened, claimed);
    if (claimed == 0) by.note_failure(keys, stream);
    if (has_changed || claimed > 0) keys.save(stream, "xclaim", api::kSilentEvent);
  }
};

struct AutoClaim {
  static constexpr uint64_t kLooksPerClaim = 10;
  Claimant by;
  StreamId first;
  uint64_t count = 100;
  static void fields(auto& self, auto& io) { io(self.by, self.first, self.count); }
  static AutoClaim parse(Args& args) {
    AutoClaim claim{.by = Claimant::parse(args), .first = parse_range_end(args, args.word(), false)};
    while (!args.done()) {
      if (args.option("count", 1)) {
        claim.count = args.at_least(1, "COUNT must be > 0");
        if (claim.count > INT64_MAX / sizeof(StreamId)) args.fail("COUNT must be > 0");
      } else if (claim.by.just_ids = args.option("justid"); !claim.by.just_ids) {
        args.fail();
      }
    }
    return claim;
  }
  // The cursor lets a client go on.
  uint64_t elements() const { return std::min<uint64_t>(count, 100'000); }
  void run(Keys& keys, Answer& answer) const {
    if (!need_group(keys, 0, by.group)) return;
    Stream& stream = keys.open<Stream>(0);
    std::vector<std::pair<StreamPending, Span>> claimed;
    std::vector<StreamId> deleted;
    StreamId next;
    uint64_t looks = 0;
    stream.groups().visit_pending(stream.groups().pending_of({by.group}, first), false, [&](const StreamPending& each) {
      if (looks++ == kLooksPerClaim * elements() || claimed.size() + deleted.size() == elements())
        return next = each.id, false;
      const Span entry = stream.span_of(each.id, each.id);
      if (entry.count == 0) return deleted.push_back(each.id), true;
      if (!is_idle(keys, each, keys.time_of_day(), by.idle_min)) return true;
      claimed.emplace_back(
          StreamPending{by.group, each.id, {}, keys.time_of_day(), by.deliveries_after(keys, each.deliveries)}, entry);
      return true;
    });
    claimed.empty() ? by.note_failure(keys, stream) : see_consumer(keys, stream, by.group, by.consumer);
    answer.array(3);
    answer.string(next.text());
    answer.array(claimed.size());
    for (const auto& [pending, entry] : claimed) by.take(stream, pending, entry, answer);
    answer.array(deleted.size());
    for (const StreamId id : deleted) stream.groups().erase_pending(by.group, id), answer.string(id.text());
    if (!claimed.empty() || !deleted.empty()) keys.save(stream, "xautoclaim", api::kSilentEvent);
  }
};

}  // namespace

Rows stream_group_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  constexpr KeyPositions kKey = kKeyOfSubcommand;
  return {
      row<GroupPut<true>>(v2, 120, "xgroup|create", -5, kKey, kGrows, kSmall, "Creates a consumer group.",
                          "key group (id|$) [MKSTREAM] [ENTRIESREAD count]"),
      row<GroupPut<false>>(v2, 121, "xgroup|setid", -5, kKey, kFrees, kSmall, "Sets the last id that a group has got.",
                           "key group (id|$) [ENTRIESREAD count]"),
      row<GroupDestroy>(v2, 122, "xgroup|destroy", 4, kKey, kFrees, kAll, "Deletes a consumer group.", "key group"),
      row<ConsumerChange<true>>(v2, 123, "xgroup|createconsumer", 5, kKey, kGrows, kSmall, "Creates a consumer.",
                                "key group consumer"),
      row<ConsumerChange<false>>(v2, 124, "xgroup|delconsumer", 5, kKey, kFrees, kAll,
                                 "Deletes a consumer, and forgets its pending entries.", "key group consumer"),
      row<Acknowledge>(v2, 125, "xack", -4, kOneKey, kFrees, kSmall, "Acknowledges pending entries.",
                       "key group id ..."),
      row<ReleaseEntries>(kVersion4, 244, "xnack", -7, kOneKey, kFrees, kSmall,
                          "Gives pending entries back, so that any consumer can claim them at once.",
                          "key group (SILENT|FAIL|FATAL) IDS numids id ... [RETRYCOUNT count] [FORCE]"),
      row<Claim>(v2, 126, "xclaim", -6, kOneKey, kFrees, kSome, "Gives pending entries to another consumer.",
                 "key group consumer min-idle id ... [(IDLE|TIME) milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] "
                 "[LASTID id]"),
      row<AutoClaim>(v2, 127, "xautoclaim", -6, kOneKey, kFrees, kSome, "Finds idle pending entries and claims them.",
                     "key group consumer min-idle start [COUNT count] [JUSTID]"),
      row<DeleteEntries<false>>(kVersion2, 135, "xdelex", -5, kOneKey, kFrees, kSome,
                                "Deletes entries, with regard to the groups that need them.",
                                "key [KEEPREF|DELREF|ACKED] IDS numids id ..."),
      row<DeleteEntries<true>>(kVersion2, 136, "xackdel", -6, kOneKey, kFrees, kSome,
                               "Acknowledges entries and deletes them.",
                               "key group [KEEPREF|DELREF|ACKED] IDS numids id ..."),
  };
}

}  // namespace flux::types
