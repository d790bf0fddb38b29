#include "main/service_manager.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <string_view>

#include "base/log.h"

namespace flux::main {
namespace {

// Returns errno, or 0. A name that begins with '@' is in the abstract namespace.
int send_datagram(std::string_view name, std::string_view message) {
  sockaddr_un address{.sun_family = AF_UNIX};
  if (name.size() >= sizeof(address.sun_path)) return ENAMETOOLONG;
  name.copy(address.sun_path, name.size());
  if (name.starts_with('@')) address.sun_path[0] = '\0';
  const int socket = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (socket < 0) return errno;
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + name.size());
  const auto* to = reinterpret_cast<const sockaddr*>(&address);
  const int error = ::sendto(socket, message.data(), message.size(), MSG_NOSIGNAL, to, size) < 0 ? errno : 0;
  ::close(socket);
  return error;
}

void notify(std::string_view state) {
  const char* const name = std::getenv("NOTIFY_SOCKET");
  if (name == nullptr || *name == '\0') return;
  if (const int error = send_datagram(name, state); error != 0) {
    log::warn("NOTIFY_SOCKET: {} -> the service manager does not learn {}", std::strerror(error), state);
  }
}

}  // namespace

void notify_ready() { notify("READY=1"); }

void notify_stopping() { notify("STOPPING=1"); }

}  // namespace flux::main
