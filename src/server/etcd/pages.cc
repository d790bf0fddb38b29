#include "server/etcd/pages.h"

#include <absl/strings/str_split.h>
#include <fmt/core.h>

#include <boost/json.hpp>

#include "api/errors.h"
#include "api/upkeep.h"
#include "server/etcd/corruption.h"
#include "server/etcd/membership.h"
#include "server/etcd/metrics.h"
#include "server/etcd/space.h"

namespace flux::server::etcd {
namespace {

using Done = absl::AnyInvocable<void(Page)>;
using Words = std::vector<std::string>;

constexpr std::string_view kPlainText = "text/plain; charset=utf-8";
constexpr Micros kHealthPatience = Millis(2'000);

void read_head(Context& context, bool is_local, absl::AnyInvocable<void(const Outcome&)> done) {
  const Terms terms{.freshness = is_local ? Freshness::kAny : Freshness::kLinearizable,
                    .deadline = context.loop.now() + kHealthPatience};
  context.link.ask(store::ReadHead(), terms,
                   [&context, is_local, done = std::move(done)](const Outcome& outcome, store::Nothing&) mutable {
                     if (outcome.ok() && !is_local) context.facts.bytes = outcome.head.bytes;
                     done(outcome);
                   });
}

// --- /health

Page health_page(const std::string& reason) {
  const boost::json::object body{{"health", reason.empty() ? "true" : "false"}, {"reason", reason}};
  return {.status = reason.empty() ? 200 : 503, .body = serialize(body)};
}

void get_health(Context& context, const Words& query, Done done) {
  const bool is_local = std::ranges::contains(query, "serializable=true");
  const bool minds_space = !std::ranges::contains(query, "exclude=NOSPACE");
  const bool minds_corruption = !std::ranges::contains(query, "exclude=CORRUPT");
  read_head(context, is_local, [=, &context, done = std::move(done)](const Outcome& outcome) mutable {
    if (!outcome.ok()) {
      const bool lacks_leader = !is_local && api::is_outage(outcome.error);
      return done(health_page(lacks_leader ? "RAFT NO LEADER" : "RANGE ERROR:" + outcome.status.message));
    }
    env::Task answer = [=, &context, done = std::move(done)]() mutable {
      if (minds_space && context.is_full()) return done(health_page("ALARM NOSPACE"));
      look_for_corruption(context, [minds_corruption, done = std::move(done)](bool is_corrupt) mutable {
        done(health_page(minds_corruption && is_corrupt ? "ALARM CORRUPT" : ""));
      });
    };
    minds_space && !is_local ? look_for_space(context, std::move(answer)) : answer();
  });
}

// --- /livez and /readyz

// Gets what is wrong, or nothing.
using Checked = absl::AnyInvocable<void(const std::string&)>;
struct Check {
  std::string_view name;
  void (*run)(Context& context, Checked done);
};

template <bool is_local>
void check_read(Context& context, Checked done) {
  read_head(context, is_local,
            [done = std::move(done)](const Outcome& outcome) mutable { done(outcome.status.message); });
}

// A restart would help no node that waits for its store, or whose store is being imported.
void check_runs(Context&, Checked done) { done({}); }

void check_replica(Context& context, Checked done) {
  look_for_corruption(context, [done = std::move(done)](bool is_corrupt) mutable {
    done(is_corrupt ? "alarm activated: CORRUPT" : "");
  });
}

void check_role(Context& context, Checked done) {
  auto judge = [id = context.options.node, done = std::move(done)](const Result<api::ClusterView>& cluster) mutable {
    if (!cluster.ok()) return done(cluster.status().message());
    const auto self = std::ranges::find(cluster->nodes, id, [](const api::NodeView& each) { return each.record.id; });
    const bool votes =
        self != cluster->nodes.end() && !api::is_unstarted(self->record.name) && !is_learner(*cluster, *self);
    done(votes ? "" : "not supported for learner");
  };
  context.services.admin->cluster_part({}, 0, 0, context.lifetime.guard(std::move(judge)));
}

constexpr Check kLiveChecks[] = {{"serializable_read", check_runs}};
constexpr Check kReadyChecks[] = {{"data_corruption", check_replica},
                                  {"serializable_read", check_read<true>},
                                  {"linearizable_read", check_read<false>},
                                  {"non_learner", check_role}};

struct CheckRun {
  std::deque<Check> checks;
  bool is_verbose = false;
  bool has_failed = false;
  std::string lines = {};
  Done done;
};

void run_checks(Context& context, std::unique_ptr<CheckRun> run) {
  if (run->checks.empty()) {
    if (run->has_failed) return run->done({503, kPlainText, run->lines + "\n"});
    return run->done({200, kPlainText, (run->is_verbose ? run->lines : "") + "ok\n"});
  }
  const Check check = run->checks.front();
  run->checks.pop_front();
  check.run(context, [&context, check, run = std::move(run)](const std::string& problem) mutable {
    run->lines += problem.empty() ? fmt::format("[+]{} ok\n", check.name)
                                  : fmt::format("[-]{} failed: {}\n", check.name, problem);
    run->has_failed = run->has_failed || !problem.empty();
    run_checks(context, std::move(run));
  });
}

Page not_found() { return {404, kPlainText, "404 page not found\n"}; }

// `rest`: empty, or a slash and the name of one check.
void get_checks(Context& context, std::span<const Check> all, std::string_view rest, const Words& query, Done done) {
  std::deque<Check> checks;
  for (const Check& each : all) {
    const bool is_excluded = std::ranges::contains(query, fmt::format("exclude={}", each.name)) ||
                             (std::ranges::contains(query, "serializable=true") && each.name != "serializable_read");
    if (rest.empty() ? !is_excluded : rest == fmt::format("/{}", each.name)) checks.push_back(each);
  }
  if (checks.empty() && !rest.empty()) return done(not_found());
  const bool is_verbose = std::ranges::any_of(
      query, [](const std::string& each) { return each == "verbose" || each.starts_with("verbose="); });
  run_checks(context, std::make_unique<CheckRun>(
                          CheckRun{.checks = std::move(checks), .is_verbose = is_verbose, .done = std::move(done)}));
}

}  // namespace

void get_page(Context& context, std::string_view path, std::string_view query, Done done) {
  constexpr std::string_view kLive = "/livez", kReady = "/readyz";
  const Words words = absl::StrSplit(std::string(query), absl::ByAnyChar("?&"));
  if (path == "/health") return get_health(context, words, std::move(done));
  if (path.starts_with(kLive))
    return get_checks(context, kLiveChecks, path.substr(kLive.size()), words, std::move(done));
  if (path.starts_with(kReady))
    return get_checks(context, kReadyChecks, path.substr(kReady.size()), words, std::move(done));
  if (path == "/metrics") {
    return context.services.admin->status(
        context.lifetime.guard([&context, done = std::move(done)](const api::NodeStatus& node) mutable {
          done({.type = kPlainText, .body = metrics_of(context, node)});
        }));
  }
  if (path != "/version") return done(not_found());
  const std::string& version = context.options.tuning.version;
  done({.body = fmt::format(R"({{"etcdserver":"{}","etcdcluster":"{}.0"}})", version,
                            version.substr(0, version.rfind('.')))});
}

}  // namespace flux::server::etcd
