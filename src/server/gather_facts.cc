#include "server/gather_facts.h"

#include <algorithm>
#include <boost/json.hpp>
#include <charconv>
#include <memory>
#include <set>
#include <utility>

#include "api/key_text.h"
#include "api/system_keys.h"
#include "server/listing.h"

namespace flux::server {
namespace {

namespace json = boost::json;

// The streams are in a group that may have no replica here, and no quorum elsewhere.
constexpr Micros kStreamsWait = Millis(1'000);
constexpr size_t kStreamKeysMax = 4'000;

// The time of a place such as "117826421206220800" (docs/formats/stream.md); 0 if it has none.
WallMillis time_of_place(const json::value* place) {
  if (place == nullptr || !place->is_string()) return {};
  const json::string& text = place->get_string();
  uint64_t version = 0;
  std::from_chars(text.data(), text.data() + text.size(), version);
  return wall_of(Version(version));
}

// Users can write any value there. Returns false unless it is the state of a stream.
bool read_stream_state(std::string_view text, doctor::Stream& stream) {
  boost::system::error_code error;
  const json::value state = json::parse(text, error);
  const json::value* const sinks = error ? nullptr : state.find_pointer("/sinks", error);
  if (sinks == nullptr || !sinks->is_array()) return false;
  const json::value* const paused = state.find_pointer("/paused", error);
  stream.is_paused = paused != nullptr && *paused == true;
  for (const json::value& sink : sinks->get_array()) {
    const json::value* const problem = sink.find_pointer("/problem", error);
    stream.has_problem |= problem != nullptr && problem->is_string() && !problem->get_string().empty();
    const WallMillis at = time_of_place(sink.find_pointer("/place", error));
    if (at != WallMillis() && (stream.delivered == WallMillis() || at < stream.delivered)) stream.delivered = at;
  }
  return true;
}

// A node that has started without a quorum has not applied the controller's log. It knows only the members of group 0,
// whose learners it takes for standbys.
void add_unknown_nodes(doctor::Facts& facts) {
  api::ClusterView& cluster = facts.cluster;
  if (!cluster.nodes.empty() || cluster.groups.empty()) return;
  for (const api::NodeAnswer& node : facts.nodes) {
    api::Addresses addresses;
    if (node.report) addresses.emplace(api::protocol::kHttp, node.report->http_address);
    const bool is_learner = std::ranges::count(cluster.groups.front().learners, node.node) > 0;
    cluster.nodes.push_back({.record = {.id = node.node, .name = node.name, .addresses = std::move(addresses)},
                             .state = "active",
                             .role = is_learner ? api::NodeRole::kStandby : api::NodeRole::kVoter});
  }
}

bool may(const acl::User& user, const char* command) { return user.may({.command = acl::find_command(command)}); }
bool may_write_functions(const acl::User& user) { return may(user, "function|load") || may(user, "function|restore"); }

// The rule -function changes neither roles nor selectors.
bool grants_functions_itself(const access::AccountPtr& account) {
  if (account == nullptr) return false;
  return may_write_functions({"", std::make_shared<const acl::Grants>(acl::Rules{.root = account->rules().root}), {}});
}

void note_function_writers(const access::UserTable& users, doctor::Facts& facts) {
  for (const auto& [name, account] : users.all()) {
    const bool is_administrator = may(account->user, "acl|setuser") || may(account->user, "flux.restore");
    if (!account->rules().on || is_administrator || !may_write_functions(account->user)) continue;
    facts.function_writers.push_back(name);
    for (const std::string& role : account->rules().roles) {
      if (grants_functions_itself(users.find(role))) facts.function_grantor = role;
    }
    if (grants_functions_itself(account)) facts.function_grantor = name;
  }
}

// The status, the cluster, the reports and the streams are asked for at the same time.
class FactGatherer : public std::enable_shared_from_this<FactGatherer> {
 public:
  FactGatherer(const LoopServices& services, absl::AnyInvocable<void(Result<doctor::Facts>)> done)
      : services_(services), done_(std::move(done)) {}

  void start() {
    const auto self = shared_from_this();
    facts_.quotas = services_.admin->quotas();
    if (services_.access != nullptr) note_function_writers(*services_.access->table(), facts_);
    services_.admin->status([self](const api::NodeStatus& status) {
      self->facts_.now = status.now;
      self->facts_.self = status.node_id;
      self->facts_.is_being_founded = status.groups.size() == 1 && status.groups.front().last_index == Index();
      self->facts_.version = status.cluster_version;
      if (status.upkeep != nullptr) self->facts_.upkeep = *status.upkeep;
      self->end_part({});
    });
    services_.admin->cluster_part({}, 0, 0, [self](Result<api::ClusterView> view) {
      if (view.ok()) self->facts_.cluster = *view;
      self->end_part(view.status());
    });
    services_.admin->survey({}, [self](const Status& status, const api::Survey* survey) {
      if (survey != nullptr) self->facts_.nodes = survey->nodes;
      self->end_part(status);
    });
    const std::optional<api::KeyspaceRef> keyspace = services_.admin->keyspace(api::kStreamsKeyspace);
    if (!keyspace) return end_part({});
    streams_timer_ = services_.loop->call_after(kStreamsWait, [self] { self->end_streams(false); });
    read_streams({.keyspace = *keyspace,
                  .level = {.consistency = api::Consistency::kStale},
                  .range = api::keyspace_range(*keyspace),
                  .keys_max = kStreamKeysMax});
  }

 private:
  void read_streams(const ListRequest& request) {
    const auto self = shared_from_this();
    list_page(
        *services_.kv, request, [self](const api::Item& item, WallMillis) { return self->add_stream_key(item); },
        [self, next = request](const Result<std::string>& cursor) mutable {
          if (!cursor.ok() || cursor->empty() || self->stream_keys_ >= kStreamKeysMax || self->has_streams_) {
            return self->end_streams(cursor.ok() && cursor->empty());
          }
          next.cursor = *cursor;
          self->read_streams(next);
        });
  }

  size_t add_stream_key(const api::Item& item) {
    ++stream_keys_;
    const size_t slash = std::min(item.key.rfind('/'), item.key.size());
    doctor::Stream stream{.name = std::string(item.key.substr(0, slash))};
    if (item.key.substr(slash) == "/owner") owned_.insert(stream.name);
    if (item.key.substr(slash) == "/state" && read_stream_state(item.value, stream))
      streams_.push_back(std::move(stream));
    return item.key.size() + item.value.size();
  }

  // A part of the list could lack the owner of a stream, so it is not used.
  void end_streams(bool is_complete) {
    if (std::exchange(has_streams_, true)) return;
    services_.loop->cancel(streams_timer_);
    for (doctor::Stream& stream : streams_) stream.has_owner = owned_.contains(stream.name);
    if (is_complete) facts_.streams = std::move(streams_);
    end_part({});
  }

  void end_part(const Status& status) {
    if (status_.ok()) status_ = status;
    if (--parts_left_ > 0) return;
    add_unknown_nodes(facts_);
    status_.ok() ? done_(std::move(facts_)) : done_(status_);
  }

  const LoopServices& services_;
  absl::AnyInvocable<void(Result<doctor::Facts>)> done_;
  doctor::Facts facts_;
  Status status_;
  int parts_left_ = 4;
  env::TimerId streams_timer_;
  std::vector<doctor::Stream> streams_;
  std::set<std::string> owned_;
  size_t stream_keys_ = 0;
  bool has_streams_ = false;
};

Result<doctor::StopVerdict> judge_by_survey(const api::ClusterView& view, std::vector<api::NodeAnswer> nodes,
                                            const std::string& name, ClusterVersion version) {
  NodeId stopped;
  for (api::NodeAnswer& node : nodes) {
    if (node.name == name || (stopped == kNobody && std::to_string(node.node.value()) == name)) stopped = node.node;
    if (node.report && node.report->details) continue;
    node.answers = true;
    node.report = {.details = api::NodeDetails{
                       .unready = version < kVersion3 ? "no answer, or an older release, which only fluxctl can judge"
                                                      : "no answer"}};
  }
  if (stopped == kNobody) return Status(ErrorCode::kNotFound, "there is no node " + api::key_text(name));
  return doctor::judge_stop(view, nodes, stopped);
}

}  // namespace

void gather_facts(const LoopServices& services, absl::AnyInvocable<void(Result<doctor::Facts>)> done) {
  std::make_shared<FactGatherer>(services, std::move(done))->start();
}

void gather_stop_verdict(api::AdminService& admin, std::string node,
                         absl::AnyInvocable<void(Result<doctor::StopVerdict>)> done) {
  admin.cluster_part(
      {}, 0, 0, [&admin, node = std::move(node), done = std::move(done)](Result<api::ClusterView> view) mutable {
        if (!view.ok()) return done(view.status());
        admin.survey({.readiness = true}, [&admin, view = *std::move(view), node, done = std::move(done)](
                                              const Status& status, const api::Survey* survey) mutable {
          done(survey != nullptr ? judge_by_survey(view, survey->nodes, node, admin.cluster_version()) : status);
        });
      });
}

}  // namespace flux::server
