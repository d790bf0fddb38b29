#include "env/posix/resolver.h"

#include <fmt/core.h>
#include <netdb.h>
#include <pthread.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <map>
#include <mutex>
#include <system_error>
#include <thread>

#include "base/log.h"
#include "base/types.h"

namespace flux::env {
namespace {

// Limit for the names that are remembered, and so for the threads.
constexpr size_t kHostsMax = 1024;
constexpr Millis kSlowLookUp(1'000);
// The log has at most one line about a name in this time.
constexpr std::chrono::minutes kSlowWarningPause(1);

struct KnownHost {
  bool is_looked_up = false;
  std::vector<const LookUp::Done*> waiting;
  SocketAddresses answer;
  std::chrono::steady_clock::time_point next_warning;
};

struct KnownHosts {
  std::mutex mutex;
  std::map<std::string, KnownHost> by_name;  // guarded by mutex; a host stays while it is looked up
};

KnownHosts& known_hosts() {
  static KnownHosts* const instance = new KnownHosts;  // never destroyed: a process does not wait for its look-ups
  return *instance;
}

void look_up_and_tell(const std::string& name) {
  pthread_setname_np(pthread_self(), "flux-resolver");
  const auto began = std::chrono::steady_clock::now();
  const Result<SocketAddresses> found = look_up_now(name, 0);
  const auto ended = std::chrono::steady_clock::now();
  const std::lock_guard lock(known_hosts().mutex);
  KnownHost& host = known_hosts().by_name.at(name);
  host.is_looked_up = false;
  if (found.ok()) host.answer = *found;
  if (found.status().code() == ErrorCode::kNotFound) host.answer.clear();
  for (const LookUp::Done* done : std::exchange(host.waiting, {})) (*done)(found);
  if (ended - began < kSlowLookUp || ended < host.next_warning) return;
  host.next_warning = ended + kSlowWarningPause;
  log::warn("DNS took {} ms to look up {} -> connections to it may be late; check the name servers",
            (ended - began) / Millis(1), name);
}

}  // namespace

void SocketAddress::set_port(uint16_t port) {
  // The port is at the same place in both families.
  reinterpret_cast<sockaddr_in&>(address).sin_port = htons(port);
}

Result<SocketAddresses> look_up_now(const std::string& host, int flags) {
  addrinfo wanted{};
  wanted.ai_flags = flags | AI_NUMERICSERV;
  wanted.ai_socktype = SOCK_STREAM;
  addrinfo* first = nullptr;
  if (const int error = ::getaddrinfo(host.empty() ? nullptr : host.c_str(), "0", &wanted, &first); error != 0) {
    const char* const why = error == EAI_SYSTEM ? std::strerror(errno) : ::gai_strerror(error);
    return Status(error == EAI_NONAME ? ErrorCode::kNotFound : ErrorCode::kUnavailable,
                  fmt::format("cannot resolve {} by DNS: {}", host, why));
  }
  SocketAddresses found;
  for (const addrinfo* each = first; each != nullptr; each = each->ai_next) {
    SocketAddress& address = found.emplace_back();
    address.size = each->ai_addrlen;
    std::memcpy(&address.address, each->ai_addr, each->ai_addrlen);
  }
  ::freeaddrinfo(first);
  return found;
}

LookUp::LookUp(std::string host, Done done) : host_(std::move(host)), done_(std::move(done)) {
  const std::lock_guard lock(known_hosts().mutex);
  std::map<std::string, KnownHost>& all = known_hosts().by_name;
  const auto is_full = [&] { return all.size() >= kHostsMax && !all.contains(host_); };
  if (is_full()) std::erase_if(all, [](const auto& each) { return !each.second.is_looked_up; });
  if (is_full()) {
    done_(Status(ErrorCode::kUnavailable, fmt::format("cannot resolve {}: too many look-ups wait for DNS", host_)));
    return;
  }
  KnownHost& known = all[host_];
  try {
    if (!known.is_looked_up) std::thread(look_up_and_tell, host_).detach();
    known.is_looked_up = true;
    known.waiting.push_back(&done_);
  } catch (const std::system_error& error) {
    done_(Status(ErrorCode::kUnavailable, fmt::format("cannot resolve {}: no thread starts: {}", host_, error.what())));
  }
}

LookUp::~LookUp() {
  const std::lock_guard lock(known_hosts().mutex);
  const auto known = known_hosts().by_name.find(host_);
  if (known != known_hosts().by_name.end()) std::erase(known->second.waiting, &done_);
}

SocketAddresses LookUp::earlier_answer() const {
  const std::lock_guard lock(known_hosts().mutex);
  const auto known = known_hosts().by_name.find(host_);
  return known != known_hosts().by_name.end() ? known->second.answer : SocketAddresses();
}

}  // namespace flux::env
