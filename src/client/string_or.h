// Lets ClientOptions take the positional initializers of two releases, which have different types at the same places.
#pragma once

#include <concepts>
#include <optional>
#include <string>
#include <utility>

namespace flux::client {

// A std::string that may also be initialized with an `Other`. It is then empty, and keeps that value for a later
// member.
template <typename Other>
class StringOr : public std::string {
 public:
  using std::string::basic_string;
  StringOr() = default;
  // NOLINTBEGIN(google-explicit-constructor): an initializer converts implicitly
  template <std::convertible_to<std::string> Text>
  StringOr(const Text& text) : std::string(text) {}
  template <std::convertible_to<Other> Value>
    requires(!std::convertible_to<Value, std::string>)
  StringOr(Value value) : other_(static_cast<Other>(value)) {}
  // NOLINTEND(google-explicit-constructor)

  template <typename Text>
    requires std::assignable_from<std::string&, const Text&>
  StringOr& operator=(const Text& text) {
    std::string::operator=(text);
    return *this;
  }

  Other other_or(Other fallback) const { return other_.value_or(fallback); }

 private:
  std::optional<Other> other_;
};

}  // namespace flux::client
