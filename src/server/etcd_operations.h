// The operators' questions about etcd stores, and their one change. operations.cc has the rows.
#pragma once

#include "admin/operations.h"
#include "server/operator_row.h"

namespace flux::server {

void list_etcd_stores(const OperatorRow::Call& call, const admin::Nothing& request, OperatorRow::Done done);
void show_etcd_store(const OperatorRow::Call& call, const admin::EtcdQuestion& request, OperatorRow::Done done);
void bump_etcd_revision(const OperatorRow::Call& call, const admin::EtcdStoreName& request, OperatorRow::Done done);

}  // namespace flux::server
