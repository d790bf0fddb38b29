// Waits for SIGTERM and SIGINT, and for SIGHUP if it does not end the process. Create it before any thread, so that all
// threads leave these signals to wait().
#pragma once

#include <chrono>
#include <csignal>
#include <cstdint>
#include <initializer_list>
#include <optional>

namespace flux::main {

class Signals {
 public:
  enum class HangUp : uint8_t { kEnds, kIsReported };
  explicit Signals(HangUp hang_up = HangUp::kEnds) {
    // Scripts for log rotation send SIGUSR1 or SIGUSR2, which would end the process.
    for (const int ignored : {SIGPIPE, SIGUSR1, SIGUSR2}) std::signal(ignored, SIG_IGN);
    sigemptyset(&set_);
    sigaddset(&set_, SIGTERM);
    sigaddset(&set_, SIGINT);
    if (hang_up == HangUp::kIsReported) sigaddset(&set_, SIGHUP);
    pthread_sigmask(SIG_BLOCK, &set_, nullptr);
  }
  // Returns the number of the signal.
  int wait() {
    int signal = 0;
    while (sigwait(&set_, &signal) != 0) {
    }
    return signal;
  }
  // The same, but not for longer than `time`.
  std::optional<int> wait_for(std::chrono::microseconds time) {
    const timespec limit{.tv_sec = time.count() / 1'000'000, .tv_nsec = time.count() % 1'000'000 * 1'000};
    const int signal = sigtimedwait(&set_, nullptr, &limit);
    return signal > 0 ? std::optional(signal) : std::nullopt;
  }

 private:
  sigset_t set_;
};

}  // namespace flux::main
