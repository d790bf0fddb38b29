#include "node/peer_links.h"

#include <fmt/core.h>

#include <utility>

#include "api/limits.h"
#include "base/codec.h"
#include "base/format_versions.h"
#include "base/log.h"
#include "base/probe.h"
#include "raft/message_codec.h"

namespace flux::node {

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
  for (auto& [peer, links] : links_) links.for_each([](net::PeerLink& link) { link.forget_calls(); });
}

void PeerLinks::send(GroupId group, const raft::Message& message) {
  Links* links = links_to(message.to);
  if (links == nullptr) return;
  net::PeerLink& link = std::holds_alternative<raft::Append>(message.body) ? *links->entries : *links->messages;
  if (!link.up()) return;
  scratch_.clear();
  Encoder(scratch_).id(group);
  raft::encode(message, scratch_);
  link.send(static_cast<uint8_t>(PeerMessage::kRaft), scratch_);
}

void PeerLinks::call(NodeId peer, PeerMessage type, std::string_view body, net::CallDone done) {
  Links* links = links_to(peer);
  if (links == nullptr) return done(Status(ErrorCode::kUnavailable, fmt::format("node {} is not known", peer)));
  const bool is_bulk = type == PeerMessage::kSnapshotOpen || type == PeerMessage::kSnapshotChunk ||
                       type == PeerMessage::kShardPull || type == PeerMessage::kBackupData;
  const bool carries_data = type == PeerMessage::kWrite || type == PeerMessage::kWriteInLane ||
                            type == PeerMessage::kRoutedRead || type == PeerMessage::kEviction;
  net::PeerLink* link = carries_data ? links->entries.get() : links->messages.get();
  if (is_bulk) {
    if (!links->bulk) links->bulk = make_link(peer, links->messages->address(), net::Channel::kBulk);
    link = links->bulk.get();
  }
  if (link->up() && link->peer_versions().max < version_of(Numbering::kPeerMessage, type)) {
    return done(Status(ErrorCode::kUnsupported, fmt::format("node {} runs an older release", peer)));
  }
  link->call(static_cast<uint8_t>(type), body, std::move(done));
}

// These messages may fill half of a link, so that requests still find room.
void PeerLinks::broadcast(std::string_view message) {
  constexpr size_t kUnsentBytesMax = net::PeerLinkOptions().unsent_bytes_max / 2;
  for (auto& [peer, links] : links_) {
    if (links.entries->unsent_bytes() > kUnsentBytesMax) {
      FLUX_PROBE("a node does not take published messages fast enough");
      continue;
    }
    links.entries->send(static_cast<uint8_t>(PeerMessage::kBroadcast), message);
  }
}

std::map<NodeId, Micros> PeerLinks::round_trips() const {
  std::map<NodeId, Micros> round_trips;
  for (const auto& [peer, links] : links_) round_trips.emplace(peer, links.messages->round_trip());
  return round_trips;
}

void PeerLinks::flush() {
  for (auto& [peer, links] : links_) links.for_each([](net::PeerLink& link) { link.flush(); });
}

PeerLinks::Links* PeerLinks::links_to(NodeId peer) {
  const auto it = links_.find(peer);
  if (it != links_.end()) return &it->second;
  const std::optional<api::NodeRecord> record = registry_.find(peer);
  if (!record || peer == identity_.node) return nullptr;
  const Result<env::Address> address = env::Address::parse(record->address(api::protocol::kPeer));
  if (!address.ok()) return nullptr;
  return &links_
              .emplace(peer, Links{.messages = make_link(peer, *address, net::Channel::kMessages),
                                   .entries = make_link(peer, *address, net::Channel::kEntries),
                                   .bulk = nullptr})
              .first->second;
}

std::unique_ptr<net::PeerLink> PeerLinks::make_link(NodeId peer, const env::Address& address, net::Channel channel) {
  net::PeerLinkEvents events;
  events.admit = [this](const net::Hello& theirs) {
    FLUX_RETURN_IF_ERROR(known_peers_.admit(theirs));
    return pin_.admit(theirs);
  };
  events.up = [this, peer, channel] {
    if (channel == net::Channel::kBulk) return;
    if (channel == net::Channel::kMessages) {
      log::info("link to node {} is up", peer);
      registry_.clear_faults(peer);
    }
    events_.up(peer);
  };
  events.down = [this, peer, channel](bool gone) {
    if (channel != net::Channel::kBulk) events_.down(peer, gone && channel == net::Channel::kMessages);
  };
  // All channels fail for the same reason, so only one of them reports it.
  const auto is_news = [this, peer, channel](NodeRegistry::Fault fault, const Status& why) {
    return channel == net::Channel::kMessages && registry_.set_fault(peer, fault, why.message());
  };
  using enum NodeRegistry::Fault;
  events.refused = [peer, is_news](const Status& why) {
    if (is_news(kRefusesThisNode, why)) log::warn("node {} refuses this node: {}", peer, why.message());
  };
  events.rejected = [peer, is_news](const Status& why) {
    if (is_news(kRejected, why)) log::warn("this node does not accept node {}: {}", peer, why.message());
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

void PeerLinks::refresh() {
  if (fence_ != known_peers_.fence()) {
    fence_ = known_peers_.fence();
    registry_generation_ = 0;
    // The calls of these links fail when they end, and their callbacks may make new links.
    const std::map<NodeId, Links> stale = std::exchange(links_, {});
  }
  // After the pin has risen, links to older nodes begin anew, and their greetings are refused.
  const size_t too_old = std::erase_if(links_, [this](const auto& entry) {
    return entry.second.messages->up() && !entry.second.messages->peer_versions().overlaps(pin_.range());
  });
  const uint64_t generation = registry_.generation();
  if (generation == registry_generation_ && too_old == 0) return;
  registry_generation_ = generation;
  for (const api::NodeRecord& record : registry_.all()) {
    const Result<env::Address> address = env::Address::parse(record.address(api::protocol::kPeer));
    Links* links = links_to(record.id);
    if (links == nullptr || !address.ok()) continue;
    links->for_each([&](net::PeerLink& link) { link.set_address(*address); });
  }
  std::erase_if(links_, [this](const auto& entry) {
    const std::optional<api::NodeRecord> record = registry_.find(entry.first);
    return !record || record->addresses.empty();
  });
}

}  // namespace flux::node
