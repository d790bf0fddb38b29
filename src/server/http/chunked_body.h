// Decodes a request body in the chunked coding (RFC 9112, section 7.1). The decoder of Beast 1.81 fails an assertion,
// which ends the process, if the last chunk arrives in pieces.
//
// Pure. The outcome does not depend on how the input is cut into pieces.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::server::http {

class ChunkedBody {
 public:
  explicit ChunkedBody(size_t bytes_max) : bytes_max_(bytes_max) {}

  // Appends the content in `data` to `body`, and returns how much of `data` was used. The caller passes the rest again
  // with more input. Extensions and trailers are dropped. Errors: kInvalidArgument, kTooLarge.
  Result<size_t> take(std::string_view data, std::string& body);
  bool is_done() const { return next_ == Part::kNothing; }

 private:
  enum class Part : uint8_t { kSize, kContent, kContentEnd, kTrailer, kNothing };

  // `line` is without its end.
  Status take_line(std::string_view line, size_t body_bytes);

  const size_t bytes_max_;
  Part next_ = Part::kSize;
  size_t content_left_ = 0;  // of the present chunk
  size_t trailer_bytes_ = 0;
};

}  // namespace flux::server::http
