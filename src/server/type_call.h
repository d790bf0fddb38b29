// A command of src/types for the doors that do not speak RESP: from its words to a request, and from its answer to a
// tree.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "server/loop_services.h"
#include "types/table.h"

namespace flux::server {

// The row of a call, also of a subcommand; null if there is none. REQUIRES: there is a word.
const types::Row* row_of_call(std::span<const std::string_view> words);
inline bool fits_arity(int arity, std::span<const std::string_view> words) {
  return arity >= 0 ? std::ssize(words) == arity : std::ssize(words) >= -arity;
}

class TypeCall {
 public:
  // `words` begin with the name, and must outlive the result. kInvalidArgument: they are no command of src/types, or
  // one that would wait.
  static Result<TypeCall> parse(std::span<const std::string_view> words, api::KeyspaceRef keyspace,
                                const LoopServices& services);

  bool writes() const { return writes_; }
  // These point into this object.
  api::Command command() const { return parsed_.operation(); }
  api::GetRequest get() const { return {.keys = parsed_.keys, .query = {api::Aspect::kOperation, query_}}; }

 private:
  types::Parsed parsed_;
  bool writes_ = false;
  std::string query_;
};

// No answer has aggregates that lie deeper in others.
inline constexpr int kAnswerDepthMax = 16;

// An answer of types/answer.h. Its only aggregate is kArray: each pair of a map is an array of two.
struct AnswerTree {
  types::AnswerKind kind = types::AnswerKind::kNull;
  int64_t integer = 0;
  std::string_view text;  // points into the reply
  std::vector<AnswerTree> elements;
};

// An error that only Redis has a word for, such as NOGROUP, is kPrecondition with that word.
Result<AnswerTree> answer_of(const api::WriteReply& reply);
Result<AnswerTree> answer_of(const api::ReadReply& reply);

}  // namespace flux::server
