// A library to preload into a program under test. It is the name service for hosts that end with ".test": those that
// begin with "dead" fail after ten seconds, and the others are 127.0.0.1 after DNS_MILLISECONDS.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char* host, const char* service, const struct addrinfo* hints, struct addrinfo** found) {
  int (*real)(const char*, const char*, const struct addrinfo*, struct addrinfo**) = dlsym(RTLD_NEXT, "getaddrinfo");
  const char* end = host ? strrchr(host, '.') : NULL;
  const int is_numeric = hints && (hints->ai_flags & AI_NUMERICHOST);
  if (is_numeric || !end || strcmp(end, ".test") != 0) return real(host, service, hints, found);
  if (strncmp(host, "dead", 4) == 0) {
    sleep(10);
    return EAI_AGAIN;
  }
  usleep(1000 * atoi(getenv("DNS_MILLISECONDS")));
  return real("127.0.0.1", service, hints, found);
}
