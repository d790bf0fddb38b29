// Imports into an etcd store: from a running etcd with its revisions, or from a file of Maintenance.Snapshot,
// which may be etcd's or FluxKV's.
#pragma once

#include "rpc/channel.h"
#include "transfer/transfer.h"

namespace flux::transfer {

inline constexpr std::string_view kEtcdScheme = "etcd://";

// Copies ImportOptions::source, which is etcd://[USER@]HOST:PORT, and follows it. A later call goes on where this one
// has ended. With ImportOptions::cuts_over it compares all keys, copies leases and users, and opens the store.
Status import_etcd(const tool::Common& common, const ImportOptions& options, const std::string& keyspace,
                   rpc::Transport transport);
// False also if it cannot be read.
bool is_etcd_snapshot(const std::string& file);
// A file of etcd keeps its revision and its history, as when etcd restores it. After one of FluxKV the revision jumps,
// because the clients of its store may have seen later ones.
Status import_etcd_snapshot(const tool::Common& common, const std::string& file, const std::string& keyspace);
// Deletes what an import has copied, and opens the store.
Status cancel_etcd_import(const tool::Common& common, const std::string& keyspace);

}  // namespace flux::transfer
