// A call from a client that speaks no RESP: over HTTP, over gRPC, or in C++. Its answer is a tree.
#pragma once

#include <optional>
#include <string>

#include "commands/call.h"
#include "types/call.h"

namespace flux::commands {

// Makes the answer of a call from the reply to its request. An error that RESP begins with ERR is kInvalidArgument. One
// that only Redis has a word for, such as NOGROUP, is kPrecondition with that word.
struct TreeFormat {
  WriteFormatter of_write = nullptr;
  ReadFormatter of_read = nullptr;
  int64_t extra = 0;
  size_t results = 0;  // of a write

  Result<types::AnswerTree> operator()(const api::WriteReply& reply) const;
  Result<types::AnswerTree> operator()(const api::ReadReply& reply) const;
};

// A door derives from it, to send the request in its own way. Used once.
class TreeCall : private Call, private Connection {
 public:
  // Returns the answer if the command needs no request; otherwise nothing, after one send(). kInvalidArgument: the
  // words are no command that runs without a connection, or they are wrong, or the command would wait.
  Result<std::optional<types::AnswerTree>> run(Arguments words);

 protected:
  // `name` must outlive the call.
  TreeCall(api::KeyspaceRef keyspace, std::string_view name) : keyspace_(keyspace), keyspace_name_(name) {}
  ~TreeCall() = default;

  api::KeyspaceRef keyspace() const final { return keyspace_; }
  // Decides whether the client may run the command. REQUIRES: it takes the words.
  virtual Status admit(const Command& command, Arguments words) = 0;
  // The request has its keyspace, and is valid during the call.
  virtual Status send(api::WriteRequest request, TreeFormat format) = 0;
  virtual Status send(api::ReadRequest request, TreeFormat format) = 0;
  std::string_view keyspace_name() const final { return keyspace_name_; }

 private:
  const Command& command() const final { return *command_; }
  void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra, bool all_or_nothing) final;
  void read(api::ReadRequest request, ReadFormatter format, int64_t extra) final;
  void answer(absl::FunctionRef<void(Reply&)> format) final;
  Connection* connection() final { return this; }
  void wait_for_element(const types::Row& row, Arguments arguments) final;
  void read_as_of(std::string_view key, std::string_view at) final;

  const api::KeyspaceRef keyspace_;
  const std::string_view keyspace_name_;
  const Command* command_ = nullptr;
  Status status_;
  std::optional<types::AnswerTree> answer_;
};

// The tree of what `format` writes, or its error.
Result<types::AnswerTree> tree_of(absl::FunctionRef<void(Reply&)> format);

}  // namespace flux::commands
