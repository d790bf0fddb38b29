#include "backup/stores/s3_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <thread>

#include "backup/stores/http_client.h"
#include "backup/stores/names.h"
#include "backup/stores/s3_answers.h"
#include "backup/stores/s3_refusals.h"
#include "backup/stores/web_identity.h"
#include "base/entropy.h"
#include "base/log.h"

namespace flux::backup {
namespace {

using Method = HttpRequest::Method;

// Returns the value of the header that has this end, since each provider has its own prefix.
std::string_view header_ending(const HttpAnswer& answer, std::string_view end) {
  const auto found = std::ranges::find_if(answer.headers, [&](const auto& each) { return each.first.ends_with(end); });
  return found != answer.headers.end() ? std::string_view(found->second) : std::string_view();
}

// Returns the URL of the bucket, without a '/' at its end.
std::string bucket_url_of(const S3Place& place) {
  if (!place.has_virtual_host) return fmt::format("{}/{}", place.endpoint, place.bucket);
  return std::string(place.endpoint).insert(place.endpoint.find("//") + 2, place.bucket + ".");
}

class S3Store final : public Store {
 public:
  S3Store(S3Place place, S3Patience patience)
      : place_(std::move(place)),
        bucket_url_(bucket_url_of(place_)),
        patience_(patience),
        client_(place_.ca_file, patience.stall_seconds),
        provider_(place_.provider) {
    if (!place_.web_identity.endpoint.empty()) web_identity_.emplace(place_.web_identity, client_);
  }

  Status put(const std::string& name, std::string_view bytes) override {
    if (bytes.size() > kObjectBytesMax) return {ErrorCode::kTooLarge, url_of(name) + " would be too large"};
    FLUX_TRY(const HttpAnswer answer, call_object(Method::kCreate, name, bytes));
    const bool is_unguarded = provider().overwrites_if_versioned && !header_ending(answer, "-version-id").empty();
    if (is_unguarded && !has_told_of_overwriting_.exchange(true)) {
      log::error(
          "{} has versioning, so this provider lets a write replace an object -> two agents could destroy the "
          "backup; use a bucket that never had versioning",
          shown());
    }
    return {};
  }

  Result<std::string> get(const std::string& name) override {
    FLUX_TRY(HttpAnswer answer, call_object(Method::kGet, name, {}));
    return std::move(answer.body);
  }

  Status remove(const std::string& name) override {
    const Result<HttpAnswer> answer = call_object(Method::kDelete, name, {});
    if (!answer.ok()) return answer.status().code() == ErrorCode::kNotFound ? Status() : answer.status();
    if (keeps_deleted(*answer) && !has_told_of_versions_.exchange(true)) {
      log::warn(
          "{} has versioning and keeps deleted objects -> pruning frees no space until a lifecycle rule of the "
          "bucket expires noncurrent versions",
          shown());
    }
    return {};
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

  std::string url_of_query(std::string_view query) const {
    return fmt::format("{}{}?{}", bucket_url_, place_.has_virtual_host ? "/" : "", query);
  }

  const Provider& provider() const {
    const Provider* const known = provider_;
    return known != nullptr ? *known : providers().front();
  }

  // The version "null" is that of a bucket whose versioning is suspended, where a deletion frees new objects.
  bool keeps_deleted(const HttpAnswer& deletion) {
    if (provider().announces_versions) {
      return header_ending(deletion, "-delete-marker") == "true" && header_ending(deletion, "-version-id") != "null";
    }
    if (has_asked_for_versioning_.exchange(true)) return false;
    const Result<HttpAnswer> answer = call({Method::kGet, url_of_query("versioning="), {}});
    if (!answer.ok()) {
      log::info("cannot see whether {} has versioning, with which pruning frees no space: {}", shown(),
                answer.status().message());
    }
    return answer.ok() && says_versioning_is_on(answer->body);
  }

  Result<HttpAnswer> call_object(Method method, const std::string& name, std::string_view bytes) {
    FLUX_RETURN_IF_ERROR(check_object_name(name));
    Result<HttpAnswer> answer = call({method, fmt::format("{}/{}{}", bucket_url_, place_.prefix, name), bytes});
    if (!answer.ok()) return std::move(answer).status().with(url_of(name));
    return answer;
  }

  // Returns a successful answer.
  Result<HttpAnswer> call(const HttpRequest& request) {
    const auto give_up_at = std::chrono::steady_clock::now() + patience_.retry_for;
    std::chrono::milliseconds backoff = patience_.first_backoff;
    for (int tries = 1;; ++tries) {
      bool may_pass = false;
      Result<HttpAnswer> answer = call_once(request, may_pass);
      if (!may_pass && answer.status().code() != ErrorCode::kUnavailable) return answer;
      if (tries > 1 && std::chrono::steady_clock::now() >= give_up_at) return answer;
      std::this_thread::sleep_for(backoff * static_cast<int64_t>(50 + system_entropy() % 51) / 100);
      backoff = std::min(backoff * 2, patience_.first_backoff * 20);
    }
  }

  // Sets `may_pass` if an error other than kUnavailable is worth another try.
  Result<HttpAnswer> call_once(const HttpRequest& request, bool& may_pass) {
    const Result<Credentials> credentials =
        web_identity_ ? web_identity_->credentials() : read_credentials(place_.credentials_file);
    if (!credentials.ok() && web_identity_) return credentials.status();
    // The file may be empty or missing for a moment while another program renews it.
    may_pass = !credentials.ok();
    if (may_pass) return Status(ErrorCode::kPermissionDenied, credentials.status().message());
    const Signer signer{*credentials, provider(), place_.region};
    FLUX_TRY(HttpAnswer answer, client_.send(request, &signer));
    const Provider* unknown = nullptr;
    provider_.compare_exchange_strong(unknown, provider_of_answer(answer.headers));
    if (answer.status == 200 || (answer.status == 204 && request.method != Method::kGet)) return answer;
    const bool needs_renewal = web_identity_ && refuses_credentials(answer);
    if (needs_renewal) web_identity_->discard(*credentials);
    // The request may have failed because it was not spelled as this provider wants it.
    may_pass = needs_renewal || (&signer.provider != &provider() && request.method == Method::kCreate);
    return refusal_of_s3(request.method, answer, {credentials->token, credentials->secret});
  }

  // `from`: the page before; empty for the first one.
  Result<S3Page> read_page(const std::string& folder, const std::string& after, const S3Page& from) {
    const std::string prefix = "prefix=" + percent_encoded(place_.prefix + folder);
    // MinIO refuses a start outside the prefix.
    const std::string start = after.starts_with(folder) && !after.empty() ? place_.prefix + after : "";
    std::string query;
    if (from.next_token.empty() ? lists_by_marker_.load() : from.has_marker) {
      const std::string marker = std::max(start, from.next_token);
      query = (marker.empty() ? "" : "marker=" + percent_encoded(marker) + "&") + prefix;
    } else {
      if (!from.next_token.empty()) query = "continuation-token=" + percent_encoded(from.next_token) + "&";
      query += "list-type=2&" + prefix;
      if (!start.empty()) query += "&start-after=" + percent_encoded(start);
    }
    FLUX_TRY(const HttpAnswer answer, call({Method::kGet, url_of_query(query), {}}));
    FLUX_TRY(S3Page page, parse_s3_page(answer.body));
    if (page.has_marker) lists_by_marker_ = true;
    return page;
  }

  // A page may be empty, or hold only foreign keys, although more follow.
  Result<std::vector<std::string>> first_names(const std::string& folder, const std::string& after) {
    constexpr int kPagesMax = 10'000;
    std::vector<std::string> names;
    S3Page last;
    for (int pages = 0; pages < kPagesMax; ++pages) {
      FLUX_TRY(S3Page page, read_page(folder, after, last));
      for (const std::string& key : page.keys) {
        if (!key.starts_with(place_.prefix + folder)) continue;
        std::string name = key.substr(place_.prefix.size());
        if (!is_object_name(name) || name <= after) continue;
        if (!names.empty() && name <= names.back()) return Status(ErrorCode::kIo, "the server does not list in order");
        names.push_back(std::move(name));
      }
      if (!names.empty() || page.next_token.empty()) return names;
      if (page.next_token == last.next_token) break;
      last = std::move(page);
    }
    return Status(ErrorCode::kIo, "the server's pages do not end");
  }

  const S3Place place_;
  const std::string bucket_url_;
  const S3Patience patience_;
  HttpClient client_;
  std::optional<WebIdentity> web_identity_;
  // The store learns these from the answers.
  std::atomic<const Provider*> provider_;
  std::atomic<bool> lists_by_marker_ = false;
  std::atomic<bool> has_asked_for_versioning_ = false;
  std::atomic<bool> has_told_of_versions_ = false;
  std::atomic<bool> has_told_of_overwriting_ = false;
};

}  // namespace

Result<std::unique_ptr<Store>> make_s3_store(S3Place place, S3Patience patience, BadCredentials bad) {
  const WebIdentityPlace& identity = place.web_identity;
  if (!identity.endpoint.empty() && identity.token_file.empty()) {
    return invalid_argument(
        "sts-endpoint needs web-identity-token-file=FILE, or the variable AWS_WEB_IDENTITY_TOKEN_FILE");
  }
  const Status read = identity.endpoint.empty() ? read_credentials(place.credentials_file).status()
                                                : read_token(identity.token_file).status();
  if (!read.ok()) return bad == BadCredentials::kMayPass ? Status(ErrorCode::kUnavailable, read.message()) : read;
  return std::unique_ptr<Store>(std::make_unique<S3Store>(std::move(place), patience));
}

}  // namespace flux::backup
