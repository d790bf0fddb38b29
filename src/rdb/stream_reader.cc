#include <algorithm>
#include <deque>
#include <set>
#include <span>
#include <vector>

#include "api/limits.h"
#include "base/text.h"
#include "rdb/stream.h"
#include "types/stream_contents.h"

namespace flux::rdb {
namespace {

types::StreamId read_id(Input& in) { return {in.length(), in.length()}; }
types::StreamId read_raw_id(Decoder& in) { return {__builtin_bswap64(in.u64()), __builtin_bswap64(in.u64())}; }

// Each step returns false if the stream is malformed, or its pieces are not wanted any more.
class StreamReader {
 public:
  StreamReader(Input& in, uint8_t type, PieceMaker& pieces) : in_(in), type_(type), pieces_(pieces) {}

  bool read() {
    pieces_.begin(api::ValueType::kStream);
    for (uint64_t left = in_.length(); left > 0; --left) {
      if (!read_node()) return false;
    }
    if (!read_counters()) return false;
    for (uint64_t left = in_.length(); left > 0; --left) {
      if (!read_group()) return false;
    }
    if (type_ >= kStream4) skip_producers();
    return add_members_of_groups();
  }

  Loss loss() const {
    if (has_released_) return {.what = "a stream with entries that XNACK has released"};
    return {.what = has_producers_ ? "a stream with the producers of IDMP" : ""};
  }

 private:
  static constexpr size_t kNoConsumer = SIZE_MAX;
  struct Delivery {
    types::StreamId id;
    WallMillis time;
    uint64_t count = 0;
    size_t consumer = kNoConsumer;  // its place in the group
  };
  struct Consumer {
    std::string name;
    WallMillis seen;
  };
  struct Group {
    std::string name;
    std::deque<Delivery> deliveries = {};  // sorted by id
    std::vector<Consumer> consumers = {};
  };

  static uint64_t number(Decoder& strings) {
    const std::optional<int64_t> parsed = parse_integer(strings.bytes());
    if (!parsed) strings.fail();
    return static_cast<uint64_t>(parsed.value_or(0));
  }

  bool add(const types::StreamRecord& record) {
    pieces_.add(write_fields(record));
    return in_.ok() && !pieces_.is_stopped();
  }

  bool read_node() {
    Decoder key_bytes(in_.string(buffer_));
    const types::StreamId base = read_raw_id(key_bytes);
    std::string list;
    if (!key_bytes.done() || !read_listpack(in_.string(buffer_), list)) return false;
    Decoder strings(list);
    const uint64_t entries_before = entries_;
    const uint64_t live = number(strings);
    const uint64_t deleted = number(strings);
    const uint64_t name_count = number(strings);
    if (name_count > api::kElementsPerCommandMax || name_count > strings.remaining()) return false;
    std::vector<std::string_view> names(name_count);
    for (std::string_view& name : names) name = strings.bytes();
    if (number(strings) != 0) return false;
    uint64_t all = 0;
    for (; strings.remaining() > 0; ++all) {
      if (!read_entry(strings, base, names)) return false;
    }
    return strings.ok() && entries_ - entries_before == live && all - live == deleted;
  }

  bool read_entry(Decoder& strings, types::StreamId base, std::span<const std::string_view> names) {
    const uint64_t flags = number(strings);
    const types::StreamId id{base.millis + number(strings), base.sequence + number(strings)};
    const bool shares = (flags & kEntrySharesNames) != 0;
    const bool is_live = (flags & kEntryIsDeleted) == 0;
    const uint64_t count = shares ? names.size() : number(strings);
    if (count == 0 || count > strings.remaining()) return false;
    std::string pairs;
    for (uint64_t i = 0; i < count; ++i) {
      const std::string_view name = shares ? names[i] : strings.bytes();
      const std::string_view value = strings.bytes();
      if (!is_live) continue;
      Encoder(pairs).bytes(name);
      Encoder(pairs).bytes(value);
    }
    if (number(strings) != (shares ? 3 + count : 4 + 2 * count)) return false;
    if (!is_live) return true;
    if (id <= last_entry_) return false;
    last_entry_ = id;
    if (++entries_ == 1) first_entry_ = id;
    return add(types::StreamEntry{.id = id, .pairs = pairs});
  }

  bool read_counters() {
    // Early versions of Redis 5 have miscounted the entries of a trimmed stream.
    if (in_.length() != entries_ && type_ != kStream1) return false;
    types::StreamCounters counters{.last_id = read_id(in_), .added = entries_};
    if (type_ >= kStream2) {
      read_id(in_);  // the first id follows from the entries
      counters.last_deleted = read_id(in_);
      counters.added = in_.length();
    }
    last_id_ = counters.last_id;
    return counters.last_id >= last_entry_ && counters.added >= entries_ && add(counters);
  }

  // The older layout does not say how many entries a group has read. At the ends of the stream, the number follows.
  uint64_t entries_through(types::StreamId id) const {
    if (entries_ == 0 || id == last_id_) return entries_;
    return id > first_entry_ ? kEntriesReadUnknown : id == first_entry_ ? 1 : 0;
  }

  bool read_group() {
    Group& group = groups_.emplace_back(Group{.name = std::string(in_.string(buffer_))});
    types::StreamGroup head{.name = group.name, .last_delivered = read_id(in_)};
    const uint64_t entries_read = type_ == kStream1 ? entries_through(head.last_delivered) : in_.length();
    if (entries_read != kEntriesReadUnknown) head.entries_read = entries_read;
    if (!group_names_.insert(group.name).second || !add(head)) return false;
    for (uint64_t left = in_.length(); left > 0 && in_.ok(); --left) {
      group.deliveries.push_back({.id = read_raw_id(in_), .time = WallMillis(in_.u64()), .count = in_.length()});
    }
    std::ranges::sort(group.deliveries, {}, &Delivery::id);
    std::set<std::string> names;
    for (uint64_t left = in_.length(); left > 0; --left) {
      const auto [name, is_new] = names.emplace(in_.string(buffer_));
      group.consumers.push_back({.name = *name, .seen = WallMillis(in_.u64())});
      if (type_ >= kStream3) in_.u64();
      if (!is_new || !read_ids_of(group.consumers.size() - 1, in_.length(), group)) return false;
    }
    return type_ < kStream5 || read_released(group);
  }

  bool read_ids_of(size_t consumer, uint64_t count, Group& group) {
    for (; count > 0; --count) {
      const types::StreamId id = read_raw_id(in_);
      const auto found = std::ranges::lower_bound(group.deliveries, id, {}, &Delivery::id);
      if (found == group.deliveries.end() || found->id != id || found->consumer != kNoConsumer) return false;
      found->consumer = consumer;
    }
    return in_.ok();
  }

  // Released entries stay pending, with a consumer without a name. So they can be claimed.
  bool read_released(Group& group) {
    const uint64_t count = in_.length();
    if (count == 0) return true;
    has_released_ = true;
    const auto place =
        static_cast<size_t>(std::ranges::find(group.consumers, "", &Consumer::name) - group.consumers.begin());
    if (place == group.consumers.size()) group.consumers.emplace_back();
    return read_ids_of(place, count, group);
  }

  void skip_producers() {
    in_.length(), in_.length();
    for (uint64_t producers = in_.length(); producers > 0 && in_.ok(); --producers) {
      in_.skip_string();
      for (uint64_t left = in_.length(); left > 0 && in_.ok(); --left) {
        has_producers_ = true;
        in_.skip_string();
        read_id(in_);
      }
    }
    in_.length(), in_.length();
  }

  bool add_members_of_groups() {
    for (const Group& group : groups_) {
      for (const Consumer& each : group.consumers) {
        if (!add(types::StreamConsumer{.group = group.name, .name = each.name, .seen = each.seen})) return false;
      }
    }
    for (const Group& group : groups_) {
      for (const Delivery& each : group.deliveries) {
        if (each.consumer == kNoConsumer) return false;
        const std::string& consumer = group.consumers[each.consumer].name;
        if (!add(types::StreamPending{group.name, each.id, consumer, each.time, each.count})) return false;
      }
    }
    return in_.ok();
  }

  Input& in_;
  const uint8_t type_;
  PieceMaker& pieces_;
  std::string buffer_;
  std::vector<Group> groups_;
  std::set<std::string> group_names_;
  types::StreamId first_entry_;
  types::StreamId last_entry_;
  types::StreamId last_id_;
  uint64_t entries_ = 0;
  bool has_released_ = false;
  bool has_producers_ = false;
};

}  // namespace

Loss read_stream(Input& in, uint8_t type, PieceMaker& pieces) {
  StreamReader reader(in, type, pieces);
  if (!reader.read()) in.fail();
  return reader.loss();
}

}  // namespace flux::rdb
