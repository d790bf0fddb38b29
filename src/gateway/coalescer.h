// Lets equal reads of one key share an answer, and keeps them linearizable.
//
// A read joins only a read that is not sent yet. A read that was sent may have been served before the newcomer's own
// write. So while one read of a key is under way, newcomers gather for the next one. That one leaves when no other is
// under way, or after kGatherTime.
//
// Owned by one loop. Must outlive its requests.
#pragma once

#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "api/read_codec.h"
#include "env/loop.h"
#include "gateway/stats.h"

namespace flux::gateway {

class Coalescer final : public api::KvService {
 public:
  static constexpr Micros kGatherTime = Millis(5);

  Coalescer(env::Loop& loop, api::KvService& next, Stats& stats) : loop_(loop), next_(next), stats_(stats) {}

  void write(const api::WriteRequest& request, api::WriteDone done) override { next_.write(request, std::move(done)); }
  void read(const api::ReadRequest& request, api::ReadDone done) override;

 private:
  struct Reads {
    size_t under_way = 0;
    std::vector<api::ReadDone> gathered;
    std::optional<TraceContext> trace;      // of the first gathered read that has one
    std::optional<api::OwnedRead> request;  // set if reads have gathered
    env::TimerId timer;
  };
  // By the encoded request, which has the key, the keyspace and the consistency.
  using Table = std::unordered_map<std::string, Reads>;

  void send_gathered(Table::value_type& entry);
  void send(Table::value_type& entry, const api::ReadRequest& request);

  env::Loop& loop_;
  api::KvService& next_;
  Stats& stats_;
  Table reads_;
};

}  // namespace flux::gateway
