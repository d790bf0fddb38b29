// Lets ClientOptions take the positional initializers of two releases, which have different types at the same places.
#pragma once

#include <concepts>
#include <optional>
#include <string>

#include "base/types.h"

namespace flux::client {

// A std::string that may also be initialized with a time or a count. It is then empty, and keeps the value for a later
// member of the options.
class OptionText : public std::string {
 public:
  using std::string::basic_string;
  OptionText() = default;
  // NOLINTBEGIN(google-explicit-constructor): an initializer converts implicitly
  OptionText(const std::convertible_to<std::string> auto& text) : std::string(text) {}
  template <typename Rep, typename Period>
  OptionText(std::chrono::duration<Rep, Period> time) : time_(time) {}
  OptionText(std::integral auto count) : count_(static_cast<size_t>(count)) {}
  // NOLINTEND(google-explicit-constructor)

  template <typename Text>
    requires std::assignable_from<std::string&, const Text&>
  OptionText& operator=(const Text& text) {
    std::string::operator=(text);
    return *this;
  }

  Micros time_or(Micros fallback) const { return time_.value_or(fallback); }
  size_t count_or(size_t fallback) const { return count_.value_or(fallback); }

 private:
  std::optional<Micros> time_;
  std::optional<size_t> count_;
};

}  // namespace flux::client
