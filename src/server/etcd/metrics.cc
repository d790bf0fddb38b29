#include "server/etcd/metrics.h"

#include <prometheus/text_serializer.h>

#include "server/etcd/methods.h"
#include "server/etcd/space.h"
#include "server/http/metrics.h"

namespace flux::server::etcd {
namespace {

// As gRPC for Go spells them.
constexpr auto kCodeNames = std::to_array<const char*>(
    {"OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
     "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented",
     "Internal", "Unavailable", "DataLoss", "Unauthenticated"});

double number(auto value) { return static_cast<double>(value); }

struct MethodSums {
  http::Labels labels;
  uint64_t started = 0;
  std::array<uint64_t, kCodeNames.size()> ended = {};
  TimeBuckets times = {};
};

http::Labels labels_of(const Method& method) {
  const size_t slash = method.path.rfind('/');
  const char* const type = method.receive != nullptr ? "bidi_stream"
                           : method.answers_stream   ? "server_stream"
                                                     : "unary";
  return {{"grpc_method", std::string(method.path.substr(slash + 1))},
          {"grpc_service", std::string(method.path.substr(1, slash - 1))},
          {"grpc_type", type}};
}

// Methods that nobody has called are there, too, because a rate misses the first value of a series.
void add_call_metrics(http::MetricsBuilder& builder, const Facts& facts) {
  std::vector<MethodSums> methods;
  uint64_t received = 0, sent = 0;
  for (const Method& method : all_methods()) {
    MethodSums sums{labels_of(method)};
    for (const auto& of_loop : facts.calls) {
      const CallCounts& counts = (*of_loop)[methods.size()];
      sums.started += counts.started.value();
      for (size_t code = 0; code < sums.ended.size(); ++code) sums.ended[code] += counts.ended[code].value();
      counts.times.add_to(sums.times);
      received += counts.received_bytes.value(), sent += counts.sent_bytes.value();
    }
    methods.push_back(std::move(sums));
  }
  for (const MethodSums& each : methods)
    builder.counter("grpc_server_started_total", "Calls that have begun.", number(each.started), each.labels);
  for (const MethodSums& each : methods) {
    for (size_t code = 0; code < kCodeNames.size(); ++code) {
      http::Labels labels = each.labels;
      labels.emplace(labels.begin(), "grpc_code", kCodeNames[code]);
      builder.counter("grpc_server_handled_total", "Calls that have ended.", number(each.ended[code]), labels);
    }
  }
  for (const MethodSums& each : methods) {
    if (each.started > 0)
      builder.histogram_seconds("grpc_server_handling_seconds", "Time of calls.", each.times, each.labels);
  }
  builder.counter("etcd_network_client_grpc_received_bytes_total", "Bytes of requests.", number(received));
  builder.counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of responses.", number(sent));
}

void add_member_metrics(http::MetricsBuilder& builder, const Context& context, const api::NodeStatus& node) {
  const Facts& facts = context.facts;
  const auto found = std::ranges::find(node.groups, context.link.group(), &api::GroupStatus::id);
  const api::GroupStatus group = found != node.groups.end() ? *found : api::GroupStatus();
  const bool has_leader = facts.has_leader && context.link.keyspace();
  builder.gauge("etcd_server_has_leader", "1 while the group of the store has a leader.", has_leader ? 1 : 0);
  builder.gauge("etcd_server_is_leader", "1 while this node leads it.", group.role == "leader" ? 1 : 0);
  builder.gauge("etcd_server_is_learner", "1 while this node is a learner of it.", group.role == "learner" ? 1 : 0);
  builder.counter("etcd_server_leader_changes_seen_total", "Terms in which this node has seen a leader.",
                  number(facts.terms_seen.load()));
  builder.gauge("etcd_server_proposals_committed_total", "Entries that the group has committed.",
                number(group.commit_index.value()));
  builder.gauge("etcd_server_proposals_applied_total", "Entries that this node has applied.",
                number(group.applied_index.value()));
  builder.gauge("etcd_server_proposals_pending", "Writes of this node that are under way.",
                number(facts.pending_writes.load()));
  builder.counter("etcd_server_proposals_failed_total", "Writes of this node that have failed in an outage.",
                  number(facts.failed_writes.load()));
  builder.gauge("etcd_server_version", "The release of etcd that the door names.", 1,
                {{"server_version", context.options.tuning.version}});
  builder.gauge("etcd_server_id", "The id of this member.", 1,
                {{"server_id", fmt::format("{:x}", context.options.node.value())}});
}

void add_store_metrics(http::MetricsBuilder& builder, const Context& context, const api::NodeStatus& node) {
  const Facts& facts = context.facts;
  const auto gauge = [&](const char* name, const char* help, const auto& value) {
    builder.gauge(name, help, number(value.load()));
  };
  gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the keys and their history.", facts.bytes);
  gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "The same.", facts.bytes);
  if (const std::optional<uint64_t> limit = size_when_full(context, node))
    builder.gauge("etcd_server_quota_backend_bytes", "Size at which the store is full.", number(*limit));
  gauge("etcd_debugging_mvcc_keys_total", "Keys in the store.", facts.keys);
  gauge("etcd_debugging_mvcc_current_revision", "Revision of the store.", facts.revision);
  gauge("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction.", facts.compacted);
  gauge("etcd_debugging_mvcc_watcher_total", "Watchers at this node.", facts.watchers);
}

}  // namespace

std::string metrics_of(const Context& context, const api::NodeStatus& node) {
  http::MetricsBuilder builder;
  add_member_metrics(builder, context, node);
  add_store_metrics(builder, context, node);
  add_call_metrics(builder, context.facts);
  if (context.options.add_node_metrics) context.options.add_node_metrics(builder);
  return prometheus::TextSerializer().Serialize(builder.take());
}

}  // namespace flux::server::etcd
