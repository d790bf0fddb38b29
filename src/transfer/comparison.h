// Compares the keys of one master with their copies, while both change.
//
// A key is read at the source, and at the cluster when that has applied as much. It may differ because it was written
// in between, so it is only a suspect until it differs in a source that is paused. Not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "tool/resp_client.h"
#include "transfer/follower.h"

namespace flux::transfer {

class Comparison {
 public:
  // Returns when the cluster has all that the master has run so far.
  using CatchUp = std::function<Status()>;
  // The references must outlive the comparison. The follower learns of each suspect.
  Comparison(tool::RespClient& master, tool::RespClient& node, const DatabaseMap& databases, Follower& follower,
             CatchUp catch_up)
      : master_(master), node_(node), databases_(databases), follower_(follower), catch_up_(std::move(catch_up)) {}

  // Returns the number of keys.
  Result<uint64_t> compare_all();
  // Compares the keys of a database that only the copy has.
  Status compare_surplus(uint64_t database);
  // The number of keys that only the copy had at two looks in a row. Some may just come and go at the source.
  size_t surplus_count() const { return surplus_.size(); }
  // Compares the suspects again. After `dumped_bytes_max`, those that keep changing at the source are compared by
  // length.
  Status compare_suspects(int64_t dumped_bytes_max = INT64_MAX);
  size_t suspect_count() const;
  // The number of keys that were found equal by type and length alone.
  size_t by_length_count() const { return by_length_.size(); }
  // kDataLoss names some suspects, if there are any.
  Status check_equal() const;

 private:
  struct Suspect {
    uint64_t digest = 0;      // at the source
    bool is_changing = true;  // that digest is another one than in the round before
  };
  using Suspects = std::map<uint64_t, std::map<std::string, Suspect>>;  // by database and key

  const Suspect* earlier_suspect(uint64_t database, const std::string& key) const;
  Status select(uint64_t database);
  Status compare(uint64_t database, const std::vector<std::string>& keys);
  Status compare_some(uint64_t database, std::span<const std::string> keys, const std::vector<bool>& is_large);

  tool::RespClient& master_;
  tool::RespClient& node_;
  const DatabaseMap& databases_;
  Follower& follower_;
  const CatchUp catch_up_;
  bool has_deadlines_ = true;  // the master has PEXPIRETIME
  Suspects suspects_;
  Suspects earlier_;  // of the round before
  std::set<std::pair<uint64_t, std::string>> by_length_;
  std::set<std::pair<uint64_t, std::string>> surplus_;
  int64_t dumped_bytes_left_ = INT64_MAX;
};

}  // namespace flux::transfer
