// Gathers the keys that a range request returns, from pages of bounded work at one moment of the history. It takes
// only the first values along; the response reads the others while it is sent.
#pragma once

#include <etcd/kv.pb.h>

#include "server/etcd/call.h"

namespace flux::server::etcd {

inline store::Range range_of(const auto& request) { return {request.key(), request.range_end()}; }

class Listing final : public std::enable_shared_from_this<Listing> {
 public:
  struct Item {
    std::string key;
    store::State state;  // its size is 0 if the request wants no values
    std::optional<std::string> value;
  };

  // The first page that a request needs.
  static store::Get first_page_of(const etcdpb::RangeRequest& request);

  // Only the range, the limit, the order and the filters of `request` count. The keys are those before `before`.
  Listing(CallPtr call, etcdpb::RangeRequest request, store::Moment before)
      : call_(std::move(call)), request_(std::move(request)), before_(before) {}
  // `done` runs now or later, unless an error ends the call.
  void run(const std::optional<store::KeyPage>& first, env::Task done);

  std::vector<Item>& items() { return items_; }
  uint64_t count() const { return count_; }
  bool has_more() const;

 private:
  void read(std::string_view from);
  void take(const store::KeyPage& page);
  void add(const store::Entry& entry);
  void sort();
  // The count of the past is that of the present, without the creations and deletions since.
  void correct_count(store::Moment from);
  void finish();

  CallPtr call_;
  const etcdpb::RangeRequest request_;
  const store::Moment before_;
  env::Task done_;
  std::vector<Item> items_;
  size_t bytes_ = 0;       // of the items
  size_t held_bytes_ = 0;  // of which the call knows
  uint64_t seen_ = 0;
  uint64_t matched_ = 0;  // of them, by the filters
  uint64_t count_ = 0;
  std::optional<store::Moment> counted_at_;  // set by the first page
};

}  // namespace flux::server::etcd
