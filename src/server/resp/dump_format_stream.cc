#include "server/resp/dump_format_stream.h"

#include <map>
#include <set>
#include <span>
#include <vector>

#include "api/elements.h"
#include "base/text.h"
#include "types/stream_contents.h"

namespace flux::server::resp {
namespace {

constexpr uint64_t kRdbEntryIsDeleted = 1;
constexpr uint64_t kRdbEntrySharesNames = 2;
constexpr uint64_t kRdbEntriesReadUnknown = UINT64_MAX;
// The defaults of Redis for the size of a node.
constexpr size_t kRdbNodeEntriesMax = 100;
constexpr size_t kRdbNodeBytesTarget = 4_KiB;

void write_rdb_id(Encoder& out, types::StreamId id) {
  write_rdb_length(out, id.millis);
  write_rdb_length(out, id.sequence);
}

void write_raw_id(Encoder& out, types::StreamId id) {
  out.u64(__builtin_bswap64(id.millis));
  out.u64(__builtin_bswap64(id.sequence));
}

types::StreamId read_rdb_id(RdbDecoder& in) { return {in.length(), in.length()}; }
types::StreamId read_raw_id(Decoder& in) { return {__builtin_bswap64(in.u64()), __builtin_bswap64(in.u64())}; }

class RdbStreamWriter {
 public:
  explicit RdbStreamWriter(Encoder& out) : out_(out) {}

  void operator()(const types::StreamEntry& entry) {
    if (nodes_.empty() || nodes_.back().size() == kRdbNodeEntriesMax || node_bytes_ >= kRdbNodeBytesTarget) {
      nodes_.emplace_back();
      node_bytes_ = 0;
    }
    nodes_.back().push_back(entry);
    node_bytes_ += entry.pairs.size();
    ++entries_;
  }
  void operator()(const types::StreamCounters& counters) { counters_ = counters; }
  void operator()(const types::StreamGroup& group) { groups_[group.name].head = group; }
  void operator()(const types::StreamConsumer& consumer) {
    groups_[consumer.group].consumers[consumer.name].seen = consumer.seen;
  }
  void operator()(const types::StreamPending& pending) {
    Group& group = groups_[pending.group];
    group.pending.push_back(pending);
    group.consumers[pending.consumer].pending.push_back(pending.id);
  }

  Status finish() {
    write_rdb_length(out_, nodes_.size());
    for (const auto& node : nodes_) FLUX_RETURN_IF_ERROR(write_node(node));
    write_rdb_length(out_, entries_);
    write_rdb_id(out_, counters_.last_id);
    write_rdb_id(out_, nodes_.empty() ? types::StreamId() : nodes_.front().front().id);
    write_rdb_id(out_, counters_.last_deleted);
    write_rdb_length(out_, counters_.added);
    write_rdb_length(out_, groups_.size());
    for (const auto& [name, group] : groups_) write_group(name, group);
    return {};
  }

 private:
  struct Consumer {
    WallMillis seen;
    std::vector<types::StreamId> pending;
  };
  struct Group {
    types::StreamGroup head;
    std::vector<types::StreamPending> pending;
    std::map<std::string_view, Consumer> consumers;
  };

  Status write_node(std::span<const types::StreamEntry> entries) {
    const types::StreamId base = entries.front().id;
    FLUX_TRY(const api::Strings first, api::read_strings(entries.front().pairs));
    ListpackWriter pack;
    const auto add_number = [&pack](uint64_t number) { pack.add_integer(static_cast<int64_t>(number)); };
    add_number(entries.size());
    add_number(0);
    add_number(first.size() / 2);
    for (size_t i = 0; i < first.size(); i += 2) pack.add_string(first[i]);
    add_number(0);
    for (const types::StreamEntry& entry : entries) {
      FLUX_TRY(const api::Strings pairs, api::read_strings(entry.pairs));
      bool shares = pairs.size() == first.size();
      for (size_t i = 0; shares && i < pairs.size(); i += 2) shares = pairs[i] == first[i];
      add_number(shares ? kRdbEntrySharesNames : 0);
      add_number(entry.id.millis - base.millis);
      add_number(entry.id.sequence - base.sequence);
      if (!shares) add_number(pairs.size() / 2);
      for (size_t i = 0; i < pairs.size(); ++i) {
        if (!shares || i % 2 == 1) pack.add_string(pairs[i]);
      }
      add_number(shares ? 3 + pairs.size() / 2 : 4 + pairs.size());
    }
    write_rdb_length(out_, 2 * sizeof(uint64_t));
    write_raw_id(out_, base);
    write_rdb_string(out_, pack.finish());
    return {};
  }

  void write_group(std::string_view name, const Group& group) {
    write_rdb_string(out_, name);
    write_rdb_id(out_, group.head.last_delivered);
    write_rdb_length(out_, group.head.entries_read.value_or(kRdbEntriesReadUnknown));
    write_rdb_length(out_, group.pending.size());
    for (const types::StreamPending& pending : group.pending) {
      write_raw_id(out_, pending.id);
      out_.u64(pending.delivered.value());
      write_rdb_length(out_, pending.deliveries);
    }
    write_rdb_length(out_, group.consumers.size());
    for (const auto& [consumer_name, consumer] : group.consumers) {
      write_rdb_string(out_, consumer_name);
      out_.u64(consumer.seen.value());
      write_rdb_length(out_, consumer.pending.size());
      for (const types::StreamId id : consumer.pending) write_raw_id(out_, id);
    }
  }

  Encoder& out_;
  std::vector<std::vector<types::StreamEntry>> nodes_;
  size_t node_bytes_ = 0;  // of the last node
  uint64_t entries_ = 0;
  types::StreamCounters counters_;
  std::map<std::string_view, Group> groups_;
};

// Each step returns false if the stream is malformed or too large.
class RdbStreamReader {
 public:
  RdbStreamReader(RdbDecoder& in, RdbStreamLayout layout, std::string& contents)
      : in_(in), layout_(layout), contents_(contents) {}

  bool read() {
    for (uint64_t left = in_.length(); left > 0; --left) {
      if (!read_node()) return false;
    }
    if (!read_counters()) return false;
    for (uint64_t left = in_.length(); left > 0; --left) {
      if (!read_group()) return false;
    }
    if (layout_ == RdbStreamLayout::kRedis88) {
      in_.length(), in_.length();
      if (in_.length() != 0) return false;
      in_.length(), in_.length();
    }
    contents_.append(consumers_).append(pending_);
    return in_.ok();
  }

 private:
  struct Delivery {
    WallMillis time;
    uint64_t count = 0;
    const std::string* consumer = nullptr;
  };
  using Deliveries = std::map<types::StreamId, Delivery>;

  static uint64_t number(Decoder& strings) {
    const std::optional<int64_t> parsed = parse_integer(strings.bytes());
    if (!parsed) strings.fail();
    return static_cast<uint64_t>(parsed.value_or(0));
  }

  bool add(std::string& list, const types::StreamRecord& record) {
    Encoder(list).bytes(write_fields(record));
    return in_.ok() && contents_.size() + consumers_.size() + pending_.size() <= api::kAnswerBytesMax;
  }

  bool read_node() {
    const std::string key = in_.string();
    Decoder key_bytes(key);
    const types::StreamId base = read_raw_id(key_bytes);
    std::string list;
    if (!key_bytes.done() || !read_listpack(in_.string(), list)) return false;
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
    const bool shares = (flags & kRdbEntrySharesNames) != 0;
    const bool is_live = (flags & kRdbEntryIsDeleted) == 0;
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
    return add(contents_, types::StreamEntry{.id = id, .pairs = pairs});
  }

  bool read_counters() {
    if (in_.length() != entries_) return false;
    types::StreamCounters counters{.last_id = read_rdb_id(in_), .added = entries_};
    if (layout_ != RdbStreamLayout::kRedis5) {
      read_rdb_id(in_);  // the first id follows from the entries
      counters.last_deleted = read_rdb_id(in_);
      counters.added = in_.length();
    }
    last_id_ = counters.last_id;
    return counters.last_id >= last_entry_ && counters.added >= entries_ && add(contents_, counters);
  }

  // The older layout does not say how many entries a group has read. At the ends of the stream, the number follows.
  uint64_t entries_through(types::StreamId id) const {
    if (entries_ == 0 || id == last_id_) return entries_;
    return id > first_entry_ ? kRdbEntriesReadUnknown : id == first_entry_ ? 1 : 0;
  }

  bool read_group() {
    const std::string name = in_.string();
    types::StreamGroup group{.name = name, .last_delivered = read_rdb_id(in_)};
    const uint64_t entries_read =
        layout_ == RdbStreamLayout::kRedis5 ? entries_through(group.last_delivered) : in_.length();
    if (entries_read != kRdbEntriesReadUnknown) group.entries_read = entries_read;
    if (!group_names_.insert(name).second || !add(contents_, group)) return false;
    Deliveries deliveries;
    for (uint64_t left = in_.length(); left > 0; --left) {
      const types::StreamId id = read_raw_id(in_);
      const Delivery delivery{.time = WallMillis(in_.u64()), .count = in_.length()};
      if (!in_.ok() || !deliveries.emplace(id, delivery).second) return false;
    }
    std::set<std::string> consumer_names;
    for (uint64_t left = in_.length(); left > 0; --left) {
      const auto [consumer, is_new] = consumer_names.insert(in_.string());
      if (!is_new || !read_consumer(name, *consumer, deliveries)) return false;
    }
    for (const auto& [id, delivery] : deliveries) {
      if (delivery.consumer == nullptr) return false;
      if (!add(pending_, types::StreamPending{name, id, *delivery.consumer, delivery.time, delivery.count}))
        return false;
    }
    return layout_ != RdbStreamLayout::kRedis88 || in_.length() == 0;
  }

  // `deliveries` keeps a pointer to `name`.
  bool read_consumer(std::string_view group, const std::string& name, Deliveries& deliveries) {
    const WallMillis seen(in_.u64());
    if (layout_ >= RdbStreamLayout::kRedis72) in_.u64();
    for (uint64_t left = in_.length(); left > 0; --left) {
      const auto found = deliveries.find(read_raw_id(in_));
      if (found == deliveries.end() || found->second.consumer != nullptr) return false;
      found->second.consumer = &name;
    }
    return add(consumers_, types::StreamConsumer{.group = group, .name = name, .seen = seen});
  }

  RdbDecoder& in_;
  const RdbStreamLayout layout_;
  std::string& contents_;
  // These records follow those of all groups.
  std::string consumers_;
  std::string pending_;
  std::set<std::string> group_names_;
  types::StreamId first_entry_;
  types::StreamId last_entry_;
  types::StreamId last_id_;
  uint64_t entries_ = 0;
};

}  // namespace

Status write_rdb_stream(Encoder& out, std::string_view contents) {
  FLUX_TRY(const api::Strings records, api::read_strings(contents));
  RdbStreamWriter writer(out);
  for (const std::string_view bytes : records) {
    FLUX_TRY(const types::StreamRecord record, read_fields<types::StreamRecord>(bytes, "a record of a stream"));
    std::visit(writer, record);
  }
  return writer.finish();
}

bool read_rdb_stream(RdbDecoder& in, RdbStreamLayout layout, std::string& contents) {
  return RdbStreamReader(in, layout, contents).read();
}

}  // namespace flux::server::resp
