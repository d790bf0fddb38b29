#include "backup/stores/s3_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <thread>

#include "backup/stores/http_client.h"
#include "backup/stores/names.h"
#include "backup/stores/s3_answers.h"
#include "base/entropy.h"

namespace flux::backup {
namespace {

using Method = HttpRequest::Method;

std::string percent_encoded(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain = byte < 0x80 && (std::isalnum(byte) != 0 || c == '-' || c == '_' || c == '.' || c == '~');
    out += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return out;
}

// Servers and proxies may quote the request.
std::string without_secrets(std::string text, const Credentials& credentials) {
  for (const std::string& secret : {credentials.token, credentials.secret}) {
    if (secret.empty()) continue;
    for (size_t at = text.find(secret); at != std::string::npos; at = text.find(secret, at)) {
      text.replace(at, secret.size(), secret.size(), '*');
      at += secret.size();
    }
  }
  return text;
}

ErrorCode code_of(long status, std::string_view code) {
  // Only this code proves that the bucket exists and that the server is S3.
  if (status == 404 && code == "NoSuchKey") return ErrorCode::kNotFound;
  if (status == 412) return ErrorCode::kAlreadyExists;
  if (status == 507 || code.ends_with("QuotaExceeded")) return ErrorCode::kNoSpace;
  if (status == 401 || status == 403 || code == "ExpiredToken" || code == "InvalidToken") {
    return ErrorCode::kPermissionDenied;
  }
  // 409: two conditional writes met.
  const bool passing = (status >= 500 && status != 501) || status == 408 || status == 409 || status == 429 ||
                       code == "RequestTimeout" || code == "IncompleteBody" || code == "XAmzContentSHA256Mismatch";
  return passing ? ErrorCode::kUnavailable : ErrorCode::kIo;
}

Status error_of(const HttpAnswer& answer, const Credentials& credentials) {
  const S3Error error = parse_s3_error(answer.body);
  const ErrorCode code = code_of(answer.status, error.code);
  if (code == ErrorCode::kNotFound) return {code, "the object does not exist"};
  if (code == ErrorCode::kAlreadyExists) return {code, "the object exists already"};
  if (error.code == "NoSuchBucket") return {code, "the bucket does not exist; create it first"};
  std::string text = fmt::format("the server answers {}", answer.status);
  for (const std::string& part : {error.code, error.message}) {
    if (!part.empty()) text += ": " + printable(without_secrets(part, credentials));
  }
  if (answer.status / 100 == 3) text += "; redirects are not followed, so name the bucket's own endpoint and region";
  return {code, std::move(text)};
}

class S3Store final : public Store {
 public:
  S3Store(S3Place place, S3Patience patience)
      : place_(std::move(place)), patience_(patience), client_(place_, patience.stall_seconds) {}

  Status put(const std::string& name, std::string_view bytes) override {
    if (bytes.size() > kObjectBytesMax) return {ErrorCode::kTooLarge, url_of(name) + " would be too large"};
    return call_object(Method::kCreate, name, bytes).status();
  }

  Result<std::string> get(const std::string& name) override { return call_object(Method::kGet, name, {}); }

  Status remove(const std::string& name) override {
    const Status status = call_object(Method::kDelete, name, {}).status();
    return status.code() == ErrorCode::kNotFound ? Status() : status;
  }

  Result<std::vector<std::string>> list(const std::string& folder, const std::string& after) override {
    FLUX_RETURN_IF_ERROR(check_folder_name(folder));
    Result<std::vector<std::string>> names = first_names(folder, after);
    if (!names.ok()) return std::move(names).status().with("listing " + url_of(folder));
    return names;
  }

  std::string shown() const override { return fmt::format("{} at {}", url_of(""), place_.endpoint); }

 private:
  std::string url_of(std::string_view name) const {
    return fmt::format("s3://{}/{}{}", place_.bucket, place_.prefix, name);
  }

  Result<std::string> call_object(Method method, const std::string& name, std::string_view bytes) {
    FLUX_RETURN_IF_ERROR(check_object_name(name));
    Result<std::string> body = call({method, fmt::format("/{}/{}{}", place_.bucket, place_.prefix, name), bytes});
    if (!body.ok()) return std::move(body).status().with(url_of(name));
    return body;
  }

  // Returns the body of a successful answer.
  Result<std::string> call(const HttpRequest& request) {
    const auto give_up_at = std::chrono::steady_clock::now() + patience_.retry_for;
    std::chrono::milliseconds backoff = patience_.first_backoff;
    for (int tries = 1;; ++tries) {
      // The file may be empty or missing for a moment while another program renews it.
      const Result<Credentials> credentials = read_credentials(place_.credentials_file);
      Result<std::string> body = credentials.ok()
                                     ? call_once(request, *credentials)
                                     : Status(ErrorCode::kPermissionDenied, credentials.status().message());
      if (credentials.ok() && body.status().code() != ErrorCode::kUnavailable) return body;
      if (tries > 1 && std::chrono::steady_clock::now() >= give_up_at) return body;
      std::this_thread::sleep_for(backoff * static_cast<int64_t>(50 + system_entropy() % 51) / 100);
      backoff = std::min(backoff * 2, patience_.first_backoff * 20);
    }
  }

  Result<std::string> call_once(const HttpRequest& request, const Credentials& credentials) {
    FLUX_TRY(HttpAnswer answer, client_.send(request, credentials));
    if (answer.status == 200 || (answer.status == 204 && request.method != Method::kGet)) return std::move(answer.body);
    return error_of(answer, credentials);
  }

  Result<S3Page> read_page(const std::string& folder, const std::string& after, const std::string& token) {
    std::string target = fmt::format("/{}?", place_.bucket);
    if (!token.empty()) target += "continuation-token=" + percent_encoded(token) + "&";
    target += "list-type=2&prefix=" + percent_encoded(place_.prefix + folder);
    // MinIO refuses a start outside the prefix.
    if (after.starts_with(folder) && !after.empty()) target += "&start-after=" + percent_encoded(place_.prefix + after);
    FLUX_TRY(const std::string body, call({Method::kGet, std::move(target), {}}));
    return parse_s3_page(body);
  }

  // A page may be empty, or hold only foreign keys, although more follow.
  Result<std::vector<std::string>> first_names(const std::string& folder, const std::string& after) {
    constexpr int kPagesMax = 10'000;
    std::vector<std::string> names;
    std::string token;
    for (int pages = 0; pages < kPagesMax; ++pages) {
      FLUX_TRY(S3Page page, read_page(folder, after, token));
      for (const std::string& key : page.keys) {
        if (!key.starts_with(place_.prefix + folder)) continue;
        std::string name = key.substr(place_.prefix.size());
        if (!is_object_name(name) || name <= after) continue;
        if (!names.empty() && name <= names.back()) return Status(ErrorCode::kIo, "the server does not list in order");
        names.push_back(std::move(name));
      }
      if (!names.empty() || page.next_token.empty()) return names;
      if (page.next_token == token) break;
      token = std::move(page.next_token);
    }
    return Status(ErrorCode::kIo, "the server's pages do not end");
  }

  const S3Place place_;
  const S3Patience patience_;
  HttpClient client_;
};

}  // namespace

Result<std::unique_ptr<Store>> make_s3_store(S3Place place, S3Patience patience) {
  FLUX_RETURN_IF_ERROR(read_credentials(place.credentials_file).status());
  return std::unique_ptr<Store>(std::make_unique<S3Store>(std::move(place), patience));
}

}  // namespace flux::backup
