// CLUSTER and the related commands: the cluster as clients of Redis Cluster see it.
#include <fmt/core.h>

#include <algorithm>

#include "api/limits.h"
#include "api/slot.h"
#include "base/text.h"
#include "server/resp/cluster/cluster_map.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// Writes the reply from the cluster as this node knows it.
using MapFormatter = void (*)(Reply& reply, const ClusterMap& map);
void reply_map(Session& session, MapFormatter format) {
  session.context().admin.cluster(
      ConfigNum(), [pending = session.defer(), format](const Result<api::ClusterView>& view) mutable {
        pending.finish(view.status(), [&](Reply& reply) { format(reply, cluster_map(*view)); });
      });
}

// The same with the id of this node.
void reply_own_map(Session& session, void (*format)(Reply& reply, const ClusterMap& map, NodeId self)) {
  api::AdminService& admin = session.context().admin;
  admin.status([pending = session.defer(), format, &admin](const api::NodeStatus& status) mutable {
    admin.cluster(ConfigNum(), [pending = std::move(pending), format,
                                id = status.node_id](const Result<api::ClusterView>& view) mutable {
      pending.finish(view.status(), [&](Reply& reply) { format(reply, cluster_map(*view), id); });
    });
  });
}

void endpoint(Reply& reply, const ClusterMember& member) {
  reply.array(4);
  reply.bulk(member.host);
  reply.integer(member.port);
  reply.bulk(member_name(member.id));
  reply.map(0);  // no further addresses
}

void slots(Session& session, Arguments) {
  reply_map(session, [](Reply& reply, const ClusterMap& map) {
    std::vector<std::pair<SlotRange, const ClusterMember*>> ranges;
    for (const ClusterMember& member : map.members) {
      for (const SlotRange range : member.slots) ranges.emplace_back(range, &member);
    }
    std::sort(ranges.begin(), ranges.end(), [](const auto& a, const auto& b) { return a.first.first < b.first.first; });
    reply.array(ranges.size());
    for (const auto& [range, master] : ranges) {
      // Clients send reads to every replica that is listed.
      std::vector<NodeId> replicas = master->replicas;
      std::erase_if(replicas, [&](NodeId replica) { return map.find(replica)->has_failed; });
      reply.array(3 + replicas.size());
      reply.integer(range.first);
      reply.integer(range.last);
      endpoint(reply, *master);
      for (const NodeId replica : replicas) endpoint(reply, *map.find(replica));
    }
  });
}

void shard_node(Reply& reply, const ClusterMember& member) {
  reply.map(7);
  reply.bulk("id");
  reply.bulk(member_name(member.id));
  reply.bulk("port");
  reply.integer(member.port);
  reply.bulk("ip");
  reply.bulk(member.host);
  reply.bulk("endpoint");
  reply.bulk(member.host);
  reply.bulk("role");
  reply.bulk(member.master == kNobody ? "master" : "replica");
  reply.bulk("replication-offset");
  reply.integer(0);
  reply.bulk("health");
  reply.bulk(member.has_failed ? "fail" : "online");
}

void shards(Session& session, Arguments) {
  reply_map(session, [](Reply& reply, const ClusterMap& map) {
    const auto is_master = [](const ClusterMember& member) { return member.master == kNobody; };
    reply.array(static_cast<size_t>(std::count_if(map.members.begin(), map.members.end(), is_master)));
    for (const ClusterMember& master : map.members) {
      if (!is_master(master)) continue;
      reply.map(2);
      reply.bulk("slots");
      reply.array(master.slots.size() * 2);
      for (const SlotRange range : master.slots) {
        reply.integer(range.first);
        reply.integer(range.last);
      }
      reply.bulk("nodes");
      reply.array(1 + master.replicas.size());
      shard_node(reply, master);
      for (const NodeId replica : master.replicas) shard_node(reply, *map.find(replica));
    }
  });
}

void nodes(Session& session, Arguments) {
  reply_own_map(
      session, [](Reply& reply, const ClusterMap& map, NodeId self) { reply.verbatim(cluster_nodes_text(map, self)); });
}

void info(Session& session, Arguments) {
  reply_map(session, [](Reply& reply, const ClusterMap& map) { reply.verbatim(cluster_info_text(map)); });
}

void my_id(Session& session, Arguments) {
  session.context().admin.status([pending = session.defer()](const api::NodeStatus& status) mutable {
    pending.finish([&](Reply& reply) { reply.bulk(member_name(status.node_id)); });
  });
}

void key_slot(Session& session, Arguments arguments) {
  session.reply([&](Reply& reply) { reply.integer(api::slot_of(arguments[0]).value()); });
}

// Reads the keys of one slot of the default keyspace, one page per request.
struct SlotWalk {
  SessionPtr session;
  uint64_t slot;
  bool listing = false;      // true: return keys; false: count them
  size_t wanted = SIZE_MAX;  // the number of keys still to return
  std::string start;         // an encoded key
  std::string end;           // an encoded key
  size_t count = 0;
  std::vector<std::string> found;
  access::AccountPtr account;  // of a listing, which has only the keys that this user may read
  acl::CommandId command = {};

  static void next(std::unique_ptr<SlotWalk> walk) {
    SlotWalk& w = *walk;
    const std::string start = w.start;
    const std::string end = w.end;
    const api::ReadRequest request{
        .what = api::ScanRequest{.start = start, .end = end, .keys_max = std::min(w.wanted, api::kScanKeysMax)}};
    w.session->kv().read(request, [walk = std::move(walk)](const api::ReadReply& page) mutable {
      SlotWalk& at = *walk;
      const SessionPtr session = at.session;
      if (!page.status.ok()) {
        return session->complete(at.slot, [&](Reply& reply) { reply.error(page.status); });
      }
      at.count += page.items.size();
      if (at.listing) {
        for (const api::Item& item : page.items) {
          if (!at.account->user.may({.command = at.command,
                                     .database = api::kDefaultKeyspaceName,
                                     .keys = {&item.key, 1},
                                     .access = acl::kReads}))
            continue;
          at.found.emplace_back(item.key);
          --at.wanted;
        }
      }
      at.start = page.scan_resume;
      if (!at.start.empty() && at.wanted != 0) return next(std::move(walk));
      session->complete(at.slot, [&](Reply& reply) {
        if (!at.listing) return reply.integer(static_cast<int64_t>(at.count));
        reply.array(at.found.size());
        for (const std::string& key : at.found) reply.bulk(key);
      });
    });
  }
};

std::unique_ptr<SlotWalk> walk_of(Session& session, uint16_t slot) {
  auto walk = std::make_unique<SlotWalk>();
  walk->session = SessionPtr(&session);
  walk->slot = session.open_slot();
  walk->start = api::slot_start(slot);
  walk->end = api::slot_start(static_cast<uint16_t>(slot + 1));
  return walk;
}

void count_keys_in_slot(Session& session, Arguments arguments) {
  const std::optional<int64_t> slot = parse_integer(arguments[0]);
  if (!slot) return session.reply_error(kNotInteger);
  if (*slot < 0 || *slot >= api::kSlotCount) return session.reply_error("ERR Invalid slot");
  SlotWalk::next(walk_of(session, static_cast<uint16_t>(*slot)));
}

void get_keys_in_slot(Session& session, Arguments arguments) {
  const std::optional<int64_t> slot = parse_integer(arguments[0]);
  const std::optional<int64_t> count = parse_integer(arguments[1]);
  if (!slot || !count) return session.reply_error(kNotInteger);
  if (*slot < 0 || *slot >= api::kSlotCount || *count < 0) {
    return session.reply_error("ERR Invalid slot or number of keys");
  }
  if (*count == 0) return session.reply([](Reply& reply) { reply.array(0); });
  std::unique_ptr<SlotWalk> walk = walk_of(session, static_cast<uint16_t>(*slot));
  walk->listing = true;
  walk->account = session.principal().account();
  walk->command = session.command().rule;
  walk->wanted = static_cast<size_t>(*count);
  SlotWalk::next(std::move(walk));
}

// A shard of Redis Cluster is a master with its replicas, so it goes by the name of its master.
void my_shard_id(Session& session, Arguments) {
  reply_own_map(session, [](Reply& reply, const ClusterMap& map, NodeId self) {
    const ClusterMember* const member = map.find(self);
    reply.bulk(member_name(member != nullptr && member->master != kNobody ? member->master : self));
  });
}

void write_replicas(Reply& reply, const ClusterMap& map, const std::string& name) {
  const auto master =
      std::ranges::find(map.members, name, [](const ClusterMember& each) { return member_name(each.id); });
  if (master == map.members.end()) return reply.error(fmt::format("ERR Unknown node {}", name));
  if (master->master != kNobody) return reply.error("ERR The specified node is not a master");
  const std::string lines = cluster_nodes_text(map, kNobody);
  reply.array(master->replicas.size());
  for (const NodeId replica : master->replicas) {
    const size_t begin = ("\n" + lines).find("\n" + member_name(replica));
    reply.bulk(lines.substr(begin, lines.find('\n', begin) - begin));
  }
}

void replicas_of(Session& session, Arguments names) {
  session.context().admin.cluster(ConfigNum(), [pending = session.defer(), name = std::string(shown(names[0]))](
                                                   const Result<api::ClusterView>& view) mutable {
    pending.finish(view.status(), [&](Reply& reply) { write_replicas(reply, cluster_map(*view), name); });
  });
}

// These libraries ask every server for its slots, and use it as a Redis Cluster if it answers. Then they refuse keys of
// several slots, which one server takes.
bool probes_for_cluster(std::string_view library) {
  const std::string_view name = library.substr(0, library.find('('));
  return name == "rueidis" || name == "valkey" || name.starts_with("SE.Redis");
}

template <SessionHandler handler>
void unless_hidden(Session& session, Arguments arguments) {
  const SessionContext& context = session.context();
  const bool is_hidden =
      context.hides_cluster || (context.owners == nullptr && probes_for_cluster(session.info().library_name));
  is_hidden ? session.reply_error("ERR This instance has cluster support disabled") : handler(session, arguments);
}

// There is no cluster bus: a connection between two nodes carries the messages of all groups.
void links(Session& session, Arguments) {
  session.reply([](Reply& reply) { reply.array(0); });
}

}  // namespace

static void cmd_asking(Session& session, Arguments) {
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_flux_forward(Session& session, Arguments arguments) {
  const bool on = equals_ignoring_case(arguments[1], "yes");
  const bool off = equals_ignoring_case(arguments[1], "no");
  if (!on && !off) return session.reply_error("ERR the argument must be yes or no");
  session.settings().forwards = on;
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_readonly(Session& session, Arguments) {
  session.settings().reads_served = Served::kAnywhere;
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_readwrite(Session& session, Arguments) {
  session.settings().reads_served = Served::kByLeader;
  session.reply([](Reply& reply) { reply.ok(); });
}

void add_cluster_commands(Rows& rows) {
  constexpr Rules kRules = kAfterWrites.with(InScript::kUnsupported);
  rows.group = "cluster";
  add_command<cmd_asking>(rows, "asking", "", 1, kNoKeys, kOfConnection,
                          "Does nothing: every node serves every command.");
  rows.add_container("cluster", kNoKeys, kRules, "Describes the cluster as Redis Cluster would.");
  // No client probes with it, and the import of a cluster needs it.
  add_subcommand<count_keys_in_slot>(rows, "cluster|countkeysinslot", "slot", 1, 1, kRules,
                                     "Counts the keys of a slot.");
  add_subcommand<unless_hidden<get_keys_in_slot>>(rows, "cluster|getkeysinslot", "slot count", 2, 2, kRules,
                                                  "Returns keys of a slot, at any node.");
  add_subcommand<unless_hidden<info>>(rows, "cluster|info", "", 0, 0, kRules, "Summarizes the state of the cluster.");
  add_subcommand<unless_hidden<key_slot>>(rows, "cluster|keyslot", "key", 1, 1, kRules, "Returns the slot of a key.");
  add_subcommand<unless_hidden<links>>(rows, "cluster|links", "", 0, 0, kRules,
                                       "Returns nothing: there is no cluster bus.");
  add_subcommand<unless_hidden<my_id>>(rows, "cluster|myid", "", 0, 0, kRules, "Returns the id of this node.");
  add_subcommand<unless_hidden<my_shard_id>>(rows, "cluster|myshardid", "", 0, 0, kRules,
                                             "Returns the id of this node's master.");
  add_subcommand<unless_hidden<replicas_of>>(rows, "cluster|replicas", "id", 1, 1, kRules,
                                             "Describes the replicas of a master.");
  add_subcommand<unless_hidden<replicas_of>>(rows, "cluster|slaves", "id", 1, 1, kRules, "The old name of REPLICAS.");
  add_subcommand<unless_hidden<nodes>>(rows, "cluster|nodes", "", 0, 0, kRules,
                                       "Describes each node and its slots in a line.");
  add_subcommand<unless_hidden<shards>>(rows, "cluster|shards", "", 0, 0, kRules,
                                        "Returns each master with its slots and replicas.");
  add_subcommand<unless_hidden<slots>>(rows, "cluster|slots", "", 0, 0, kRules,
                                       "Returns each range of slots with its nodes.");
  add_command<cmd_flux_forward>(rows, "flux.forward", "(YES|NO)", 2, kNoKeys, kOfConnection,
                                "Lets this connection use all keys through this node, without redirections.");
  add_command<cmd_readonly>(rows, "readonly", "", 1, kNoKeys, kOfConnection,
                            "Allows reads on this connection at any node.");
  add_command<cmd_readwrite>(rows, "readwrite", "", 1, kNoKeys, kOfConnection, "Ends READONLY.");
}

}  // namespace flux::server::resp
