// Counts what the clients of a RESP door do, for INFO and for the histogram of request times.
#pragma once

#include <array>
#include <span>
#include <vector>

#include "api/wait.h"
#include "server/request_times.h"
#include "server/resp/command.h"

namespace flux::server::resp {

template <typename Number>
struct CommandUsage {
  Number calls = {};
  Number micros = {};    // until the replies, so with the wait for commits
  Number rejected = {};  // before they ran; these are not among the calls
  Number errors = {};    // with those of the rejected requests
};

// Sums over loops.
struct UsageTotals {
  std::vector<CommandUsage<uint64_t>> commands;  // in the order of command_table(), or empty
  uint64_t hits = 0;
  uint64_t misses = 0;
  uint64_t input_bytes = 0;
  uint64_t output_bytes = 0;
  api::WaitUsages<uint64_t> waits = {};  // of connections that have stopped to take requests
};

// One loop counts; any thread reads. A `command` is null if the request names none that exists.
class Usage {
 public:
  // `times` may be null.
  void set_times(RequestTimes* times) { times_ = times; }

  void received(size_t bytes) { input_bytes_.add(bytes); }
  void sent(size_t bytes) { output_bytes_.add(bytes); }
  void called(const Command* command) { add(command, &CommandUsage<Tally>::calls, 1); }
  void rejected(const Command* command) { add(command, &CommandUsage<Tally>::rejected, 1); }
  void failed(const Command* command) { add(command, &CommandUsage<Tally>::errors, 1); }
  void answered(const Command* command, Micros took) {
    add(command, &CommandUsage<Tally>::micros, static_cast<uint64_t>(took.count()));
    if (times_ != nullptr) times_->record(took);
  }
  void began_to_wait(api::Wait why) { waits_[static_cast<size_t>(why)].count.add(1); }
  void waited(api::Wait why, Micros time) {
    waits_[static_cast<size_t>(why)].micros.add(static_cast<uint64_t>(time.count()));
  }
  void looked_up(bool found) { (found ? hits_ : misses_).add(1); }
  // Counts the items of a read, if its command names keys.
  void looked_up(const Command& command, std::span<const api::Item> items) {
    if (command.first_key == 0) return;
    for (const api::Item& item : items) looked_up(item.found && (command.row == nullptr || item.version != Version()));
  }

  void add_to(UsageTotals& totals) const {
    totals.commands.resize(commands_.size());
    for (size_t i = 0; i < commands_.size(); ++i) {
      totals.commands[i].calls += commands_[i].calls.value();
      totals.commands[i].micros += commands_[i].micros.value();
      totals.commands[i].rejected += commands_[i].rejected.value();
      totals.commands[i].errors += commands_[i].errors.value();
    }
    for (size_t i = 0; i < waits_.size(); ++i) {
      totals.waits[i].count += waits_[i].count.value();
      totals.waits[i].micros += waits_[i].micros.value();
    }
    totals.hits += hits_.value();
    totals.misses += misses_.value();
    totals.input_bytes += input_bytes_.value();
    totals.output_bytes += output_bytes_.value();
  }

 private:
  void add(const Command* command, Tally CommandUsage<Tally>::* tally, uint64_t amount) {
    if (command != nullptr) (commands_[command->number].*tally).add(amount);
  }

  std::vector<CommandUsage<Tally>> commands_ = std::vector<CommandUsage<Tally>>(command_table().all().size());
  RequestTimes* times_ = nullptr;
  api::WaitUsages<Tally> waits_;
  Tally hits_;
  Tally misses_;
  Tally input_bytes_;
  Tally output_bytes_;
};

}  // namespace flux::server::resp
