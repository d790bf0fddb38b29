#include "rpc/framing.h"

#include <fmt/format.h>
#include <zlib.h>

#include <algorithm>
#include <charconv>
#include <limits>

#include "base/text.h"

namespace flux::rpc {
namespace {

constexpr size_t kMessageTextMax = 1_KiB;

class Inflater {
 public:
  Inflater() : ok_(inflateInit2(&stream_, kAnyWindow) == Z_OK) {}
  ~Inflater() {
    if (ok_) inflateEnd(&stream_);
  }
  Inflater(const Inflater&) = delete;
  Inflater& operator=(const Inflater&) = delete;

  Result<std::string> run(std::string_view bytes, size_t bytes_max) {
    std::string out;
    // zlib only reads its input.
    stream_.next_in = const_cast<Bytef*>(reinterpret_cast<const Bytef*>(bytes.data()));  // NOLINT
    stream_.avail_in = static_cast<uInt>(bytes.size());
    int state = ok_ ? Z_OK : Z_MEM_ERROR;
    while (state == Z_OK) {
      // The output grows with what arrives, so a small message cannot claim much memory.
      const size_t before = out.size();
      const size_t more = std::min(std::max<size_t>(4_KiB, before), bytes_max + 1 - before);
      if (more == 0) return Status(ErrorCode::kTooLarge, fmt::format("the message has more than {} bytes", bytes_max));
      out.resize(before + more);
      stream_.next_out = reinterpret_cast<Bytef*>(out.data() + before);
      stream_.avail_out = static_cast<uInt>(more);
      state = inflate(&stream_, Z_NO_FLUSH);
      out.resize(out.size() - stream_.avail_out);
    }
    if (state != Z_STREAM_END || stream_.avail_in > 0) {
      return Status(ErrorCode::kInvalidArgument, "a compressed message is malformed");
    }
    if (out.size() > bytes_max) {
      return Status(ErrorCode::kTooLarge, fmt::format("the message has more than {} bytes", bytes_max));
    }
    return out;
  }

 private:
  static constexpr int kAnyWindow = 15 + 32;  // gzip or deflate, whichever it is
  z_stream stream_{};
  const bool ok_;
};

}  // namespace

Result<std::optional<Framed>> first_message(std::string_view in, size_t bytes_max) {
  if (in.size() < kPrefixBytes) return std::optional<Framed>();
  size_t size = 0;
  for (size_t i = 1; i < kPrefixBytes; ++i) size = size << 8 | static_cast<unsigned char>(in[i]);
  if (static_cast<unsigned char>(in[0]) > 1)
    return Status(ErrorCode::kInvalidArgument, "a message prefix is malformed");
  if (size > bytes_max) {
    return Status(ErrorCode::kTooLarge, fmt::format("the message has {} bytes; {} are allowed", size, bytes_max));
  }
  if (in.size() - kPrefixBytes < size) return std::optional<Framed>();
  return std::optional(Framed{.compressed = in[0] == 1, .bytes = in.substr(kPrefixBytes, size)});
}

void append_prefix(std::string& out, size_t message_bytes) {
  out += '\0';
  for (int shift = 24; shift >= 0; shift -= 8) out += static_cast<char>(message_bytes >> shift);
}

Result<std::string> decompress(std::string_view bytes, size_t bytes_max) { return Inflater().run(bytes, bytes_max); }

std::optional<Micros> parse_timeout(std::string_view text) {
  constexpr size_t kDigitsMax = 8;
  if (text.size() < 2 || text.size() > kDigitsMax + 1) return std::nullopt;
  int64_t value = 0;
  const char* const unit = text.data() + text.size() - 1;
  const auto [end, error] = std::from_chars(text.data(), unit, value);
  if (error != std::errc() || end != unit || value < 0) return std::nullopt;
  switch (*unit) {
    case 'H':
      return Micros(value * 3'600'000'000);
    case 'M':
      return Micros(value * 60'000'000);
    case 'S':
      return Micros(value * 1'000'000);
    case 'm':
      return Micros(value * 1'000);
    case 'u':
      return Micros(value);
    case 'n':
      return Micros(value / 1'000);
    default:
      return std::nullopt;
  }
}

std::string escape_message(std::string_view text) {
  std::string out;
  for (const char c : text.substr(0, kMessageTextMax)) {
    if (c >= ' ' && c <= '~' && c != '%') {
      out += c;
    } else {
      fmt::format_to(std::back_inserter(out), "%{:02X}", static_cast<unsigned char>(c));
    }
  }
  return out;
}

std::string unescape_message(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '%' && i + 2 < text.size() && hex_digit(text[i + 1]) >= 0 && hex_digit(text[i + 2]) >= 0) {
      out += static_cast<char>(hex_digit(text[i + 1]) * 16 + hex_digit(text[i + 2]));
      i += 2;
    } else {
      out += text[i];
    }
  }
  return is_utf8(out) ? out : escape_message(out);
}

}  // namespace flux::rpc
