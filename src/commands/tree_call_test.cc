#include "commands/tree_call.h"

#include <gtest/gtest.h>

#include "commands/formatters.h"

namespace flux::commands {
namespace {

std::string shown_tree(const types::AnswerTree& tree) {
  if (tree.is_null()) return "null";
  if (tree.kind == types::AnswerKind::kInteger) return std::to_string(tree.integer);
  if (tree.kind != types::AnswerKind::kArray) return tree.text;
  std::string text = "[";
  for (const types::AnswerTree& each : tree.elements) text += shown_tree(each) + ' ';
  return text + ']';
}

TEST(TreeCall, aggregates_nest_and_a_map_has_pairs) {
  const Result<types::AnswerTree> tree = tree_of([](Reply& reply) {
    reply.array(3);
    reply.map(2);
    reply.bulk("a");
    reply.set(1);
    reply.null();
    reply.bulk("b");
    reply.array(0);
    reply.integer(7);
    reply.map(0);
  });
  EXPECT_EQ(shown_tree(tree.value()), "[[[a [null ] ] [b [] ] ] 7 [] ]");
}

TEST(TreeCall, an_error_gets_a_code_from_its_first_word) {
  const auto status_of = [](std::string_view text) {
    return tree_of([&](Reply& reply) { reply.error(text); }).status();
  };
  EXPECT_EQ(status_of("ERR syntax error").code(), ErrorCode::kInvalidArgument);
  EXPECT_EQ(status_of("ERR syntax error").message(), "syntax error");
  EXPECT_EQ(status_of("NOPERM no").code(), ErrorCode::kPermissionDenied);
  EXPECT_EQ(status_of("BUSYKEY it exists").code(), ErrorCode::kPrecondition);
  EXPECT_EQ(status_of("BUSYKEY it exists").message(), "BUSYKEY it exists");
}

TEST(TreeCall, a_reply_that_does_not_fit_its_request_is_no_success) {
  EXPECT_EQ((TreeFormat{.of_write = format_ok, .results = 1})(api::WriteReply()).status().code(),
            ErrorCode::kCorruption);
  EXPECT_EQ(TreeFormat{.of_read = format_get}(api::ReadReply()).status().code(), ErrorCode::kCorruption);
  // An array of two that has one element.
  const std::string_view cut_short("\x08\x02\0\0\0\x01", 6);
  EXPECT_EQ(tree_of([&](Reply& reply) { write_answer(reply, cut_short); }).status().code(), ErrorCode::kCorruption);
}

}  // namespace
}  // namespace flux::commands
