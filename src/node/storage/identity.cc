#include "node/storage/identity.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/codec.h"
#include "base/log.h"
#include "base/rng.h"
#include "base/text.h"
#include "node/storage/sealed.h"
#include "raft/membership.h"

namespace flux::node {
namespace {

constexpr std::string_view kIdentityMagic = "FLUXIDEN";
constexpr std::string_view kPeersMagic = "FLUXPEER";
constexpr std::string_view kFenceMagic = "FLUXRCVR";
constexpr uint64_t kIdentityBytesMax = 1_MiB;

Status save_fence(env::Fs& fs, const std::string& data_dir, const Fence& fence) {
  return env::write_file_atomically(fs, data_dir, "recovery", seal(kFenceMagic, write_fields(fence)));
}

Result<Fence> load_fence(env::Fs& fs, const std::string& data_dir) {
  FLUX_TRY(const bool exists, fs.exists(data_dir + "/recovery"));
  if (!exists) return Fence();
  FLUX_TRY(const std::string bytes, env::read_file(fs, data_dir + "/recovery", kIdentityBytesMax));
  FLUX_TRY(const std::string_view body, unseal(kFenceMagic, bytes, "the recovery file"));
  return read_fields<Fence>(body, "the recovery file");
}

// Call it before the first identity is saved: a node with an identity but without its fence would be refused for good.
Status save_first_fence(env::Fs& fs, const std::string& data_dir, api::TimelineId id) {
  if (id != api::TimelineId()) return save_fence(fs, data_dir, {.id = id, .survivors = {}, .forks = {}});
  FLUX_TRY(const bool is_left_over, fs.exists(data_dir + "/recovery"));
  return is_left_over ? fs.remove(data_dir + "/recovery") : Status();
}

Result<Identity> bootstrap(const StorageOptions& options, uint64_t entropy) {
  std::vector<Founder> founders = options.initial_cluster;
  const bool alone = founders.empty();
  if (founders.size() > raft::kVotersMax)
    return invalid_argument(
        fmt::format("--initial-cluster takes up to {} nodes; start the others with --join", raft::kVotersMax));
  if (alone) founders.push_back({.name = options.name, .address = options.advertise_peer});
  std::sort(founders.begin(), founders.end(), [](const Founder& a, const Founder& b) { return a.name < b.name; });
  Identity identity;
  identity.name = options.name;
  std::string list;
  for (const Founder& founder : founders) {
    const NodeId id(identity.founders.size() + 1);
    if (!identity.founders.empty() && identity.founders.back().name == founder.name) {
      return Status(ErrorCode::kInvalidArgument, fmt::format("--initial-cluster names '{}' twice", founder.name));
    }
    if (founder.name == options.name) identity.node = id;
    identity.founders.push_back({.id = id, .name = founder.name, .address = founder.address.to_string()});
    list += fmt::format("{}={},", founder.name, founder.address.to_string());
  }
  if (identity.node == kNobody) {
    return Status(ErrorCode::kInvalidArgument,
                  fmt::format("--initial-cluster does not name this node, '{}'", options.name));
  }
  identity.cluster = net::ClusterId(alone ? entropy : fnv1a(list));  // every founder computes the same
  return identity;
}

// Whether a file in a directory without a node is one that file systems and tools leave, or an interrupted first start.
bool holds_no_data(const std::string& name) {
  constexpr std::string_view kLeftOvers[] = {"lock",        "identity.tmp", "lost+found", "thumbs.db",
                                             "desktop.ini", "$recycle.bin", "@eadir",     "system volume information",
                                             "recovery",    "recovery.tmp"};
  const std::string word = lower(name);
  return word.starts_with('.') || word.starts_with("readme") || std::ranges::count(kLeftOvers, word) > 0;
}

void warn_of_new_founders(const Identity& identity, const StorageOptions& options) {
  for (const Founder& founder : options.initial_cluster) {
    if (std::ranges::count(identity.founders, founder.name, &FounderRecord::name) > 0) continue;
    return log::warn(
        "--initial-cluster names '{}', but {} has a cluster that began without it -> the list adds no node, and "
        "only says where members are. Add nodes with 'fluxctl node add', or begin anew with an empty directory",
        founder.name, options.data_dir);
  }
}

}  // namespace

std::string_view to_string(EngineKind kind) { return kind == EngineKind::kMemory ? "memory" : "rocksdb"; }

std::string_view to_string(FsyncMode mode) {
  switch (mode) {
    case FsyncMode::kAlways:
      return "always";
    case FsyncMode::kEverySecond:
      return "everysec";
    case FsyncMode::kNo:
      return "no";
  }
  return "unknown";
}

Term Identity::last_term_of_version_0(GroupId group, ConfigNum born) const {
  const auto found = version_0_logs.find(group);
  return found != version_0_logs.end() && found->second.born == born ? found->second.last_term : Term(0);
}

std::string encode_identity(const Identity& identity) {
  return seal(kIdentityMagic, write_fields(identity), identity.pinned.value());
}

Result<Identity> decode_identity(std::string_view bytes) {
  FLUX_TRY(const Unsealed file, unseal_any(kIdentityMagic, bytes, "the identity file"));
  Identity identity{.pinned = ClusterVersion(file.format)};
  FLUX_RETURN_IF_ERROR(check_version_known(identity.pinned));
  Decoder decoder(file.body);
  if (identity.pinned < kVersion1) decoder.fail();
  FieldReader reader(decoder);
  reader(identity);
  FLUX_RETURN_IF_ERROR(decoder.finish("the identity file"));
  return identity;
}

Result<Identity> load_identity(env::Fs& fs, const std::string& data_dir) {
  FLUX_TRY(const std::string bytes, env::read_file(fs, data_dir + "/identity", kIdentityBytesMax));
  Result<Identity> stored = decode_identity(bytes);
  if (!stored.ok()) return stored.status().with(data_dir);
  return stored;
}

Status save_identity(env::Fs& fs, const StorageOptions& options, const Identity& identity) {
  return env::write_file_atomically(fs, options.data_dir, "identity", encode_identity(identity));
}

Result<bool> has_identity(env::Fs& fs, const std::string& data_dir) { return fs.exists(data_dir + "/identity"); }

Result<Identity> open_identity(env::Fs& fs, const StorageOptions& options, const JoinTicket* ticket, uint64_t entropy) {
  const std::string path = options.data_dir + "/identity";
  FLUX_TRY(const bool exists, fs.exists(path));
  Identity identity;
  if (exists) {
    FLUX_TRY(identity, load_identity(fs, options.data_dir));
    if (identity.name != options.name) {
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("{} belongs to node '{}', this one is called '{}'; use --name {} or another --data-dir",
                                options.data_dir, identity.name, options.name, identity.name));
    }
    if (identity.engine != options.engine) {
      return Status(
          ErrorCode::kInvalidArgument,
          fmt::format("{} was made with --engine {}; an engine cannot be changed in place. Start with --engine "
                      "{}, or add a new node with the other engine and remove this one",
                      options.data_dir, to_string(identity.engine), to_string(identity.engine)));
    }
    warn_of_new_founders(identity, options);
  } else {
    FLUX_TRY(const std::vector<std::string> names, fs.list(options.data_dir));
    const auto stray = std::ranges::find_if_not(names, [&](const std::string& name) {
      if (holds_no_data(name)) return true;
      // The directory for the log may be the mount point of another disk.
      const Result<std::vector<std::string>> inner = fs.list(options.data_dir + "/" + name);
      return inner.ok() && std::ranges::all_of(*inner, holds_no_data);
    });
    if (stray != names.end()) {
      return Status(ErrorCode::kPrecondition,
                    fmt::format("{} contains '{}' but no node, and a new node needs an empty directory. Choose "
                                "another --data-dir, or restore the identity file",
                                options.data_dir, *stray));
    }
    Rng rng(entropy);
    if (ticket != nullptr) {
      identity.cluster = ticket->cluster;
      identity.node = ticket->node;
      identity.name = options.name;
      identity.joined = true;
      identity.founders = ticket->nodes;
    } else {
      FLUX_TRY(identity, bootstrap(options, rng.next()));
    }
    identity.engine = options.engine;
    identity.store = rng.next() | 1;
    FLUX_RETURN_IF_ERROR(save_first_fence(fs, options.data_dir, ticket ? ticket->recovery : api::TimelineId()));
    FLUX_RETURN_IF_ERROR(save_identity(fs, options, identity));
  }
  return identity;
}

Status count_boot(env::Fs& fs, const StorageOptions& options, Identity& identity, uint64_t entropy) {
  ++identity.boot;
  std::vector<uint64_t>& starts = identity.starts;
  if (starts.size() >= net::kStartsKept) starts.erase(starts.begin());
  starts.push_back(Rng(entropy ^ identity.store).next());
  return save_identity(fs, options, identity);
}

net::Hello hello_of(const Identity& identity, const StorageOptions& options, net::Channel channel) {
  return {.cluster = identity.cluster,
          .node = identity.node,
          .store = identity.store,
          .boot = identity.boot,
          .channel = channel,
          .name = identity.name,
          .peer_address = options.advertise_peer.to_string(),
          .starts = identity.starts,
          .versions = {.min = identity.pinned, .max = options.newest_version},
          .is_migrated = !identity.version_0_logs.empty()};
}

Status check_log_is_there(env::Fs& fs, const StorageOptions& options, const Identity& identity) {
  if (identity.boot == 0) return {};
  const std::string dir = options.data_dir + "/wal";
  FLUX_TRY(const bool exists, fs.exists(dir));
  if (exists) {
    FLUX_TRY(const std::vector<std::string> names, fs.list(dir));
    const auto is_segment = [](const std::string& name) { return name.starts_with("wal-"); };
    if (std::any_of(names.begin(), names.end(), is_segment)) return {};
  }
  return Status(
      ErrorCode::kDataLoss,
      fmt::format("{} has lost its log, with votes and entries that it had promised to keep; it must not vote. "
                  "Restore {}, or replace the node by a new one with 'fluxctl node replace'",
                  options.data_dir, dir));
}

std::string KnownPeers::encode(const MetPeers& met) {
  std::string body;
  Encoder encoder(body);
  for (const auto& [node, peer] : met) {
    encoder.u64(node.value());
    encoder.u64(peer.store);
    encoder.u64(peer.boot);
    encoder.u64(peer.start);
  }
  return seal(kPeersMagic, body);
}

Result<MetPeers> KnownPeers::decode(std::string_view bytes) {
  FLUX_TRY(const std::string_view body, unseal(kPeersMagic, bytes, "the peers file"));
  MetPeers all;
  Decoder decoder(body);
  while (decoder.ok() && decoder.remaining() > 0) {
    const NodeId node(decoder.u64());
    MetPeer& met = all[node];
    met.store = decoder.u64();
    met.boot = decoder.u64();
    met.start = decoder.u64();
  }
  FLUX_RETURN_IF_ERROR(decoder.finish("the peers file"));
  return all;
}

Result<std::unique_ptr<KnownPeers>> KnownPeers::open(env::Fs& fs, std::string data_dir) {
  std::unique_ptr<KnownPeers> known(new KnownPeers(fs, std::move(data_dir)));
  Result<Fence> fence = load_fence(fs, known->data_dir_);
  if (!fence.ok()) return fence.status().with(known->data_dir_);
  known->fence_ = std::move(fence).value();
  known->fence_id_ = known->fence_.id;
  known->is_superseded_ = known->fence_.superseded_by != api::TimelineId();
  const std::string path = known->data_dir_ + "/peers";
  FLUX_TRY(const bool exists, fs.exists(path));
  if (!exists) return known;
  FLUX_TRY(const std::string bytes, env::read_file(fs, path, kIdentityBytesMax));
  Result<MetPeers> met = decode(bytes);
  if (!met.ok()) return met.status().with(known->data_dir_);
  known->met_ = std::move(met).value();
  return known;
}

Status KnownPeers::check_fence(const net::Hello& hello) const {
  if (is_superseded_)
    return {ErrorCode::kPrecondition, "a failover or a recovery has removed the peer from its cluster"};
  const uint64_t ours = fence().value();
  if (hello.recovery == ours) return {};
  if (hello.recovery > ours) {
    return {ErrorCode::kPrecondition,
            fmt::format("node {} ('{}') has taken part in recovery {:016x}, and its peer has not. Unless 'fluxctl "
                        "recover' keeps the peer, stop it, and add it again with an empty data directory",
                        hello.node, hello.name, hello.recovery)};
  }
  return {ErrorCode::kPrecondition,
          fmt::format("node {} ('{}') has not taken part in recovery {:016x}. Unless 'fluxctl recover' keeps it, stop "
                      "it, and add it again with an empty data directory",
                      hello.node, hello.name, ours)};
}

Fence KnownPeers::stored_fence() {
  const std::lock_guard lock(mutex_);
  return fence_;
}

Status KnownPeers::store_fence(Fence fence) {
  const std::lock_guard lock(mutex_);
  FLUX_RETURN_IF_ERROR(save_fence(fs_, data_dir_, fence));
  fence_ = std::move(fence);
  fence_id_ = fence_.id;
  is_superseded_ = fence_.superseded_by != api::TimelineId();
  return {};
}

Status KnownPeers::supersede(api::TimelineId by) {
  const std::lock_guard lock(mutex_);
  fence_.superseded_by = by;
  is_superseded_ = true;
  return save_fence(fs_, data_dir_, fence_);
}

Status KnownPeers::admit(const net::Hello& hello) {
  FLUX_RETURN_IF_ERROR(check_fence(hello));
  const std::lock_guard lock(mutex_);
  MetPeer& met = met_[hello.node];
  if (met.store != 0 && met.store != hello.store) {
    return Status(
        ErrorCode::kPrecondition,
        fmt::format("node {} ('{}') came back with another data directory, and has lost what it had promised to keep. "
                    "Stop it, and replace it: fluxctl node replace",
                    hello.node, hello.name));
  }
  if (hello.boot < met.boot) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("node {} ('{}') came back with an older copy of its data directory (start {}, after "
                              "start {}). Stop it, and replace it: fluxctl node replace",
                              hello.node, hello.name, hello.boot, met.boot));
  }
  // A copy also counts its starts, but it does not know the random numbers of starts after it was made.
  const uint64_t since = hello.boot - met.boot;
  if (met.store != 0 && since < hello.starts.size() && hello.starts[hello.starts.size() - 1 - since] != met.start) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("node {} ('{}') came back with an older copy of its data directory (it has no record "
                              "of its start {}). Stop it, and replace it: fluxctl node replace",
                              hello.node, hello.name, met.boot));
  }
  if (met.store == hello.store && met.boot == hello.boot) return {};
  const MetPeer before = met;
  met = {.store = hello.store, .boot = hello.boot, .start = hello.starts.empty() ? 0 : hello.starts.back()};
  Status saved = save();
  if (!saved.ok()) met = before;  // a peer is admitted only once it is remembered
  return saved;
}

Status KnownPeers::learn(const MetPeers& met) {
  const std::lock_guard lock(mutex_);
  const size_t before = met_.size();
  met_.insert(met.begin(), met.end());
  return met_.size() == before ? Status() : save();
}

MetPeers KnownPeers::all() {
  const std::lock_guard lock(mutex_);
  return met_;
}

Status KnownPeers::save() { return env::write_file_atomically(fs_, data_dir_, "peers", encode(met_)); }

}  // namespace flux::node
