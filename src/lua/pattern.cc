#include "lua/pattern.h"

#include <algorithm>
#include <cctype>

#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// `name` is the character after '%'.
bool is_in_class(uint8_t name, uint8_t c) {
  const auto unless_upper = [&](bool is_in) { return is_in != (std::isupper(name) != 0); };
  switch (std::tolower(name)) {
    case 'a':
      return unless_upper(std::isalpha(c) != 0);
    case 'c':
      return unless_upper(std::iscntrl(c) != 0);
    case 'd':
      return unless_upper(std::isdigit(c) != 0);
    case 'l':
      return unless_upper(std::islower(c) != 0);
    case 'p':
      return unless_upper(std::ispunct(c) != 0);
    case 's':
      return unless_upper(std::isspace(c) != 0);
    case 'u':
      return unless_upper(std::isupper(c) != 0);
    case 'w':
      return unless_upper(std::isalnum(c) != 0);
    case 'x':
      return unless_upper(std::isxdigit(c) != 0);
    case 'z':
      return unless_upper(c == 0);
    default:
      return name == c;
  }
}

bool is_in_item(std::string_view item, char character) {
  const auto c = static_cast<uint8_t>(character);
  const auto byte = [&](size_t i) { return static_cast<uint8_t>(item[i]); };
  if (item[0] == '%') return is_in_class(byte(1), c);
  if (item[0] != '[') return item[0] == '.' || item[0] == character;
  const bool is_negated = item[1] == '^';
  const size_t end = item.size() - 1;
  bool found = false;
  for (size_t i = is_negated ? 2 : 1; i < end && !found; ++i) {
    if (item[i] == '%') {
      found = is_in_class(byte(++i), c);
    } else if (i + 2 < end && item[i + 1] == '-') {
      found = byte(i) <= c && c <= byte(i + 2);
      i += 2;
    } else {
      found = byte(i) == c;
    }
  }
  return found != is_negated;
}

}  // namespace

Matcher::Matcher(lua_State* vm, std::string_view subject, std::string_view pattern, bool may_anchor)
    : vm_(vm),
      meter_(meter_of(vm)),
      subject_(subject),
      pattern_(pattern.substr(0, pattern.find('\0'))),
      is_anchored_(may_anchor && pattern.starts_with('^')) {
  if (is_anchored_) pattern_.remove_prefix(1);
}

bool Matcher::find(size_t from) {
  for (begin_ = from; begin_ <= subject_.size(); ++begin_) {
    count_ = 0;
    if (match(begin_, pattern_, 0)) return true;
    if (is_anchored_) break;
  }
  return false;
}

void Matcher::push_capture(size_t index) const {
  if (index == 0 && count_ == 0) return push(vm_, matched());
  if (index >= count_) fail(vm_, "invalid capture index");
  const Capture& capture = captures_[index];
  if (capture.kind == Capture::kOpen) fail(vm_, "unfinished capture");
  if (capture.kind == Capture::kPosition) return push_count(vm_, capture.begin + 1);
  meter_.spend_bytes(capture.size);
  push(vm_, subject_.substr(capture.begin, capture.size));
}

int Matcher::push_captures() const {
  const size_t count = std::max<size_t>(count_, 1);
  luaL_checkstack(vm_, static_cast<int>(count) + 2, "too many captures");
  for (size_t i = 0; i < count; ++i) push_capture(i);
  return static_cast<int>(count);
}

bool Matcher::match(size_t at, std::string_view pattern, int depth) {
  if (++depth > kDepthMax) fail(vm_, "pattern too complex");
  for (meter_.spend(1); !pattern.empty() && pattern != "$"; meter_.spend(1)) {
    if (pattern[0] == '(') return open_capture(at, pattern.substr(1), depth);
    if (pattern[0] == ')') return close_capture(at, pattern.substr(1), depth);
    const char escaped = pattern[0] == '%' && pattern.size() > 1 ? pattern[1] : '\0';
    if (escaped == 'b') {
      if (!skip_balanced(at, pattern)) return false;
    } else if (escaped == 'f') {
      if (!skip_frontier(at, pattern)) return false;
    } else if (escaped >= '0' && escaped <= '9') {
      if (!skip_reference(at, pattern)) return false;
    } else {
      const std::string_view item = take_item(pattern);
      const char next = pattern.empty() ? '\0' : pattern[0];
      if (next == '*' || next == '+' || next == '-' || next == '?')
        return match_repeated(at, item, next, pattern.substr(1), depth);
      if (!accepts(item, at++)) return false;
    }
  }
  end_ = at;
  return pattern.empty() || at == subject_.size();
}

bool Matcher::match_repeated(size_t at, std::string_view item, char quantifier, std::string_view pattern, int depth) {
  if (quantifier == '-') {
    while (!match(at, pattern, depth)) {
      if (!accepts(item, at++)) return false;
    }
    return true;
  }
  const size_t least = quantifier == '+' ? 1 : 0;
  const size_t most = quantifier == '?' ? 1 : SIZE_MAX;
  size_t count = 0;
  while (count < most && accepts(item, at + count)) ++count;
  for (++count; count > least;) {
    if (match(at + --count, pattern, depth)) return true;
  }
  return false;
}

bool Matcher::open_capture(size_t at, std::string_view pattern, int depth) {
  if (count_ == captures_.size()) fail(vm_, "too many captures");
  const bool is_position = pattern.starts_with(')');
  captures_[count_++] = {is_position ? Capture::kPosition : Capture::kOpen, at, 0};
  if (match(at, pattern.substr(is_position ? 1 : 0), depth)) return true;
  --count_;
  return false;
}

bool Matcher::close_capture(size_t at, std::string_view pattern, int depth) {
  for (size_t i = count_; i-- > 0;) {
    Capture& capture = captures_[i];
    if (capture.kind != Capture::kOpen) continue;
    capture.kind = Capture::kText;
    capture.size = at - capture.begin;
    if (match(at, pattern, depth)) return true;
    capture.kind = Capture::kOpen;
    return false;
  }
  fail(vm_, "invalid pattern capture");
}

bool Matcher::skip_balanced(size_t& at, std::string_view& pattern) {
  if (pattern.size() < 4) fail(vm_, "unbalanced pattern");
  const char opening = pattern[2];
  const char closing = pattern[3];
  pattern.remove_prefix(4);
  if (!subject_.substr(at++).starts_with(opening)) return false;
  int open = 1;
  for (; open > 0 && at < subject_.size(); ++at) {
    meter_.spend(1);
    open += subject_[at] == closing ? -1 : subject_[at] == opening ? 1 : 0;
  }
  return open == 0;
}

bool Matcher::skip_frontier(size_t at, std::string_view& pattern) {
  pattern.remove_prefix(2);
  if (!pattern.starts_with('[')) fail(vm_, "missing '[' after '%f' in pattern");
  const std::string_view set = take_item(pattern);
  return !is_in_item(set, at > 0 ? subject_[at - 1] : '\0') &&
         is_in_item(set, at < subject_.size() ? subject_[at] : '\0');
}

bool Matcher::skip_reference(size_t& at, std::string_view& pattern) {
  const auto index = static_cast<size_t>(pattern[1] - '1');
  pattern.remove_prefix(2);
  if (index >= count_ || captures_[index].kind == Capture::kOpen) fail(vm_, "invalid capture index");
  const Capture& capture = captures_[index];
  meter_.spend_bytes(capture.size);
  const std::string_view here = subject_.substr(at, capture.size);
  at += capture.size;
  return capture.kind == Capture::kText && here == subject_.substr(capture.begin, capture.size);
}

std::string_view Matcher::take_item(std::string_view& pattern) {
  if (pattern == "%") fail(vm_, "malformed pattern (ends with '%')");
  size_t size = pattern[0] == '%' ? 2 : 1;
  if (pattern[0] == '[') {
    // The first member of a set may be ']'.
    const size_t first = pattern.starts_with("[^") ? 2 : 1;
    size = first;
    while (size < pattern.size() && (size == first || pattern[size] != ']')) size += pattern[size] == '%' ? 2U : 1U;
    if (++size > pattern.size()) fail(vm_, "malformed pattern (missing ']')");
    meter_.spend(size);
  }
  const std::string_view item = pattern.substr(0, size);
  pattern.remove_prefix(size);
  return item;
}

bool Matcher::accepts(std::string_view item, size_t at) {
  meter_.spend(item.size());
  return at < subject_.size() && is_in_item(item, subject_[at]);
}

}  // namespace flux::lua
