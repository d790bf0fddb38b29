// Writes values as RESP2 or RESP3, appended to a string.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "commands/reply.h"

namespace flux::server::resp {

class Reply final : public commands::Reply {
 public:
  Reply(std::string& out, int protocol) : commands::Reply(protocol), out_(out) {}

  // For the answer to HELLO, which already has the new version.
  void set_protocol(int protocol) { protocol_ = protocol; }
  void ok() override { out_.append("+OK\r\n"); }
  void simple(std::string_view text) override { line('+', text); }
  void error(std::string_view text) override { line('-', text.substr(0, text.find_last_not_of("\r\n") + 1)); }
  void error(const Status& status) override;
  void integer(int64_t value) override;
  void boolean(bool value) override { protocol_ >= 3 ? line('#', value ? "t" : "f") : integer(value ? 1 : 0); }
  void bulk(std::string_view bytes) override;
  void real(double value);
  void real(std::string_view decimal) override { protocol_ >= 3 ? line(',', decimal) : bulk(decimal); }
  void null() override { out_.append(protocol_ >= 3 ? "_\r\n" : "$-1\r\n"); }
  void null_array() override { out_.append(protocol_ >= 3 ? "_\r\n" : "*-1\r\n"); }
  void array(size_t size) override { header('*', size); }
  // A map of `pairs` keys and values. RESP2 has no maps: it gets a flat array.
  void map(size_t pairs) override { protocol_ >= 3 ? header('%', pairs) : header('*', pairs * 2); }
  void set(size_t size) override { header(protocol_ >= 3 ? '~' : '*', size); }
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
};

}  // namespace flux::server::resp
