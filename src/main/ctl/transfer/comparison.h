// Compares the keys of one master with their copies, while both change.
//
// A key is read at the source, and at the cluster when that has applied as much. It may differ because it was written
// in between, so it is only a suspect until it differs in a source that is paused. Not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "main/ctl/client.h"
#include "main/ctl/transfer/databases.h"

namespace flux::main::transfer {

class Comparison {
 public:
  // Returns when the cluster has applied the stream up to an offset.
  using Await = std::function<Status(uint64_t offset)>;
  // The references must outlive the comparison.
  Comparison(ctl::RespClient& master, ctl::RespClient& node, const DatabaseMap& databases, Await await,
             bool skips_unsupported)
      : master_(master),
        node_(node),
        databases_(databases),
        await_(std::move(await)),
        skips_unsupported_(skips_unsupported) {}

  // Returns the number of keys.
  Result<uint64_t> compare_all();
  // Compares the suspects again. After `dumped_bytes_max`, those that keep changing at the source are compared by
  // length.
  Status compare_suspects(int64_t dumped_bytes_max = INT64_MAX);
  size_t suspect_count() const;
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

  ctl::RespClient& master_;
  ctl::RespClient& node_;
  const DatabaseMap& databases_;
  const Await await_;
  const bool skips_unsupported_;
  bool has_deadlines_ = true;  // the master has PEXPIRETIME
  Suspects suspects_;
  Suspects earlier_;  // of the round before
  int64_t dumped_bytes_left_ = INT64_MAX;
};

}  // namespace flux::main::transfer
