// SENTINEL: the questions that clients of Redis Sentinel ask to find their master (sentinel.h).
#include <fmt/core.h>

#include "server/resp/cluster/cluster_map.h"
#include "server/resp/cluster/sentinel.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr std::string_view kNoSuchMaster = "ERR No such master with that name";

using SentinelFields = std::vector<std::pair<std::string_view, std::string>>;

void write_sentinel_fields(Reply& reply, const SentinelFields& fields) {
  reply.map(fields.size());
  for (const auto& [name, value] : fields) {
    reply.bulk(name);
    reply.bulk(value);
  }
}

SentinelFields fields_of_node(std::string name, const SentinelView::Node& node, std::string flags) {
  return {{"name", std::move(name)},
          {"ip", node.address.host},
          {"port", std::to_string(node.address.port)},
          {"runid", member_name(node.id)},
          {"flags", std::move(flags)}};
}

// REQUIRES: `view.master` is set.
void write_master(Reply& reply, const std::string& name, const SentinelView& view) {
  SentinelFields fields = fields_of_node(name, *view.master, view.is_up ? "master" : "master,s_down");
  fields.insert(fields.end(), {{"role-reported", "master"},
                               {"config-epoch", "0"},
                               {"num-slaves", "0"},
                               {"num-other-sentinels", std::to_string(view.others.size())},
                               {"quorum", "1"}});
  write_sentinel_fields(reply, fields);
}

// Answers the current request as `write` does. Its view always has a master. Later requests wait.
void answer_as_sentinel(Session& session, void (*write)(Reply&, const std::string& name, const SentinelView&)) {
  Sentinel& sentinel = *session.context().sentinel;
  sentinel.ask(session.context().loop, [self = session.defer(Wait::kOtherNodes), write,
                                        name = sentinel.name()](SentinelView view) mutable {
    // Without an advertised address, the best one is that which has worked for this client.
    const Result<env::Address> reached = env::Address::parse(self->info().local_address);
    if (!view.self && reached.ok())
      view.self = {.id = kNobody, .address = {reached->host, self->context().door.port()}};
    if (!view.master) view.master = view.self;
    // A client of --listen-sentinel takes nothing else for a sentinel.
    if (self->info().is_of_sentinel) {
      std::erase_if(view.others, [](const SentinelView::Node& node) { return !node.sentinel_address; });
      for (SentinelView::Node& node : view.others) node.address = *node.sentinel_address;
    }
    self.finish([&](Reply& reply) { view.master ? write(reply, name, view) : reply.error(reached.status()); });
  });
}

bool is_our_master(Session& session, std::string_view name) { return name == session.context().sentinel->name(); }

void sentinel_master_address(Session& session, Arguments words) {
  if (!is_our_master(session, words[0])) return session.reply([](Reply& reply) { reply.null_array(); });
  answer_as_sentinel(session, [](Reply& reply, const std::string&, const SentinelView& view) {
    if (!view.is_up) return reply.null_array();
    reply.array(2);
    reply.bulk(view.master->address.host);
    reply.bulk(std::to_string(view.master->address.port));
  });
}

// node-redis asks the next sentinel only after an error. After the flag s_down it would ask this one for ever.
void sentinel_master(Session& session, Arguments words) {
  if (!is_our_master(session, words[0])) return session.reply_error(kNoSuchMaster);
  answer_as_sentinel(session, [](Reply& reply, const std::string& name, const SentinelView& view) {
    view.is_up ? write_master(reply, name, view) : reply.error("CLUSTERDOWN this node is not ready; ask another one");
  });
}

// redis-py gives up after an error, and asks the next sentinel after the flag s_down.
void sentinel_masters(Session& session, Arguments) {
  answer_as_sentinel(session, [](Reply& reply, const std::string& name, const SentinelView& view) {
    reply.array(1);
    write_master(reply, name, view);
  });
}

void sentinel_replicas(Session& session, Arguments words) {
  if (!is_our_master(session, words[0])) return session.reply_error(kNoSuchMaster);
  session.reply([](Reply& reply) { reply.array(0); });
}

void sentinel_sentinels(Session& session, Arguments words) {
  if (!is_our_master(session, words[0])) return session.reply_error(kNoSuchMaster);
  answer_as_sentinel(session, [](Reply& reply, const std::string&, const SentinelView& view) {
    reply.array(view.others.size());
    for (const SentinelView::Node& node : view.others) {
      const std::string_view flags = node.is_silent ? "sentinel,s_down" : "sentinel";
      write_sentinel_fields(reply, fields_of_node(member_name(node.id), node, std::string(flags)));
    }
  });
}

// A client of Sentinel does not follow redirections.
template <SessionHandler handler>
void as_sentinel(Session& session, Arguments words) {
  const bool is_sentinel = session.context().sentinel != nullptr && session.context().owners == nullptr;
  is_sentinel ? handler(session, words) : session.reply_error("ERR SENTINEL is not allowed in cluster mode");
}

}  // namespace

void add_sentinel_commands(Rows& rows) {
  rows.group = "server";
  rows.add_container("sentinel", kNoKeys, kOfConnection, "Tells clients of Redis Sentinel which node to use.");
  add_subcommand<as_sentinel<sentinel_master_address>>(rows, "sentinel|get-master-addr-by-name", "name", 1, 1,
                                                       kOfConnection, "Returns the address of the master.");
  add_subcommand<as_sentinel<sentinel_master>>(rows, "sentinel|master", "name", 1, 1, kOfConnection,
                                               "Describes the master.");
  add_subcommand<as_sentinel<sentinel_masters>>(rows, "sentinel|masters", "", 0, 0, kOfConnection,
                                                "Describes the master, in a list.");
  add_subcommand<as_sentinel<sentinel_replicas>>(rows, "sentinel|replicas", "name", 1, 1, kOfConnection,
                                                 "Returns an empty list: every node takes writes.");
  add_subcommand<as_sentinel<sentinel_sentinels>>(rows, "sentinel|sentinels", "name", 1, 1, kOfConnection,
                                                  "Describes the other nodes.");
  add_subcommand<as_sentinel<sentinel_replicas>>(rows, "sentinel|slaves", "name", 1, 1, kOfConnection,
                                                 "The old name of REPLICAS.");
}

}  // namespace flux::server::resp
