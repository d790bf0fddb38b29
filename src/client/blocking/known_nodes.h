// The HTTP ports of a cluster, for a program that runs longer than the nodes that it was given. After start(), a thread
// asks the nodes for each other every two seconds.
//
// Thread-safe.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "client/blocking/http_client.h"

namespace flux::client {

class KnownNodes {
 public:
  // REQUIRES: `given` is not empty.
  KnownNodes(std::shared_ptr<env::Network> network, std::vector<env::Address> given, Login login);
  // May wait a second for a node that is silent.
  ~KnownNodes();

  // Later calls do nothing.
  void start();
  const std::vector<env::Address>& given() const { return given_; }
  // The given addresses, and then those of the other nodes that have answered from here, as nodes of the same cluster.
  std::vector<env::Address> all() const;

 private:
  struct Answer {
    std::string cluster;
    std::vector<env::Address> nodes;
    bool lacks_some = false;  // of the addresses
  };
  std::optional<Answer> ask(const env::Address& node) const;
  void refresh();
  // Returns false if the thread must end.
  bool wait(Micros time);

  const std::shared_ptr<env::Network> network_;
  const std::vector<env::Address> given_;
  const Login login_;
  // Only the thread uses these two.
  std::string cluster_;
  std::vector<env::Address> members_;  // as the nodes have last told them

  mutable std::mutex mutex_;
  std::condition_variable stopped_;
  bool is_stopping_ = false;           // guarded by mutex_
  std::vector<env::Address> learned_;  // likewise
  std::thread thread_;                 // likewise, until the destructor
};

}  // namespace flux::client
