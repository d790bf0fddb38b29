#include "node/peer_links.h"

#include <fmt/core.h>

#include <utility>

#include "api/limits.h"
#include "base/codec.h"
#include "base/format_versions.h"
#include "base/log.h"
#include "base/portion.h"
#include "base/probe.h"
#include "raft/distances.h"
#include "raft/message_codec.h"

namespace flux::node {
namespace {

constexpr size_t kLinkBytesMax = net::PeerLinkOptions().unsent_bytes_max;
// Messages wait this long for a link that opens on demand.
constexpr Micros kOpeningMax = Millis(2'000);

net::Channel channel_of(PeerMessage type) {
  using enum PeerMessage;
  if (type == kSnapshotOpen || type == kSnapshotChunk || type == kShardPull || type == kBackupData)
    return net::Channel::kBulk;
  const bool carries_data = type == kWrite || type == kWriteInLane || type == kRoutedRead || type == kEviction;
  return carries_data ? net::Channel::kEntries : net::Channel::kMessages;
}

}  // namespace

PeerLinks::PeerLinks(env::Loop& loop, env::Network& network, const Identity& identity, const NodeOptions& options,
                     KnownPeers& known_peers, VersionPin& pin, NodeRegistry& registry, Rng& rng, Events events)
    : loop_(loop),
      network_(network),
      identity_(identity),
      options_(options),
      known_peers_(known_peers),
      pin_(pin),
      registry_(registry),
      rng_(rng),
      events_(std::move(events)) {}

PeerLinks::~PeerLinks() {
  for (auto& [peer, links] : links_) {
    for (const Link* each : links.all()) {
      if (each->link != nullptr) each->link->forget_calls();
    }
  }
}

void PeerLinks::send(GroupId group, const raft::Message& message) {
  Links* links = links_to(message.to);
  if (links == nullptr) return;
  if (!std::exchange(links->is_partner, true)) registry_.add_partner(message.to);
  const bool has_entries = std::holds_alternative<raft::Append>(message.body);
  Link& link = use(message.to, *links, has_entries ? net::Channel::kEntries : net::Channel::kMessages);
  if (!link.link->up() && !link.opening_since) return;
  scratch_.clear();
  Encoder(scratch_).id(group);
  raft::encode(message, scratch_);
  transmit(message.to, link, PeerMessage::kRaft, {.middle = scratch_});
}

void PeerLinks::call_with_pieces(NodeId peer, PeerMessage type, const net::Body& body, net::CallDone done,
                                 std::optional<net::Channel> channel) {
  Links* links = links_to(peer);
  if (links == nullptr) return done(Status(ErrorCode::kUnavailable, fmt::format("node {} is not known", peer)));
  transmit(peer, use(peer, *links, channel.value_or(channel_of(type))), type, body, std::move(done));
}

// These messages may fill half of a link, so that requests still find room. Nobody repeats them, so requests never
// take their room.
void PeerLinks::multicast(std::span<const NodeId> nodes, std::string_view message) {
  for (const NodeId peer : nodes) {
    Links* const links = links_to(peer);
    if (links == nullptr) continue;
    Link& link = use(peer, *links, net::Channel::kEntries);
    if (link.published == nullptr) link.published = std::make_unique<UnsentShare>();
    if (link.published->bytes(*link.link) + link.early_bytes > waiting_budget(kLinkBytesMax / 2)) {
      FLUX_PROBE("a node does not take published messages fast enough");
      continue;
    }
    transmit(peer, link, PeerMessage::kBroadcast, {.middle = message});
  }
}

void PeerLinks::transmit(NodeId peer, Link& link, PeerMessage type, const net::Body& body, net::CallDone done) {
  if (link.opening_since && link.early_bytes < kLinkBytesMax) [[unlikely]] {
    link.early_bytes += sizeof(Early) + body.size();
    link.early.push_back({.type = type, .body = {}, .done = std::move(done)});
    return body.append_to(link.early.back().body);
  }
  has_unflushed_ = true;
  using enum net::PeerLink::Limit;
  if (type == PeerMessage::kBroadcast) {
    link.link->send(static_cast<uint8_t>(type), body.middle, kOfCaller);
    return link.published->add(*link.link, body.size());
  }
  if (!done) return link.link->send(static_cast<uint8_t>(type), body.middle);
  const ClusterVersion theirs = link.link->up() ? link.link->peer_versions().max : kNewestVersion;
  if (theirs < kNewestVersion && theirs < version_of(Numbering::kPeerMessage, type))
    return done(Status(ErrorCode::kUnsupported, fmt::format("node {} runs an older release", peer)));
  // A door asks once at a time whether its messages have arrived.
  const bool follows_messages = type == PeerMessage::kDoor && link.published != nullptr;
  link.link->call_with_pieces(static_cast<uint8_t>(type), body, std::move(done),
                              follows_messages ? kOfCaller : kOfLink);
}

std::map<NodeId, Micros> PeerLinks::round_trips() const {
  std::map<NodeId, Micros> round_trips = last_round_trips_;
  for (const auto& [peer, links] : links_) {
    const Micros measured = links.messages.link != nullptr ? links.messages.link->round_trip() : Micros(0);
    if (measured != Micros(0)) round_trips[peer] = measured;
  }
  return round_trips;
}

void PeerLinks::flush() {
  if (!std::exchange(has_unflushed_, false)) return;
  for (auto& [peer, links] : links_) {
    for (const Link* each : links.all()) {
      if (each->link != nullptr) each->link->flush();
    }
  }
}

// --- Opening ---------------------------------------------------------------------------------------------------------

PeerLinks::Links* PeerLinks::links_to(NodeId peer) {
  const auto it = links_.find(peer);
  if (it != links_.end()) return &it->second;
  const std::optional<api::NodeRecord> record = registry_.find(peer);
  if (!record || peer == identity_.node) return nullptr;
  const Result<env::Address> address = env::Address::parse(record->address(api::protocol::kPeer));
  return address.ok() ? &links_.emplace(peer, Links{.address = *address}).first->second : nullptr;
}

// The link for messages reports the faults of a node and its distance, so it is open whenever another one is.
PeerLinks::Link& PeerLinks::use(NodeId peer, Links& links, net::Channel channel) {
  if (channel != net::Channel::kMessages) use(peer, links, net::Channel::kMessages);
  Link& link = links.of(channel);
  link.used = loop_.now();
  if (link.link != nullptr) return link;
  if (!is_mesh_) link.opening_since = loop_.now();
  link.link = make_link(peer, links.address, channel);
  return link;
}

void PeerLinks::end_opening(NodeId peer, Link& link) {
  if (!std::exchange(link.opening_since, std::nullopt)) return;
  link.early_bytes = 0;
  for (Early& each : std::exchange(link.early, {}))
    transmit(peer, link, each.type, {.middle = each.body}, std::move(each.done));
  link.link->flush();
}

std::unique_ptr<net::PeerLink> PeerLinks::make_link(NodeId peer, const env::Address& address, net::Channel channel) {
  net::PeerLinkEvents events;
  events.admit = [this](const net::Hello& theirs) {
    FLUX_RETURN_IF_ERROR(known_peers_.admit(theirs));
    return pin_.admit(theirs);
  };
  const auto end_first_attempt = [this, peer, channel] { end_opening(peer, links_.at(peer).of(channel)); };
  events.up = [this, peer, channel, end_first_attempt] {
    const bool is_routine = links_.at(peer).of(channel).opening_since.has_value();
    end_first_attempt();
    if (channel == net::Channel::kBulk) return;
    if (channel == net::Channel::kMessages) {
      if (!is_routine) log::info("link to node {} is up", peer);
      registry_.set_linked(peer);
    }
    events_.up(peer);
  };
  events.down = [this, peer, channel, end_first_attempt](bool gone) {
    end_first_attempt();
    if (channel != net::Channel::kBulk) events_.down(peer, gone && channel == net::Channel::kMessages);
  };
  // All channels fail for the same reason, so only one of them reports it.
  const auto is_news = [this, peer, channel](NodeRegistry::Fault fault, const Status& why) {
    return channel == net::Channel::kMessages && registry_.set_fault(peer, fault, why.message());
  };
  using enum NodeRegistry::Fault;
  events.refused = [peer, is_news, end_first_attempt](const Status& why) {
    if (is_news(kRefusesThisNode, why)) log::warn("node {} refuses this node: {}", peer, why.message());
    end_first_attempt();
  };
  events.rejected = [peer, is_news, end_first_attempt](const Status& why) {
    if (is_news(kRejected, why)) log::warn("this node does not accept node {}: {}", peer, why.message());
    end_first_attempt();
  };
  events.unreachable = [peer, is_news](const Status& why) {
    if (!is_news(kUnreachable, why)) return;
    log::warn(
        "node {} cannot be reached: {} -> trying again. If all nodes have moved, name their addresses in "
        "--initial-cluster",
        peer, why.message());
  };
  net::Hello hello = hello_of(identity_, options_, channel);
  hello.recovery = fence_.value();
  auto link = std::make_unique<net::PeerLink>(loop_, network_, address, peer, std::move(hello),
                                              net::PeerLinkOptions{.frame_bytes_max = api::kLargeFrameBytesMax,
                                                                   .sent_frame_bytes_max = api::kPeerFrameBytesMax,
                                                                   .checks_certified_names = true},
                                              rng_.fork(), std::move(events));
  // Either the stored address or the operator's list may be outdated, so the link tries both.
  const std::optional<api::NodeRecord> record = registry_.find(peer);
  for (const Founder& listed : options_.initial_cluster) {
    if (record && record->name == listed.name) link->set_other_address(listed.address);
  }
  return link;
}

// --- Closing ---------------------------------------------------------------------------------------------------------

void PeerLinks::refresh() {
  const api::TimelineId fence = known_peers_.fence();
  const bool has_new_fence = std::exchange(fence_, fence) != fence;
  // After the pin has risen, links to older nodes begin anew, and their greetings are refused.
  const bool has_ended_some = end_links([&](NodeId, const Links& links) {
    const net::PeerLink* const link = links.messages.link.get();
    return has_new_fence || (link != nullptr && link->up() && !link->peer_versions().overlaps(pin_.range()));
  });
  const uint64_t generation = registry_.generation();
  if (std::exchange(registry_generation_, generation) != generation || has_ended_some) follow_registry();
  for (auto& [peer, links] : links_) {
    PeerTraffic::Sent sent{.round_trip = links.messages.link ? links.messages.link->round_trip() : Micros(0)};
    for (Link* each : links.all()) {
      if (each->opening_since && loop_.now() - *each->opening_since > kOpeningMax) end_opening(peer, *each);
      const uint64_t total = each->link != nullptr ? each->link->total_bytes() : 0;
      sent.bytes += total - std::min(total, std::exchange(each->counted_bytes, total));
    }
    if (sent.bytes > 0) registry_.traffic().add(peer, sent);
  }
  if (!is_mesh_) close_unused();
}

void PeerLinks::follow_registry() {
  const std::vector<NodeId> nodes = registry_.ids();
  is_mesh_ = nodes.size() <= options_.mesh_nodes_max;
  std::erase_if(last_round_trips_, [&](const auto& each) { return !std::ranges::binary_search(nodes, each.first); });
  end_links([this](NodeId peer, const Links&) {
    const std::optional<api::NodeRecord> record = registry_.find(peer);
    return !record || record->addresses.empty();
  });
  for (auto& [peer, links] : links_) {
    const api::NodeRecord record = registry_.find(peer).value_or(api::NodeRecord());
    const Result<env::Address> address = env::Address::parse(record.address(api::protocol::kPeer));
    if (address.ok()) links.address = *address;
    for (const Link* each : links.all()) {
      if (each->link != nullptr) each->link->set_address(links.address);
    }
  }
  if (!is_mesh_) return;
  for (const NodeId peer : nodes) {
    if (Links* const links = links_to(peer)) use(peer, *links, net::Channel::kEntries);
  }
}

void PeerLinks::close_unused() {
  const auto is_unused = [this](const Link& each) {
    return each.link == nullptr || (loop_.now() - each.used >= options_.link_unused_max && !each.opening_since &&
                                    !each.link->has_open_calls() && each.link->unsent_bytes() == 0);
  };
  for (auto& [peer, links] : links_) {
    if (is_unused(links.entries)) links.entries = {};
    if (is_unused(links.bulk)) links.bulk = {};
  }
  end_links([&](NodeId peer, const Links& links) {
    if (links.entries.link != nullptr || links.bulk.link != nullptr || !is_unused(links.messages)) return false;
    FLUX_PROBE("the links to a node close, because they are not used");
    const Micros round_trip = links.messages.link != nullptr ? links.messages.link->round_trip() : Micros(0);
    last_round_trips_.erase(peer);
    if (round_trip >= raft::Distances::kRoundTripMin) last_round_trips_[peer] = round_trip;
    registry_.set_unused(peer);  // nothing would tell that the node is back
    return true;
  });
}

// The calls of these links fail when they end, and their callbacks may make new links.
bool PeerLinks::end_links(absl::FunctionRef<bool(NodeId, const Links&)> is_ended) {
  std::map<NodeId, Links> ended;
  for (auto next = links_.begin(); next != links_.end();) {
    const auto each = next++;
    if (is_ended(each->first, each->second)) ended.insert(links_.extract(each));
  }
  for (auto& [peer, links] : ended) {
    if (links.is_partner) registry_.remove_partner(peer);
    for (Link* each : links.all()) end_opening(peer, *each);
  }
  return !ended.empty();
}

}  // namespace flux::node
