// The load of `chaos --transactions`. Clients send the requests of history/transaction_load.h through every node.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "history/transaction_load.h"
#include "main/ctl/verify_load.h"

namespace flux::main::ctl {

struct TransactionReport {
  history::TransactionCounts counts;
  std::optional<int64_t> bank_total;  // in the last read
  std::string violation;              // empty: none was found
};

// Runs the clients under run_for(), one thread each, then reads every key and checks the history. `load.keys` is the
// number of lists in use at a time. Errors come from `meanwhile` and from the last reads. REQUIRES: the servers need no
// login, and are not in cluster mode.
Result<TransactionReport> run_transactions_for(const VerifyLoadOptions& load, double seconds, bool quiet,
                                               const std::function<Status()>& meanwhile);

// Prints the verdict. Returns an error with an explanation if there is a violation, or if nothing was checked.
Status report_verdict(const TransactionReport& report, Format format);

}  // namespace flux::main::ctl
