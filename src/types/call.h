// A command of this library for callers that do not speak RESP: from its words to a request, and from its answer to a
// tree.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/kv_service.h"
#include "types/table.h"

namespace flux::types {

// The row of a call, also of a subcommand; null if there is none. REQUIRES: there is a word.
const Row* row_of_call(std::span<const std::string_view> words);
inline bool fits_arity(int arity, std::span<const std::string_view> words) {
  return arity >= 0 ? std::ssize(words) == arity : std::ssize(words) >= -arity;
}

class Call {
 public:
  // `words` begin with the name, and must outlive the result. `now` and `seed`: see Args. kInvalidArgument: the words
  // are no command of this library, or one that would wait.
  static Result<Call> parse(std::span<const std::string_view> words, WallMillis now, uint64_t seed);

  // The first cluster version that has the command.
  ClusterVersion version() const { return find_row(parsed_.number)->version; }
  bool writes() const { return parsed_.writes(); }
  // These point into this object.
  api::Command command() const { return parsed_.operation(); }
  api::GetRequest get() const { return {.keys = parsed_.keys, .query = {api::Aspect::kOperation, query_}}; }

 private:
  Parsed parsed_;
  std::string query_;
};

// No answer has aggregates that lie deeper in others.
inline constexpr int kAnswerDepthMax = 16;

// An answer of answer.h. Its only aggregate is kArray: each pair of a map is an array of two.
struct AnswerTree {
  AnswerKind kind = AnswerKind::kNull;
  int64_t integer = 0;
  std::string text;
  std::vector<AnswerTree> elements;

  bool is_null() const { return kind <= AnswerKind::kNullArray; }
};

// An error that only Redis has a word for, such as NOGROUP, is kPrecondition with that word.
Result<AnswerTree> answer_of(const api::WriteReply& reply);
Result<AnswerTree> answer_of(const api::ReadReply& reply);

}  // namespace flux::types
