// The passwords of a store's users. Their hashes are etcd's, so that users can move in and out with files.
#pragma once

#include <deque>
#include <set>

#include "base/lifetime.h"
#include "server/etcd/exchange.h"
#include "server/etcd/options.h"

namespace flux::server::etcd {

bool is_bcrypt_hash(std::string_view hash);
// REQUIRES: is_bcrypt_hash(hash).
uint64_t bcrypt_cost_of(std::string_view hash);

// Hashes outside the loop, one password after the other. Belongs to one loop.
class Passwords {
 public:
  // The references must outlive this object.
  Passwords(env::Loop& loop, const DoorOptions& options) : loop_(loop), options_(options) {}

  // These end the exchange if too many wait, and drop the work if it closes before its turn.
  // `allows_bcrypt`: all nodes can check such a hash.
  void hash(ExchangePtr exchange, std::string password, bool allows_bcrypt, std::function<void(std::string)> done);
  // A password that was right for the hash before is not hashed again, so a program may open many connections at once.
  void check(ExchangePtr exchange, std::string password, std::string hash, std::function<void(bool)> done);

 private:
  struct Job {
    ExchangePtr exchange;
    size_t bytes = 0;
    std::function<bool()> is_needless;  // may be null
    std::function<void()> work;         // outside the loop
    std::function<void()> done;
  };
  void add(Job job);
  void go_on();

  env::Loop& loop_;
  const DoorOptions& options_;
  const std::string key_ = std::to_string(options_.entropy()) + std::to_string(options_.entropy());
  std::set<std::string> right_;  // digests of the key, a hash and its password
  std::deque<Job> jobs_;
  size_t bytes_ = 0;
  bool is_working_ = false;
  Lifetime lifetime_;
};

}  // namespace flux::server::etcd
