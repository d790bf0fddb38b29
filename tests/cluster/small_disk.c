// A library to preload into a program under test. The files below the folder SMALL_DISK_DIR may have SMALL_DISK_BYTES
// together; a write beyond that fails as on a full disk. Deleted files make room.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static __thread long long used;

static int add_file(const char* path, const struct stat* info, int kind) {
  (void)path;
  if (kind == FTW_F) used += info->st_size;
  return 0;
}

ssize_t write(int fd, const void* bytes, size_t size) {
  const char* dir = getenv("SMALL_DISK_DIR");
  char link[64], path[4096] = "";
  snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
  if (readlink(link, path, sizeof(path) - 1) > 0 && strncmp(path, dir, strlen(dir)) == 0) {
    used = (long long)size;
    ftw(dir, add_file, 8);
    if (used > atoll(getenv("SMALL_DISK_BYTES"))) return errno = ENOSPC, -1;
  }
  return ((__typeof__(&write))dlsym(RTLD_NEXT, "write"))(fd, bytes, size);
}
