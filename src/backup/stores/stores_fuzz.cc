// Feeds any bytes to the parsers of places, credentials and the answers of S3.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "backup/stores/credentials.h"
#include "backup/stores/names.h"
#include "backup/stores/place.h"
#include "backup/stores/s3_answers.h"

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
    const std::string url = s3->endpoint + "/" + s3->bucket + "/" + s3->prefix + s3->region;
    FLUX_CHECK(is_text(url));
    FLUX_CHECK(url.find_first_of("@?#% ") == std::string::npos);
  }
  const flux::Result<Credentials> keys = parse_credentials(bytes);
  FLUX_CHECK(is_text(keys.ok() ? keys->key + keys->secret + keys->token : keys.status().message()));
  FLUX_CHECK(is_text(parse_s3_page(bytes).status().message()));
  FLUX_CHECK(is_text(printable(parse_s3_error(bytes).message)));
  return 0;
}
