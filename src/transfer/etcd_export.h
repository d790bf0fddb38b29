// Writes a store as a snapshot of etcd: its keys with their history since the last compaction, its leases and its
// users.
#pragma once

#include "transfer/transfer.h"

namespace flux::transfer {

// Writes the file at `partial`, and renames it to ExportOptions::file when it is whole. Clients may go on meanwhile.
Status export_etcd_store(const tool::Common& common, const ExportOptions& options, const std::string& partial);

}  // namespace flux::transfer
