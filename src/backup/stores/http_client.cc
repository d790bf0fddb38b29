#include "backup/stores/http_client.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "backup/stores/names.h"
#include "backup/stores/store.h"
#include "base/text.h"
#include "base/values.h"

namespace flux::backup {
namespace {

struct Transfer {
  std::string_view body;
  size_t sent = 0;
  std::string received;
  HttpHeaders headers;
  bool too_large = false;
  std::array<char, CURL_ERROR_SIZE> error{};
};

size_t on_send(char* buffer, size_t /*one*/, size_t room, void* data) {
  Transfer& transfer = *static_cast<Transfer*>(data);
  const size_t size = transfer.body.copy(buffer, room, transfer.sent);
  transfer.sent += size;
  return size;
}

// curl starts again by itself if the server has closed an idle connection.
int on_seek(void* data, curl_off_t offset, int /*from_start*/) {
  Transfer& transfer = *static_cast<Transfer*>(data);
  transfer.sent = std::min(static_cast<size_t>(offset), transfer.body.size());
  return CURL_SEEKFUNC_OK;
}

size_t on_receive(char* bytes, size_t /*one*/, size_t size, void* data) {
  Transfer& transfer = *static_cast<Transfer*>(data);
  transfer.too_large = transfer.received.size() + size > kObjectBytesMax;
  if (transfer.too_large) return 0;
  transfer.received.append(bytes, size);
  return size;
}

size_t on_header(char* bytes, size_t /*one*/, size_t size, void* data) {
  constexpr size_t kHeadersMax = 200;
  HttpHeaders& headers = static_cast<Transfer*>(data)->headers;
  const std::string_view line(bytes, size);
  if (const size_t colon = line.find(':'); colon != std::string_view::npos && headers.size() < kHeadersMax) {
    headers[lower(line.substr(0, colon))] = trimmed(line.substr(colon + 1));
  }
  return size;
}

template <typename T>
bool set(CURL* handle, CURLoption option, T value) {
  return curl_easy_setopt(handle, option, value) == CURLE_OK;
}

struct FreeHeaders {
  void operator()(curl_slist* list) const { curl_slist_free_all(list); }
};
using Headers = std::unique_ptr<curl_slist, FreeHeaders>;

std::string base64_of(std::span<const unsigned char> hash) {
  std::array<unsigned char, 2 * EVP_MAX_MD_SIZE> text{};
  const int size = EVP_EncodeBlock(text.data(), hash.data(), static_cast<int>(hash.size()));
  return {text.begin(), text.begin() + size};
}

// A bucket with Object Lock refuses a PUT without such a header. All providers know MD5, but OpenSSL in FIPS mode
// lacks it.
std::string checksum_header(std::string_view body, std::span<const unsigned char> sha256) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> md5{};
  unsigned int size = 0;
  if (EVP_Digest(body.data(), body.size(), md5.data(), &size, EVP_md5(), nullptr) != 1) {
    return "x-amz-checksum-sha256: " + base64_of(sha256);
  }
  return "Content-MD5: " + base64_of({md5.data(), size});
}

Headers signed_headers_of(const HttpRequest& request, const Signer& signer) {
  // curl 7.88 does not hash an upload itself. The server checks the body against the hash.
  std::array<unsigned char, SHA256_DIGEST_LENGTH> hash{};
  SHA256(reinterpret_cast<const unsigned char*>(request.body.data()), request.body.size(), hash.data());
  const std::string_view word = signer.provider.header_word;
  std::vector<std::string> lines = {fmt::format("x-{}-content-sha256: {:02x}", word, fmt::join(hash, ""))};
  if (request.method == HttpRequest::Method::kCreate) {
    lines.push_back(checksum_header(request.body, hash));
    for (const std::string_view line : signer.provider.create_headers) {
      if (!line.empty()) lines.emplace_back(line);
    }
  }
  if (!signer.credentials.token.empty()) {
    lines.push_back(fmt::format("x-{}-security-token: {}", word, signer.credentials.token));
  }
  curl_slist* list = nullptr;
  for (const std::string& line : lines) {
    list = curl_slist_append(list, line.c_str());
    FLUX_CHECK(list != nullptr);
  }
  return Headers(list);
}

bool set_signature(CURL* handle, const Signer& signer) {
  const Provider& provider = signer.provider;
  const std::string words =
      fmt::format("{}:{}:{}:{}", provider.algorithm_word, provider.header_word, signer.region, provider.service);
  return set(handle, CURLOPT_AWS_SIGV4, words.c_str()) &&
         set(handle, CURLOPT_USERNAME, signer.credentials.key.c_str()) &&
         set(handle, CURLOPT_PASSWORD, signer.credentials.secret.c_str());
}

bool set_transfer(CURL* handle, HttpRequest::Method method, Transfer& transfer) {
  if (!set(handle, CURLOPT_ERRORBUFFER, transfer.error.data()) || !set(handle, CURLOPT_WRITEFUNCTION, &on_receive) ||
      !set(handle, CURLOPT_WRITEDATA, &transfer) || !set(handle, CURLOPT_HEADERFUNCTION, &on_header) ||
      !set(handle, CURLOPT_HEADERDATA, &transfer)) {
    return false;
  }
  switch (method) {
    case HttpRequest::Method::kGet:
      return true;
    case HttpRequest::Method::kDelete:
      return set(handle, CURLOPT_CUSTOMREQUEST, "DELETE");
    case HttpRequest::Method::kPostForm:
      return set(handle, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(transfer.body.size())) &&
             set(handle, CURLOPT_POSTFIELDS, transfer.body.data());
    case HttpRequest::Method::kCreate:
      break;
  }
  return set(handle, CURLOPT_UPLOAD, 1L) && set(handle, CURLOPT_UPLOAD_BUFFERSIZE, static_cast<long>(512_KiB)) &&
         set(handle, CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(transfer.body.size())) &&
         set(handle, CURLOPT_READFUNCTION, &on_send) && set(handle, CURLOPT_READDATA, &transfer) &&
         set(handle, CURLOPT_SEEKFUNCTION, &on_seek) && set(handle, CURLOPT_SEEKDATA, &transfer);
}

// Debian's libcurl knows only Debian's file of authorities, and the tarball takes it to other systems.
std::string authorities_of_other_system() {
  if (::access("/etc/ssl/certs/ca-certificates.crt", R_OK) == 0) return {};
  for (const char* const path : {"/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}) {
    if (::access(path, R_OK) == 0) return path;
  }
  return {};
}

Status error_of(CURLcode code, const Transfer& transfer) {
  if (transfer.too_large) return {ErrorCode::kTooLarge, "the answer is too large for an object"};
  const std::string text = printable(transfer.error[0] != '\0' ? transfer.error.data() : curl_easy_strerror(code));
  if (code == CURLE_PEER_FAILED_VERIFICATION) {
    return {ErrorCode::kIo, text + "; if the server has a private authority, add ca=FILE"};
  }
  const bool lasting = code == CURLE_SSL_CACERT_BADFILE || code == CURLE_URL_MALFORMAT ||
                       code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_BAD_FUNCTION_ARGUMENT;
  return {lasting ? ErrorCode::kIo : ErrorCode::kUnavailable, text};
}

}  // namespace

void HttpClient::CloseHandle::operator()(void* handle) const { curl_easy_cleanup(handle); }

HttpClient::HttpClient(std::string ca_file, long stall_seconds)
    : ca_file_(ca_file.empty() ? authorities_of_other_system() : std::move(ca_file)), stall_seconds_(stall_seconds) {
  static const CURLcode kStarted = curl_global_init(CURL_GLOBAL_DEFAULT);
  FLUX_CHECK(kStarted == CURLE_OK);
}

HttpClient::Handle HttpClient::take_handle() {
  const std::lock_guard lock(mutex_);
  if (idle_.empty()) return Handle(curl_easy_init());
  Handle handle = std::move(idle_.back());
  idle_.pop_back();
  return handle;
}

bool HttpClient::configure(void* handle) const {
  if (!ca_file_.empty()) {
    if (!set(handle, CURLOPT_CAINFO, ca_file_.c_str())) return false;
    set(handle, CURLOPT_CAPATH, static_cast<const char*>(nullptr));
  }
  // An empty proxy overrides the variables of the environment. Redirects and .netrc are off by default.
  return set(handle, CURLOPT_PROXY, "") && set(handle, CURLOPT_NOSIGNAL, 1L) &&
         set(handle, CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1)) &&
         set(handle, CURLOPT_USERAGENT, "fluxkv") && set(handle, CURLOPT_TCP_KEEPALIVE, 1L) &&
         set(handle, CURLOPT_BUFFERSIZE, static_cast<long>(256_KiB)) &&
         set(handle, CURLOPT_CONNECTTIMEOUT, stall_seconds_) && set(handle, CURLOPT_LOW_SPEED_TIME, stall_seconds_) &&
         set(handle, CURLOPT_LOW_SPEED_LIMIT, static_cast<long>(1_KiB));
}

Result<HttpAnswer> HttpClient::send(const HttpRequest& request, const Signer* signer) {
  Transfer transfer;
  transfer.body = request.body;
  const Headers headers = signer != nullptr ? signed_headers_of(request, *signer) : nullptr;
  Handle handle = take_handle();
  CURL* const curl = handle.get();
  if (curl == nullptr || !configure(curl) || (signer != nullptr && !set_signature(curl, *signer)) ||
      !set_transfer(curl, request.method, transfer) || !set(curl, CURLOPT_URL, request.url.c_str()) ||
      !set(curl, CURLOPT_HTTPHEADER, headers.get())) {
    return Status(ErrorCode::kIo, "libcurl refuses an option that S3 needs");
  }
  if (const CURLcode code = curl_easy_perform(curl); code != CURLE_OK) return error_of(code, transfer);
  HttpAnswer answer{.body = std::move(transfer.received), .headers = std::move(transfer.headers)};
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &answer.status);
  // The handle forgets the options, and keeps its connection.
  curl_easy_reset(curl);
  const std::lock_guard lock(mutex_);
  idle_.push_back(std::move(handle));
  return answer;
}

}  // namespace flux::backup
