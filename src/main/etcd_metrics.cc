#include "main/etcd_metrics.h"

#include <fmt/core.h>
#include <sys/resource.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

namespace flux::main {
namespace {

server::http::Labels label_of(NodeId peer) { return {{"To", fmt::format("{:x}", peer.value())}}; }

void add_usage(server::http::MetricsBuilder& builder) {
  double pages = 0, resident_pages = 0;
  if (std::ifstream("/proc/self/statm") >> pages >> resident_pages) {
    builder.gauge("process_resident_memory_bytes", "Resident memory of the process.",
                  resident_pages * static_cast<double>(::sysconf(_SC_PAGESIZE)));
  }
  if (timespec used{}; ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used) == 0) {
    builder.counter("process_cpu_seconds_total", "Processor time of the process.",
                    static_cast<double>(used.tv_sec) + static_cast<double>(used.tv_nsec) / 1e9);
  }
  std::error_code error;
  double descriptors = 0;
  for (std::filesystem::directory_iterator it("/proc/self/fd", error); it != end(it); it.increment(error))
    ++descriptors;
  if (!error) builder.gauge("process_open_fds", "Open file descriptors.", descriptors);
  if (rlimit limit{}; ::getrlimit(RLIMIT_NOFILE, &limit) == 0)
    builder.gauge("process_max_fds", "Limit of open file descriptors.", static_cast<double>(limit.rlim_cur));
}

}  // namespace

void EtcdNodeMetrics::add(server::http::MetricsBuilder& builder, const node::NodeStats& node) {
  builder.histogram_seconds("etcd_disk_wal_fsync_duration_seconds", "Time to sync the log.", node.sync.sync_us);
  builder.histogram_seconds("etcd_disk_backend_commit_duration_seconds",
                            "Time to write a batch to the log; no client waits for another write to the disk.",
                            node.sync.write_us);
  builder.counter("etcd_network_peer_received_bytes_total", "Bytes of messages from other nodes.",
                  static_cast<double>(node.peers.received_bytes));
  for (const auto& [peer, sent] : node.peers.sent) {
    builder.counter("etcd_network_peer_sent_bytes_total", "Bytes of messages to a node.",
                    static_cast<double>(sent.bytes), label_of(peer));
  }
  for (const auto& [peer, sent] : node.peers.sent) {
    builder.counter("etcd_network_peer_sent_failures_total", "Attempts to reach a node that have failed.",
                    static_cast<double>(sent.failures), label_of(peer));
  }
  add_usage(builder);
  const std::lock_guard lock(mutex_);
  std::erase_if(round_trips_, [&](const auto& each) { return !node.peers.sent.contains(each.first); });
  for (const auto& [peer, sent] : node.peers.sent) {
    if (sent.round_trip != Micros(0)) round_trips_[peer].record(sent.round_trip);
    server::TimeBuckets times;
    round_trips_[peer].add_to(times);
    builder.histogram_seconds("etcd_network_peer_round_trip_time_seconds",
                              "Round trip to a node, as of each request for these metrics.", times, label_of(peer));
  }
}

}  // namespace flux::main
