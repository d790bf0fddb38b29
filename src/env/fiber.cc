#include "env/fiber.h"

#include <absl/base/config.h>
#include <sys/mman.h>

#include <bit>
#include <cstdint>
#include <utility>

#include "base/check.h"
#include "base/types.h"

#ifdef ABSL_HAVE_ADDRESS_SANITIZER
#include <sanitizer/asan_interface.h>
#endif
#ifdef ABSL_HAVE_THREAD_SANITIZER
#include <sanitizer/tsan_interface.h>
#endif

namespace flux::env {
namespace {

// As much as a thread has. Only the pages that are touched cost memory.
constexpr size_t kFiberStackBytes = 8_MiB;
// An overflow ends here, and not in other memory.
constexpr size_t kFiberGuardBytes = 64_KiB;

}  // namespace

Fiber::Fiber()
    : memory_(::mmap(nullptr, kFiberStackBytes, PROT_READ | PROT_WRITE,
                     MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK | MAP_NORESERVE, -1, 0)) {
  FLUX_CHECK(memory_ != MAP_FAILED, "there is no memory for a stack");
  ::mprotect(memory_, kFiberGuardBytes, PROT_NONE);
  ::madvise(memory_, kFiberStackBytes, MADV_NOHUGEPAGE);
  ::getcontext(&inside_.registers);
  inside_.stack = inside_.registers.uc_stack.ss_sp = memory_;
  inside_.stack_bytes = inside_.registers.uc_stack.ss_size = kFiberStackBytes;
  // makecontext() passes only integers.
  const auto self = std::bit_cast<uint64_t>(this);
  ::makecontext(&inside_.registers, std::bit_cast<void (*)()>(&enter), 2, static_cast<unsigned>(self >> 32),
                static_cast<unsigned>(self));
  // AddressSanitizer would forget all that it knows of this stack at each switch.
  inside_.registers.uc_stack = {};
#ifdef ABSL_HAVE_THREAD_SANITIZER
  inside_.thread_state = __tsan_create_fiber(0);
#endif
}

Fiber::~Fiber() {
  FLUX_CHECK(is_done());
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  switch_to(inside_, outside_);  // the last switch back frees what the sanitizer keeps for the stack
  __asan_unpoison_memory_region(memory_, kFiberStackBytes);
#endif
#ifdef ABSL_HAVE_THREAD_SANITIZER
  __tsan_destroy_fiber(inside_.thread_state);
#endif
  ::munmap(memory_, kFiberStackBytes);
}

void Fiber::start(std::function<void()> body) {
  FLUX_CHECK(is_done());
  body_ = std::move(body);
  resume();
}

void Fiber::resume() {
  FLUX_CHECK(!is_done());
  switch_to(inside_, outside_);
}

void Fiber::yield() { switch_to(outside_, inside_); }

void Fiber::enter(unsigned high, unsigned low) {
  Fiber& self = *std::bit_cast<Fiber*>(uint64_t{high} << 32 | low);
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  __sanitizer_finish_switch_fiber(nullptr, &self.outside_.stack, &self.outside_.stack_bytes);
#endif
  while (!self.is_done()) {
    self.body_();
    self.body_ = nullptr;
    self.yield();
  }
  switch_to(self.outside_, self.inside_, true);
}

void Fiber::switch_to(Context& to, Context& from, [[maybe_unused]] bool is_last) {
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  void* fake_stack = nullptr;
  __sanitizer_start_switch_fiber(is_last ? nullptr : &fake_stack, to.stack, to.stack_bytes);
#endif
#ifdef ABSL_HAVE_THREAD_SANITIZER
  from.thread_state = __tsan_get_current_fiber();
  __tsan_switch_to_fiber(to.thread_state, 0);
#endif
  ::swapcontext(&from.registers, &to.registers);
#ifdef ABSL_HAVE_ADDRESS_SANITIZER
  // The next caller of resume() may have another stack than the last one.
  __sanitizer_finish_switch_fiber(fake_stack, &to.stack, &to.stack_bytes);
#endif
}

}  // namespace flux::env
