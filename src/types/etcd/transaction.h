// Runs a transaction as etcd does: it decides all comparisons on the state before it, checks the chosen steps, and only
// then runs them.
#pragma once

#include "types/etcd/etcd_store.h"

namespace flux::types::etcd {

// Whether a client may read at this revision; 0 is the present one.
Refusal check_readable(const Head& head, int64_t revision);

// `answer_bytes`: no further page comes along after so many bytes. After a refusal nothing has changed.
Refusal run_transaction(EtcdStore& store, const Txn& txn, size_t answer_bytes, Txn::Answer& results);

// The keys that a transaction may visit, roughly.
uint64_t elements_of(const Txn& txn);

}  // namespace flux::types::etcd
