// Keeps the keys of a process in etcd, under a lease of 10 seconds that is renewed every 3 seconds.
//
//   no lease --grant--> leased --put--> registered
//
// A lost lease leads back to "no lease". Any failure leads back to "leased", and so does a timer of 30 seconds, because
// somebody may have deleted a key. The registration never gives up, and never puts a key without a lease.
#pragma once

#include <vector>

#include "discovery/etcd_client.h"
#include "discovery/services.h"
#include "env/scoped_timer.h"

namespace flux::discovery {

// Belongs to its loop. If it is destroyed without stop(), the keys stay until the lease expires.
class Registration {
 public:
  Registration(env::Loop& loop, rpc::Transport transport, EtcdConfig config, std::vector<Instance> instances);

  // Deletes the keys. `done` runs, now or later, when they are gone or two attempts have failed. Call it once.
  void stop(env::Task done);

 private:
  // Renews the lease, or asks for one.
  void renew();
  // Puts the keys of the instances from `index` on.
  void put(size_t index);
  void revoke();
  void on_failure(const std::string& why);

  env::Loop& loop_;
  const std::vector<Instance> instances_;
  EtcdClient etcd_;
  env::ScopedTimer timer_;
  int64_t lease_ = 0;  // 0: none
  MonoTime next_put_;  // zero: the keys may be missing
  bool has_warned_ = false;
  env::Task stopped_;  // set by stop()
  int revokes_left_ = 2;
};

}  // namespace flux::discovery
