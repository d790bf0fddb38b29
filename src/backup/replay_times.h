// How long the stored log of each group would take to replay after its newest base, as far as this agent has seen it.
#pragma once

#include <algorithm>
#include <map>

#include "backup/connection.h"

namespace flux::backup {

class ReplayTimes {
 public:
  // The connection must outlive this object.
  explicit ReplayTimes(Connection& connection) : connection_(connection) {}

  // Adds the work of the entries up to `last`. If no node can tell it, a later call adds it.
  void follow(api::GroupLife life, Index last) {
    Log& log = logs_.try_emplace(life, Log{.counted = last}).first->second;
    if (last <= log.counted) return;
    const api::BackupCall count = api::CountWork{.life = life, .after = log.counted, .through = last};
    const Result<api::Work> work = connection_.ask<api::Work>(api::Tool::kBackup, count);
    if (work.ok()) log = {.counted = last, .time = log.time + Millis(std::min<uint64_t>(work->millis, INT32_MAX))};
  }
  void begin_base(api::GroupLife life, Index last) { logs_[life] = {.counted = last}; }
  void forget(api::GroupLife life) { logs_.erase(life); }

  Micros of(api::GroupLife life) const {
    const auto found = logs_.find(life);
    return found != logs_.end() ? found->second.time : Micros(0);
  }

 private:
  struct Log {
    Index counted;
    Micros time{0};
  };

  Connection& connection_;
  std::map<api::GroupLife, Log> logs_;
};

}  // namespace flux::backup
