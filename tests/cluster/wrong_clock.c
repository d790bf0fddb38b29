// A library to preload into a program under test. Its wall clock is CLOCK_AHEAD seconds ahead; negative: behind.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// The allocator reads the clock while it starts, so this function must not call dlsym(), which allocates.
int clock_gettime(clockid_t clock, struct timespec* time) {
  const int result = (int)syscall(SYS_clock_gettime, clock, time);
  const char* ahead = clock == CLOCK_REALTIME ? getenv("CLOCK_AHEAD") : NULL;
  if (result == 0 && ahead) time->tv_sec += atol(ahead);
  return result;
}
