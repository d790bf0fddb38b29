#include "backup/stores/web_identity.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/stores/names.h"
#include "backup/stores/s3_refusals.h"
#include "base/log.h"

namespace flux::backup {
namespace {

// Many threads that wait for credentials make one request of the service, not one each.
constexpr Millis kAskPauseMin{200};
constexpr Millis kAskPauseMax{30'000};
// A wrong clock makes a lifetime seem shorter or longer. If it seems longer, S3 refuses the credentials at their end.
constexpr Millis kLifetimeMin{1'000};
constexpr Millis kLifetimeMax = std::chrono::hours(12);

}  // namespace

Result<Credentials> WebIdentity::credentials() {
  std::unique_lock lock(mutex_);
  has_asked_.wait(lock, [&] { return !is_asking_ || Clock::now() < valid_until_; });
  if (!is_asking_ && Clock::now() >= ask_at_) {
    is_asking_ = true;
    lock.unlock();
    Result<TemporaryCredentials> answer = ask();
    lock.lock();
    is_asking_ = false;
    take(std::move(answer));
    has_asked_.notify_all();
  }
  if (failure_.ok() || Clock::now() < valid_until_) return credentials_;
  return failure_;
}

void WebIdentity::discard(const Credentials& refused) {
  const std::lock_guard lock(mutex_);
  if (refused == credentials_ && valid_until_ != Clock::time_point()) valid_until_ = ask_at_ = {};
}

Result<TemporaryCredentials> WebIdentity::ask() const {
  const Result<std::string> token = read_token(place_.token_file);
  // The file may be missing for a moment while it is replaced.
  if (!token.ok()) return Status(ErrorCode::kUnavailable, token.status().message());
  const std::string encoded = percent_encoded(*token);
  std::string form = "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=fluxkv";
  if (!place_.role.empty()) form += "&RoleArn=" + percent_encoded(place_.role);
  form += "&WebIdentityToken=" + encoded;
  FLUX_TRY(const HttpAnswer answer,
           client_.send({HttpRequest::Method::kPostForm, place_.endpoint + "/", form}, nullptr));
  if (answer.status != 200) return refusal_of_sts(answer, {*token, encoded});
  return parse_sts_answer(answer.body);
}

// REQUIRES: the mutex is held.
void WebIdentity::take(Result<TemporaryCredentials> answer) {
  const Clock::time_point now = Clock::now();
  if (answer.ok()) {
    const auto wall = std::chrono::duration_cast<Millis>(std::chrono::system_clock::now().time_since_epoch());
    const Millis lifetime =
        std::clamp(Millis(static_cast<int64_t>(answer->expiry.value())) - wall, kLifetimeMin, kLifetimeMax);
    credentials_ = std::move(answer->credentials);
    valid_until_ = now + lifetime;
    ask_at_ = now + lifetime / 2;
    failure_ = {};
    return;
  }
  const bool is_first = failure_.ok();
  failure_ = std::move(answer).status().with("getting credentials from " + place_.endpoint);
  if (is_first && now < valid_until_) log::warn("{} -> using the old ones, and trying again", failure_.message());
  ask_at_ = now + std::clamp<Clock::duration>((valid_until_ - now) / 10, kAskPauseMin, kAskPauseMax);
}

}  // namespace flux::backup
