// Lets a node reach the connections of its gateways. A gateway has no login of its own, and a node cannot call it. So
// each of its loops keeps one relayed request open for each user with connections: a roster. The node answers it with a
// ClientCall, and the next request brings the report (docs/protocols/wire.md).
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/lifetime.h"
#include "env/scoped_timer.h"
#include "server/proxy.h"
#include "server/relay.h"
#include "server/resp/nodes/client_call.h"

namespace flux::server::resp {

struct SessionContext;

// The first word of the relayed requests of a roster. The second is the report; without it, the roster ends.
inline constexpr std::string_view kRelayedRoster = "flux.roster";

// The end of a gateway. Belongs to one loop.
class OwnRosters {
 public:
  explicit OwnRosters(SessionContext& context) : context_(context) {}
  // Call it when a connection has got this user. The roster ends by itself after the user's last connection.
  void open(const CallerPtr& caller);

 private:
  struct Roster {
    Roster(env::Loop& loop, CallerPtr of, uint64_t numbered) : caller(std::move(of)), number(numbered), retry(loop) {}
    const CallerPtr caller;
    const uint64_t number;
    env::ScopedTimer retry;
  };

  bool can_relay(const Roster& roster) const;
  void report(Roster& roster, const ClientReport& report);
  void answer(Roster& roster, const std::optional<ClientCall>& call);

  SessionContext& context_;
  std::map<const Caller*, Roster> rosters_;  // each has either a request or its timer under way
  uint64_t last_number_ = 0;
  Lifetime lifetime_;
};

// The end of a node. Belongs to its first loop.
class GatewayRosters {
 public:
  // The connection of a gateway, and the number that the gateway has given to the roster.
  using Id = std::pair<uint64_t, uint64_t>;

  explicit GatewayRosters(env::Loop& loop) : loop_(loop) {}
  // Takes a request. A report counts only for lines that name `user`.
  void take(Id id, const std::string& user, ClientReport report, RelayDone done);
  void end(Id id);
  void end_all_of(uint64_t connection);
  // A gateway that is late is not waited for.
  void call(const ClientCall& call, ClientsDone done);

 private:
  struct Question {
    std::shared_ptr<const std::string> call;
    std::shared_ptr<ClientsDone> done;  // null inside: it has been answered without the roster
    MonoTime began;
  };
  struct Roster {
    explicit Roster(env::Loop& loop) : timer(loop) {}
    RelayDone request;               // null: the gateway has yet to send it
    std::deque<Question> questions;  // the first one is at the gateway if `is_asked`
    bool is_asked = false;
    env::ScopedTimer timer;
  };

  void go_on(Id id, Roster& roster);

  env::Loop& loop_;
  std::map<Id, Roster> rosters_;
};

}  // namespace flux::server::resp
