#include "backup/stores/s3_refusals.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/stores/names.h"
#include "backup/stores/s3_answers.h"

namespace flux::backup {
namespace {

constexpr std::string_view kExpired[] = {"ExpiredToken", "ExpiredTokenException", "SecurityTokenExpired",
                                         "TokenRefreshRequired"};
constexpr std::string_view kUnknownCredentials[] = {"InvalidToken", "InvalidTokenId", "InvalidSecurityToken",
                                                    "InvalidAccessKeyId"};
constexpr std::string_view kWrongClock[] = {"RequestTimeTooSkewed", "RequestExpired"};
// These come with a status of 400 or 403, too.
constexpr std::string_view kPassing[] = {
    // The server is busy.
    "SlowDown", "Throttling", "ThrottlingException", "RequestThrottled", "RequestLimitExceeded", "TooManyRequests",
    "KMS.ThrottlingException", "IDPCommunicationError",
    // STS also says this if it could not fetch the keys of the token's issuer.
    "InvalidIdentityToken",
    // The request was damaged on its way.
    "RequestTimeout", "IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch"};
// Alibaba and Huawei answer these with 409. The last one is for an object under a retention policy.
constexpr std::string_view kNameTaken[] = {"FileAlreadyExists", "ObjectAlreadyExists", "FileImmutable"};
constexpr std::string_view kOnlyVirtualHosts[] = {"SecondLevelDomainForbidden", "PathStyleDomainForbidden",
                                                  "VirtualHostDomainRequired"};

bool is_among(std::span<const std::string_view> codes, std::string_view code) {
  return std::ranges::find(codes, code) != codes.end();
}

// Another program renews credentials and sets the clock. 409: two conditional writes met.
bool will_pass(long status, std::string_view code) {
  return (status >= 500 && status != 501 && status != 507) || status == 408 || status == 409 || status == 429 ||
         is_among(kPassing, code) || is_among(kExpired, code) || is_among(kWrongClock, code);
}

ErrorCode code_of(HttpRequest::Method method, long status, std::string_view code) {
  // Only this code proves that the bucket exists and that the server is S3.
  if (status == 404 && code == "NoSuchKey") return ErrorCode::kNotFound;
  if (method == HttpRequest::Method::kCreate && (status == 412 || is_among(kNameTaken, code))) {
    return ErrorCode::kAlreadyExists;
  }
  if (code == "FileImmutable") return ErrorCode::kPermissionDenied;
  // With 429 the quota is one of requests.
  const bool is_full = status == 507 || code.ends_with("QuotaExceeded") || code == "InsufficientStorageSpace";
  if (is_full && status != 429) return ErrorCode::kNoSpace;
  if (will_pass(status, code)) return ErrorCode::kUnavailable;
  const bool is_denied = status == 401 || status == 403 || is_among(kUnknownCredentials, code);
  return is_denied ? ErrorCode::kPermissionDenied : ErrorCode::kIo;
}

// Servers and proxies may quote the request.
std::string without_secrets(std::string text, std::initializer_list<std::string_view> secrets) {
  for (const std::string_view secret : secrets) {
    if (secret.empty()) continue;
    for (size_t at = text.find(secret); at != std::string::npos; at = text.find(secret, at)) {
      text.replace(at, secret.size(), secret.size(), '*');
      at += secret.size();
    }
  }
  return text;
}

std::string text_of(long status, const S3Error& error, std::initializer_list<std::string_view> secrets) {
  std::string text = fmt::format("the server answers {}", status);
  for (const std::string& part : {error.code, error.message}) {
    if (!part.empty()) text += ": " + printable(without_secrets(part, secrets));
  }
  return text;
}

}  // namespace

Status refusal_of_s3(HttpRequest::Method method, const HttpAnswer& answer,
                     std::initializer_list<std::string_view> secrets) {
  const S3Error error = parse_s3_error(answer.body);
  const ErrorCode code = code_of(method, answer.status, error.code);
  if (code == ErrorCode::kNotFound) return {code, "the object does not exist"};
  if (code == ErrorCode::kAlreadyExists) return {code, "the object exists already"};
  if (error.code == "NoSuchBucket") return {code, "the bucket does not exist; create it first"};
  std::string text = text_of(answer.status, error, secrets);
  if (answer.status / 100 == 3) text += "; redirects are not followed, so name the bucket's own endpoint and region";
  if (is_among(kOnlyVirtualHosts, error.code)) text += "; add addressing=virtual";
  if (is_among(kWrongClock, error.code)) text += "; check the clock of this machine";
  if (error.code == "NotImplemented" && method == HttpRequest::Method::kCreate) {
    text += "; the server may spell the conditional write in its own way, so name it with provider=NAME";
  }
  return {code, std::move(text)};
}

Status refusal_of_sts(const HttpAnswer& answer, std::initializer_list<std::string_view> secrets) {
  const S3Error error = parse_s3_error(answer.body);
  return {will_pass(answer.status, error.code) ? ErrorCode::kUnavailable : ErrorCode::kPermissionDenied,
          text_of(answer.status, error, secrets)};
}

bool refuses_credentials(const HttpAnswer& answer) {
  const std::string code = parse_s3_error(answer.body).code;
  return is_among(kExpired, code) || is_among(kUnknownCredentials, code);
}

}  // namespace flux::backup
