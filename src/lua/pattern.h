// Matches the patterns of Lua 5.1 (reference manual, section 5.4.1). Matching can take exponential time, so each step
// is reported to the meter.
#pragma once

#include <array>
#include <cstddef>
#include <string_view>

#include "lua/meter.h"

namespace flux::lua {

// A malformed pattern raises a Lua error once the matcher reaches the mistake.
class Matcher {
 public:
  // With `may_anchor`, a '^' at the start of the pattern anchors it. The texts must outlive the matcher.
  Matcher(lua_State* vm, std::string_view subject, std::string_view pattern, bool may_anchor);

  // Finds the first match that begins at `from` or later.
  bool find(size_t from);
  bool is_anchored() const { return is_anchored_; }

  // REQUIRES: the last find() returned true.
  size_t begin() const { return begin_; }
  size_t end() const { return end_; }
  std::string_view matched() const { return subject_.substr(begin_, end_ - begin_); }
  bool has_captures() const { return count_ > 0; }
  // In a pattern without captures, the whole match counts as capture 0.
  void push_capture(size_t index) const;
  int push_captures() const;

 private:
  struct Capture {
    enum Kind { kOpen, kText, kPosition } kind;
    size_t begin;
    size_t size;
  };

  // These functions match all of `pattern` from `at` on, and set end_.
  bool match(size_t at, std::string_view pattern, int depth);
  bool match_repeated(size_t at, std::string_view item, char quantifier, std::string_view pattern, int depth);
  bool open_capture(size_t at, std::string_view pattern, int depth);
  bool close_capture(size_t at, std::string_view pattern, int depth);

  // These functions consume one element of `pattern`, and advance `at`.
  bool skip_balanced(size_t& at, std::string_view& pattern);
  bool skip_frontier(size_t at, std::string_view& pattern);
  bool skip_reference(size_t& at, std::string_view& pattern);

  // An item stands for one character: a literal, '.', a class or a set.
  std::string_view take_item(std::string_view& pattern);
  bool accepts(std::string_view item, size_t at);

  lua_State* vm_;
  Meter& meter_;
  std::string_view subject_;
  std::string_view pattern_;
  bool is_anchored_;
  size_t begin_ = 0;
  size_t end_ = 0;
  size_t count_ = 0;
  std::array<Capture, LUA_MAXCAPTURES> captures_{};
};

}  // namespace flux::lua
