// Code with a stack of its own, which takes turns with the rest of its thread.
//
// Belongs to one thread.
#pragma once

#include <ucontext.h>

#include <functional>

namespace flux::env {

class Fiber {
 public:
  Fiber();
  // REQUIRES: is_done().
  ~Fiber();
  Fiber(const Fiber&) = delete;
  Fiber& operator=(const Fiber&) = delete;

  // Runs `body` until it yields or returns. REQUIRES: is_done().
  void start(std::function<void()> body);
  // Runs the body on from where it has yielded. REQUIRES: !is_done().
  void resume();
  // Returns to the caller of start() or resume(). Call it from inside the body.
  void yield();
  // Whether the last body has returned. True before the first.
  bool is_done() const { return body_ == nullptr; }

 private:
  struct Context {
    ucontext_t registers = {};
    // For sanitizers.
    const void* stack = nullptr;
    size_t stack_bytes = 0;
    void* thread_state = nullptr;
  };
  static void enter(unsigned high, unsigned low);
  // `is_last`: `from` never runs again.
  static void switch_to(Context& to, Context& from, bool is_last = false);

  std::function<void()> body_;
  void* const memory_;
  Context inside_;
  Context outside_;
};

}  // namespace flux::env
