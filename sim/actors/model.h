// A model of the common commands, written from Redis's manual. It shares no code with the product, and knows
// neither deadlines nor options, nor any syntax but that of its patterns.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "history/resp_reply.h"

namespace flux::sim::model {

using history::RespReply;
using Words = std::vector<std::string>;

using List = std::deque<std::string>;
using Set = std::set<std::string>;
using Hash = std::map<std::string, std::string>;
using SortedSet = std::map<std::string, double>;
// A value of another type. The model only knows that its own commands leave it as it is, or copy it.
struct Opaque {
  std::string type;
  std::string contents;
  bool operator==(const Opaque&) const = default;
};
using Value = std::variant<std::string, List, Set, Hash, SortedSet, Opaque>;
using Store = std::map<std::string, Value>;

// How a reply may differ from the model's.
enum class Match : uint8_t {
  kExactly,
  kInAnyOrder,
  kPairsInAnyOrder,
  kScores,  // a number may be spelled in another way
};

struct Command {
  std::string_view pattern;  // see CommandSource::fill()
  RespReply (*run)(Store& store, const Words& words);
  Match match = Match::kExactly;
};
std::span<const Command> commands();

// REQUIRES: the words follow the command's pattern.
RespReply run(const Command& command, Store& store, const Words& words);
// Whether this command of the model only reads or removes.
bool adds_nothing(const Words& words);
// Two errors agree if their codes do.
bool agree(Match match, const RespReply& expected, const RespReply& got);

// The command that reads all of a key whose TYPE is this, and the value that its reply shows.
Words read_whole(const std::string& type, const std::string& key);
Value value_of(const std::string& type, const RespReply& whole);
// Whether a key with this value does not exist.
bool is_empty(const Value& value);
size_t bytes_of(const Value& value);

}  // namespace flux::sim::model
