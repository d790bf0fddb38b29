// The FluxKV client for programs with an event loop: an api::KvService that speaks the wire protocol to a cluster
// (docs/protocols/wire.md).
//
// A request for one group goes straight to the group's leader, if the newest map or an earlier answer names it. Any
// other request goes to any node: every node serves every request. After a failover, the client leaves the nodes of the
// old timeline as soon as it has met one of the new.
//
// If an attempt certainly had no effect, the client tries again, possibly at another node, until the request's time is
// over. If the attempt may have had an effect, the client repeats only what is safe: reads, and writes in a session,
// which take effect once. Any other write whose answer is lost ends with kOutcomeUnknown.
//
// Owned by one loop, whose turn-end hook it takes. For plain calls from any thread use
// client/blocking/blocking_client.h.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "api/feed_stream.h"
#include "api/kv_service.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/rng.h"
#include "client/identity.h"
#include "client/leader_cache.h"
#include "client/option_text.h"
#include "client/routing_map.h"
#include "client/split.h"
#include "ctrl/config.h"
#include "env/net.h"
#include "net/peer_link.h"
#include "net/wire.h"

namespace flux::client {

struct ClientOptions {
  // Addresses where nodes of the cluster take clients (fluxkv server --listen-wire). One that answers is enough: the
  // client learns the others from it.
  std::vector<env::Address> endpoints;
  std::string name = "client";  // appears in the logs of nodes
  // With a password, the client logs in on each connection; an empty user is the default user.
  // Both are strings. Programs of cluster version 0 write {endpoints, name, request_timeout, requests_max}.
  OptionText user;
  OptionText password;
  // The time for a request, with all its attempts.
  Micros request_timeout = user.time_or(Millis(10'000));
  // Further requests are refused with kOverloaded.
  size_t requests_max = password.count_or(100'000);
  size_t request_bytes_max = 1_GiB;  // of all requests together
  // Where this client runs. Reads that are stale, bounded or of a session go to a replica in this zone, or else in this
  // region. Without one, they go to the leader.
  api::Site site = {};
  // How much longer a request waits if it is at a node when its time is over. Only the node knows whether long work
  // holds the request up, and it answers by its own deadline. A node that falls silent is given up as always.
  Micros patience = Micros(0);
};

class Client final : public api::KvService {
 public:
  Client(env::Loop& loop, env::Network& network, ClientOptions options, Rng rng);
  // Open requests are never answered.
  ~Client() override;
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  void write(const api::WriteRequest& request, api::WriteDone done) override {
    write(request, new_deadline(), std::move(done));
  }
  void read(const api::ReadRequest& request, api::ReadDone done) override { read(request, nullptr, std::move(done)); }
  // The same with another deadline, for a write that is a part of a longer task.
  void write(const api::WriteRequest& request, MonoTime deadline, api::WriteDone done) {
    write(request, nullptr, deadline, std::move(done));
  }
  MonoTime new_deadline() const { return loop_.now() + options_.request_timeout; }

  // The same on behalf of another user. Null: the user of the options. A client that acts for others must name a login
  // in all of its requests, because nodes take a request without one for that of the newest login.
  void write(const api::WriteRequest& request, IdentityPtr login, MonoTime deadline, api::WriteDone done);
  void read(const api::ReadRequest& request, IdentityPtr login, api::ReadDone done);
  // Reads scripts that the cluster has loaded; the keys are their SHA-1s. REQUIRES: `login` is set.
  void read_scripts(const api::ReadRequest& request, IdentityPtr login, api::ReadDone done);
  // Reads one key for the status alone, which needs no rights. REQUIRES: `login` is set.
  void probe(const api::ReadRequest& request, IdentityPtr login, api::ReadDone done);
  // Writes to the catalog, as docs/protocols/wire.md allows it. REQUIRES: `login` is set.
  void write_catalog(const api::WriteRequest& request, IdentityPtr login, api::WriteDone done);
  // Whether all nodes that are connected have cluster version 2. Older ones make the calls above kUnsupported.
  bool nodes_have_version_2() const { return version_of_nodes() >= kVersion2; }
  // The newest cluster version that this program and all connected nodes have. The cluster may not use it yet.
  ClusterVersion version_of_nodes() const;
  // Sends an encoded request of server/relay.h. All go to one node, in order; only one that the node refuses for
  // its login is repeated. `done` runs in a later turn. REQUIRES: `login` is set.
  //
  // A request whose outcome is unknown may still take effect, so it sets its `has_stray`, if it has one. Later requests
  // with that flag fail with kUnavailable, because they would go to another node and could pass it.
  using RelayDone = absl::AnyInvocable<void(Result<std::string_view>)>;
  void relay(std::string request, IdentityPtr login, RelayDone done, std::shared_ptr<bool> has_stray = nullptr);
  // Asks one node who the user is, and what he may do now. The answer may come inside the call. kUnauthenticated: the
  // node does not accept him.
  void identify(const IdentityPtr& login, LoginDone done);
  // Logs the user in at the nodes that have not seen him yet. Returns whether there was one. A new leader would
  // otherwise have to hash the passwords of all users at once.
  bool log_in_everywhere(const IdentityPtr& login);

  // Follows the change feed of a keyspace from all of its groups (client/feed_reader.h): after a version, or from now
  // on, and only keys that begin with `prefix`. Begins the feed if the keyspace has none. The stream must not outlive
  // the client. While no node can be reached it waits. REQUIRES: there is a map.
  std::unique_ptr<api::FeedStream> watch(api::KeyspaceRef keyspace, std::optional<Version> after,
                                         std::string prefix = {});

  // Finds a keyspace by name in the newest map. nullopt: there is no keyspace of that name, or no map yet.
  std::optional<api::KeyspaceRef> keyspace(std::string_view name) const;
  // The configuration of the newest map; 0: there is no map yet.
  ConfigNum config_num() const { return config_->num; }
  // The group that can serve the whole request, by the newest map; kNoGroup if there is none.
  GroupId group_of(const api::WriteRequest& request) const { return single_group(routes_, request); }
  GroupId group_of(const api::ReadRequest& request) const;
  // The newest map. Do not keep the references: any answer of a node may replace it.
  const ctrl::Config& config() const { return *config_; }
  const RoutingMap& routes() const { return routes_; }
  const api::Topology& topology() const { return topology_; }
  // Replaces the endpoints of the options, and connects to all of them. Not for callbacks of this client.
  void set_endpoints(std::vector<env::Address> endpoints);
  // Whether some node takes requests now.
  bool is_connected() const;
  // Why a node refused the last connection or login that was refused; OK: none was.
  const Status& refusal() const { return refusal_; }
  // Runs the task once, as soon as there is a map.
  void on_first_map(env::Task task);

 private:
  struct Write {
    std::string bytes;
    api::WriteDone done;
    size_t commands = 0;
    bool in_session = false;
    uint64_t lane = 0;
    ReplicationMode durability = ReplicationMode::kAsync;
  };
  // The open writes with the same api::WriteRequest::lane. All that are out are on one connection, whose node keeps
  // their order.
  struct Lane {
    size_t out = 0;
    std::string node;
    uint64_t connection = 0;     // see connections_
    std::set<uint64_t> waiting;  // Invariant: if none is out, the first of them is being tried
    uint64_t newest_done = 0;    // of the writes that have happened
    MonoTime succeeded;          // the others have their whole time from then on
  };
  struct Read {
    api::OwnedRead read;
    std::string bytes;
    api::ReadDone done;
  };
  // A request that has not been answered yet.
  struct Open {
    std::variant<Write, Read> what;
    IdentityPtr login;                             // may be null
    std::string context;                           // an encoded net::WireContext, or empty
    std::optional<net::WireMessage> special = {};  // a call of cluster version 2, in place of kWriteAs or kReadAs
    api::CrossGroup cross_group = api::CrossGroup::kDefault;
    env::TimerId deadline = {};
    env::TimerId retry = {};
    uint32_t attempts = 0;
    bool is_out = false;             // sent to a node, not answered yet
    bool may_have_happened = false;  // an earlier attempt had an unknown outcome
    bool has_logged_in_again = false;
    bool awaits_turn = false;  // in its lane
    bool is_overdue = false;   // only ClientOptions::patience keeps it open
    Status refused = {};       // why the last attempt failed

    const std::string& bytes() const {
      return std::visit([](const auto& each) -> const std::string& { return each.bytes; }, what);
    }
  };
  std::string context_of(api::KeyspaceRef keyspace, const TraceContext* trace) const;
  void begin(Open request, Status status, MonoTime deadline);
  void attempt(uint64_t number);
  void attempt_once(uint64_t number);  // without the writes behind it
  // --- client_relay.cc
  struct Relayed {
    std::string request;
    IdentityPtr login;
    RelayDone done;
    std::shared_ptr<bool> has_stray;
    uint64_t place = 0;  // in the order of relay()
    bool is_repeated = false;
  };
  void queue_relayed(Relayed relayed);
  void send_relayed();
  Relayed take_relayed();
  void fail_relayed(Relayed relayed, Status why);
  bool is_removed(const net::PeerLink& link) const;
  const std::string* choose_relay_node();  // null: none is connected
  // Fails the requests that are with that node, so that its subscribers end.
  void leave_relay_node();
  // --- client_lanes.cc
  Lane* lane_of(const Open& open);
  // Whether the write may be sent now. If not, it is attempted when its turn has come.
  bool has_turn(uint64_t number, const Lane& lane) const;
  // Call it when a write has left its lane, or was sent.
  void advance(uint64_t lane);
  void attempt_after_login(uint64_t number, const std::string& node);
  void call(const std::string& node, net::WireMessage type, std::string_view context, std::string_view body,
            net::CallDone done, uint64_t lane = 0, ReplicationMode durability = ReplicationMode::kAsync,
            api::CrossGroup level = api::CrossGroup::kDefault);
  void attempt_waiting();
  void on_answer(uint64_t number, GroupId group, const std::string& node, Result<std::string_view> answer);
  void try_again(uint64_t number, Open& open, Status why);
  void finish(uint64_t number, Status why);
  void out_of_time(uint64_t number);

  GroupId group_of(const Open& open);
  // Returns the address of a connected node: the one that should answer for the group, if it is connected, otherwise
  // any. Null: no node is connected.
  const std::string* choose(GroupId group);
  const std::string* choose(const Open& open, GroupId group);
  // Null if the node is not connected; it is dialled then.
  const std::string* ready_door(NodeId node);
  // --- client_topology.cc
  void on_greeting(const std::string& node, const net::Hello& theirs);
  void ask_topology(const std::string& node);
  void dial(const env::Address& address);
  void connected(const std::string& node);
  void log_in(const std::string& node);
  void log_in(const IdentityPtr& login, const std::string& node, LoginDone done);
  // The number of the login on the present connection to the node; nullopt: it has none yet.
  std::optional<uint64_t> number_of(const Identity& login, const std::string& node) const;
  // Whether requests may be sent to the node.
  bool is_ready(const std::string& node, const net::PeerLink& link) const {
    return link.up() && (options_.password.empty() || logged_in_.contains(node)) && !outdated_.contains(node);
  }
  void ask_map(const std::string& node);
  void ask_first_map_again();
  Status take_map(std::string_view bytes);
  void forget_strangers();

  env::Loop& loop_;
  env::Network& network_;
  ClientOptions options_;
  Rng rng_;
  std::map<std::string, std::unique_ptr<net::PeerLink>, std::less<>> nodes_;  // by address
  std::shared_ptr<const ctrl::Config> config_ = std::make_shared<const ctrl::Config>();
  RoutingMap routes_;
  LeaderCache leader_cache_;
  api::Topology topology_;
  const uint64_t spread_;  // among near replicas; the same for all reads, so that they do not go back in time by chance
  // The newest recovery in a greeting, and the cluster of that node. Nodes with an older one are outdated.
  net::ClusterId cluster_;
  uint64_t recovery_ = 0;
  std::set<std::string> outdated_;  // addresses
  bool is_map_outdated_ = false;    // it is of an older timeline, whose numbers may be higher
  NodeId controller_;               // the leader of group 0, as the last answer about a user has named it
  bool asking_map_ = false;
  ConfigNum looked_at_;  // the newest configuration that was received, whether or not it could be read
  env::Task on_first_map_;
  Status refusal_;
  std::set<std::string> logged_in_;              // addresses of nodes
  std::map<std::string, uint64_t> connections_;  // how many there have been, by the address of the node
  std::map<uint64_t, Open> open_;
  std::map<uint64_t, Lane> lanes_;
  std::deque<Relayed> to_relay_;         // Invariant: the first waits for a login, or for room in its link
  std::map<uint64_t, Relayed> relayed_;  // sent and not answered, by their places
  uint64_t relayed_count_ = 0;
  std::string relay_node_;
  size_t open_bytes_ = 0;
  uint64_t next_number_ = 1;
  api::DecodedRequest decoded_;
  std::vector<std::string_view> keys_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux::client
