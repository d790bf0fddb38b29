// Code with a stack of its own, which takes turns with the rest of the thread.
#pragma once

#include <ucontext.h>

#include <functional>

namespace flux::sim {

class Fiber {
 public:
  // The first resume() begins `body`.
  explicit Fiber(std::function<void()> body);
  // REQUIRES: is_done().
  ~Fiber();
  Fiber(const Fiber&) = delete;
  Fiber& operator=(const Fiber&) = delete;

  // Runs the body until it yields or returns. Call it from outside all fibers.
  void resume();
  // Call it from inside the body.
  void yield();
  bool is_done() const { return is_done_; }

 private:
  struct Context {
    ucontext_t registers = {};
    const void* stack = nullptr;
    size_t stack_bytes = 0;
  };
  static void enter();
  void switch_to(Context& to, Context& from);

  const std::function<void()> body_;
  Context inside_;
  Context outside_;
  bool is_done_ = false;
};

}  // namespace flux::sim
