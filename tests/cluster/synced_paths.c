// A library to preload into a program under test. It prints the path of each file or directory that gets an fsync().
#define _GNU_SOURCE
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int fd) {
  char link[64], path[4096];
  snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
  const ssize_t size = readlink(link, path, sizeof(path));
  if (size > 0) dprintf(STDERR_FILENO, "fsync %.*s\n", (int)size, path);
  return (int)syscall(SYS_fsync, fd);
}
