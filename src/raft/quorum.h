// Majority arithmetic: for one set of voters, for both halves of a joint membership, and with standbys. Pure functions.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "base/check.h"
#include "raft/membership.h"

namespace flux::raft::quorum {

constexpr size_t majority_of(size_t voters) { return voters / 2 + 1; }

// Returns the greatest value that a majority has reached. `values` has one value for each voter. REQUIRES: not empty.
template <typename T>
T majority_value(std::vector<T> values) {
  FLUX_CHECK(!values.empty());
  const size_t rank = values.size() - majority_of(values.size());
  std::nth_element(values.begin(), values.begin() + static_cast<std::ptrdiff_t>(rank), values.end());
  return values[rank];
}

// Returns the greatest value that a majority of `voters` has reached, and also one of `outgoing` unless that is empty.
// `reached(NodeId) -> T`. REQUIRES: voters is not empty.
template <typename Reached>
auto joint_value(const NodeSet& voters, const NodeSet& outgoing, Reached reached) {
  using T = decltype(reached(NodeId()));
  const auto of = [&](const NodeSet& nodes) {
    std::vector<T> values;
    values.reserve(nodes.size());
    for (const NodeId node : nodes) values.push_back(reached(node));
    return majority_value(std::move(values));
  };
  const T incoming = of(voters);
  return outgoing.empty() ? incoming : std::min(incoming, of(outgoing));
}

// Lowers `value` to the greatest one that the standbys of the membership's rules have reached.
template <typename T, typename Reached>
T with_standbys(T value, const Membership& membership, Reached reached) {
  const auto obey = [&](const CommitRule& rule) {
    if (!rule.waits()) return;
    T theirs = reached(rule.standbys.front());
    for (const NodeId node : rule.standbys) {
      theirs = rule.mode == ReplicationMode::kSemi ? std::max(theirs, reached(node)) : std::min(theirs, reached(node));
    }
    value = std::min(value, theirs);
  };
  obey(membership.rule);
  if (membership.outgoing_rule) obey(*membership.outgoing_rule);
  return value;
}

// Returns the greatest value that is enough for a commit or a read: that of the majorities, and of the standbys.
template <typename Reached>
auto decided_value(const Membership& membership, Reached reached) {
  return with_standbys(joint_value(membership.voters, membership.outgoing, reached), membership, reached);
}

enum class Verdict : uint8_t { kPending, kWon, kLost };
enum class Answer : uint8_t { kNone, kYes, kNo };

// The state of an election after some voters have answered. REQUIRES: total > 0.
Verdict majority_verdict(size_t yes, size_t no, size_t total);
// Won if both halves are won, lost as soon as one half is lost.
Verdict joint_verdict(Verdict incoming, Verdict outgoing);

// `answer(NodeId) -> Answer`. REQUIRES: voters is not empty.
template <typename AnswerOf>
Verdict joint_vote(const NodeSet& voters, const NodeSet& outgoing, AnswerOf answer) {
  const auto of = [&](const NodeSet& nodes) {
    size_t yes = 0;
    size_t no = 0;
    for (const NodeId node : nodes) {
      const Answer given = answer(node);
      yes += given == Answer::kYes ? 1 : 0;
      no += given == Answer::kNo ? 1 : 0;
    }
    return majority_verdict(yes, no, nodes.size());
  };
  return outgoing.empty() ? of(voters) : joint_verdict(of(voters), of(outgoing));
}

}  // namespace flux::raft::quorum
