// Feeds any bytes to the parsers of places, credentials, tokens, and the answers of S3 and STS.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "backup/stores/credentials.h"
#include "backup/stores/names.h"
#include "backup/stores/place.h"
#include "backup/stores/s3_answers.h"
#include "backup/stores/s3_refusals.h"

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer's name
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace flux::backup;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  const auto is_text = [](const std::string& text) {
    return std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c <= '~'; });
  };
  if (const flux::Result<Place> place = parse_place(bytes, "/home"); !place.ok()) {
    FLUX_CHECK(is_text(place.status().message()));
  } else if (const auto* const s3 = std::get_if<S3Place>(&*place)) {
    const std::string url = s3->endpoint + "/" + s3->bucket + "/" + s3->prefix + s3->region + s3->web_identity.endpoint;
    FLUX_CHECK(is_text(url));
    FLUX_CHECK(url.find_first_of("@?#% ") == std::string::npos);
  }
  const flux::Result<Credentials> keys = parse_credentials(bytes);
  FLUX_CHECK(is_text(keys.ok() ? keys->key + keys->secret + keys->token : keys.status().message()));
  FLUX_CHECK(is_text(parse_s3_page(bytes).status().message()));
  const HttpAnswer refusal{.status = 400, .body = std::string(bytes)};
  FLUX_CHECK(is_text(refusal_of_s3(HttpRequest::Method::kCreate, refusal, {"secret"}).message()));
  FLUX_CHECK(is_text(refusal_of_sts(refusal, {"secret"}).message()));
  FLUX_CHECK(!says_versioning_is_on(bytes) || bytes.find("Status") != std::string_view::npos);
  const flux::Result<std::string> token = parse_token(bytes);
  FLUX_CHECK(is_text(token.ok() ? *token : token.status().message()));
  if (const flux::Result<TemporaryCredentials> lent = parse_sts_answer(bytes); lent.ok()) {
    FLUX_CHECK(is_text(lent->credentials.key + lent->credentials.secret + lent->credentials.token));
  }
  return 0;
}
