// A stream: a tree of entries by id, consumer groups, and producers. It may be empty. stream_contents.h has its
// contents.
//
//   element  the id's key | 0 | names and values in turn;  or the id's key | a shape, from 1 | the values
//   state    StreamCounters | shapes: the first few lists of names that entries have had
#pragma once

#include <vector>

#include "types/await.h"
#include "types/stream_groups.h"
#include "types/value.h"

namespace flux::types {

class StreamProducers;

// The Wanted::after of a reader in a group that also claims idle entries.
struct ClaimWanted {
  uint64_t idle_min = 0;
  bool has_tried = false;  // the log's clock may be behind, so only a try can tell that nothing is idle
  static void fields(auto& self, auto& io) { io(self.idle_min, self.has_tried); }
};

class Stream final : public Collection {
 public:
  static constexpr api::ValueType kType = api::ValueType::kStream;
  Stream(Context& context, std::string_view encoded_key, const Record* record);

  // False for a new one.
  bool exists() const { return exists_; }
  uint64_t size() const { return entries_.size(); }
  StreamCounters& counters() { return state_.counters; }
  const StreamCounters& counters() const { return state_.counters; }
  StreamGroups& groups() { return groups_; }
  const StreamGroups& groups() const { return groups_; }
  // Valid as long as the stream.
  StreamProducers producers() const;

  // Both ids are included.
  Span span_of(StreamId first, StreamId last) const;
  Span span_after(StreamId id) const;
  // 0-0 if there is no such position.
  StreamId id_at(uint64_t position) const;
  // Visits entries with their names and values in turn, until `visit` returns false. It may change only the groups.
  using Visitor = absl::FunctionRef<bool(StreamId id, std::span<const std::string_view> pairs)>;
  void visit(Span span, Direction direction, Visitor visit) const;

  // REQUIRES: the id is above the last one, and there are pairs.
  void add(StreamId id, std::span<const std::string_view> pairs);
  // Returns whether there was such an entry.
  bool erase(StreamId id);
  // Erases the oldest entries. REQUIRES: there are so many.
  void trim(uint64_t count);
  // Trims an entry that older ones outlive. Unlike erase(), it leaves the counters as they are.
  void trim_entry(StreamId id);

  // Notes that a group has got its next entry.
  void deliver(StreamGroup& group, StreamId id) const;
  // The entries that a group has yet to get, if the counters tell.
  std::optional<int64_t> lag_of(const StreamGroup& group) const;
  Supply supply(const Wanted& wanted) const;

  std::string_view encoding() const override { return "stream"; }
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  struct State {
    StreamCounters counters;
    std::vector<std::string> shapes;
    static void fields(auto& self, auto& io) { io(self.counters, self.shapes); }
  };
  // 0: the names have no shape.
  uint8_t shape_of(std::span<const std::string_view> pairs);
  // Whether XDEL has left a hole at or after an id.
  bool has_hole_from(StreamId id) const;
  // The number of entries ever added up to an id, if the counters tell.
  std::optional<uint64_t> added_through(StreamId id) const;
  bool follows_version_3() const { return context().store.cluster_version() >= kVersion3; }
  // Whether one of the oldest pending entries of a group is so idle.
  bool has_idle_entry(std::string_view group, uint64_t idle_min) const;
  // These return whether the record is valid.
  bool import(const StreamEntry& entry);
  bool import(const StreamCounters& given);
  bool import(const StreamGroup& group);
  bool import(const StreamConsumer& consumer);
  bool import(const StreamPending& pending);
  bool import(const StreamActivity& activity);
  bool import(const StreamProducing& producing);
  bool import(const StreamProduced& produced);

  const bool exists_;
  State state_;
  Tree entries_{pages, {.cutting = {.bytes_max = 320, .kept = 18}}};
  StreamGroups groups_{pages};
};

}  // namespace flux::types
