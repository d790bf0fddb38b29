// A cursor over the words of a command, for its parser. The first error stays, and later calls return empty values.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/command.h"
#include "api/elements.h"
#include "types/await.h"

namespace flux::types {

// Any number of values, as a field of a command.
template <typename T>
struct Several : absl::InlinedVector<T, 2> {
  static void fields(const Several& self, FieldWriter& io) {
    io(self.size());
    for (const T& each : self) io(each);
  }
  static void fields(Several& self, FieldReader& io) {
    size_t count = 0;
    for (io(count); count > 0 && io.ok(); --count) io(self.emplace_back());
  }
};
using Words = Several<std::string_view>;

// How a command waits if its answer is null, unless it is part of a program.
struct Blocking {
  Millis timeout{0};           // 0: for ever
  std::vector<Wanted> wanted;  // one for each of the first keys
  // The command that puts the elements back if the client is gone; empty: none is needed.
  std::string_view undo = {};
  uint64_t count = 1;  // the most elements that the command takes
  // If set, returns the arguments for some of the keys. The command then takes from all keys that are ready.
  std::function<std::string(std::span<const Wanted> some, bool has_waited)> arguments_for = {};
};

// Whether a word is a name, which is in lower case.
bool is_word(std::string_view word, std::string_view name);
// Parses a number as Redis parses a score. NaN is none.
std::optional<double> parse_score(std::string_view text);

class Args {
 public:
  static constexpr std::string_view kNotInteger = "value is not an integer or out of range";

  // `words` are those after the name. `now` is the door's time, and `seed` a random number.
  Args(std::string_view name, std::string_view typed_name, std::span<const std::string_view> words, WallMillis now,
       uint64_t seed)
      : name_(name), typed_name_(typed_name), words_(words), now_(now), seed_(seed) {}

  std::string_view name() const { return name_; }
  // The first word, in the letter case of the client.
  std::string_view typed_name() const { return typed_name_; }
  // Only for reads. A write uses the clock of its request.
  WallMillis now() const { return now_; }
  // A command that draws at random has the seed among its fields, so that all replicas draw the same.
  uint64_t seed() const { return seed_; }

  size_t left() const { return words_.size(); }
  bool done() const { return words_.empty(); }
  std::string_view peek() const { return done() ? std::string_view() : words_.front(); }

  // Each of these takes words. A missing word is a syntax error.
  std::string_view word();
  Words words(size_t count);
  Words rest() { return words(left()); }
  // Keys go into the envelope, in the order of these calls.
  void key() { add_key(word()); }
  void keys(size_t count);
  void add_key(std::string_view key) { keys_.push_back(key); }
  int64_t integer(std::string_view error = kNotInteger);
  // The error is also that of a word that is no integer.
  uint64_t at_least(int64_t least, std::string_view error);
  // An integer whose negation is one, too.
  int64_t negatable();
  double score(std::string_view error = "value is not a valid float");
  // Takes the next word if it is this one, and so many follow it.
  bool option(std::string_view name, size_t values = 0);
  // Takes one of two words. Returns whether it is the first.
  bool either(std::string_view first, std::string_view second);
  // The time of a blocking command.
  Millis seconds(std::string_view word);
  Millis milliseconds();

  // `error` is the text after "ERR ".
  void fail(std::string_view error = "syntax error");
  void fail_arity();
  bool ok() const { return error_.empty(); }
  const std::string& error() const { return error_; }

  // Set by the parser of a command that may wait.
  std::optional<Blocking> blocking;

  const api::Strings& found_keys() const { return keys_; }

 private:
  std::string_view name_;
  std::string_view typed_name_;
  std::span<const std::string_view> words_;
  WallMillis now_;
  uint64_t seed_;
  api::Strings keys_;
  std::string error_;
};

}  // namespace flux::types
