// The times of the requests at all doors of a process.
#pragma once

#include <deque>
#include <map>
#include <string>
#include <vector>

#include "server/http/metrics.h"
#include "server/loop_services.h"

namespace flux::main {

// Must outlive the doors.
class DoorTimes {
 public:
  // Returns the services of all loops, each with a place for the times of this door. REQUIRES: no loop runs yet.
  std::vector<server::LoopServices> for_door(const std::string& door, std::vector<server::LoopServices> services) {
    for (server::LoopServices& each : services) each.times = &by_door_[door].emplace_back();
    return services;
  }

  // Adds a histogram with the label `door`. Any thread.
  void add_metric(const std::string& name, server::http::MetricsBuilder& builder) const {
    for (const auto& [door, loops] : by_door_) {
      server::TimeBuckets total;
      for (const server::RequestTimes& times : loops) times.add_to(total);
      builder.histogram_seconds(name, "Time until a request was answered.", total, {{"door", door}});
    }
  }

  // Of all doors. Any thread.
  server::TimeBuckets total() const {
    server::TimeBuckets total;
    for (const auto& [door, loops] : by_door_) {
      for (const server::RequestTimes& times : loops) times.add_to(total);
    }
    return total;
  }

 private:
  std::map<std::string, std::deque<server::RequestTimes>> by_door_;  // one for each loop
};

}  // namespace flux::main
