// The cluster keeps the state of its streams in the keyspace `streams`. These are its keys, over HTTP.
//
//   NAME/owner   which consumer delivers the stream. Expires if it is not renewed.
//   NAME/state   what the owner tells: the place of each sink, errors, sizes (docs/formats/stream.md)
//   NAME/order   what an operator wants of the owner: pause, run or snapshot
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/system_keys.h"
#include "base/hlc.h"
#include "client/blocking/known_nodes.h"

namespace flux::cdc {

using api::kStreamsKeyspace;

struct Cluster {
  std::shared_ptr<env::Network> network;
  std::vector<env::Address> nodes;  // their HTTP ports; not empty
  client::Login login = {};
  std::shared_ptr<client::KnownNodes> known = nullptr;  // is started when a node answers. Null: only `nodes` count

  std::vector<env::Address> all_nodes() const { return known != nullptr ? known->all() : nodes; }
};

// For one thread. Calls take a few seconds at most. kUnavailable: no node has answered.
class StreamStore {
 public:
  explicit StreamStore(Cluster cluster) : cluster_(std::move(cluster)) {}

  // Creates the keyspace unless it exists.
  Status create_keyspace();

  struct Entry {
    std::string value;
    Version version;
  };
  // nullopt: there is no such key.
  Result<std::optional<Entry>> get(std::string_view key);
  // Writes a key that has `version`; 0: that does not exist. Returns its new version. kPrecondition: somebody else has
  // changed it. A value must differ from all earlier ones of the key, so that a lost answer can be found again.
  Result<Version> put(std::string_view key, std::string_view value, Version version, Micros time_to_live = Micros(0));
  Status erase(std::string_view key, Version version);
  // All keys and values.
  Result<std::map<std::string, std::string>> read_all();

 private:
  Result<client::HttpReply> ask(std::string_view method, std::string_view path, std::string_view body,
                                std::string_view headers);

  const Cluster cluster_;
  size_t node_ = 0;  // the one that has answered last
};

}  // namespace flux::cdc
