// How structs become bytes. A struct names its fields once, in `static void fields(auto& self, auto& io)`, and their
// order is the format: the same function writes and reads, so the two cannot disagree.
//
//   integers and ids  varint                    bool           1 byte, 0 or 1
//   enums             1 byte, from 1 to last    string         varint length, bytes
//   vector, deque     varint count, elements    set, map       the same, keys strictly ascending
//   variant           1 byte, place from 1      optional       bool, then the value if there is one
//   another struct    its fields                string_view    as string; it points into what is read
//
// Some fields have another form: fixed(), from_zero(), flags(), nibbles(), or_none(), appended(). Signed integers
// are zigzag varints. A double has its 8 bytes, and is never NaN.
//
// Each value has one spelling, and the reader refuses every other.
#pragma once

#include <bit>
#include <cmath>
#include <concepts>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "base/codec.h"

namespace flux {

// An enum that is stored has a function `constexpr E last_of(E)`, in the enum's namespace, which returns its last
// value. Its values begin with 1.

// 8 bytes, little endian, for numbers that are random or large.
template <typename T>
struct FixedField {
  T& value;
};
template <typename T>
FixedField<T> fixed(T& value) {
  return {value};
}

// An enum whose values begin with 0.
template <typename E>
struct FromZeroField {
  E& value;
};
template <typename E>
FromZeroField<E> from_zero(E& value) {
  return {value};
}

// Up to 8 bools in one byte, the first in the lowest bit.
template <typename... Bools>
struct FlagsField {
  std::tuple<Bools&...> values;
};
template <typename... Bools>
FlagsField<Bools...> flags(Bools&... values) {
  return {std::tie(values...)};
}

// Two enums in one byte. The values of the one in the high four bits begin with 0, so it can be added to a format
// later.
template <typename Low, typename High>
struct NibblesField {
  Low& low;
  High& high;
};
template <typename Low, typename High>
NibblesField<Low, High> nibbles(Low& low, High& high) {
  return {low, high};
}

// An id that may be `none`, which is stored as 0.
template <typename T>
struct OrNoneField {
  T& value;
  std::remove_const_t<T> none;
};
template <typename T>
OrNoneField<T> or_none(T& value, std::type_identity_t<std::remove_const_t<T>> none) {
  return {value, none};
}

// A text, or a struct with empty(), that a later version has added at the very end of a format. If it is empty, it
// takes no byte.
template <typename Text>
struct AppendedField {
  Text& value;
};
template <typename Text>
AppendedField<Text> appended(Text& value) {
  return {value};
}

class FieldWriter {
 public:
  explicit FieldWriter(std::string& out) : encoder_(out) {}

  template <typename... Values>
  void operator()(const Values&... values) {
    (put(values), ...);
  }

 private:
  template <typename Tag, typename Rep>
  void put(StrongId<Tag, Rep> id) {
    encoder_.id(id);
  }
  template <typename Low, typename High>
  void put(const NibblesField<Low, High>& field) {
    encoder_.u8(static_cast<uint8_t>(static_cast<int>(field.low) | static_cast<int>(field.high) << 4));
  }
  void put(int64_t number) { encoder_.zigzag(number); }
  void put(double number) { encoder_.u64(std::bit_cast<uint64_t>(number)); }
  void put(const std::string& text) { encoder_.bytes(text); }
  void put(std::string_view text) { encoder_.bytes(text); }
  template <typename T>
  void put(const std::optional<T>& value) {
    put(value.has_value());
    if (value) put(*value);
  }
  template <typename Tag>
  void put(FixedField<const StrongId<Tag>> field) {
    encoder_.u64(field.value.value());
  }
  void put(FixedField<const uint64_t> field) { encoder_.u64(field.value); }
  void put(FixedField<const std::vector<uint64_t>> field) {
    encoder_.varint(field.value.size());
    for (const uint64_t each : field.value) encoder_.u64(each);
  }
  template <typename E>
  void put(const FromZeroField<E>& field) {
    encoder_.u8(static_cast<uint8_t>(field.value));
  }
  template <typename... Bools>
  void put(const FlagsField<Bools...>& field) {
    unsigned byte = 0, bit = 0;
    std::apply([&](const auto&... values) { ((byte |= (values ? 1U : 0U) << bit++), ...); }, field.values);
    encoder_.u8(static_cast<uint8_t>(byte));
  }
  template <typename Text>
  void put(const AppendedField<Text>& field) {
    if (!field.value.empty()) put(field.value);
  }
  template <typename T>
  void put(const OrNoneField<T>& field) {
    put(field.value == field.none ? std::remove_const_t<T>() : field.value);
  }
  template <typename T>
  void put(const std::set<T>& set) {
    encoder_.varint(set.size());
    for (const T& each : set) put(each);
  }
  template <typename T>
  void put(const std::vector<T>& list) {
    encoder_.varint(list.size());
    for (const T& each : list) put(each);
  }
  template <typename T>
  void put(const std::deque<T>& list) {
    encoder_.varint(list.size());
    for (const T& each : list) put(each);
  }
  template <typename K, typename V, typename Less>
  void put(const std::map<K, V, Less>& map) {
    encoder_.varint(map.size());
    for (const auto& [key, value] : map) put(key), put(value);
  }
  template <typename... Alternatives>
  void put(const std::variant<Alternatives...>& variant) {
    encoder_.u8(static_cast<uint8_t>(variant.index() + 1));
    std::visit([&](const auto& each) { put(each); }, variant);
  }
  template <typename T>
  void put(const T& value) {
    if constexpr (std::is_enum_v<T>) {
      static_assert(sizeof(T) == 1);
      encoder_.u8(static_cast<uint8_t>(value));
    } else if constexpr (std::same_as<T, bool>) {
      encoder_.u8(value ? 1 : 0);
    } else if constexpr (std::unsigned_integral<T>) {
      encoder_.varint(value);
    } else {
      T::fields(value, *this);
    }
  }

  Encoder encoder_;
};

// After the first error every value reads as zero or empty. Decoder::finish() returns the error.
class FieldReader {
 public:
  explicit FieldReader(Decoder& decoder) : decoder_(decoder) {}

  template <typename... Values>
  void operator()(Values&&... values) {
    (get(values), ...);
  }
  bool ok() const { return decoder_.ok(); }
  void fail() { decoder_.fail(); }

 private:
  template <typename Tag, typename Rep>
  void get(StrongId<Tag, Rep>& id) {
    id = decoder_.id<StrongId<Tag, Rep>>();
  }
  template <typename Low, typename High>
  void get(NibblesField<Low, High>& field) {
    const uint8_t byte = decoder_.u8();
    const auto low = static_cast<Low>(byte & 0xF);
    const auto high = static_cast<High>(byte >> 4);
    if (low == Low{} || low > last_of(low) || high > last_of(high)) return decoder_.fail();
    field.low = low;
    field.high = high;
  }
  void get(int64_t& number) { number = decoder_.zigzag(); }
  void get(double& number) {
    number = std::bit_cast<double>(decoder_.u64());
    if (std::isnan(number)) number = 0, decoder_.fail();
  }
  void get(std::string& text) { text = std::string(decoder_.bytes()); }
  void get(std::string_view& text) { text = decoder_.bytes(); }
  template <typename T>
  void get(std::optional<T>& value) {
    bool has_value = false;
    get(has_value);
    if (has_value) get(value.emplace());
  }
  template <typename Tag>
  void get(FixedField<StrongId<Tag>>& field) {
    field.value = StrongId<Tag>(decoder_.u64());
  }
  void get(FixedField<uint64_t>& field) { field.value = decoder_.u64(); }
  void get(FixedField<std::vector<uint64_t>>& field) {
    for (uint64_t left = decoder_.count(8); left > 0 && decoder_.ok(); --left) field.value.push_back(decoder_.u64());
  }
  template <typename E>
  void get(FromZeroField<E>& field) {
    const uint8_t byte = decoder_.u8();
    if (byte > static_cast<uint8_t>(last_of(E{}))) decoder_.fail();
    if (decoder_.ok()) field.value = static_cast<E>(byte);
  }
  template <typename... Bools>
  void get(FlagsField<Bools...>& field) {
    const unsigned byte = decoder_.u8();
    if (byte >> sizeof...(Bools) != 0) decoder_.fail();
    unsigned bit = 0;
    std::apply([&](auto&... values) { ((values = (byte >> bit++ & 1U) != 0), ...); }, field.values);
  }
  template <typename Text>
  void get(AppendedField<Text>& field) {
    if (decoder_.remaining() == 0) return;
    get(field.value);
    if (field.value.empty()) decoder_.fail();
  }
  template <typename T>
  void get(OrNoneField<T>& field) {
    get(field.value);
    if (field.value == T()) field.value = field.none;
  }
  template <typename T>
  void get(std::set<T>& set) {
    for (uint64_t left = decoder_.count(); left > 0 && decoder_.ok(); --left) {
      T each;
      get(each);
      if (!set.empty() && each <= *set.rbegin()) decoder_.fail();
      set.insert(std::move(each));
    }
  }
  template <typename T>
  void get(std::vector<T>& list) {
    // Reserves nothing by the count: an element may take far more memory than bytes of input.
    for (uint64_t left = decoder_.count(); left > 0 && decoder_.ok(); --left) get(list.emplace_back());
  }
  template <typename T>
  void get(std::deque<T>& list) {
    for (uint64_t left = decoder_.count(); left > 0 && decoder_.ok(); --left) get(list.emplace_back());
  }
  template <typename K, typename V, typename Less>
  void get(std::map<K, V, Less>& map) {
    for (uint64_t left = decoder_.count(2); left > 0 && decoder_.ok(); --left) {
      K key;
      get(key);
      if (!map.empty() && key <= map.rbegin()->first) decoder_.fail();
      get(map[key]);
    }
  }
  template <typename... Alternatives>
  void get(std::variant<Alternatives...>& variant) {
    const size_t place = decoder_.u8();
    if (place == 0 || place > sizeof...(Alternatives)) return decoder_.fail();
    get_alternative(variant, place - 1, std::index_sequence_for<Alternatives...>());
  }
  template <typename Variant, size_t... Places>
  void get_alternative(Variant& variant, size_t place, std::index_sequence<Places...>) {
    ((Places == place ? get(variant.template emplace<Places>()) : void()), ...);
  }
  template <typename T>
  void get(T& value) {
    if constexpr (std::is_enum_v<T>) {
      const uint8_t byte = decoder_.u8();
      if (byte == 0 || byte > static_cast<uint8_t>(last_of(T{}))) decoder_.fail();
      if (decoder_.ok()) value = static_cast<T>(byte);
    } else if constexpr (std::same_as<T, bool>) {
      const uint8_t byte = decoder_.u8();
      if (byte > 1) decoder_.fail();
      value = byte == 1;
    } else if constexpr (std::unsigned_integral<T>) {
      const uint64_t number = decoder_.varint();
      if (number > static_cast<T>(-1)) decoder_.fail();
      value = static_cast<T>(number);
    } else {
      T::fields(value, *this);
    }
  }

  Decoder& decoder_;
};

template <typename T>
void append_fields(std::string& out, const T& value) {
  FieldWriter writer(out);
  writer(value);
}

template <typename T>
std::string write_fields(const T& value) {
  std::string out;
  append_fields(out, value);
  return out;
}

// kCorruption unless the bytes are exactly one value; `what` names it in the message.
template <typename T>
Result<T> read_fields(std::string_view bytes, std::string_view what) {
  Decoder decoder(bytes);
  T value;
  FieldReader reader(decoder);
  reader(value);
  FLUX_RETURN_IF_ERROR(decoder.finish(what));
  return value;
}

}  // namespace flux
