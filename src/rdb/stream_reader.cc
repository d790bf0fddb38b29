#include <algorithm>
#include <deque>
#include <map>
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
    return add_groups() && (type_ < kStream4 || read_producers());
  }

 private:
  struct Delivery {
    types::StreamId id;
    WallMillis time;
    uint64_t count = 0;
    const std::string* consumer = nullptr;  // its name in the group
  };
  struct Group {
    types::StreamId last_delivered;
    std::optional<uint64_t> entries_read;
    std::deque<Delivery> deliveries;              // sorted by id
    std::map<std::string, WallMillis> consumers;  // when each was seen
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
    const auto [place, is_new] = groups_.try_emplace(std::string(in_.string(buffer_)));
    if (!is_new) return false;
    Group& group = place->second;
    group.last_delivered = read_id(in_);
    const uint64_t entries_read = type_ == kStream1 ? entries_through(group.last_delivered) : in_.length();
    if (entries_read != kEntriesReadUnknown) group.entries_read = entries_read;
    for (uint64_t left = in_.length(); left > 0 && in_.ok(); --left) {
      group.deliveries.push_back({.id = read_raw_id(in_), .time = WallMillis(in_.u64()), .count = in_.length()});
    }
    std::ranges::sort(group.deliveries, {}, &Delivery::id);
    for (uint64_t left = in_.length(); left > 0; --left) {
      if (!read_consumer(group)) return false;
    }
    return type_ < kStream5 ? in_.ok() : read_released(group);
  }

  bool read_consumer(Group& group) {
    const auto [place, is_new] = group.consumers.try_emplace(std::string(in_.string(buffer_)));
    place->second = WallMillis(in_.u64());
    if (type_ >= kStream3) in_.u64();
    for (uint64_t left = in_.length(); left > 0; --left) {
      if (read_id_of(place->first, group) == nullptr) return false;
    }
    return is_new && in_.ok();
  }

  // Null unless the entry is pending, and had no consumer.
  Delivery* read_id_of(const std::string& consumer, Group& group) {
    const types::StreamId id = read_raw_id(in_);
    const auto found = std::ranges::lower_bound(group.deliveries, id, {}, &Delivery::id);
    if (found == group.deliveries.end() || found->id != id || found->consumer != nullptr) return nullptr;
    found->consumer = &consumer;
    return &*found;
  }

  // See StreamConsumer::is_nobody(). A cluster below version 4 keeps that consumer, so its entries can still be
  // claimed.
  bool read_released(Group& group) {
    for (uint64_t turn = 0, count = in_.length(); turn < count; ++turn) {
      Delivery* const delivery = read_id_of(group.consumers.try_emplace("").first->first, group);
      if (delivery == nullptr) return false;
      delivery->time = WallMillis(turn);
    }
    return in_.ok();
  }

  // The counters come last, and must be passed on first.
  bool read_producers() {
    types::StreamProducing state{.seconds = in_.length(), .names_max = in_.length()};
    std::map<std::pair<std::string, std::string>, types::StreamId> names;
    for (uint64_t producers = in_.length(); producers > 0 && in_.ok(); --producers) {
      const std::string producer(in_.string(buffer_));
      for (uint64_t left = in_.length(); left > 0 && in_.ok(); --left) {
        std::string name(in_.string(buffer_));
        if (producer.empty() || !names.try_emplace({producer, std::move(name)}, read_id(in_)).second) return false;
      }
    }
    state.added = in_.length();
    state.repeated = in_.length();
    if (!in_.ok() || !state.is_valid()) return false;
    // Every stream of Redis has the settings.
    if (names.empty() && write_fields(state) == write_fields(types::StreamProducing())) return true;
    return add(state) && std::ranges::all_of(names, [this](const auto& each) {
             return add(types::StreamProduced{each.first.first, each.first.second, each.second});
           });
  }

  // Groups and consumers come in the order of their names, so that equal streams have equal contents.
  bool add_groups() {
    for (const auto& [name, group] : groups_) {
      if (!add(types::StreamGroup{name, group.last_delivered, group.entries_read})) return false;
    }
    for (const auto& [name, group] : groups_) {
      for (const auto& [consumer, seen] : group.consumers) {
        if (!add(types::StreamConsumer{.group = name, .name = consumer, .seen = seen})) return false;
      }
    }
    for (const auto& [name, group] : groups_) {
      for (const Delivery& each : group.deliveries) {
        if (each.consumer == nullptr) return false;
        if (!add(types::StreamPending{name, each.id, *each.consumer, each.time, each.count})) return false;
      }
    }
    return in_.ok();
  }

  Input& in_;
  const uint8_t type_;
  PieceMaker& pieces_;
  std::string buffer_;
  std::map<std::string, Group> groups_;
  types::StreamId first_entry_;
  types::StreamId last_entry_;
  types::StreamId last_id_;
  uint64_t entries_ = 0;
};

}  // namespace

void read_stream(Input& in, uint8_t type, PieceMaker& pieces) {
  if (!StreamReader(in, type, pieces).read()) in.fail();
}

}  // namespace flux::rdb
