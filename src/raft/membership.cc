#include "raft/membership.h"

#include <fmt/core.h>

#include <utility>

namespace flux::raft {
namespace {

std::string join(const NodeSet& nodes) {
  std::string out;
  for (const NodeId node : nodes) {
    if (!out.empty()) out += ',';
    out += std::to_string(node.value());
  }
  return out;
}

bool is_subset(const NodeSet& inner, const NodeSet& outer) {
  return std::all_of(inner.begin(), inner.end(), [&](NodeId node) { return outer.contains(node); });
}

bool are_disjoint(const NodeSet& a, const NodeSet& b) {
  return std::none_of(a.begin(), a.end(), [&](NodeId node) { return b.contains(node); });
}

Status refuse(ErrorCode code, std::string why) { return {code, std::move(why)}; }

void encode_nodes(Encoder& encoder, const NodeSet& nodes) {
  encoder.varint(nodes.size());
  for (const NodeId node : nodes) encoder.id(node);
}

NodeSet decode_nodes(Decoder& decoder) {
  NodeSet nodes;
  const uint64_t count = decoder.count();
  if (count > kMembersMax) return decoder.fail(), nodes;
  NodeId last;
  for (uint64_t i = 0; i < count && decoder.ok(); ++i) {
    const NodeId node = decoder.id<NodeId>();
    if (node <= last) decoder.fail();  // ascending: a set has only one encoding. 0 is not a node
    nodes.insert(last = node);
  }
  return nodes;
}

// Stands in the place of the number of voters, if the rules follow. Released decoders refuse so many voters.
constexpr uint8_t kWithRules = 0x7F;
static_assert(kWithRules > kVotersMax);

void encode_rule(Encoder& encoder, const CommitRule& rule) {
  encoder.u8(static_cast<uint8_t>(rule.mode));
  encode_nodes(encoder, rule.standbys);
  encoder.varint(static_cast<uint64_t>(rule.fence_after.count()));
  encoder.varint(rule.revision);
}

CommitRule decode_rule(Decoder& decoder) {
  CommitRule rule;
  rule.mode = static_cast<ReplicationMode>(decoder.u8());
  if (rule.mode < ReplicationMode::kAsync || rule.mode > last_of(rule.mode)) decoder.fail();
  rule.standbys = decode_nodes(decoder);
  const uint64_t fence_after = decoder.varint();
  if (fence_after > static_cast<uint64_t>(kFenceAfterMax.count())) decoder.fail();
  rule.fence_after = Micros(static_cast<int64_t>(fence_after));
  rule.revision = decoder.varint();
  return rule;
}

bool has_rules(const Membership& membership) {
  return membership.rule != CommitRule() || membership.outgoing_rule || membership.is_forced;
}

Status check_rules(const Membership& membership) {
  const CommitRule& rule = membership.rule;
  for (const NodeId node : rule.standbys) {
    const bool learns = membership.is_learner(node) || membership.learners_next.contains(node);
    if (learns && !membership.promote_when_ready.contains(node)) continue;
    return refuse(ErrorCode::kPrecondition, fmt::format("node {} counts as a standby, so it must be a learner", node));
  }
  const CommitRule outgoing = membership.outgoing_rule.value_or(CommitRule());
  if (!is_subset(outgoing.standbys, membership.members())) {
    return refuse(ErrorCode::kPrecondition, "a standby of the outgoing rule is no member");
  }
  if ((rule.binds() && rule.standbys.empty()) || (outgoing.binds() && outgoing.standbys.empty())) {
    return refuse(ErrorCode::kPrecondition, "the rule needs a standby");
  }
  if (rule.fence_after > (rule.waits() ? Micros(0) : kFenceAfterMax) || rule.fence_after < Micros(0)) {
    return refuse(ErrorCode::kInvalidArgument, "the time of the fence does not fit the mode");
  }
  return {};
}

// A fence does not make a standby see the change, so the old rule becomes kSemi until the change is committed.
void change_rule(const CommitRule& rule, Membership& next) {
  CommitRule old = std::exchange(next.rule, rule);
  if (old == rule || (!old.binds() && !rule.binds())) return;
  if (std::exchange(old.fence_after, {}) > Micros(0)) old.mode = ReplicationMode::kSemi;
  if (!old.waits()) old.standbys.clear();
  next.outgoing_rule = std::move(old);
}

Result<Membership> force_rule(Membership next, const ConfigChange& change) {
  if (!change.steps.empty() || !change.rule) {
    return refuse(ErrorCode::kInvalidArgument, "only the rule can be changed by force");
  }
  next.rule = *change.rule;
  next.outgoing_rule.reset();
  next.is_forced = true;
  FLUX_RETURN_IF_ERROR(next.validate());
  return next;
}

std::string describe(const CommitRule& rule) {
  std::string out = fmt::format("{}={}", flux::to_string(rule.mode), join(rule.standbys));
  if (rule.fence_after > Micros(0)) out += fmt::format("/{}ms", rule.fence_after.count() / 1000);
  return out;
}

// Applies one step to `next`, which starts as a copy of `current`.
Status apply_step(const Membership& current, const ConfigStep& step, Membership& next) {
  const NodeId node = step.node;
  switch (step.kind) {
    case ConfigStepKind::kAddVoter:
      if (current.voters.contains(node)) return {};
      next.learners.insert(node);
      next.promote_when_ready.insert(node);
      return {};
    case ConfigStepKind::kAddLearner:
      next.voters.erase(node);
      next.promote_when_ready.erase(node);
      next.learners.insert(node);
      return {};
    case ConfigStepKind::kRemove:
      next.voters.erase(node);
      next.learners.erase(node);
      next.promote_when_ready.erase(node);
      return {};
    case ConfigStepKind::kPromote:
      if (current.voters.contains(node)) return {};
      if (!current.learners.contains(node)) {
        return refuse(ErrorCode::kPrecondition, fmt::format("node {} is not a learner", node));
      }
      next.learners.erase(node);
      next.promote_when_ready.erase(node);
      next.voters.insert(node);
      return {};
  }
  return refuse(ErrorCode::kInvalidArgument, "unknown kind of membership step");
}

size_t count_changed(const NodeSet& before, const NodeSet& after) {
  size_t changed = 0;
  for (const NodeId node : before) changed += after.contains(node) ? 0U : 1U;
  for (const NodeId node : after) changed += before.contains(node) ? 0U : 1U;
  return changed;
}

}  // namespace

NodeSet Membership::members() const {
  NodeSet all = voters;
  for (const NodeId node : outgoing) all.insert(node);
  for (const NodeId node : learners) all.insert(node);
  return all;
}

Index Membership::since_of(NodeId node) const {
  const auto found = since.find(node);
  return found == since.end() ? Index(0) : found->second;
}

bool Membership::waits_for(NodeId node) const {
  return is_voter(node) || (rule.waits() && rule.standbys.contains(node)) ||
         (outgoing_rule && outgoing_rule->standbys.contains(node));
}

Membership Membership::left_joint() const {
  FLUX_CHECK(is_changing());
  Membership next = *this;
  next.outgoing_rule.reset();
  next.is_forced = false;
  next.outgoing.clear();
  next.learners_next.clear();
  for (const NodeId node : learners_next) next.learners.insert(node);
  std::erase_if(next.since, [&](const auto& item) { return !next.contains(item.first); });
  return next;
}

Status Membership::validate() const {
  // The sum is quicker to get, and never less.
  if (voters.size() + outgoing.size() + learners.size() > kMembersMax && members().size() > kMembersMax) {
    return refuse(ErrorCode::kInvalidArgument, "too many members");
  }
  if (std::max(voters.size(), outgoing.size()) > kVotersMax)
    return refuse(ErrorCode::kInvalidArgument, "too many voters");
  if (contains(kNobody)) return refuse(ErrorCode::kInvalidArgument, "node 0 cannot be a member");
  if (voters.empty() && (!outgoing.empty() || !learners.empty())) {
    return refuse(ErrorCode::kInvalidArgument, "the membership has no voters");
  }
  if (!are_disjoint(learners, voters) || !are_disjoint(learners, outgoing)) {
    return refuse(ErrorCode::kInvalidArgument, "a node is both a learner and a voter");
  }
  if (!is_subset(learners_next, outgoing) || !are_disjoint(learners_next, voters)) {
    return refuse(ErrorCode::kInvalidArgument, "a node in learners_next must be in outgoing and not in voters");
  }
  if (!is_subset(promote_when_ready, learners)) {
    return refuse(ErrorCode::kInvalidArgument, "a node to promote is not a learner");
  }
  for (const auto& [node, index] : since) {
    if (!contains(node) || index == Index(0))
      return refuse(ErrorCode::kInvalidArgument, "`since` has a wrong node or index");
  }
  return check_rules(*this);
}

std::string to_string(const Membership& membership) {
  std::string out = "voters=" + join(membership.voters);
  if (membership.joint()) out += "&&" + join(membership.outgoing);
  if (!membership.learners.empty()) out += " learners=" + join(membership.learners);
  if (!membership.learners_next.empty()) out += " learners_next=" + join(membership.learners_next);
  if (!membership.promote_when_ready.empty()) out += " promoting=" + join(membership.promote_when_ready);
  if (!membership.rule.standbys.empty() || membership.outgoing_rule) out += " " + describe(membership.rule);
  if (membership.outgoing_rule) out += "&&" + describe(*membership.outgoing_rule);
  if (membership.is_forced) out += " forced";
  return out;
}

Result<Membership> apply_change(const Membership& current, const ConfigChange& change, Index since) {
  FLUX_CHECK(since > Index(0));
  if (change.is_forced) return force_rule(current, change);
  if (current.is_changing()) return refuse(ErrorCode::kPrecondition, "a joint membership change is under way");
  if (change.steps.empty() && !change.rule)
    return refuse(ErrorCode::kInvalidArgument, "the membership change has no steps");
  if (change.context.size() > kConfigContextBytesMax) {
    return refuse(ErrorCode::kTooLarge, "the context of the membership change is too large");
  }
  NodeSet seen;
  Membership next = current;
  for (const ConfigStep& step : change.steps) {
    if (step.node == kNobody) return refuse(ErrorCode::kInvalidArgument, "node 0 cannot be a member");
    if (!seen.insert(step.node)) return refuse(ErrorCode::kInvalidArgument, "a node appears in two steps");
    FLUX_RETURN_IF_ERROR(apply_step(current, step, next));
  }
  if (change.rule) change_rule(*change.rule, next);
  if (next == current) return refuse(ErrorCode::kAlreadyExists, "the change would have no effect");
  next.is_forced = false;
  if (next.voters.empty()) return refuse(ErrorCode::kPrecondition, "the last voter cannot be removed");
  if (count_changed(current.voters, next.voters) > 1) {
    next.outgoing = current.voters;
    // A voter that becomes a learner keeps its vote among the outgoing voters until the change ends.
    for (const NodeId node : current.voters) {
      if (next.learners.erase(node)) next.learners_next.insert(node);
    }
  }
  std::erase_if(next.since, [&](const auto& item) { return !next.contains(item.first); });
  for (const NodeId node : next.members()) {
    if (!current.contains(node)) next.since[node] = since;
  }
  FLUX_RETURN_IF_ERROR(next.validate());
  return next;
}

void encode(Encoder& encoder, const Membership& membership) {
  if (has_rules(membership)) {
    encoder.u8(kWithRules);
    encoder.u8(static_cast<uint8_t>((membership.outgoing_rule ? 1 : 0) | (membership.is_forced ? 2 : 0)));
    encode_rule(encoder, membership.rule);
    if (membership.outgoing_rule) encode_rule(encoder, *membership.outgoing_rule);
  }
  encode_nodes(encoder, membership.voters);
  encode_nodes(encoder, membership.outgoing);
  encode_nodes(encoder, membership.learners);
  encode_nodes(encoder, membership.learners_next);
  encode_nodes(encoder, membership.promote_when_ready);
  encoder.varint(membership.since.size());
  for (const auto& [node, index] : membership.since) {
    encoder.id(node);
    encoder.id(index);
  }
}

Membership decode_membership(Decoder& decoder) {
  Membership membership;
  if (Decoder ahead = decoder; ahead.u8() == kWithRules) {
    decoder = ahead;
    const uint8_t flags = decoder.u8();
    membership.is_forced = (flags & 2) != 0;
    membership.rule = decode_rule(decoder);
    if ((flags & 1) != 0) membership.outgoing_rule = decode_rule(decoder);
    if (flags > 3 || !has_rules(membership)) decoder.fail();
  }
  membership.voters = decode_nodes(decoder);
  membership.outgoing = decode_nodes(decoder);
  membership.learners = decode_nodes(decoder);
  membership.learners_next = decode_nodes(decoder);
  membership.promote_when_ready = decode_nodes(decoder);
  const uint64_t joined = decoder.count(2);
  if (joined > kMembersMax) decoder.fail();
  for (uint64_t i = 0; i < joined && decoder.ok(); ++i) {
    const NodeId node = decoder.id<NodeId>();
    if (!membership.since.empty() && node <= membership.since.rbegin()->first) decoder.fail();
    membership.since[node] = decoder.id<Index>();
  }
  return membership;
}

SharedBytes encode_config(const Membership& membership, std::string_view context) {
  std::string out;
  Encoder encoder(out);
  encoder.u8(1);  // version
  encode(encoder, membership);
  encoder.bytes(context);
  return SharedBytes(std::move(out));
}

Result<ConfigRecord> decode_config(std::string_view data) {
  Decoder decoder(data);
  if (decoder.u8() != 1) return refuse(ErrorCode::kCorruption, "a membership record of an unknown version");
  ConfigRecord record;
  record.membership = decode_membership(decoder);
  record.context = std::string(decoder.bytes());
  FLUX_RETURN_IF_ERROR(decoder.finish("membership record"));
  if (Status status = record.membership.validate(); !status.ok()) {
    return refuse(ErrorCode::kCorruption, "membership record: " + status.message());
  }
  if (record.membership.voters.empty()) return refuse(ErrorCode::kCorruption, "membership record without voters");
  return record;
}

void encode(Encoder& encoder, const SnapshotMeta& meta) {
  encoder.id(meta.last.index);
  encoder.id(meta.last.term);
  encode(encoder, meta.membership);
}

SnapshotMeta decode_snapshot_meta(Decoder& decoder) {
  SnapshotMeta meta;
  meta.last.index = decoder.id<Index>();
  meta.last.term = decoder.id<Term>();
  meta.membership = decode_membership(decoder);
  return meta;
}

}  // namespace flux::raft
