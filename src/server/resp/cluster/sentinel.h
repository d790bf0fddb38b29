// Decides what a node or gateway tells the clients of Redis Sentinel (docs/guides/sentinel.md): it is their master
// while it is ready. When that ends, it sends them elsewhere.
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

namespace flux::server::resp {

inline constexpr std::string_view kDefaultSentinelName = "mymaster";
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
  };
  bool is_up = false;
  std::optional<Node> self;  // nullopt: a gateway, or the cluster does not know the address yet
  std::vector<Node> others;  // the best successor first
};

class Sentinel : public std::enable_shared_from_this<Sentinel> {
 public:
  // These functions run on the sentinel's loop.
  struct Clients {
    std::function<void(std::string channel, std::string payload)> publish;  // to the subscribers of this process
    std::function<void()> disconnect;                                       // after their messages and open replies
  };
  // `admin` belongs to `loop`.
  Sentinel(env::Loop& loop, api::AdminService& admin, SentinelOptions options, Clients clients)
      : loop_(loop), admin_(admin), options_(std::move(options)), clients_(std::move(clients)) {}

  const std::string& name() const { return options_.name; }
  // `done` runs on `home`. The first answer waits until the node is ready, or has not been for `down_after`.
  using Done = absl::AnyInvocable<void(const SentinelView&)>;
  void ask(env::Loop& home, Done done);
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
  void announce_successor();
  void answer_questions();

  env::Loop& loop_;
  api::AdminService& admin_;
  const SentinelOptions options_;
  const Clients clients_;
  SentinelView view_;
  std::vector<Question> questions_;  // at most one of each connection
  bool is_watching_ = false;
  bool is_checking_ = false;
  bool has_verdict_ = false;
  bool is_stopping_ = false;
  // Since the last check that found the node ready. It counts ticks, so a process that was paused is not down at once.
  Micros unready_for_{0};
};

}  // namespace flux::server::resp
