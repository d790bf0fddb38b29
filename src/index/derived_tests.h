// The parts of a condition that only a derived index can test, except for a TagPart. Value types.
#pragma once

#include <cstdint>
#include <string>
#include <variant>

#include "api/index.h"

namespace flux::index {

// A bit for each place in the schema.
using Places = uint32_t;
static_assert(api::kIndexFieldsMax <= 8 * sizeof(Places));

// One of some TEXT fields has a word of this form. All words of the form score as one.
struct Word {
  enum class Form : uint8_t { kExact = 1, kStem = 2, kPrefix = 3, kSuffix = 4, kInfix = 5, kFuzzy = 6 };
  friend constexpr Form last_of(Form) { return Form::kFuzzy; }
  Places places = 0;
  std::string text = {};  // folded
  Form form = Form::kExact;
  uint32_t edits = 0;              // of kFuzzy
  bool follows_separator = false;  // in a phrase, as Token::skips_position
  double weight = 1;
  static void fields(auto& self, auto& io) {
    io(self.places, self.text, self.form, self.edits, self.follows_separator, self.weight);
  }
};

// All operands hold, and at most `slop` other words stand between their words. A phrase is ordered, and has no slop.
struct Near {
  static constexpr uint64_t kAnySlop = UINT64_MAX;
  uint64_t slop = 0;
  bool is_ordered = true;
  static void fields(auto& self, auto& io) { io(self.slop, self.is_ordered); }
};

// Holds for all keys. Its one operand only scores.
struct Optional {
  static void fields(auto&, auto&) {}
};

// A tag ends with some bytes, or has them anywhere.
struct TagPart {
  std::string prefix;  // tag_prefix() of the bytes
  bool is_suffix = false;

  // REQUIRES: the term is that of a whole tag of the field.
  bool holds_for(std::string_view term) const {
    const std::string_view tag = term.substr(1, term.size() - 3), wanted = std::string_view(prefix).substr(1);
    return is_suffix ? tag.ends_with(wanted) : tag.contains(wanted);
  }
  static void fields(auto& self, auto& io) { io(self.prefix, self.is_suffix); }
};

// In degrees.
struct Point {
  double longitude = 0;
  double latitude = 0;
  bool is_on_earth() const { return std::abs(longitude) <= 180 && std::abs(latitude) <= 90; }
  static void fields(auto& self, auto& io) { io(self.longitude, self.latitude); }
};

struct Circle {
  uint32_t place = 0;
  Point centre = {};
  double metres = 0;
  static void fields(auto& self, auto& io) { io(self.place, self.centre, self.metres); }
};

// The vector from which a query measures distances.
struct Origin {
  uint32_t place = 0;
  std::string bytes = {};          // as in a hash
  std::string distance_name = {};  // empty: a match does not show its distance
  static void fields(auto& self, auto& io) { io(self.place, self.bytes, self.distance_name); }
};

struct VectorRange {
  Origin origin = {};
  double radius = 0;
  static void fields(auto& self, auto& io) { io(self.origin, self.radius); }
};

// The nearest keys among those of its one operand. It can only be the last node.
struct Nearest {
  Origin origin = {};
  uint32_t count = 0;
  uint32_t ef_runtime = 0;
  static void fields(auto& self, auto& io) { io(self.origin, self.count, self.ef_runtime); }
};

using DerivedTest = std::variant<Optional, Word, Near, TagPart, Circle, VectorRange, Nearest>;

}  // namespace flux::index
