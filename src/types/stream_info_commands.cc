// The commands that describe streams and their consumer groups. The log's clock stands still in an idle group, so they
// carry the door's time.
#include "types/stream_producers.h"
#include "types/stream_words.h"

namespace flux::types {
namespace {

// Writes the pairs of a map.
struct Facts {
  Facts(Answer& to, uint64_t count) : answer(to) { answer.begin(AnswerKind::kMap, count); }
  Answer& operator[](std::string_view name) { return answer.string(name), answer; }
  void number(std::string_view name, auto value) { value ? (*this)[name].integer(*value) : (*this)[name].null(); }
  Answer& answer;
};

// Nothing if the consumer has never got a pending entry.
std::optional<WallMillis> active_time_of(const StreamGroups& groups, const StreamConsumer& consumer) {
  return groups.times_of(consumer.group, consumer.name).value_or(StreamGroups::Times()).active;
}

struct PendingList {
  std::string_view group;
  WallMillis now;
  std::optional<uint64_t> count;  // nothing: the summary
  uint64_t idle_min = 0;
  StreamId first, last;
  std::optional<std::string_view> consumer;
  static void fields(auto& self, auto& io) {
    io(self.group, self.now, self.count, self.idle_min, self.first, self.last, self.consumer);
  }
  static PendingList parse(Args& args) {
    args.key();
    PendingList list{.group = args.word(), .now = args.now()};
    if (args.done()) return list;
    if (args.left() < 3 || args.left() > 6) args.fail();
    if (args.option("idle")) list.idle_min = parse_amount(args);
    const std::string_view low = args.word(), high = args.word();
    list.count = parse_amount(args);
    list.first = parse_range_end(args, low, false);
    list.last = parse_range_end(args, high, true);
    if (const Words rest = args.rest(); !rest.empty()) list.consumer = rest.front();
    return list;
  }
  void run(Keys& keys, Answer& answer) const {
    if (!need_group(keys, 0, group)) return;
    const StreamGroups& groups = keys.open<Stream>(0).groups();
    if (!count) return summarize(groups, answer);
    const size_t opened = answer.open(AnswerKind::kArray);
    const WallMillis latest = std::max(now, keys.now());
    uint64_t found = 0;
    groups.visit_pending(
        groups.pending_of({group, consumer}, first, last), consumer.has_value(), [&](const StreamPending& each) {
          if (found == *count || !is_idle(keys, each, latest, idle_min)) return found < *count;
          answer.array(4), answer.string(each.id.text()), answer.string(each.consumer);
          is_released(keys, each) ? answer.integer(-1) : answer.integer(idle_time(each.delivered, latest));
          answer.integer(each.deliveries);
          return ++found, true;
        });
    answer.close(opened, found);
  }
  void summarize(const StreamGroups& groups, Answer& answer) const {
    const Span all = groups.pending_of({group});
    answer.array(4);
    answer.integer(all.count);
    if (all.count == 0) return answer.null(), answer.null(), answer.null_array();
    for (const uint64_t position : {all.first, all.first + all.count - 1}) {
      groups.visit_pending({position, 1}, false,
                           [&](const StreamPending& each) { return answer.string(each.id.text()), true; });
    }
    const size_t opened = answer.open(AnswerKind::kArray);
    uint64_t owners = 0;
    groups.visit_consumers(groups.consumers_of(group), [&](const StreamConsumer& each) {
      const uint64_t owned = groups.pending_of({group, each.name}).count;
      if (owned > 0) ++owners, answer.array(2), answer.string(each.name), answer.string(std::to_string(owned));
      return true;
    });
    answer.close(opened, owners);
  }
};

const Stream& open_for_xinfo(Keys& keys) {
  const Stream& stream = keys.open<Stream>(0);
  if (!stream.exists()) keys.fail("no such key");
  return stream;
}

struct GroupsInfo : NoFields {
  void run(Keys& keys, Answer& answer) const {
    const Stream& stream = open_for_xinfo(keys);
    const StreamGroups& groups = stream.groups();
    answer.array(groups.size());
    groups.visit_groups({0, groups.size()}, [&](const StreamGroup& group) {
      Facts facts(answer, 6);
      facts["name"].string(group.name);
      facts["consumers"].integer(groups.consumers_of(group.name).count);
      facts["pending"].integer(groups.pending_of({group.name}).count);
      facts["last-delivered-id"].string(group.last_delivered.text());
      facts.number("entries-read", group.entries_read);
      facts.number("lag", stream.lag_of(group));
      return true;
    });
  }
};

struct ConsumersInfo {
  std::string_view group;
  WallMillis now;
  static void fields(auto& self, auto& io) { io(self.group, self.now); }
  static ConsumersInfo parse(Args& args) { return args.key(), ConsumersInfo{args.word(), args.now()}; }
  void run(Keys& keys, Answer& answer) const {
    const StreamGroups& groups = open_for_xinfo(keys).groups();
    if (!need_group_of_key(keys, group)) return;
    const Span consumers = groups.consumers_of(group);
    answer.array(consumers.count);
    groups.visit_consumers(consumers, [&](const StreamConsumer& consumer) {
      const bool has_inactive = keys.cluster_version() >= kVersion3;
      const WallMillis latest = std::max(now, keys.now());
      Facts facts(answer, has_inactive ? 4 : 3);
      facts["name"].string(consumer.name);
      facts["pending"].integer(groups.pending_of({group, consumer.name}).count);
      facts["idle"].integer(idle_time(consumer.seen, latest));
      if (!has_inactive) return true;
      const std::optional<WallMillis> active = active_time_of(groups, consumer);
      active ? facts["inactive"].integer(idle_time(*active, latest)) : facts["inactive"].integer(-1);
      return true;
    });
  }
};

struct StreamInfo {
  bool is_full = false;
  uint64_t count = 10;  // of each list in the full form; 0: all
  static void fields(auto& self, auto& io) { io(self.is_full, self.count); }
  static StreamInfo parse(Args& args) {
    args.key();
    StreamInfo info{.is_full = args.option("full")};
    if (info.is_full && args.left() == 2 && args.option("count")) {
      if (const int64_t given = args.integer(); given >= 0) info.count = static_cast<uint64_t>(given);
    }
    if (!args.done()) args.fail("unknown subcommand or wrong number of arguments for 'STREAM'. Try XINFO HELP.");
    return info;
  }
  void run(Keys& keys, Answer& answer) const {
    const Stream& stream = open_for_xinfo(keys);
    const uint64_t nodes = (stream.size() + 99) / 100;  // that Redis would have
    const std::optional<StreamProducing> producing = stream.producers().state();
    Facts facts(answer, (is_full ? 9U : 10U) + (producing ? 6U : 0U));
    facts["length"].integer(stream.size());
    facts["radix-tree-keys"].integer(nodes);
    facts["radix-tree-nodes"].integer(nodes + 1);
    facts["last-generated-id"].string(stream.counters().last_id.text());
    facts["max-deleted-entry-id"].string(stream.counters().last_deleted.text());
    facts["entries-added"].integer(stream.counters().added);
    facts["recorded-first-entry-id"].string(stream.id_at(0).text());
    if (producing) describe_producers(stream.producers(), *producing, keys.time_of_day(), facts);
    if (is_full) {
      const Span entries = limited({0, stream.size()});
      facts["entries"].array(entries.count);
      answer_entries(answer, stream, entries);
      facts["groups"].array(stream.groups().size());
      return stream.groups().visit_groups(
          {0, UINT64_MAX}, [&](const StreamGroup& each) { return describe(keys, stream, each, answer), true; });
    }
    facts["groups"].integer(stream.groups().size());
    if (stream.size() == 0) return facts["first-entry"].null(), facts["last-entry"].null();
    answer_entries(facts["first-entry"], stream, {0, 1});
    answer_entries(facts["last-entry"], stream, {stream.size() - 1, 1});
  }

  static void describe_producers(const StreamProducers& all, const StreamProducing& state, WallMillis now,
                                 Facts& facts) {
    uint64_t producers = 0, names = 0;
    std::string last;
    all.visit({0, UINT64_MAX}, [&](const StreamProduced& each) {
      if (!state.keeps(each.id, now)) return true;
      if (each.producer != last) ++producers, last = each.producer;
      return ++names, true;
    });
    facts["idmp-duration"].integer(state.seconds);
    facts["idmp-maxsize"].integer(state.names_max);
    facts["pids-tracked"].integer(producers);
    facts["iids-tracked"].integer(names);
    facts["iids-added"].integer(state.added);
    facts["iids-duplicates"].integer(state.repeated);
  }
  Span limited(Span span) const { return span.limit(Direction::kForward, 0, count == 0 ? UINT64_MAX : count); }
  void describe_pending(const Keys& keys, const StreamGroups& groups, StreamGroups::Whose whose, Facts& facts,
                        uint64_t released = 0) const {
    const Span all = groups.pending_of(whose);
    facts["pel-count"].integer(all.count);
    if (released > 0) facts["nacked-count"].integer(released);
    Answer& answer = facts["pending"];
    answer.array(limited(all).count);
    groups.visit_pending(limited(all), whose.consumer.has_value(), [&](const StreamPending& each) {
      answer.array(whose.consumer ? 3 : 4);
      answer.string(each.id.text());
      if (!whose.consumer) answer.string(each.consumer);
      answer.integer(is_released(keys, each) ? 0 : each.delivered.value());
      answer.integer(each.deliveries);
      return true;
    });
  }
  void describe(const Keys& keys, const Stream& stream, const StreamGroup& group, Answer& answer) const {
    const StreamGroups& groups = stream.groups();
    const Span consumers = groups.consumers_of(group.name);
    uint64_t released = groups.pending_of({group.name}).count;
    groups.visit_consumers(consumers, [&](const StreamConsumer& each) {
      released -= groups.pending_of({group.name, each.name}).count;
      return true;
    });
    Facts facts(answer, released > 0 ? 8 : 7);
    facts["name"].string(group.name);
    facts["last-delivered-id"].string(group.last_delivered.text());
    facts.number("entries-read", group.entries_read);
    facts.number("lag", stream.lag_of(group));
    describe_pending(keys, groups, {group.name}, facts, released);
    facts["consumers"].array(consumers.count);
    groups.visit_consumers(consumers, [&](const StreamConsumer& consumer) {
      const bool has_active_time = keys.cluster_version() >= kVersion3;
      Facts own(answer, has_active_time ? 5 : 4);
      own["name"].string(consumer.name);
      own["seen-time"].integer(consumer.seen.value());
      if (has_active_time) {
        const std::optional<WallMillis> active = active_time_of(groups, consumer);
        active ? own["active-time"].integer(active->value()) : own["active-time"].integer(-1);
      }
      return describe_pending(keys, groups, {group.name, consumer.name}, own), true;
    });
  }
};

}  // namespace

Rows stream_info_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  constexpr KeyPositions kKey = kKeyOfSubcommand;
  return {
      row<PendingList>(v2, 128, "xpending", -3, kOneKey, kReads, kAll, "Returns the pending entries of a group.",
                       "key group [[IDLE min-idle] start end count [consumer]]"),
      row<StreamInfo>(v2, 129, "xinfo|stream", -3, kKey, kReads, kAll, "Describes a stream.",
                      "key [FULL [COUNT count]]"),
      row<GroupsInfo, parse_keys<GroupsInfo>>(v2, 130, "xinfo|groups", 3, kKey, kReads, kAll, "Describes its groups.",
                                              "key"),
      row<ConsumersInfo>(v2, 131, "xinfo|consumers", 4, kKey, kReads, kAll, "Describes the consumers of a group.",
                         "key group"),
  };
}

}  // namespace flux::types
