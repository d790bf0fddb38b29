// Checks the form of requests on keys as etcd does, and turns them into the store's transactions.
#pragma once

#include <etcd/kv.pb.h>

#include "server/etcd/errors.h"
#include "server/etcd/rules.h"

namespace flux::server::etcd {

rpc::CallStatus check_form(const etcdpb::RangeRequest& request);
rpc::CallStatus check_form(const etcdpb::TxnRequest& request, uint64_t operations_max);

// The result points into the request. REQUIRES: its form is right.
types::etcd::Txn txn_of(const etcdpb::TxnRequest& request);

// A transaction needs the rights for its comparisons and for both branches.
bool is_allowed(const types::etcd::Txn& txn, const Rights& rights);
// The leases that its puts name.
std::vector<int64_t> leases_of(const types::etcd::Txn& txn);
// Whether it only reads, and each read may be stale.
bool is_serializable(const etcdpb::TxnRequest& request);

}  // namespace flux::server::etcd
