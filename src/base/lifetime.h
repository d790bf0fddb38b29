// Keeps callbacks from running after the object that they use is gone. Not thread-safe: the callbacks may be moved
// between threads, but must run on that of the owner.
#pragma once

#include <memory>
#include <utility>

namespace flux {

// A member of the object. Declare it last, or call end() first in the destructor, if other members call back while they
// are destroyed.
class Lifetime {
 public:
  // Points to false once the lifetime has ended.
  using Watch = std::shared_ptr<const bool>;

  Lifetime() = default;
  Lifetime(const Lifetime&) = delete;
  Lifetime& operator=(const Lifetime&) = delete;
  ~Lifetime() { end(); }

  void end() { *alive_ = false; }
  // Ends it for the callbacks so far, and begins anew.
  void restart() { *std::exchange(alive_, std::make_shared<bool>(true)) = false; }

  // Returns a callback that does nothing after the end.
  template <typename Callback>
  [[nodiscard]] auto guard(Callback callback) const {
    return [alive = watch(), callback = std::move(callback)]<typename... Args>(Args&&... args) mutable -> void {
      if (*alive) callback(std::forward<Args>(args)...);
    };
  }
  // For a callback that has something to do after the end, too, or whose own steps may cause it.
  Watch watch() const { return alive_; }

 private:
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux
