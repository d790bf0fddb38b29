// Decides what a node or gateway tells the clients of Redis Sentinel (docs/guides/sentinel.md). All nodes
// have the same order of nodes, and name the first one that is ready. A gateway names itself.
//
// It does nothing until the first client asks. It lives on one loop, but its functions may be called from any thread.
#pragma once

#include <absl/functional/any_invocable.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "env/net.h"
#include "server/resp/nodes/other_doors.h"

namespace flux::server::resp {

inline constexpr std::string_view kDefaultSentinelName = "mymaster";
// Its name among the addresses of a node.
inline constexpr std::string_view kSentinelProtocol = "sentinel";
// The name is a word in the messages of Sentinel.
Status check_sentinel_name(std::string_view name);

struct SentinelOptions {
  std::string name{kDefaultSentinelName};  // by which clients ask for their master
  std::string node = {};                   // the name of this node; empty in a gateway
  // A node stays the master for so long without being ready. It must be longer than an election.
  Micros down_after = Millis(2'000);
};

struct SentinelView {
  struct Node {
    NodeId id;
    env::Address address;  // for RESP
    bool is_silent = false;
    std::optional<env::Address> sentinel_address = {};  // its --advertise-sentinel
  };
  bool is_up = false;
  std::optional<Node> self;  // nullopt: a gateway, or the cluster does not know the address yet
  std::vector<Node> others;  // in their order
  size_t others_before_self = 0;
  std::optional<Node> master;  // nullopt: `self`
};

class Sentinel : public std::enable_shared_from_this<Sentinel> {
 public:
  // These functions run on the sentinel's loop.
  struct Clients {
    std::function<void(std::string channel, std::string payload)> publish;  // to the subscribers of this process
    std::function<void()> disconnect;                                       // after their messages and open replies
  };
  // `admin` and `doors` belong to `loop`. `doors` is null in a gateway.
  Sentinel(env::Loop& loop, api::AdminService& admin, SentinelOptions options, Clients clients,
           OtherDoors* doors = nullptr)
      : loop_(loop), admin_(admin), options_(std::move(options)), clients_(std::move(clients)), doors_(doors) {}

  const std::string& name() const { return options_.name; }
  // `done` runs on `home`. The first answer waits until the node is ready, or has not been for `down_after`.
  using Done = absl::AnyInvocable<void(const SentinelView&)>;
  void ask(env::Loop& home, Done done);
  // For another node that looks for the master. Call it on the sentinel's loop. `done` waits like that of ask().
  void ask_readiness(absl::AnyInvocable<void(bool is_up)> done);
  // The process is going to end, and closes its connections by itself.
  void stop();

 private:
  struct Question {
    env::Loop* home;
    Done done;
  };

  void tick();
  void check_readiness();
  void take_nodes(const api::ClusterView& cluster);
  void set_up(bool is_up);
  void watch();
  void find_master();
  // Asks the first of the candidates, and then the next one if it is not ready.
  void try_candidates(std::vector<SentinelView::Node> candidates, std::vector<Question> questions);
  void set_master(std::optional<SentinelView::Node> master);
  void announce_switch(const env::Address& old, const env::Address* next);

  env::Loop& loop_;
  api::AdminService& admin_;
  const SentinelOptions options_;
  const Clients clients_;
  OtherDoors* const doors_;
  SentinelView view_;
  std::vector<Question> questions_;                                  // at most one of each connection
  std::vector<absl::AnyInvocable<void(bool)>> readiness_questions_;  // until the first verdict
  bool is_watching_ = false;
  bool has_clients_ = false;  // one has asked this process
  bool is_searching_ = false;
  bool has_named_master_ = false;
  bool is_checking_ = false;
  bool has_verdict_ = false;
  bool is_stopping_ = false;
  // Since the last check that found the node ready. It counts ticks, so a process that was paused is not down at once.
  Micros unready_for_{0};
};

}  // namespace flux::server::resp
