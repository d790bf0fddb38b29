// A library to preload into a server under test. RocksDB ingests a layer by link(). While the file named by HELD_LAYERS
// exists, that call does not return, as on a disk that hangs.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

int link(const char* from, const char* to) {
  const char* flag = getenv("HELD_LAYERS");
  while (flag && access(flag, F_OK) == 0) usleep(10000);
  return ((__typeof__(&link))dlsym(RTLD_NEXT, "link"))(from, to);
}
