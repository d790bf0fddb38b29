// Trades the token of a pod for temporary credentials (AssumeRoleWithWebIdentity), and renews them when half of their
// time is over. It reads the token anew each time, because the cluster replaces the file. Thread-safe.
#pragma once

#include <chrono>
#include <condition_variable>
#include <mutex>

#include "backup/stores/http_client.h"
#include "backup/stores/place.h"
#include "backup/stores/s3_answers.h"

namespace flux::backup {

class WebIdentity {
 public:
  // `client` must outlive the identity.
  WebIdentity(WebIdentityPlace place, HttpClient& client) : place_(std::move(place)), client_(client) {}

  // While a renewal fails or is under way, the old credentials serve until they expire. Errors: kUnavailable,
  // kPermissionDenied, kIo.
  Result<Credentials> credentials();
  // S3 has refused these, so the next call asks for others.
  void discard(const Credentials& refused);

 private:
  using Clock = std::chrono::steady_clock;

  Result<TemporaryCredentials> ask() const;
  void take(Result<TemporaryCredentials> answer);

  const WebIdentityPlace place_;
  HttpClient& client_;
  std::mutex mutex_;  // guards all below
  std::condition_variable has_asked_;
  bool is_asking_ = false;
  Credentials credentials_;
  Clock::time_point valid_until_;
  Clock::time_point ask_at_;
  Status failure_;  // of the last question
};

}  // namespace flux::backup
