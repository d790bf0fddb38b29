// Sends signed requests to one endpoint of S3.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "backup/stores/credentials.h"
#include "backup/stores/place.h"
#include "base/status.h"

namespace flux::backup {

struct HttpRequest {
  enum class Method : uint8_t { kGet, kCreate, kDelete };  // kCreate: PUT with If-None-Match: *

  Method method = Method::kGet;
  // The path and the query, percent-encoded and with sorted parameters, because curl 7.88 signs them as they are.
  std::string target;
  std::string_view body;  // the caller owns the bytes
};

struct HttpAnswer {
  long status = 0;
  std::string body;
};

// Thread-safe. Each request takes an idle connection, or opens one.
class HttpClient {
 public:
  // A transfer fails if it moves less than 1 KiB a second for `stall_seconds`.
  HttpClient(S3Place place, long stall_seconds);

  // Tries once. Errors: kUnavailable if another try may succeed, kTooLarge above kObjectBytesMax, kIo.
  Result<HttpAnswer> send(const HttpRequest& request, const Credentials& credentials);

 private:
  struct CloseHandle {
    void operator()(void* handle) const;
  };
  using Handle = std::unique_ptr<void, CloseHandle>;

  Handle take_handle();
  bool configure(void* handle, const Credentials& credentials) const;

  S3Place place_;
  const long stall_seconds_;
  std::mutex mutex_;
  std::vector<Handle> idle_;  // guarded by mutex_
};

}  // namespace flux::backup
