#include "main/ctl/verify_load.h"

#include <fmt/core.h>

#include <chrono>
#include <map>
#include <memory>
#include <set>
#include <thread>

#include "main/ctl/talk.h"

namespace flux::main::ctl {
namespace {

using history::Kind;
using history::Operation;
using history::Outcome;

// The limit for one of the last reads. By then, every fault must have been repaired.
constexpr Micros kLastReadsTimeout = Millis(30'000);
// How long a key is used before a new one replaces it. The size of the lists that are read, and the time to check a
// key, grow with the square of this.
constexpr int64_t kGenerationUs = 1'000'000;
// The pause before another attempt if no server could be reached.
constexpr Micros kReconnectPause = Millis(20);

int64_t now_us() {
  return std::chrono::duration_cast<Micros>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

// Keys are registers (SET, SETNX, GETSET, DEL), counters (INCRBY) or lists (APPEND), in equal numbers. If a list shows
// an element twice, the store has run an append twice. Locks and limiters are made of scripts.
enum class KeyUse : uint8_t { kRegister, kCounter, kList, kLock, kLimiter };
KeyUse use_of(uint64_t key, bool programs) { return static_cast<KeyUse>(key % (programs ? 5 : 3)); }

std::string key_name(const VerifyLoadOptions& options, uint64_t key, int64_t generation) {
  return fmt::format("{}{}:{}", options.prefix, key, generation);
}

class LoadClient {
 public:
  LoadClient(const VerifyLoadOptions& options, const std::shared_ptr<client::BlockingClient>& wire, uint64_t number,
             int64_t began_us, VerifyProgress& progress)
      : options_(options),
        number_(number),
        began_us_(began_us),
        progress_(progress),
        rng_(options.seed * 1'000'003 + number),
        talker_(wire != nullptr
                    ? make_wire_talker(wire)
                    : make_resp_talker(options.network, options.servers, number, options.timeout, options.login,
                                       options.programs ? std::optional(rng_.fork()) : std::nullopt)) {}

  void run(const std::atomic<bool>& stop) {
    while (!stop) {
      if (!connected()) {
        std::this_thread::sleep_for(kReconnectPause);
        continue;
      }
      perform(draw());
      if (options_.think.count() > 0) {
        std::this_thread::sleep_for(
            Micros(static_cast<int64_t>(rng_.below(static_cast<uint64_t>(options_.think.count())))));
      }
    }
  }

  // Runs one operation; returns false if it has no result.
  bool perform(Operation operation) {
    operation.client = number_;
    operation.number = ++operations_;
    operation.called_us = now_us();
    talker_->ask(operation);
    operation.returned_us = now_us();
    const bool ok = operation.outcome == Outcome::kOk;
    ++(ok ? progress_.ok : operation.outcome == Outcome::kFailed ? progress_.failed : progress_.unknown);
    if (operation.kind == Kind::kLock && operation.result) holders_[operation.key] = *operation.result;
    seen_.push_back(std::move(operation));
    return ok;
  }

  bool connected() { return talker_->connected(); }

  history::History take() { return std::move(seen_); }

 private:
  Operation draw() {
    const uint64_t key = rng_.below(options_.keys);
    Operation operation;
    operation.key = key_name(options_, key, (now_us() - began_us_) / kGenerationUs);
    if (rng_.chance(0.35)) return operation;  // kGet
    const std::string unique = fmt::format("{}.{}", number_, operations_ + 1);
    switch (use_of(key, options_.programs)) {
      case KeyUse::kRegister: {
        static constexpr Kind kWrites[] = {Kind::kSet,   Kind::kSet,    Kind::kSet,
                                           Kind::kSetNx, Kind::kGetSet, Kind::kDelete};
        operation.kind = kWrites[rng_.below(std::size(kWrites))];
        if (operation.kind != Kind::kDelete) operation.argument = unique;
        break;
      }
      case KeyUse::kCounter:
        // Random amounts, so that a sum shows which of them it contains.
        operation.kind = Kind::kAdd;
        operation.argument = std::to_string(rng_.between(1, 1'000'000'000));
        break;
      case KeyUse::kLock: {
        const auto held = holders_.extract(operation.key);
        operation.kind = held ? Kind::kUnlock : Kind::kLock;
        operation.argument = held ? held.mapped() : unique;
        break;
      }
      case KeyUse::kLimiter:
        operation.kind = Kind::kTake;
        operation.argument = "100";
        break;
      case KeyUse::kList:
        operation.kind = Kind::kAppend;
        operation.argument = unique + ";";
        break;
    }
    return operation;
  }

  const VerifyLoadOptions& options_;
  const uint64_t number_;
  const int64_t began_us_;
  VerifyProgress& progress_;
  Rng rng_;
  std::unique_ptr<Talker> talker_;
  uint64_t operations_ = 0;
  std::map<std::string, std::string> holders_;  // of locks, as last seen; the client tries to end their hold
  history::History seen_;
};

}  // namespace

Result<history::History> run_verify_load(const VerifyLoadOptions& options, const std::atomic<bool>& stop,
                                         VerifyProgress& progress) {
  std::shared_ptr<client::BlockingClient> wire;
  if (!options.wire.empty()) {
    FLUX_TRY(wire, client::BlockingClient::connect({.endpoints = options.wire,
                                                    .user = options.login.user,
                                                    .password = options.login.password,
                                                    .request_timeout = options.timeout},
                                                   options.network));
  }
  const int64_t began = now_us();
  std::vector<std::unique_ptr<LoadClient>> clients;
  std::vector<std::thread> threads;
  for (uint64_t i = 0; i < options.clients; ++i) {
    clients.push_back(std::make_unique<LoadClient>(options, wire, i + 1, began, progress));
    threads.emplace_back([client = clients.back().get(), &stop] { client->run(stop); });
  }
  for (std::thread& thread : threads) thread.join();
  std::set<std::string> keys;
  history::History all;
  for (const auto& client : clients) {
    history::History part = client->take();
    for (const Operation& each : part) keys.insert(each.key);
    std::move(part.begin(), part.end(), std::back_inserter(all));
  }
  // Operations of unknown outcome may still take effect between these reads.
  LoadClient last(options, wire, options.clients + 1, began, progress);
  for (const std::string& key : keys) {
    FLUX_RETURN_IF_ERROR(wait_until({.pause = kReconnectPause, .limit = kLastReadsTimeout}, [&] {
      Operation read;
      read.key = key;
      return std::string(
          last.connected() && last.perform(std::move(read)) ? "" : "a last read was not answered within 30 s");
    }));
  }
  history::History reads = last.take();
  std::move(reads.begin(), reads.end(), std::back_inserter(all));
  LoadClient cleaner(options, wire, options.clients + 2, began, progress);
  for (const std::string& key : keys) {
    Operation erase;
    erase.key = key;
    erase.kind = Kind::kDelete;
    if (cleaner.connected()) cleaner.perform(std::move(erase));
  }
  return all;
}

}  // namespace flux::main::ctl
