// A place for immutable objects: a directory, or a bucket of S3.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flux::backup {

inline constexpr size_t kObjectBytesMax = 64_MiB;

// Names consist of a-z, 0-9, '-' and '/'.
//
// Thread-safe: calls of several threads run at once, in S3 each on a connection of its own. Several stores, also in
// several processes, may have the same place open.
//
// Errors of all calls name the object. After an error a put may have happened.
//
//   kUnavailable       passes by itself: an outage, throttling, expired credentials, a wrong clock, a conflict of two
//                      writes. The store has tried again for some seconds.
//   kNoSpace           the disk or the quota is full; removing objects may help
//   kPermissionDenied  the credentials are wrong or lack a right
//   kIo                any other refusal
class Store {
 public:
  virtual ~Store() = default;
  // Creates an object, whole or not at all. Durable on return. kAlreadyExists if the name is taken, perhaps by an
  // earlier try of this very call; the object is then unchanged.
  virtual Status put(const std::string& name, std::string_view bytes) = 0;
  // kNotFound if there is no such object, kTooLarge if it has more than kObjectBytesMax.
  virtual Result<std::string> get(const std::string& name) = 0;
  // OK if there is no such object. A bucket with versioning keeps the bytes; the store logs a warning once then.
  virtual Status remove(const std::string& name) = 0;
  // Returns the first names that begin with `folder`, which is empty or ends with '/', and are greater than `after`, in
  // order. The store chooses how many; none means that there are no more.
  virtual Result<std::vector<std::string>> list(const std::string& folder, const std::string& after) = 0;
  // Empty if the store cannot tell, as a bucket cannot.
  virtual std::optional<uint64_t> free_bytes() { return std::nullopt; }
  // The place for messages, without credentials.
  virtual std::string shown() const = 0;
};

// The error for a file of credentials that cannot be used: kInvalidArgument, or kUnavailable for a service that waits.
enum class BadCredentials : uint8_t { kAreRefused, kMayPass };

// Opens "file:DIR", a plain path, or "s3://BUCKET/PATH?endpoint=URL&..." as in docs/operations/s3.md. Makes no
// connection and creates nothing. kInvalidArgument says what is wrong.
Result<std::unique_ptr<Store>> open_store(std::string_view place, BadCredentials bad = BadCredentials::kAreRefused);

}  // namespace flux::backup
