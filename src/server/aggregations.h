// The aggregations of a node, and their cursors. The id of a cursor names its node, so any other node passes a read on.
//
// Thread-safe. Each `done` runs on the loop of its call, maybe inside it.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include "server/aggregation.h"

namespace flux::server {

// A read of a cursor, as it travels between nodes.
struct CursorCall {
  api::IndexId index = 0;  // for which the asked node has checked the rights
  ReadCursor read;
  static void fields(auto& self, auto& io) { io(self.index, self.read); }
};

class Aggregations : public std::enable_shared_from_this<Aggregations> {
 public:
  struct Options {
    NodeId self;
    env::Executor* thread = nullptr;                  // see AggregationMeans
    std::function<uint64_t()> memory_bytes_max = {};  // of the node; null or 0: it has no limit
    // Lets that node serve() an encoded CursorCall. `done` may run on any thread.
    std::function<void(NodeId, std::string call, api::CallDone done)> pass_on = {};
  };
  explicit Aggregations(Options options) : options_(std::move(options)) { means_->thread = options_.thread; }

  // In the answers of these two, the cursor is the id in decimal digits, or empty at the end.
  void begin(env::Loop& loop, std::shared_ptr<IndexGroups> groups, const AggregateIndex& call, IndexGroups::Done done);
  // kNotFound: the index has no such cursor.
  void read(env::Loop& loop, const CursorCall& call, IndexGroups::Done done);
  // Serves a call of another node.
  void serve(env::Loop& loop, std::string_view call, api::CallDone done);

 private:
  struct Cursor {
    std::shared_ptr<Aggregation> aggregation;
    api::IndexId index = 0;
    CursorOptions options;
    bool is_busy = true;
    env::TimerId timer = {};  // on the loop of the aggregation
  };
  Result<uint64_t> add_cursor(env::Loop& loop, Cursor cursor);
  void read_own(env::Loop& loop, const CursorCall& call, IndexGroups::Done done);
  // These run on the loop of the aggregation. The first two REQUIRE that the cursor is busy.
  void read_next(uint64_t id, const Cursor& cursor, uint64_t count, IndexGroups::Done done);
  void release(uint64_t id, bool goes_on);
  void end_if_idle(uint64_t id);

  const Options options_;
  const std::shared_ptr<AggregationMeans> means_ = std::make_shared<AggregationMeans>();
  std::mutex mutex_;
  std::map<uint64_t, Cursor> cursors_;
  uint64_t last_number_ = 0;
};

}  // namespace flux::server
