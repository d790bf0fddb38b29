// The clients of a run. Some use RESP through the nodes' doors, others have sessions and call the KvService directly.
// All record their operations with the results.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "cluster.h"
#include "exactly_once.h"
#include "history/operation.h"

namespace flux::sim {

class Client;
class SessionClient;

struct WorkloadOptions {
  size_t clients = 4;
  Micros pause_max = Millis(200);  // between two batches of a client
  size_t pipeline_max = 1;         // requests in a batch
  size_t keys = 2;                 // of each type, in use at a time
  Micros give_up_max = Millis(5000);
  double reads = 0.4;
  double retry = 0.5;     // share of requests with unknown outcome that are sent again
  bool in_order = false;  // half of the clients use the range keyspace
  double flushes = 0;     // share of writes that are FLUSHALL
  size_t session_clients = 0;
  double scripts = 0;  // share of requests
  // The largest difference between two wall clocks. Expiry is only as exact as this.
  Micros wall_error_max{0};

  static WorkloadOptions draw(Rng rng);
};

struct WorkloadCounts {
  uint64_t ok = 0;
  uint64_t failed = 0;
  uint64_t unknown = 0;
  uint64_t connections = 0;
  uint64_t retries = 0;
};

class Workload {
 public:
  Workload(World& world, Cluster& cluster, const WorkloadOptions& options, Rng rng);
  ~Workload();

  void start();
  // Makes no new requests, but still waits for open ones.
  void stop() { stopped_ = true; }
  bool in_order() const { return options_.in_order; }
  // From now on there are no faults. There will soon be a leader that removes expired keys.
  void peace() { peace_since_us_ = now_us(); }
  bool stopped() const { return stopped_; }
  bool idle() const;
  // Reads the newest keys through a node, then calls `done` with whether all reads were answered.
  void audit(size_t node, std::function<void(bool)> done);

  // Checks the keys that are written in sessions only against what the clients were promised.
  void check_sessions(kv::StateMachine& machine);

  const history::History& history() const { return history_; }
  const WorkloadCounts& counts() const { return counts_; }

 private:
  friend class Client;
  friend class SessionClient;
  enum class Form : uint8_t { kOk, kValue, kFlag, kNumber, kValues };
  // A request: its bytes, the form of its answer, and its operations in the history.
  struct Request {
    std::string bytes;
    Form form = Form::kOk;
    std::vector<size_t> operations;
    Micros lives{0};          // the value expires after this time; 0: never
    bool counts = false;      // an INCR of the client's own counter; it has no operations
    bool sees_count = false;  // a script that reads that counter
    bool pair = false;        // both values must be equal
    uint64_t flush = 0;       // key in `flushes_`, which has its operations; 0: this is not a FLUSHALL
  };
  // A FLUSHALL deletes all keys, including keys that are first used while it may still take effect.
  struct Flush {
    uint64_t client = 0;
    int64_t called_us = 0;
    std::vector<size_t> operations;
  };
  Request draw_request(uint64_t client, Rng& rng);
  Request draw_script(uint64_t client, Rng& rng);
  Request flush_all(uint64_t client);
  // Gives a repeated request new operations in the history, because it may take effect in addition to the first
  // attempt.
  void renew(Request& request, uint64_t client);
  // An answer may be this much older than its request, by a node's clock.
  void called_earlier(const Request& request, Millis age);
  // Called when the request is sent to a node.
  void sent(const Request& request);
  const std::vector<size_t>& operations_of(const Request& request) const {
    return request.flush == 0 ? request.operations : flushes_.at(request.flush).operations;
  }
  // Whether the client uses the range keyspace. Its keys are different from keys with the same names in the default
  // keyspace.
  bool in_order(uint64_t client) const { return options_.in_order && client % 2 == 0; }
  std::string known_as(uint64_t client, const std::string& key) const;
  void audit(size_t node, bool ordered, std::function<void(bool)> done);
  Request get(uint64_t client, std::string key);
  Request get_several(uint64_t client, Rng& rng);
  size_t add_operation(uint64_t client, history::Kind kind, std::string key, std::string argument = {});
  std::string draw_key(char type, Rng& rng) const;
  std::string key_name(char type, uint64_t slot) const;
  std::string fresh_value(uint64_t client) { return std::to_string(client) + "." + std::to_string(++values_); }
  void finish(const Request& request, history::Outcome outcome, const std::vector<std::optional<std::string>>& values);
  void expires(const history::Operation& set, Micros lives);
  void check_expired(const history::Operation& get);
  int64_t now_us() const { return world_.now().since_start().count(); }

  World& world_;
  Cluster& cluster_;
  const WorkloadOptions options_;
  Rng rng_;
  history::History history_;
  std::set<std::string> keys_used_;
  std::map<uint64_t, Flush> flushes_;           // those that may still take effect
  std::map<std::string, std::string> holders_;  // of locks, as last seen
  uint64_t flushes_drawn_ = 0;
  std::map<std::string, int64_t> gone_by_;  // for each value, the time after which no client may read it
  std::vector<std::unique_ptr<Client>> clients_;
  ExactlyOnce exactly_once_;
  std::vector<std::unique_ptr<SessionClient>> session_clients_;
  WorkloadCounts counts_;
  uint64_t values_ = 0;
  int64_t peace_since_us_ = INT64_MAX;
  bool stopped_ = false;
};

}  // namespace flux::sim
