// Objects in a bucket of S3, or of a server with its protocol.
#pragma once

#include <chrono>
#include <memory>

#include "backup/stores/place.h"
#include "backup/stores/store.h"

namespace flux::backup {

struct S3Patience {
  // The longest wait after the first failure. It doubles with each failure.
  std::chrono::milliseconds first_backoff{100};
  // A call tries again until this time has passed, and at least once.
  std::chrono::milliseconds retry_for{10'000};
  long stall_seconds = 20;
};

// kInvalidArgument if the file of the credentials or of the token is unusable. The store reads the credentials again
// for each request. If the place does not name the provider, the store learns it from its first answer, so read an
// object before the first put.
Result<std::unique_ptr<Store>> make_s3_store(S3Place place, S3Patience patience = {},
                                             BadCredentials bad = BadCredentials::kAreRefused);

}  // namespace flux::backup
