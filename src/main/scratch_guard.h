// Deletes the directory of a replay when SIGINT or SIGTERM ends the program, because it has data without encryption.
// Create it before any thread.
#pragma once

#include <filesystem>
#include <mutex>
#include <string>
#include <thread>

#include "backup/workspace.h"
#include "main/signals.h"

namespace flux::main {

class ScratchGuard {
 public:
  explicit ScratchGuard(backup::WorkspaceOptions& options)
      : thread_([this](const std::stop_token& stop) { watch(stop); }) {
    options.on_directory = [this](const std::string& dir) {
      const std::lock_guard lock(mutex_);
      dir_ = dir;
    };
  }

 private:
  void watch(const std::stop_token& stop) {
    std::optional<int> signal;
    while (!signal && !stop.stop_requested()) signal = signals_.wait_for(Millis(20));
    if (!signal) return;
    const std::lock_guard lock(mutex_);
    // The engine may create a file meanwhile.
    std::error_code error;
    for (int tries = 0; tries < 10 && std::filesystem::exists(dir_, error); ++tries)
      std::filesystem::remove_all(dir_, error);
    std::_Exit(128 + *signal);
  }

  Signals signals_;
  std::mutex mutex_;
  std::string dir_;  // guarded by mutex_
  std::jthread thread_;
};

}  // namespace flux::main
