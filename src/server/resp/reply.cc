#include "server/resp/reply.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>

#include "api/errors.h"

namespace flux::server::resp {
namespace {

// One append costs less than three.
void append_number_line(std::string& out, char type, int64_t value) {
  std::array<char, 24> line;
  line[0] = type;
  char* const end = std::to_chars(line.data() + 1, line.data() + line.size() - 2, value).ptr;
  end[0] = '\r';
  end[1] = '\n';
  out.append(line.data(), static_cast<size_t>(end + 2 - line.data()));
}

}  // namespace

void Reply::error(const Status& status) { error(api::resp_error(status)); }

void Reply::integer(int64_t value) { append_number_line(out_, ':', value); }

void Reply::real(double value) { real(fmt::format("{:.17g}", value)); }

void Reply::bulk(std::string_view bytes) {
  // For a short string, a second copy costs less than two more appends.
  constexpr size_t kShortBytesMax = 255;
  if (bytes.size() <= kShortBytesMax) {
    std::array<char, kShortBytesMax + 8> whole;
    char* end = whole.data();
    *end++ = '$';
    if (bytes.size() >= 100) *end++ = static_cast<char>('0' + bytes.size() / 100);
    if (bytes.size() >= 10) *end++ = static_cast<char>('0' + bytes.size() / 10 % 10);
    *end++ = static_cast<char>('0' + bytes.size() % 10);
    end = std::copy_n("\r\n", 2, std::ranges::copy(bytes, std::copy_n("\r\n", 2, end)).out);
    out_.append(whole.data(), static_cast<size_t>(end - whole.data()));
    return;
  }
  header('$', bytes.size());
  out_.reserve(out_.size() + bytes.size() + 2);  // or the line's end would move the whole value to a larger buffer
  out_.append(bytes);
  out_.append("\r\n");
}

void Reply::verbatim(std::string_view text) {
  if (protocol_ < 3) return bulk(text);
  header('=', text.size() + 4);
  out_.append("txt:");
  out_.append(text);
  out_.append("\r\n");
}

void Reply::header(char type, size_t size) { append_number_line(out_, type, static_cast<int64_t>(size)); }

void Reply::line(char type, std::string_view text) {
  out_ += type;
  for (const char c : text) out_ += (c == '\r' || c == '\n') ? ' ' : c;
  out_.append("\r\n");
}

}  // namespace flux::server::resp
