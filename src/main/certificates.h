// The certificates of a node: one for its clients, and one for the other nodes. Their files may be replaced while the
// node runs: a thread looks at them every few seconds.
#pragma once

#include <prometheus/metric_family.h>

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "env/net.h"
#include "tls/context.h"
#include "tls/network.h"

namespace flux::main {

class Settings;

struct TlsOptions {
  std::optional<tls::ContextOptions> clients;  // nullopt: plain connections
  std::optional<tls::ContextOptions> peers;    // likewise
  std::optional<tls::ContextOptions> etcd;     // likewise, for the clients of etcd's API

  bool any() const { return clients || peers || etcd; }
};

// Takes the options from the settings --tls-* and --peer-tls-*. kInvalidArgument if one of them needs another one.
Result<TlsOptions> tls_options(const Settings& settings);
// From --tls-min-version, --tls-max-version and --tls-ciphers.
Result<tls::Protocols> tls_protocols(const Settings& settings);
// The part that a gateway has, too: --tls-* without --tls-client-users.
Result<std::optional<tls::ContextOptions>> client_tls_options(const Settings& settings);

class Certificates {
 public:
  // `fs` and `plain` must outlive the object. The errors name the setting and what to do.
  static Result<std::unique_ptr<Certificates>> open(env::Fs& fs, env::Network& plain, const TlsOptions& options);
  ~Certificates();

  // The network for the connections between nodes.
  env::Network& peer_network() { return peer_network_ != nullptr ? *peer_network_ : plain_; }
  // Makes the network for a door. `name` is its label in metrics, `protocols` are those of ALPN (tls/network.h). Call
  // it once for each door, before add_metrics().
  env::Network& door_network(const std::string& name, std::vector<std::string> protocols = {});

  // The network of the ports for etcd's API. REQUIRES: there is a certificate for them, if they have TLS.
  env::Network& etcd_network(bool has_tls) { return has_tls ? *etcd_network_ : plain_; }

  // Reads the files again, now. Thread-safe.
  void reload();
  void add_metrics(std::vector<prometheus::MetricFamily>& families) const;
  // When the first of the certificates in use expires; 0: there are none. Thread-safe.
  WallMillis first_expiry() const;
  bool has_client_tls() const { return clients_ != nullptr; }

 private:
  explicit Certificates(env::Network& plain) : plain_(plain) {}
  void watch();

  env::Network& plain_;
  std::vector<std::shared_ptr<tls::Context>> contexts_;
  std::shared_ptr<tls::Context> clients_;  // null: plain connections
  std::unique_ptr<tls::Network> peer_network_;
  std::unique_ptr<tls::Network> etcd_network_;
  std::vector<std::unique_ptr<tls::Network>> door_networks_;
  std::mutex mutex_;
  std::condition_variable stop_;
  bool stopping_ = false;  // guarded by mutex_
  std::thread watcher_;
};

}  // namespace flux::main
