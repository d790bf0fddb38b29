// A library to preload into a server under test. RocksDB ingests a layer by link(). While the file named by HELD_LAYERS
// exists, that call does not return, as on a disk that hangs. While HELD_LAYERS.reads exists, no read of a table does,
// except in the background.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

int link(const char* from, const char* to) {
  const char* flag = getenv("HELD_LAYERS");
  while (flag && access(flag, F_OK) == 0) usleep(10000);
  return ((__typeof__(&link))dlsym(RTLD_NEXT, "link"))(from, to);
}

ssize_t pread(int file, void* buffer, size_t bytes, off_t offset) {
  char flag[4096], descriptor[64], path[4096] = "";
  snprintf(flag, sizeof(flag), "%s.reads", getenv("HELD_LAYERS") ?: "");
  snprintf(descriptor, sizeof(descriptor), "/proc/self/fd/%d", file);
  const int is_table = readlink(descriptor, path, sizeof(path) - 1) > 0 && strstr(path, ".sst");
  char thread[16] = "";
  prctl(PR_GET_NAME, thread);
  const int is_in_background = strstr(thread, "rocksdb") || strstr(thread, "flux-layers");
  while (is_table && !is_in_background && access(flag, F_OK) == 0) usleep(10000);
  return ((__typeof__(&pread))dlsym(RTLD_NEXT, "pread"))(file, buffer, bytes, offset);
}
