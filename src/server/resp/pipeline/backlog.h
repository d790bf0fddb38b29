// Input that a connection has taken from its stream and not begun yet, because the client does not read its replies.
#pragma once

#include <string>
#include <string_view>

namespace flux::server::resp {

class Backlog {
 public:
  bool empty() const { return bytes_.empty(); }
  size_t size() const { return bytes_.size() - begin_; }
  size_t capacity() const { return bytes_.capacity(); }
  std::string_view view() const { return std::string_view(bytes_).substr(begin_); }
  void append(std::string_view more) { bytes_.append(more); }
  // Frees the memory when half of it is consumed, so that each byte is copied about once.
  void consume(size_t count) {
    begin_ += count;
    if (begin_ < bytes_.size() - begin_) return;
    std::string(view()).swap(bytes_);
    begin_ = 0;
  }

 private:
  std::string bytes_;
  size_t begin_ = 0;  // Invariant: before the end, unless there are no bytes
};

}  // namespace flux::server::resp
