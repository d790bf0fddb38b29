// Tells the other nodes how many subscribers this one has for each name, and keeps what they tell in
// PubSub::distant(). So PUBLISH counts the subscribers of the cluster without asking anybody, and its message goes
// only where it is wanted. The setting for the events of keys travels the same way (docs/design/0039-one-server.md).
//
// Belongs to the first loop of its door. Thread-safe where it says so.
#pragma once

#include <deque>
#include <map>
#include <set>

#include "env/scoped_timer.h"
#include "server/resp/nodes/interests.h"
#include "server/resp/nodes/other_doors.h"
#include "server/resp/nodes/stall_watch.h"
#include "server/resp/pubsub/key_events.h"

namespace flux::server::resp {

// The newest CONFIG SET of notify-keyspace-events at any node wins.
struct EventsChoice {
  uint64_t stamp = 0;  // 0: there was none
  EventClasses classes = 0;
  static void fields(auto& self, auto& io) { io(self.stamp, self.classes); }
  auto operator<=>(const EventsChoice&) const = default;
};

// The body of DoorRequest::kAudiences. It is refused with kNotFound unless the receiver has all of its series so far.
struct AudienceNews {
  uint64_t series = 0;
  bool begins = false;  // the receiver forgets what the sender has told before
  EventsChoice events = {};
  std::vector<Audience> audiences = {};  // with their present sizes
  bool is_complete = false;              // the sender has nothing more to tell
  static void fields(auto& self, auto& io) {
    io(self.series, self.begins, self.events, self.audiences, self.is_complete);
  }
};

class AudienceExchange {
 public:
  // All references must outlive the object. Construct it before the loops run.
  AudienceExchange(env::Loop& loop, OtherDoors& doors, PubSub& pubsub, KeyEvents& key_events);

  // Thread-safe. Sets the events of keys at all nodes, also at those that start later.
  void set_event_classes(EventClasses classes);
  // Call it on `home`, where `done` runs once all nodes that answer know the present subscriptions and setting. Without
  // other nodes it runs inside the call.
  void when_known(env::Loop& home, env::Task done);

  // Thread-safe. The other nodes that must get a message; nullopt: all.
  std::optional<Interests::Nodes> receivers_of(const Message& message, MonoTime now);

  Status receive(NodeId from, std::string_view body);
  // A node asks for news, even if there are none. Returns the answer, which is not empty if it gets a lease: for a
  // while, no subscription is confirmed that it does not know.
  std::string on_asked(NodeId by);

 private:
  // Another node, as the receiver of news.
  struct Listener {
    uint64_t series = 0;  // 0: a new one must begin
    std::set<PubSub::Name> untold;
    bool is_called = false;
    uint64_t knows_round = 0;  // or it cannot be reached
  };
  // Another node, as their sender.
  struct Teller {
    uint64_t series = 0;
    MonoTime heard;
    MonoTime leased_until;
    bool is_complete = false;  // as its last news
    std::map<PubSub::Name, uint64_t> sizes;
  };
  struct Waiter {
    uint64_t round;
    MonoTime until;
    env::Loop* home;
    env::Task done;
  };

  // Begins a round, in which each listener gets at least one call.
  void spread();
  void tell(NodeId node, Listener& listener);
  void on_answer(NodeId node, const AudienceNews& news, uint64_t round, const Status& status);
  // Tells the nodes whose last call has failed, and new ones.
  void tell_missed();
  void release_waiters();
  void set_size(NodeId node, Teller& teller, const PubSub::Name& name, uint64_t size);
  void forget(NodeId node, Teller& teller);
  void list_unknown();
  // Asks all nodes for leases. In a large cluster, asks only those that have told nothing for a while.
  void ask();
  bool may_have_lease(NodeId node) const;
  void keep_ticking();
  void tick();

  env::Loop& loop_;
  OtherDoors& doors_;
  PubSub& pubsub_;
  KeyEvents& key_events_;
  EventsChoice events_;
  uint64_t round_ = 0;
  uint64_t last_series_ = 0;
  std::map<NodeId, Listener> listeners_;
  std::map<NodeId, Teller> tellers_;
  Interests interests_;
  StallWatch stalls_;                          // in the place of leases
  std::atomic<MonoTime> ask_at_ = MonoTime();  // if a message is published then
  std::map<NodeId, MonoTime> leases_granted_;  // when
  MonoTime started_;                           // the process before may have granted some until then
  std::set<NodeId> asked_;                     // and they have not answered yet
  std::deque<Waiter> waiters_;
  MonoTime spread_at_;
  bool is_ticking_ = false;
  env::ScopedTimer ticker_{loop_};
  env::ScopedTimer patience_{loop_};
  env::ScopedTimer retry_{loop_};
  env::ScopedTimer start_{loop_};
};

}  // namespace flux::server::resp
