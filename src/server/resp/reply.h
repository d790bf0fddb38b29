// Writes values as RESP2 or RESP3, appended to a string.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::server::resp {

// The part of a client's word that an error quotes: at most 128 bytes, up to the first zero byte, as in Redis.
constexpr size_t kShownBytesMax = 128;
inline std::string_view shown(std::string_view word, size_t bytes_max = kShownBytesMax) {
  return word.substr(0, std::min(bytes_max, word.find('\0')));
}

class Reply {
 public:
  Reply(std::string& out, int protocol) : out_(out), protocol_(protocol) {}

  int protocol() const { return protocol_; }
  // For the answer to HELLO, which already has the new version.
  void set_protocol(int protocol) { protocol_ = protocol; }
  void ok() { out_.append("+OK\r\n"); }
  void simple(std::string_view text) { line('+', text); }
  // `text` is the whole line after '-', such as "ERR syntax error".
  void error(std::string_view text) { line('-', text.substr(0, text.find_last_not_of("\r\n") + 1)); }
  void error(const Status& status);
  void integer(int64_t value);
  void bulk(std::string_view bytes);
  void real(double value);
  void real(std::string_view decimal) { protocol_ >= 3 ? line(',', decimal) : bulk(decimal); }
  void null() { out_.append(protocol_ >= 3 ? "_\r\n" : "$-1\r\n"); }
  void null_array() { out_.append(protocol_ >= 3 ? "_\r\n" : "*-1\r\n"); }
  void array(size_t size) { header('*', size); }
  // A map of `pairs` keys and values. RESP2 has no maps: it gets a flat array.
  void map(size_t pairs) { protocol_ >= 3 ? header('%', pairs) : header('*', pairs * 2); }
  void set(size_t size) { header(protocol_ >= 3 ? '~' : '*', size); }
  // An array that answers no request.
  void push(size_t size) { header(protocol_ >= 3 ? '>' : '*', size); }
  // Elements that were written by another Reply.
  void encoded(std::string_view bytes) { out_.append(bytes); }
  // Text for people, such as INFO's.
  void verbatim(std::string_view text);

 private:
  void header(char type, size_t size);
  void line(char type, std::string_view text);

  std::string& out_;
  int protocol_;
};

}  // namespace flux::server::resp
