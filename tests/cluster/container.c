// A library to preload into a program under test. The memory limit of its cgroup is the number in the file
// CONTAINER_LIMIT. Nothing enforces that limit: the test compares it with the peak that the kernel has counted.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

FILE* fopen64(const char* path, const char* mode) {
  FILE* (*real)(const char*, const char*) = dlsym(RTLD_NEXT, "fopen64");
  const char* limit = getenv("CONTAINER_LIMIT");
  const int is_limit = limit && strstr(path, "/sys/fs/cgroup/") == path && strstr(path, "/memory.max");
  return real(is_limit ? limit : path, mode);
}

// Builds of the C++ library differ in which of the two they call.
FILE* fopen(const char* path, const char* mode) { return fopen64(path, mode); }
