#include "commands/tree_call.h"

#include <fmt/core.h>

#include <vector>

#include "api/key_text.h"
#include "commands/table.h"

namespace flux::commands {
namespace {

using types::AnswerKind;
using types::AnswerTree;

Status malformed_answer() {
  return {ErrorCode::kCorruption,
          "the answer does not fit the command; in a session, another request may have had its number"};
}

class TreeReply final : public Reply {
 public:
  TreeReply() : Reply(3) {}

  Result<AnswerTree> take() { return failure_.ok() ? Result<AnswerTree>(std::move(root_)) : failure_; }

  void ok() override { simple("OK"); }
  void simple(std::string_view text) override { add_text(AnswerKind::kStatus, text); }
  void error(std::string_view text) override {
    const std::string_view kind = text.substr(0, text.find(' ') + 1);
    const std::string why = api::key_text(text.substr(kind.size()));
    if (kind == "ERR ") return error(invalid_argument(why));
    error(kind == "NOPERM " ? Status(ErrorCode::kPermissionDenied, why)
                            : Status(ErrorCode::kPrecondition, api::key_text(text)));
  }
  void error(const Status& status) override { failure_ = status; }
  void integer(int64_t value) override { add({.kind = AnswerKind::kInteger, .integer = value}); }
  void bulk(std::string_view bytes) override { add_text(AnswerKind::kString, bytes); }
  void real(std::string_view decimal) override { add_text(AnswerKind::kDouble, decimal); }
  void null() override { add({.kind = AnswerKind::kNull}); }
  void null_array() override { add({.kind = AnswerKind::kNullArray}); }
  void array(size_t size) override { open(size, false); }
  void map(size_t pairs) override { open(2 * pairs, true); }
  void set(size_t size) override { open(size, false); }
  bool give_up() override { return failure_ = malformed_answer(), true; }

 private:
  struct Aggregate {
    AnswerTree tree;
    size_t left = 0;
    bool has_pairs = false;
  };

  void open(size_t elements, bool has_pairs) {
    if (elements == 0) return add({.kind = AnswerKind::kArray});
    open_.push_back({.tree = {.kind = AnswerKind::kArray}, .left = elements, .has_pairs = has_pairs});
  }
  void add_text(AnswerKind kind, std::string_view text) { add({.kind = kind, .text = std::string(text)}); }
  // The last element of an aggregate makes that an element of the next one.
  void add(AnswerTree value) {
    for (; !open_.empty(); open_.pop_back()) {
      Aggregate& holder = open_.back();
      if (holder.has_pairs && holder.left % 2 == 0) holder.tree.elements.push_back({.kind = AnswerKind::kArray});
      (holder.has_pairs ? holder.tree.elements.back() : holder.tree).elements.push_back(std::move(value));
      if (--holder.left != 0) return;
      value = std::move(holder.tree);
    }
    root_ = std::move(value);
  }

  std::vector<Aggregate> open_;
  AnswerTree root_;
  Status failure_;
};

}  // namespace

Result<AnswerTree> tree_of(absl::FunctionRef<void(Reply&)> format) {
  TreeReply reply;
  format(reply);
  return reply.take();
}

// Formatters trust the results to fit their commands. But a client may have reused the number of a request in its
// session.
Result<AnswerTree> TreeFormat::operator()(const api::WriteReply& reply) const {
  FLUX_RETURN_IF_ERROR(reply.status);
  if (reply.results.size() != results) return malformed_answer();
  return tree_of([&](Reply& tree) { of_write(tree, reply, extra); });
}

Result<AnswerTree> TreeFormat::operator()(const api::ReadReply& reply) const {
  FLUX_RETURN_IF_ERROR(reply.status);
  if (reply.items.empty()) return malformed_answer();
  return tree_of([&](Reply& tree) { of_read(tree, reply, extra); });
}

Result<std::optional<AnswerTree>> TreeCall::run(Arguments words) {
  if (words.empty()) return invalid_argument("the command has no words");
  command_ = data_table().find(words);
  // An operator who has opened these doors to applications has not meant to let them flush.
  if (command_ == nullptr || command_->flushes) {
    return invalid_argument(
        fmt::format("these words are no command that can be sent this way: {} ...", api::key_text(shown(words[0]))));
  }
  if (!command_->takes(words)) return invalid_argument(api::key_text(command_->mistake_in(words)));
  FLUX_RETURN_IF_ERROR(admit(*command_, words));
  command_->run(*this, words);
  FLUX_RETURN_IF_ERROR(status_);
  return std::move(answer_);
}

void TreeCall::write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra,
                     bool all_or_nothing) {
  status_ = send(api::WriteRequest{.commands = commands, .keyspace = keyspace_, .all_or_nothing = all_or_nothing},
                 {.of_write = format, .extra = extra, .results = commands.size()});
}

void TreeCall::read(api::ReadRequest request, ReadFormatter format, int64_t extra) {
  request.keyspace = keyspace_;
  status_ = send(request, {.of_read = format, .extra = extra});
}

void TreeCall::answer(absl::FunctionRef<void(Reply&)> format) {
  Result<AnswerTree> tree = tree_of(format);
  status_ = tree.status();
  if (tree.ok()) answer_ = *std::move(tree);
}

void TreeCall::wait_for_element(const types::Row&, Arguments) {
  status_ = invalid_argument("a command can wait only over RESP; use its form that does not");
}

void TreeCall::read_as_of(std::string_view, std::string_view) {
  status_ = invalid_argument("GET AS OF is a command only over RESP");
}

}  // namespace flux::commands
