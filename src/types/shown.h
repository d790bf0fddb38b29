// The fields of a command as a tree of plain values, for tools that show the log.
#pragma once

#include <variant>
#include <vector>

#include "types/args.h"

namespace flux::types {

// A struct or a list is a vector, a missing option is std::monostate, and an enum is its number.
struct Shown {
  std::variant<std::monostate, bool, int64_t, uint64_t, double, std::string, std::vector<Shown>> value;
};

// The `io` of a function fields() (base/fields.h).
class FieldLister {
 public:
  template <typename... Values>
  void operator()(const Values&... values) {
    (add(values), ...);
  }
  std::vector<Shown> fields;

 private:
  template <typename... Bools>
  void add(const FlagsField<Bools...>& field) {
    std::apply(*this, field.values);
  }
  template <typename T>
  void add(const FixedField<T>& field) {
    add(field.value);
  }
  template <typename T>
  void add(const std::optional<T>& value) {
    value ? add(*value) : void(fields.emplace_back());
  }
  template <typename... Alternatives>
  void add(const std::variant<Alternatives...>& value) {
    std::visit(*this, value);
  }
  template <typename T>
  void add(const FromZeroField<T>& field) {
    add(field.value);
  }
  template <typename T>
  void add(const Several<T>& values) {
    add_list(values);
  }
  template <typename T>
  void add(const std::vector<T>& values) {
    add_list(values);
  }
  void add_list(const auto& values) {
    FieldLister inner;
    for (const auto& each : values) inner(each);
    fields.push_back({std::move(inner.fields)});
  }
  template <typename T>
  void add(const T& value) {
    if constexpr (std::same_as<T, bool> || std::same_as<T, int64_t> || std::same_as<T, double>) {
      fields.push_back({value});
    } else if constexpr (std::is_enum_v<T> || std::unsigned_integral<T>) {
      fields.push_back({static_cast<uint64_t>(value)});
    } else if constexpr (std::is_convertible_v<T, std::string_view>) {
      fields.push_back({std::string(value)});
    } else if constexpr (requires { value.value(); }) {
      add(value.value());
    } else {
      FieldLister inner;
      T::fields(value, inner);
      fields.push_back({std::move(inner.fields)});
    }
  }
};

}  // namespace flux::types
