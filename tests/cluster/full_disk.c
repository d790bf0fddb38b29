// A library to preload into a server under test. While the file named by FULL_DISK exists, no file below the folder
// named by FULL_DISK_DIR can grow, as on a disk without a free block. Writes over existing bytes still succeed.
// With DISK_BYTES, that folder is a disk of this size, which the files below it fill.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static __thread off_t used;

static int count_file(const char* path, const struct stat* info, int kind, struct FTW* place) {
  if (kind == FTW_F) used += info->st_size > info->st_blocks * 512 ? info->st_size : info->st_blocks * 512;
  return 0;
}

// -1: the disk has no size.
static off_t free_bytes(const char* dir) {
  const char* size = getenv("DISK_BYTES");
  if (!size) return -1;
  used = 0;
  nftw(dir, count_file, 8, FTW_PHYS);
  return used < atoll(size) ? atoll(size) - used : 0;
}

static int refused(int fd, off_t end) {
  const char* flag = getenv("FULL_DISK");
  const char* dir = getenv("FULL_DISK_DIR");
  const int is_full = flag && access(flag, F_OK) == 0;
  if (!dir || (!is_full && !getenv("DISK_BYTES"))) return 0;
  struct stat info;
  if (fstat(fd, &info) != 0 || !S_ISREG(info.st_mode) || end <= info.st_size) return 0;
  char link[64], path[4096];
  snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
  const ssize_t size = readlink(link, path, sizeof(path) - 1);
  if (size < 0 || strncmp(path, dir, strlen(dir)) != 0) return 0;
  if (!is_full && (end <= info.st_blocks * 512 || end - info.st_size <= free_bytes(dir))) return 0;
  errno = ENOSPC;
  return 1;
}

int statvfs(const char* path, struct statvfs* info) {
  const int result = REAL(statvfs)(path, info);
  const char* dir = getenv("FULL_DISK_DIR");
  const off_t left = result == 0 && dir && strncmp(path, dir, strlen(dir)) == 0 ? free_bytes(dir) : -1;
  if (left >= 0) info->f_bfree = info->f_bavail = left / info->f_frsize;
  return result;
}

int statvfs64(const char* path, struct statvfs64* info) { return statvfs(path, (struct statvfs*)info); }

ssize_t write(int fd, const void* bytes, size_t size) {
  struct stat info;
  if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && refused(fd, info.st_size + (off_t)size)) return -1;
  return REAL(write)(fd, bytes, size);
}

ssize_t pwrite(int fd, const void* bytes, size_t size, off_t offset) {
  return refused(fd, offset + (off_t)size) ? -1 : REAL(pwrite)(fd, bytes, size, offset);
}

ssize_t pwrite64(int fd, const void* bytes, size_t size, off64_t offset) {
  return refused(fd, offset + (off_t)size) ? -1 : REAL(pwrite64)(fd, bytes, size, offset);
}

int ftruncate(int fd, off_t size) { return refused(fd, size) ? -1 : REAL(ftruncate)(fd, size); }

int ftruncate64(int fd, off64_t size) { return refused(fd, size) ? -1 : REAL(ftruncate64)(fd, size); }

int fallocate(int fd, int mode, off_t offset, off_t size) {
  return refused(fd, offset + size) ? -1 : REAL(fallocate)(fd, mode, offset, size);
}

int fallocate64(int fd, int mode, off64_t offset, off64_t size) {
  return refused(fd, offset + size) ? -1 : REAL(fallocate64)(fd, mode, offset, size);
}
