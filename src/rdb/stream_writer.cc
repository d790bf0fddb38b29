#include <map>
#include <vector>

#include "api/elements.h"
#include "rdb/stream.h"
#include "types/stream_contents.h"

namespace flux::rdb {
namespace {

// The defaults of Redis for the size of a node.
constexpr size_t kNodeEntriesMax = 100;
constexpr size_t kNodeBytesTarget = 4_KiB;

void write_id(Encoder& out, types::StreamId id) {
  write_length(out, id.millis);
  write_length(out, id.sequence);
}

void write_raw_id(Encoder& out, types::StreamId id) {
  out.u64(__builtin_bswap64(id.millis));
  out.u64(__builtin_bswap64(id.sequence));
}

// Decides where the nodes begin.
class NodeCounter {
 public:
  // Returns whether the entry begins a node.
  bool add(const types::StreamEntry& entry) {
    const bool begins = nodes_ == 0 || entries_ == kNodeEntriesMax || bytes_ >= kNodeBytesTarget;
    if (begins) ++nodes_, entries_ = bytes_ = 0;
    ++entries_;
    bytes_ += entry.pairs.size();
    return begins;
  }
  uint64_t nodes() const { return nodes_; }

 private:
  uint64_t nodes_ = 0;
  // The size of the last node.
  size_t entries_ = 0;
  size_t bytes_ = 0;
};

class StreamWriter {
 public:
  StreamWriter(const Output& out, Type layout) : out_(out.bytes), drain_(out.drain), layout_(layout) {}

  Status operator()(const types::StreamEntry& entry) {
    if (counter_.add(entry)) FLUX_RETURN_IF_ERROR(write_node());
    if (entries_++ == 0) first_id_ = entry.id;
    node_.push_back({entry.id, std::string(entry.pairs)});
    return {};
  }
  Status operator()(const types::StreamCounters& counters) { return counters_ = counters, Status(); }
  Status operator()(const types::StreamGroup& given) {
    Group& group = groups_[std::string(given.name)];
    group.last_delivered = given.last_delivered;
    group.entries_read = given.entries_read.value_or(kEntriesReadUnknown);
    return {};
  }
  Status operator()(const types::StreamConsumer& consumer) {
    Consumer& kept = groups_[std::string(consumer.group)].consumers[std::string(consumer.name)];
    kept.seen = kept.active = consumer.seen;
    return {};
  }
  Status operator()(const types::StreamPending& pending) {
    Group& group = groups_[std::string(pending.group)];
    group.pending.push_back({pending.id, pending.delivered, pending.deliveries});
    group.consumers[std::string(pending.consumer)].pending.push_back(pending.id);
    return {};
  }
  Status operator()(const types::StreamActivity& activity) {
    groups_[std::string(activity.group)].consumers[std::string(activity.consumer)].active =
        activity.active.value_or(WallMillis(UINT64_MAX));
    return {};
  }
  Status operator()(const types::StreamProducing& state) {
    producing_ = state;
    return {};
  }
  Status operator()(const types::StreamProduced& produced) {
    if (layout_ == kStream4) producers_[std::string(produced.producer)].emplace(produced.id, produced.name);
    return {};
  }

  Status finish() {
    FLUX_RETURN_IF_ERROR(write_node());
    write_length(out_, entries_);
    write_id(out_, counters_.last_id);
    write_id(out_, first_id_);
    write_id(out_, counters_.last_deleted);
    write_length(out_, counters_.added);
    write_length(out_, groups_.size());
    for (const auto& [name, group] : groups_) write_group(name, group), drain_();
    if (layout_ == kStream4) write_producers();
    return {};
  }

 private:
  struct Entry {
    types::StreamId id;
    std::string pairs;
  };
  struct Pending {
    types::StreamId id;
    WallMillis delivered;
    uint64_t deliveries = 0;
  };
  struct Consumer {
    WallMillis seen;
    WallMillis active;
    std::vector<types::StreamId> pending;
  };
  struct Group {
    types::StreamId last_delivered;
    uint64_t entries_read = kEntriesReadUnknown;
    std::vector<Pending> pending;
    std::map<std::string, Consumer> consumers;
  };

  Status write_node() {
    if (node_.empty()) return {};
    const std::vector<Entry> entries = std::exchange(node_, {});
    const types::StreamId base = entries.front().id;
    FLUX_TRY(const api::Strings first, api::read_strings(entries.front().pairs));
    ListpackWriter pack;
    const auto add_number = [&pack](uint64_t number) { pack.add_integer(static_cast<int64_t>(number)); };
    add_number(entries.size());
    add_number(0);
    add_number(first.size() / 2);
    for (size_t i = 0; i < first.size(); i += 2) pack.add_string(first[i]);
    add_number(0);
    for (const Entry& entry : entries) {
      FLUX_TRY(const api::Strings pairs, api::read_strings(entry.pairs));
      bool shares = pairs.size() == first.size();
      for (size_t i = 0; shares && i < pairs.size(); i += 2) shares = pairs[i] == first[i];
      add_number(shares ? kEntrySharesNames : 0);
      add_number(entry.id.millis - base.millis);
      add_number(entry.id.sequence - base.sequence);
      if (!shares) add_number(pairs.size() / 2);
      for (size_t i = 0; i < pairs.size(); ++i) {
        if (!shares || i % 2 == 1) pack.add_string(pairs[i]);
      }
      add_number(shares ? 3 + pairs.size() / 2 : 4 + pairs.size());
    }
    write_length(out_, 2 * sizeof(uint64_t));
    write_raw_id(out_, base);
    write_string(out_, pack.finish());
    drain_();
    return {};
  }

  void write_group(std::string_view name, const Group& group) {
    write_string(out_, name);
    write_id(out_, group.last_delivered);
    write_length(out_, group.entries_read);
    write_length(out_, group.pending.size());
    for (const Pending& pending : group.pending) {
      write_raw_id(out_, pending.id);
      out_.u64(pending.delivered.value());
      write_length(out_, pending.deliveries);
    }
    write_length(out_, group.consumers.size());
    for (const auto& [consumer_name, consumer] : group.consumers) {
      write_string(out_, consumer_name);
      out_.u64(consumer.seen.value());
      if (layout_ == kStream4) out_.u64(consumer.active.value());
      write_length(out_, consumer.pending.size());
      for (const types::StreamId id : consumer.pending) write_raw_id(out_, id);
    }
  }

  void write_producers() {
    write_length(out_, producing_.seconds);
    write_length(out_, producing_.names_max);
    write_length(out_, producers_.size());
    for (const auto& [producer, names] : producers_) {
      write_string(out_, producer);
      write_length(out_, names.size());
      for (const auto& [id, name] : names) {
        write_string(out_, name);
        write_id(out_, id);
      }
      drain_();
    }
    write_length(out_, producing_.added);
    write_length(out_, producing_.repeated);
  }

  Encoder out_;
  const absl::FunctionRef<void()> drain_;
  const Type layout_;
  NodeCounter counter_;
  std::vector<Entry> node_;  // it is not written yet
  uint64_t entries_ = 0;
  types::StreamId first_id_;
  types::StreamCounters counters_;
  std::map<std::string, Group> groups_;
  types::StreamProducing producing_;
  std::map<std::string, std::multimap<types::StreamId, std::string>> producers_;  // the names of each
};

Status for_each_record(const Value& value, absl::FunctionRef<Status(const types::StreamRecord&)> visit) {
  return for_each_contents(value, [&](std::string_view contents) -> Status {
    for (Decoder strings(contents); strings.remaining() > 0;) {
      FLUX_TRY(const auto record, read_fields<types::StreamRecord>(strings.bytes(), "a record of a stream"));
      FLUX_RETURN_IF_ERROR(visit(record));
    }
    return {};
  });
}

}  // namespace

Status write_stream(const Output& out, const Value& value, Type layout) {
  NodeCounter counter;
  FLUX_RETURN_IF_ERROR(for_each_record(value, [&](const types::StreamRecord& record) {
    if (const auto* const entry = std::get_if<types::StreamEntry>(&record)) counter.add(*entry);
    return Status();
  }));
  Encoder encoder(out.bytes);
  write_length(encoder, counter.nodes());
  StreamWriter writer(out, layout);
  FLUX_RETURN_IF_ERROR(
      for_each_record(value, [&](const types::StreamRecord& record) { return std::visit(writer, record); }));
  return writer.finish();
}

}  // namespace flux::rdb
