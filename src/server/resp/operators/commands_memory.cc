// The subcommands of MEMORY that describe this node.
#include <fmt/core.h>

#include <utility>

#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

void write_memory_stats(Reply& reply, const api::NodeStatus& status) {
  uint64_t keys = 0;
  for (const auto& [name, count] : status.keyspaces) keys += count;
  const uint64_t used = status.memory_used_bytes;
  const std::pair<std::string_view, uint64_t> numbers[] = {{"peak.allocated", status.memory_peak_bytes},
                                                           {"total.allocated", used},
                                                           {"keys.count", keys},
                                                           {"keys.bytes-per-key", keys != 0 ? used / keys : 0}};
  reply.map(std::size(numbers) + 1);
  for (const auto& [name, number] : numbers) {
    reply.bulk(name);
    reply.integer(static_cast<int64_t>(number));
  }
  const auto peak = static_cast<double>(std::max<uint64_t>(status.memory_peak_bytes, 1));
  reply.bulk("peak.percentage");
  reply.real(fmt::format("{:.2f}", 100 * static_cast<double>(used) / peak));
}

void write_memory_advice(Reply& reply, const api::NodeStatus& status) {
  const std::string limit = status.memory_max_bytes != 0 ? std::to_string(status.memory_max_bytes) : "no limit";
  reply.verbatim(fmt::format("This node uses {} bytes; its maxmemory: {}. `fluxctl doctor` examines all nodes.\n",
                             status.memory_used_bytes, limit));
}

template <void (*write)(Reply&, const api::NodeStatus&)>
void describe_memory(Session& session, Arguments) {
  session.context().admin.status([pending = session.defer()](const api::NodeStatus& status) mutable {
    pending.finish([&](Reply& reply) { write(reply, status); });
  });
}

void memory_purge(Session& session, Arguments) { reply_ok(session); }

void memory_malloc_stats(Session& session, Arguments) {
  session.reply([](Reply& reply) { reply.verbatim("Stats not supported for the current allocator"); });
}

}  // namespace

void add_memory_commands(Rows& rows) {
  constexpr Rules kRules = kAfterWrites.with(InScript::kUnsupported);
  rows.group = "server";
  add_subcommand<describe_memory<write_memory_advice>>(rows, "memory|doctor", "", 0, 0, kRules,
                                                       "Describes the memory of this node in words.");
  add_subcommand<memory_malloc_stats>(rows, "memory|malloc-stats", "", 0, 0, kRules,
                                      "Says that the allocator has no report.");
  add_subcommand<memory_purge>(rows, "memory|purge", "", 0, 0, kRules,
                               "Has no effect: the allocator returns free memory by itself.");
  add_subcommand<describe_memory<write_memory_stats>>(rows, "memory|stats", "", 0, 0, kRules,
                                                      "Returns the memory and the number of keys of this node.");
}

}  // namespace flux::server::resp
