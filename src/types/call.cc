#include "types/call.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "base/text.h"

namespace flux::types {
namespace {

constexpr size_t kNameBytesMax = 64;

Result<const Row*> checked_row(std::span<const std::string_view> words) {
  if (words.empty()) return invalid_argument("the command has no words");
  const Row* const row = row_of_call(words);
  if (row == nullptr) {
    return invalid_argument(fmt::format("these words are no command that can be sent this way: {} ...",
                                        api::key_text(words[0].substr(0, kNameBytesMax))));
  }
  if (fits_arity(row->newest().arity, words)) return row;
  return invalid_argument(fmt::format("wrong number of arguments for '{}' command", row->name));
}

AnswerTree read_tree(Decoder& answer, int depth) {
  const AnswerToken token = read_token(answer);
  if (token.kind < AnswerKind::kArray) {
    return {.kind = token.kind, .integer = token.number, .text = std::string(token.text), .elements = {}};
  }
  const auto count = static_cast<size_t>(token.number);
  AnswerTree tree;
  if (depth > kAnswerDepthMax || count > answer.remaining()) return answer.fail(), tree;
  tree.kind = AnswerKind::kArray;
  for (size_t i = 0; i < count && answer.ok(); ++i) {
    const bool is_pair = token.kind >= AnswerKind::kMap;
    AnswerTree& holder = is_pair ? tree.elements.emplace_back() : tree;
    holder.kind = AnswerKind::kArray;
    holder.elements.push_back(read_tree(answer, depth + 1));
    if (is_pair) holder.elements.push_back(read_tree(answer, depth + 1));
  }
  return tree;
}

Result<AnswerTree> tree_of(std::string_view bytes) {
  Decoder answer(bytes);
  AnswerTree tree = read_tree(answer, 0);
  if (!answer.done()) return Status(ErrorCode::kCorruption, "the answer of a command is malformed");
  if (tree.kind == AnswerKind::kError) return Status(ErrorCode::kPrecondition, api::key_text(tree.text));
  return tree;
}

}  // namespace

const Row* row_of_call(std::span<const std::string_view> words) {
  const std::string name = lower(words[0].substr(0, kNameBytesMax));
  if (name.find('|') != std::string::npos) return nullptr;
  const Row* const row = find_row(name);
  if (row != nullptr || words.size() == 1) return row;
  return find_row(name + '|' + lower(words[1].substr(0, kNameBytesMax)));
}

Result<Call> Call::parse(std::span<const std::string_view> words, WallMillis now, uint64_t seed) {
  FLUX_TRY(const Row* const row, checked_row(words));
  Call call;
  call.parsed_ = types::parse(*row, words, now, seed);
  if (!call.parsed_.error.empty()) return invalid_argument(api::key_text(call.parsed_.error));
  if (call.parsed_.blocking) return invalid_argument("a command can wait only over RESP; use its form that does not");
  if (!call.writes()) call.query_ = query_of(call.parsed_.operation());
  return call;
}

Result<AnswerTree> answer_of(const api::WriteReply& reply) {
  FLUX_RETURN_IF_ERROR(reply.status);
  if (reply.results.empty()) return tree_of({});
  const api::CommandResult& result = reply.results.front();
  if (result.code != ErrorCode::kOk) return Status(result.code, result.value);
  return tree_of(result.value);
}

Result<AnswerTree> answer_of(const api::ReadReply& reply) {
  FLUX_RETURN_IF_ERROR(reply.status);
  return tree_of(reply.items.empty() ? "" : reply.items.front().value);
}

}  // namespace flux::types
