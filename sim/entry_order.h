// Remembers in which order the entries of all groups were appended and committed, and checks cuts against it.
#pragma once

#include <fmt/core.h>

#include <map>
#include <vector>

#include "api/backup_calls.h"
#include "node/replica/replica.h"

namespace flux::sim {

class EntryOrder {
 public:
  void stepped(const node::Replica& replica) {
    if (!replica.leads()) return;
    const EntryId last = replica.core().last_id();
    groups_[replica.id()].appended.try_emplace({last.term, last.index}, ++now_);
  }
  void applied(GroupId group, const Entry& entry) {
    std::vector<Committed>& committed = groups_[group].committed;
    if (entry.index.value() > committed.size()) committed.push_back({entry.term, ++now_});
  }
  // Grows with every event.
  uint64_t now() const { return now_; }

  // A client may have seen an entry once it was applied, and may have sent a write because of it. So the cut must have
  // all that was applied before `began`, and before any of its own entries was appended. Returns what is wrong.
  std::string check(const api::Cut& cut, uint64_t began) const {
    uint64_t newest = began;
    for (const auto& [life, last] : cut.last) {
      const Group& group = groups_.at(life.group);
      if (last.index.value() > group.committed.size() || group.committed[last.index.value() - 1].term != last.term) {
        return fmt::format("entry {} of group {} was not committed", last, life.group);
      }
      const auto appended = group.appended.lower_bound({last.term, last.index});
      if (appended != group.appended.end()) newest = std::max(newest, appended->second);
    }
    for (const auto& [life, last] : cut.last) {
      const std::vector<Committed>& committed = groups_.at(life.group).committed;
      if (last.index.value() == committed.size() || committed[last.index.value()].at > newest) continue;
      return fmt::format("it ends with entry {} of group {}, though the next one was committed before", last,
                         life.group);
    }
    return {};
  }

 private:
  struct Committed {
    Term term;
    uint64_t at = 0;
  };
  struct Group {
    std::map<std::pair<Term, Index>, uint64_t> appended;  // when a leader's log first ended with the entry
    std::vector<Committed> committed;                     // from index 1
  };
  std::map<GroupId, Group> groups_;
  uint64_t now_ = 0;
};

}  // namespace flux::sim
