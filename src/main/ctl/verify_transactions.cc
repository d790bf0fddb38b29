#include "main/ctl/verify_transactions.h"

#include <fmt/core.h>

#include <boost/json.hpp>
#include <chrono>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

namespace flux::main::ctl {
namespace {

using history::TransactionLoad;

// The final reads fail if none of them succeeds for this time. By then, every fault must have been repaired.
constexpr Micros kFinalReadsPatience = Millis(30'000);
// The pause before another attempt, if no server could be reached or a whole pipeline has failed.
constexpr Micros kPauseAfterFailure = Millis(20);
constexpr double kLargeListShare = 0.03;

int64_t steady_us() {
  return std::chrono::duration_cast<Micros>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

// A TransactionLoad for several threads.
class SharedLoad {
 public:
  SharedLoad(const VerifyLoadOptions& options, VerifyProgress& progress)
      : progress_(progress),
        load_({.prefix = options.prefix,
               .lists = options.keys,
               .ordered_clients = options.clients / 4,
               .large_share = kLargeListShare},
              Rng(options.seed)) {}

  TransactionLoad::Pipeline draw(uint64_t client) {
    const std::lock_guard lock(mutex_);
    return load_.draw(client, steady_us() - began_us_);
  }

  std::optional<TransactionLoad::Request> finish(const TransactionLoad::Request& request) {
    const int64_t now = steady_us() - began_us_;
    const std::lock_guard lock(mutex_);
    std::optional<TransactionLoad::Request> next = load_.finish(request, now);
    progress_.ok = load_.counts().ok;
    progress_.failed = load_.counts().failed;
    progress_.unknown = load_.counts().unknown;
    return next;
  }

  // REQUIRES: no other thread uses the load.
  TransactionLoad& unshared() { return load_; }

 private:
  const int64_t began_us_ = steady_us();
  VerifyProgress& progress_;
  std::mutex mutex_;
  TransactionLoad load_;
};

class PipelineClient {
 public:
  PipelineClient(const VerifyLoadOptions& options, SharedLoad& load, uint64_t number)
      : options_(options), load_(load), number_(number), next_server_(number) {}

  // Sends one pipeline and waits for its replies. Pauses instead if no server can be reached.
  void run_pipeline() {
    if (!connected()) return std::this_thread::sleep_for(kPauseAfterFailure);
    std::deque<TransactionLoad::Request> sent;
    const auto send = [&](TransactionLoad::Request request) {
      socket_->write(request.bytes);
      sent.push_back(std::move(request));
    };
    for (TransactionLoad::Request& request : load_.draw(number_)) send(std::move(request));
    for (; !sent.empty(); sent.pop_front()) {
      // A late reply must not be taken for that of the next request.
      if (socket_ != nullptr && !receive(sent.front())) socket_.reset();
      if (std::optional<TransactionLoad::Request> next = load_.finish(sent.front())) send(std::move(*next));
    }
  }

 private:
  bool connected() {
    if (socket_ != nullptr) return true;
    const env::Address& server = options_.servers[next_server_++ % options_.servers.size()];
    Result<std::unique_ptr<Socket>> socket = Socket::connect(*options_.network, server, options_.timeout);
    if (socket.ok()) socket_ = std::move(socket).value();
    received_.clear();
    return socket_ != nullptr;
  }

  // Returns false if the connection ends or times out before all replies have come.
  bool receive(TransactionLoad::Request& request) {
    while (!request.is_answered()) {
      history::RespReply reply;
      if (const size_t taken = history::parse_reply(received_, reply); taken > 0) {
        received_.erase(0, taken);
        request.replies.push_back(std::move(reply));
        continue;
      }
      const Result<std::string> more = socket_->read();
      if (!more.ok() || more->empty()) return false;
      received_ += *more;
    }
    return true;
  }

  const VerifyLoadOptions& options_;
  SharedLoad& load_;
  const uint64_t number_;
  uint64_t next_server_;
  std::unique_ptr<Socket> socket_;
  std::string received_;
};

Status read_all_keys(const VerifyLoadOptions& options, SharedLoad& shared) {
  TransactionLoad& load = shared.unshared();
  load.begin_final_reads();
  PipelineClient reader(options, shared, options.clients + 1);
  for (int64_t succeeded_us = steady_us(); !load.has_final_reads() && load.problem().empty();) {
    const uint64_t before = load.counts().ok;
    reader.run_pipeline();
    if (load.counts().ok > before) {
      succeeded_us = steady_us();
    } else if (steady_us() > succeeded_us + kFinalReadsPatience.count()) {
      return Status(ErrorCode::kUnavailable, "a last read was not answered within 30 s");
    } else {
      std::this_thread::sleep_for(kPauseAfterFailure);
    }
  }
  return {};
}

Result<TransactionReport> run_transactions(const VerifyLoadOptions& options, const std::atomic<bool>& stop,
                                           VerifyProgress& progress) {
  SharedLoad shared(options, progress);
  std::vector<std::thread> threads;
  for (uint64_t number = 1; number <= options.clients; ++number) {
    threads.emplace_back([&, number] {
      PipelineClient client(options, shared, number);
      while (!stop) client.run_pipeline();
    });
  }
  for (std::thread& thread : threads) thread.join();
  const Status read = read_all_keys(options, shared);
  const TransactionLoad& load = shared.unshared();
  TransactionReport report{.counts = load.counts(), .bank_total = load.bank_total(), .violation = load.check()};
  // A violation says more than a read that has failed.
  if (!read.ok() && report.violation.empty()) return read;
  return report;
}

}  // namespace

Result<TransactionReport> run_transactions_for(const VerifyLoadOptions& load, double seconds, bool quiet,
                                               const std::function<Status()>& meanwhile) {
  Result<TransactionReport> report = Status(ErrorCode::kCancelled, "not run");
  const auto run = [&](const std::atomic<bool>& stop, VerifyProgress& progress) {
    report = run_transactions(load, stop, progress);
  };
  FLUX_RETURN_IF_ERROR(run_for(run, seconds, quiet, meanwhile));
  return report;
}

Status report_verdict(const TransactionReport& report, Format format) {
  const history::TransactionCounts& counts = report.counts;
  // The bank has a total only if it was created during the load; the final reads alone would prove nothing.
  const bool holds = report.violation.empty() && report.bank_total;
  if (format == Format::kJson) {
    const boost::json::object out{
        {"verdict", holds                      ? "strictly serializable"
                    : report.violation.empty() ? "undecided"
                                               : "violated"},
        {"ok", counts.ok},
        {"failed", counts.failed},
        {"unknown", counts.unknown},
        {"list_transactions", counts.list_transactions},
        {"large_reads", counts.large_reads},
        {"msets", counts.msets},
        {"transfers", counts.transfers},
        {"renames", counts.renames},
        {"audits", counts.audits},
        {"bank_total", report.bank_total ? boost::json::value(*report.bank_total) : boost::json::value()},
        {"bank_total_expected", TransactionLoad::kBankTotal},
        {"violation", report.violation}};
    fmt::print("{}\n", boost::json::serialize(out));
  } else {
    fmt::print("transactions: {}\n", history::to_text(counts));
    if (report.bank_total) fmt::print("the bank has {} of {}\n", *report.bank_total, TransactionLoad::kBankTotal);
    if (holds)
      fmt::print("strictly serializable: every answer fits one copy of the data, and no transaction was torn\n");
  }
  if (holds) return {};
  if (!report.violation.empty()) return Status(ErrorCode::kDataLoss, report.violation);
  return Status(ErrorCode::kUnavailable, "the accounts could not be created, so too little has been checked");
}

}  // namespace flux::main::ctl
