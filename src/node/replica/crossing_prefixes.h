// Counts the requests over groups by the prefix that their keys share, so that the doctor can name those which a
// hashtag would keep in one group. If the last part of a prefix has a digit, it is an id, and "*" stands for it.
//
// Not thread-safe.
#pragma once

#include "api/request_codec.h"
#include "api/transactions.h"
#include "kv/txn_step.h"
#include "node/replica/txn_host.h"

namespace flux::node {

class CrossingPrefixes {
 public:
  // Takes a request of a batch that has locks in several groups, with its effects. It stands for `weight` requests.
  void note(const api::DecodedRequest& request, std::span<const kv::Effect> effects, const Placement& placement,
            uint64_t weight, MonoTime now);
  // The counts of the last one to two minutes.
  api::PrefixCounts recent(MonoTime now) const;

 private:
  MonoTime began_;  // of the minute of `newer_`
  api::PrefixCounts newer_;
  api::PrefixCounts older_;
};

}  // namespace flux::node
