#include "server/http/chunked_body.h"

#include <fmt/core.h>

#include <charconv>

namespace flux::server::http {
namespace {

// Limit for a line with a size, and for all trailers together.
constexpr size_t kChunkLineBytesMax = 4096;

Status malformed_chunks(std::string_view why) {
  return invalid_argument(fmt::format("not a valid chunked body: {}", why));
}

}  // namespace

Result<size_t> ChunkedBody::take(std::string_view data, std::string& body) {
  std::string_view rest = data;
  while (!rest.empty() && !is_done()) {
    if (next_ == Part::kContent) {
      const std::string_view content = rest.substr(0, content_left_);
      body += content;
      rest.remove_prefix(content.size());
      content_left_ -= content.size();
      if (content_left_ == 0) next_ = Part::kContentEnd;
      continue;
    }
    const size_t end = rest.substr(0, kChunkLineBytesMax).find('\n');
    if (end == std::string_view::npos && rest.size() < kChunkLineBytesMax) break;
    if (end == std::string_view::npos) return malformed_chunks("a line is too long");
    // A proxy in front might see other ends of lines, and so another end of the request.
    if (end == 0 || rest.find('\r') != end - 1) return malformed_chunks("a line does not end with CRLF");
    FLUX_RETURN_IF_ERROR(take_line(rest.substr(0, end - 1), body.size()));
    rest.remove_prefix(end + 1);
  }
  return data.size() - rest.size();
}

Status ChunkedBody::take_line(std::string_view line, size_t body_bytes) {
  if (next_ == Part::kContentEnd) {
    next_ = Part::kSize;
    return line.empty() ? Status() : malformed_chunks("a chunk is longer than its size");
  }
  if (next_ == Part::kTrailer) {
    if (line.empty()) next_ = Part::kNothing;
    trailer_bytes_ += line.size();
    return trailer_bytes_ <= kChunkLineBytesMax ? Status() : malformed_chunks("the trailers are too large");
  }
  const auto [stop, error] = std::from_chars(line.data(), line.data() + line.size(), content_left_, 16);
  const size_t more = line.find_first_not_of(" \t", static_cast<size_t>(stop - line.data()));
  if (error != std::errc() || (more != std::string_view::npos && line[more] != ';')) {
    return malformed_chunks("the size of a chunk is not a hexadecimal number");
  }
  if (content_left_ > bytes_max_ - body_bytes) {
    return {ErrorCode::kTooLarge, fmt::format("the body is larger than {} bytes", bytes_max_)};
  }
  next_ = content_left_ == 0 ? Part::kTrailer : Part::kContent;
  return {};
}

}  // namespace flux::server::http
