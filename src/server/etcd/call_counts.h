// Counts the calls of one method on one loop, for metrics. That loop adds; any thread reads.
#pragma once

#include "rpc/call.h"
#include "server/request_times.h"

namespace flux::server::etcd {

struct CallCounts {
  Tally started;
  std::array<Tally, static_cast<size_t>(rpc::kLastCode) + 1> ended;  // by code
  RequestTimes times;
  Tally received_bytes;
  Tally sent_bytes;
};

}  // namespace flux::server::etcd
