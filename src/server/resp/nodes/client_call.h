// Reaches the connections of any door. CLIENT LIST, KILL and UNBLOCK are made of these calls, and REDIRECT.
#pragma once

#include <absl/functional/any_invocable.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/fields.h"
#include "base/types.h"
#include "server/resp/tracking/redirect_news.h"

namespace flux::server::resp {

class Session;

// Each node has 2^36 ids. So those of 65,536 nodes lie below the ids of gateways.
constexpr uint64_t first_client_id_at(NodeId node) { return ((std::max<uint64_t>(node.value(), 1) - 1) << 36) + 1; }
// For a gateway, which has no number in the cluster: far above the ids of nodes, and below 2^53.
constexpr uint64_t first_client_id_from(uint64_t entropy) { return (uint64_t{1} << 52) | (entropy >> 13); }

// The body of DoorRequest::kClients.
struct ClientCall {
  // The last two are those of a redirection, from cluster version 4 on.
  enum class Action : uint8_t { kDescribe = 1, kClose, kUnblock, kUnblockWithError, kInvalidate, kCatchUp };
  friend constexpr Action last_of(Action) { return Action::kCatchUp; }
  Action action = Action::kDescribe;
  std::vector<uint64_t> ids = {};  // ascending; empty with kDescribe: all
  RedirectNews news = {};

  bool has_news() const { return action >= Action::kInvalidate; }
  bool may_concern_gateways() const { return !ids.empty() && ids.back() >= first_client_id_from(0); }
  bool may_concern(NodeId node) const;
  static void fields(auto& self, auto& io) {
    io(self.action, self.ids);
    if (self.has_news()) io(self.news);
  }
};

// The connections that a call has reached, by id; after kDescribe with their lines of CLIENT LIST.
struct ClientReport {
  std::map<uint64_t, std::string> lines;
  static void fields(auto& self, auto& io) { io(self.lines); }
};
using ClientsDone = absl::AnyInvocable<void(ClientReport)>;

// Carries out the call on one connection, if it concerns that. The connection does not end inside.
void apply_call(const ClientCall& call, Session& session, ClientReport& report);

// Joins reports. `done` gets the whole after end(), once the callback of each part has run. Not thread-safe.
class ReportParts {
 public:
  explicit ReportParts(ClientsDone done) : whole_(std::make_shared<Whole>(Whole{.done = std::move(done)})) {}
  ClientsDone add();
  // No further parts are added.
  void end() { finish_one(*whole_); }

 private:
  struct Whole {
    ClientsDone done;
    ClientReport report = {};
    size_t open = 1;
  };
  static void finish_one(Whole& whole);

  const std::shared_ptr<Whole> whole_;
};

}  // namespace flux::server::resp
