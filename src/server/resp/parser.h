// Parses requests of the Redis serialization protocol: arrays of bulk strings, or a line of words ("inline").
//
// Parses in place: the arguments point into the given bytes. Of a request that has arrived only in part, the parser
// remembers how far it is, so that each byte is parsed once however slowly it arrives. A declared length allocates
// nothing before the bytes have arrived. https://redis.io/docs/reference/protocol-spec
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace flux::server::resp {

struct ParserLimits {
  size_t arguments_max = 0;
  size_t bulk_bytes_max = 0;
  size_t inline_bytes_max = 64 * 1024;
  std::string_view excess = "invalid";  // what the error calls a length above a limit
  size_t request_bytes_max = SIZE_MAX;
  // A request beyond the limits is skipped, unless one of its lengths exceeds this, too.
  size_t skipped_length_max = 0;
};

enum class Parsed : uint8_t {
  kRequest,     // `arguments` holds one request. It may be empty (an empty line); then there is no reply
  kIncomplete,  // more bytes are needed
  kTooLarge,    // the request is beyond a limit; see error(). Its bytes follow as kSkipped
  kSkipped,     // `consumed` bytes of such a request
  kError,       // the rest of the stream cannot be parsed; see error()
};

class Parser {
 public:
  explicit Parser(const ParserLimits& limits) : limits_(limits) {}
  // For the lengths that have not been parsed yet.
  void set_limits(const ParserLimits& limits) { limits_ = limits; }

  // Parses the first request in `data`. The caller drops `consumed` bytes: on kRequest, its size. The arguments are
  // valid until the next call, and only as long as `data` is. REQUIRES: after kIncomplete, `data` begins with the bytes
  // of the last call.
  Parsed parse(std::string_view data, size_t& consumed);

  // The size of an incomplete request, as far as its lengths tell. REQUIRES: the last result was kIncomplete.
  struct Announced {
    size_t bytes = 0;
    size_t arguments = 0;          // that have begun
    size_t missing_arguments = 0;  // after those
  };
  Announced announced() const;
  // Skips the rest of that request, as after kTooLarge. REQUIRES: announced().bytes > 0.
  Parsed abandon(size_t& consumed) { return refuse(0, {}, {}, consumed); }

  const std::vector<std::string_view>& arguments() const { return arguments_; }
  // The error without the leading "-ERR ".
  const std::string& error() const { return error_; }

 private:
  // An argument that has arrived, as its place in the request.
  struct Piece {
    size_t at;
    size_t size;
  };
  void begin();
  Parsed parse_array(std::string_view data, size_t& consumed);
  Parsed parse_inline(std::string_view data, size_t& consumed);
  Parsed fail(std::string text);
  // `length` has exceeded a limit. `header` names it for a protocol error.
  Parsed refuse(int64_t length, std::string_view header, std::string text, size_t& consumed);
  Parsed skip(std::string_view data, size_t& consumed);

  ParserLimits limits_;
  size_t at_ = 0;         // bytes of the current request that need not be parsed again; 0: it has not begun
  int64_t missing_ = 0;   // arguments of the current array that have not arrived
  size_t announced_ = 0;  // the end of the newest argument that was incomplete; 0: the request had none
  bool is_skipping_ = false;
  size_t skipped_bytes_ = 0;  // that are left of the present argument, with its CRLF
  std::vector<Piece> pieces_;
  std::vector<std::string_view> arguments_;
  std::vector<std::string> unquoted_;  // inline words that had quotes
  std::string error_;
};

}  // namespace flux::server::resp
