// The history of the etcd store, as one watcher of all keys has got it. Whatever any client learns about a revision is
// a claim, which is judged when the record has reached that revision.
#pragma once

#include <etcd/kv.pb.h>

#include <functional>
#include <map>

namespace flux::sim {

class EtcdRecord {
 public:
  using Events = std::vector<etcdpb::Event>;
  using Keys = std::map<std::string, etcdpb::KeyValue>;
  // Returns what is wrong, or nothing.
  using Claim = std::function<std::string()>;

  explicit EtcdRecord(std::function<void(std::string)> report) : report_(std::move(report)) {}

  int64_t through() const { return static_cast<int64_t>(revisions_.size()) + 1; }
  // Takes the events of the next revision, and checks that they follow from the earlier ones.
  void add(Events events);
  void claim(int64_t revision, Claim claim);
  bool has_open_claims() const { return !claims_.empty(); }

  // REQUIRES: the record has reached the revision.
  const Events& events_at(int64_t revision) const { return revisions_[static_cast<size_t>(revision - 2)].events; }
  const Keys& keys_at(int64_t revision) const;

  // The highest revision that any client has got, and the highest at which one has asked for a compaction.
  int64_t seen = 1;
  int64_t compacted = 0;
  bool has_logins = false;  // from before the first step

 private:
  struct Revision {
    Events events;
    Keys keys;  // after them
  };
  void judge(int64_t revision, const Claim& claim);

  const std::function<void(std::string)> report_;
  std::vector<Revision> revisions_;  // from 2 on
  std::multimap<int64_t, Claim> claims_;
};

// Compares all but the previous values, which a compaction may have freed.
bool are_same_events(const EtcdRecord::Events& some, const EtcdRecord::Events& others);

}  // namespace flux::sim
