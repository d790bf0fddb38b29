// Sends requests to S3, and to the service that gives its credentials.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "backup/stores/credentials.h"
#include "backup/stores/providers.h"
#include "base/status.h"

namespace flux::backup {

struct HttpRequest {
  enum class Method : uint8_t { kGet, kCreate, kDelete, kPostForm };  // kCreate: a PUT that never overwrites

  Method method = Method::kGet;
  // Percent-encoded and with sorted parameters, because curl 7.88 signs it as it is.
  std::string url;
  std::string_view body;  // the caller owns the bytes
};

struct Signer {
  const Credentials& credentials;
  const Provider& provider;
  std::string_view region;
};

struct HttpAnswer {
  long status = 0;
  std::string body;
  HttpHeaders headers = {};
};

// Thread-safe. Each request takes an idle connection, or opens one.
class HttpClient {
 public:
  // A transfer fails if it moves less than 1 KiB a second for `stall_seconds`.
  // An empty `ca_file` means the system's authorities.
  HttpClient(std::string ca_file, long stall_seconds);

  // Tries once. Errors: kUnavailable if another try may succeed, kTooLarge above kObjectBytesMax, kIo.
  // Without a signer the request is anonymous. REQUIRES: kCreate has one.
  Result<HttpAnswer> send(const HttpRequest& request, const Signer* signer);

 private:
  struct CloseHandle {
    void operator()(void* handle) const;
  };
  using Handle = std::unique_ptr<void, CloseHandle>;

  Handle take_handle();
  bool configure(void* handle) const;

  const std::string ca_file_;
  const long stall_seconds_;
  std::mutex mutex_;
  std::vector<Handle> idle_;  // guarded by mutex_
};

}  // namespace flux::backup
