// All that a NodeProcess is built from.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "main/certificates.h"
#include "main/etcd_doors.h"
#include "node/node.h"
#include "observe/request_log.h"
#include "server/access/subnet.h"
#include "server/read_level.h"
#include "server/resp/door.h"
#include "server/resp/version.h"

namespace flux::main {

class NodeSettings;

struct ProcessOptions {
  node::NodeOptions node;
  env::Address listen_resp;
  env::Address listen_http;
  std::optional<env::Address> listen_wire;
  std::optional<env::Address> listen_grpc;
  bool needs_grpc = true;  // false: nobody has asked for gRPC, so the node starts without it if its port is taken
  size_t workers = 1;
  // For a node that was added to a running cluster: nodes to ask for its identity.
  std::vector<env::Address> join;
  std::vector<server::access::Subnet> gateways;  // see server::wire::DoorOptions
  std::string password_file;                     // of the default user; empty: none
  size_t connections_max = 10'000;
  Micros resp_idle_timeout{0};
  bool resp_cluster = false;                     // redirect RESP clients to leaders, as Redis Cluster does
  server::resp::EventClasses event_classes = 0;  // the events of keys that are published
  server::ReadLevel default_level;               // see server::LoopServices
  std::string sentinel_name{server::resp::kDefaultSentinelName};
  bool sync_inline = false;
  std::vector<std::string> http_hosts;  // see server::http::DoorOptions::host_names
  TlsOptions tls;
  std::optional<observe::TracerOptions> traces;  // where they are sent; nullopt: nowhere
  std::map<std::string, std::string> settings;   // all of them, to be shown
  bool hides_cluster = false;                    // see server::resp::DoorOptions
  std::optional<env::Address> listen_sentinel;
  std::string redis_version{server::resp::kRedisVersion};
  std::optional<api::AddNode> addition;  // by which a node that joins adds itself
  Micros slow_after{};
  size_t slow_count_max = 128;
  std::string audit_file;
  EtcdDoors etcd_doors;
  std::shared_ptr<NodeSettings> node_settings;  // must be set; shared only so that options can be copied
};

}  // namespace flux::main
