// The engines with which the reading threads of a node rehearse scripts (docs/design/0029-layers.md).
//
// Thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "api/script_engine.h"

namespace flux::node {

class SpareEngines {
 public:
  using Make = std::function<std::unique_ptr<api::ScriptEngine>()>;

  // Calls `use` with an engine, unless close() was called. There are as many engines as threads have used at once.
  void lend(const Make& make, absl::FunctionRef<void(api::ScriptEngine&)> use) {
    std::unique_lock lock(mutex_);
    if (is_closed_) return;
    std::unique_ptr<api::ScriptEngine> engine;
    if (!idle_.empty()) engine = std::move(idle_.back()), idle_.pop_back();
    ++lent_;
    lock.unlock();
    if (engine == nullptr) engine = make();
    use(*engine);
    lock.lock();
    idle_.push_back(std::move(engine));
    if (--lent_ == 0) all_are_back_.notify_all();
  }

  // Waits until no engine is in use. Call it before anything ends that a script may use.
  void close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    all_are_back_.wait(lock, [this] { return lent_ == 0; });
    idle_.clear();
  }

 private:
  std::mutex mutex_;  // guards the members below
  std::condition_variable all_are_back_;
  std::vector<std::unique_ptr<api::ScriptEngine>> idle_;
  size_t lent_ = 0;
  bool is_closed_ = false;
};

}  // namespace flux::node
