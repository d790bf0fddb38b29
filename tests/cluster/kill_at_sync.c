// A library to preload into a server under test. It kills the process before its sync number KILL_AT_SYNC.
#define _GNU_SOURCE
#include <signal.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_or_die(long call, int fd) {
  static _Atomic int syncs;
  if (++syncs == atoi(getenv("KILL_AT_SYNC"))) raise(SIGKILL);
  return (int)syscall(call, fd);
}

int fsync(int fd) { return sync_or_die(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_or_die(SYS_fdatasync, fd); }
