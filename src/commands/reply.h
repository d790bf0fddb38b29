// The interface to which handlers write their answers. RESP writes bytes, and the other doors build a tree.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/status.h"

namespace flux::commands {

// The elements of an aggregate follow its beginning.
class Reply {
 public:
  // 2 or 3: the version of RESP whose shapes the answer has.
  int protocol() const { return protocol_; }

  virtual void ok() = 0;
  virtual void simple(std::string_view text) = 0;
  // `text` begins with the kind of the error, as in "ERR syntax error".
  virtual void error(std::string_view text) = 0;
  virtual void error(const Status& status) = 0;
  virtual void integer(int64_t value) = 0;
  virtual void boolean(bool value) { integer(value ? 1 : 0); }
  virtual void bulk(std::string_view bytes) = 0;
  virtual void real(std::string_view decimal) = 0;
  virtual void null() = 0;
  virtual void null_array() = 0;
  virtual void array(size_t size) = 0;
  virtual void map(size_t pairs) = 0;
  virtual void set(size_t size) = 0;
  // The store's answer is malformed. Returns whether the reply has become an error; if not, nulls must complete it.
  virtual bool give_up() { return false; }

 protected:
  explicit Reply(int protocol) : protocol_(protocol) {}
  ~Reply() = default;

  int protocol_;
};

}  // namespace flux::commands
