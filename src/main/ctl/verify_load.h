// The load of `verify` and `chaos`. Clients read, write, count and append at the same few keys through every node, and
// record each operation with its result.
#pragma once

#include <CLI/CLI.hpp>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/rng.h"
#include "base/types.h"
#include "env/net.h"
#include "env/posix/tcp_network.h"
#include "history/operation.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {

struct VerifyLoadOptions {
  std::vector<env::Address> servers;  // RESP addresses
  // If not empty, the load uses the wire protocol through the C++ client, which connects to these nodes.
  std::vector<env::Address> wire;
  std::shared_ptr<env::Network> network = std::make_shared<env::TcpNetwork>();
  uint64_t clients = 8;
  uint64_t keys = 12;  // in use at the same time; they are replaced by new ones every second
  // A request without an answer is given up after this time; its outcome is unknown.
  Micros timeout = Millis(2000);
  // The longest pause of a client between two requests.
  Micros think = Micros(0);
  bool programs = false;  // there are locks and limiters, scripts and transactions, too. REQUIRES: `wire` is empty
  Login login;
  std::string prefix;  // the beginning of all keys; nothing else may use it
  uint64_t seed = 1;
};

// The number of operations by outcome. Any thread.
struct VerifyProgress {
  std::atomic<uint64_t> ok = 0;
  std::atomic<uint64_t> failed = 0;
  std::atomic<uint64_t> unknown = 0;
};

// Runs the clients, one thread each, until `stop` is set. Returns the history, with a last read of every key, and
// deletes the keys. A server that cannot be reached is tried again. Errors come from wrong options and from the last
// reads.
Result<history::History> run_verify_load(const VerifyLoadOptions& options, const std::atomic<bool>& stop,
                                         VerifyProgress& progress);

// Runs `load` in another thread for `seconds`, with a progress line unless `quiet`; then sets its `stop` and waits for
// it. Meanwhile calls `meanwhile` repeatedly, which must include a pause; an error from it ends the load.
Status run_for(const std::function<void(const std::atomic<bool>& stop, VerifyProgress&)>& load, double seconds,
               bool quiet, const std::function<Status()>& meanwhile);

// run_verify_load() under run_for().
Result<history::History> load_for(const VerifyLoadOptions& load, double seconds, bool quiet,
                                  const std::function<Status()>& meanwhile);

// Checks a history and prints the verdict. Returns an error with an explanation if the history is not linearizable.
Status report_verdict(const history::History& history, Format format);
Status write_history(const std::string& path, const history::History& history);

// Adds the options that `verify` and `chaos` share. If the seed is 0, resolve_seed() must replace it.
void add_verify_load_options(CLI::App& command, VerifyLoadOptions& load, std::string& history_path);
void resolve_seed(VerifyLoadOptions& load);

}  // namespace flux::main::ctl
