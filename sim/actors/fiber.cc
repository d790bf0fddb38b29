#include "actors/fiber.h"

#include <absl/base/config.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/types.h"

#ifdef ABSL_HAVE_ADDRESS_SANITIZER
#include <sanitizer/asan_interface.h>
#endif

namespace flux::sim {
namespace {

// Only the pages that are touched cost memory.
constexpr size_t kStackBytes = 8_MiB;

// makecontext() passes only integers.
Fiber* resumed_fiber = nullptr;

}  // namespace

Fiber::Fiber(std::function<void()> body) : body_(std::move(body)) {
  void* const stack =
      ::mmap(nullptr, kStackBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
  FLUX_CHECK(stack != MAP_FAILED);
  ::getcontext(&inside_.registers);
  inside_.stack = inside_.registers.uc_stack.ss_sp = stack;
  inside_.stack_bytes = inside_.registers.uc_stack.ss_size = kStackBytes;
  ::makecontext(&inside_.registers, enter, 0);
  // AddressSanitizer would forget all that it knows of this stack at each switch.
  inside_.registers.uc_stack = {};
}

Fiber::~Fiber() {
  FLUX_CHECK(is_done_);
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  __asan_unpoison_memory_region(inside_.stack, kStackBytes);
#endif
  ::munmap(const_cast<void*>(inside_.stack), kStackBytes);
}

void Fiber::resume() {
  resumed_fiber = this;
  switch_to(inside_, outside_);
}

void Fiber::yield() { switch_to(outside_, inside_); }

void Fiber::enter() {
  Fiber& self = *resumed_fiber;
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  __sanitizer_finish_switch_fiber(nullptr, &self.outside_.stack, &self.outside_.stack_bytes);
#endif
  self.body_();
  self.is_done_ = true;
  self.yield();
}

void Fiber::switch_to(Context& to, Context& from) {
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  void* fake_stack = nullptr;
  __sanitizer_start_switch_fiber(is_done_ ? nullptr : &fake_stack, to.stack, to.stack_bytes);
#endif
  ::swapcontext(&from.registers, &to.registers);
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  __sanitizer_finish_switch_fiber(fake_stack, nullptr, nullptr);
#endif
}

}  // namespace flux::sim
