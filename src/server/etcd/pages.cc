#include "server/etcd/pages.h"

#include <fmt/core.h>

namespace flux::server::etcd {
namespace {

constexpr std::string_view kPlainText = "text/plain; charset=utf-8";

// With etcd's names, for its dashboards and alerts. The node's own metrics are at its HTTP door.
std::string metrics_of(const Context& context) {
  const Facts& facts = context.facts;
  const bool has_leader = facts.has_leader && context.link.keyspace();
  std::string text;
  const auto add = [&](std::string_view name, std::string_view help, auto value) {
    text += fmt::format("# HELP {0} {1}\n# TYPE {0} gauge\n{0} {2}\n", name, help, value);
  };
  add("etcd_server_has_leader", "1 while the group of the store has a leader.", has_leader ? 1 : 0);
  add("etcd_mvcc_db_total_size_in_bytes", "Size of the keys and their history.", facts.bytes.load());
  add("etcd_mvcc_db_total_size_in_use_in_bytes", "The same.", facts.bytes.load());
  add("etcd_debugging_mvcc_keys_total", "Keys in the store.", facts.keys.load());
  add("etcd_debugging_mvcc_current_revision", "Revision of the store.", facts.revision.load());
  add("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction.", facts.compacted.load());
  add("etcd_debugging_mvcc_watcher_total", "Watchers at this node.", facts.watchers.load());
  return text;
}

}  // namespace

void get_page(Context& context, std::string_view path, std::string_view query, absl::AnyInvocable<void(Page)> done) {
  constexpr Micros kHealthPatience = Millis(2'000);
  if (path == "/metrics") return done({.type = kPlainText, .body = metrics_of(context)});
  if (path == "/livez") return done({.type = kPlainText, .body = "ok\n"});
  if (path == "/version") {
    const std::string& version = context.options.tuning.version;
    return done({.body = fmt::format(R"({{"etcdserver":"{}","etcdcluster":"{}.0"}})", version,
                                     version.substr(0, version.rfind('.')))});
  }
  if (path != "/health" && path != "/readyz") return done({404, kPlainText, "404 page not found\n"});
  const Terms terms{.is_serializable = query.find("serializable=true") != std::string_view::npos,
                    .deadline = context.loop.now() + kHealthPatience};
  context.link.ask(
      store::ReadHead(), terms,
      [is_json = path == "/health", done = std::move(done)](const Outcome& outcome, store::Nothing&) mutable {
        const int status = outcome.ok() ? 200 : 503;
        if (is_json) return done({.status = status, .body = fmt::format(R"({{"health":"{}"}})", outcome.ok())});
        done({status, kPlainText, outcome.ok() ? "ok\n" : outcome.status.message + "\n"});
      });
}

}  // namespace flux::server::etcd
