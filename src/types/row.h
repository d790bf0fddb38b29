// One command, declared once: docs/internals/adding-a-command.md.
//
// A command is a struct with
//
//   static void fields(auto& self, auto& io)     its arguments in the log; they never change again
//   static T parse(Args& args)                   at the door
//   void run(Keys& keys, Answer& answer) const   on every replica, with the same result
//   uint64_t elements() const                    how many it takes at most; needed with Work::kSome
//   Reach reach() const                          only if its arguments decide that
//   auto& named()                                only if it finds each of any number of elements by itself
//
// run() gets any fields that can be decoded, also those that parse() would never return.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/cluster_version.h"
#include "types/answer.h"
#include "types/args.h"
#include "types/keys.h"
#include "types/shown.h"

namespace flux::types {

// The places of the keys among the words, the name being word 0, as COMMAND shows them.
struct KeyPositions {
  int first = 1;
  int last = 1;              // negative: counted from the end
  bool are_movable = false;  // only the parser finds all keys
};
inline constexpr KeyPositions kOneKey{1, 1};
inline constexpr KeyPositions kTwoKeys{1, 2};
inline constexpr KeyPositions kAllKeys{1, -1};
inline constexpr KeyPositions kKeysThenTimeout{1, -2};
inline constexpr KeyPositions kKeyOfSubcommand{2, 2};
inline constexpr KeyPositions kCountedKeys{0, 0, true};
inline constexpr KeyPositions kKeyThenCounted{1, 1, true};

enum class Memory : uint8_t {
  kReads,
  kFrees,  // it writes, and also runs above the memory limit: it is needed to drain a queue
  kGrows,
};
enum class Work : uint8_t {
  kSmall,  // its work and its answer are about as large as its arguments
  kSome,   // it takes or returns elements(), which may be large
  kAll,    // it may visit all elements of its keys
};
using enum Memory;
using enum Work;

struct Reach {
  bool writes = true;          // false: this call only reads, although its row may write
  bool reads_any_key = false;  // it uses Keys::look_up()
};

struct Row {
  ClusterVersion version;  // the first that has the command
  uint16_t number;         // in the log: never change or reuse one
  std::string_view name;   // lower case; a subcommand is "xgroup|create"
  int arity;               // the number of words; negative: at least so many
  KeyPositions keys;
  Memory memory;
  Work work;
  std::string_view summary;
  std::string_view group = {};  // set by the table

  // Appends the fields.
  void (*parse)(Args& args, std::string& arguments) = nullptr;
  void (*run)(std::string_view arguments, Keys& keys, Answer& answer) = nullptr;
  uint64_t (*elements)(std::string_view arguments) = nullptr;
  // For kAll, if the arguments tell: the elements that it visits in a collection of this size.
  uint64_t (*elements_among)(std::string_view arguments, uint64_t size) = nullptr;
  Reach (*reach)(std::string_view arguments) = nullptr;
  // If the command names its elements: the arguments of commands that each name some of them (slice_size()).
  std::vector<std::string> (*slices)(std::string_view arguments) = nullptr;
  // Empty if the arguments are malformed.
  std::vector<Shown> (*show)(std::string_view arguments) = nullptr;
  std::string_view syntax = {};  // of the words after the name (commands/syntax.h)
  const Row* newer = nullptr;    // set by the table: the next row of this name, which takes further words

  const Row& newest() const { return newer != nullptr ? newer->newest() : *this; }
  // For api::Operation.
  uint8_t traits(std::string_view arguments) const;
};
using Rows = std::vector<Row>;

template <typename T>
bool decode_arguments(std::string_view arguments, T& command) {
  Decoder decoder(arguments);
  FieldReader reader(decoder);
  reader(command);
  return decoder.done();
}

// How many of its words or elements go into each slice of a command. The number is even, so pairs stay together.
constexpr size_t slice_size(size_t all) { return std::max<size_t>(16, (all + 511) / 512 * 2); }

template <typename T>
std::vector<std::string> slices_of(std::string_view arguments) {
  T command;
  if (!decode_arguments(arguments, command)) return {};
  const auto all = std::move(command.named());
  std::vector<std::string> slices;
  const size_t size = slice_size(all.size());
  for (size_t first = 0; first < all.size(); first += size) {
    command.named().assign(all.data() + first, all.data() + std::min(first + size, all.size()));
    append_fields<T>(slices.emplace_back(), command);
  }
  return slices;
}

// `parse`: for a command that has the effect of T with other words.
template <typename T, auto parse = &T::parse>
Row row(ClusterVersion version, uint16_t number, std::string_view name, int arity, KeyPositions keys, Memory memory,
        Work work, std::string_view summary, std::string_view syntax = {}) {
  Row made{version, number, name, arity, keys, memory, work, summary};
  made.syntax = syntax;
  made.parse = [](Args& args, std::string& arguments) { append_fields<T>(arguments, parse(args)); };
  made.run = [](std::string_view arguments, Keys& of, Answer& answer) {
    T command;
    decode_arguments(arguments, command) ? command.run(of, answer)
                                         : of.fail("the arguments of an operation are malformed");
  };
  made.show = [](std::string_view arguments) {
    T command;
    FieldLister lister;
    if (decode_arguments(arguments, command)) T::fields(std::as_const(command), lister);
    return std::move(lister.fields);
  };
  if constexpr (requires(const T& command) { command.elements(); }) {
    made.elements = [](std::string_view arguments) -> uint64_t {
      T command;
      return decode_arguments(arguments, command) ? command.elements() : 0;
    };
  }
  if constexpr (requires(const T& command) { command.elements_among(0); }) {
    made.elements_among = [](std::string_view arguments, uint64_t size) -> uint64_t {
      T command;
      return decode_arguments(arguments, command) ? command.elements_among(size) : 0;
    };
  }
  if constexpr (requires(const T& command) { command.reach(); }) {
    made.reach = [](std::string_view arguments) {
      T command;
      return decode_arguments(arguments, command) ? command.reach() : Reach();
    };
  }
  if constexpr (requires(T& command) { command.named(); }) made.slices = slices_of<T>;
  return made;
}

// The base of a command that has no fields.
struct NoFields {
  static void fields(auto&, auto&) {}
};

// The parser of a command that has only keys.
template <typename T>
T parse_keys(Args& args) {
  args.keys(args.left());
  return {};
}

// The rows of each file of commands.
Rows bloom_rows();
Rows etcd_rows();
Rows geo_rows();
Rows hash_rows();
Rows hyperloglog_rows();
Rows json_rows();
Rows list_rows();
Rows set_rows();
Rows sort_rows();
Rows sorted_set_rows();
Rows sorted_set_algebra_rows();
Rows stream_rows();
Rows stream_group_rows();
Rows stream_info_rows();
Rows string_rows();
Rows counter_rows();

}  // namespace flux::types
