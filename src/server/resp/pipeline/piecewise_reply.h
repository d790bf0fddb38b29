// Writes the reply to a large read in pieces, as its client takes them. The formatter runs on a fiber.
//
// Owned by the connection.
#pragma once

#include <string>

#include "api/read_codec.h"
#include "commands/call.h"
#include "env/fiber.h"
#include "server/resp/reply.h"

namespace flux::server::resp {

class PiecewiseReply final : private commands::Reply {
 public:
  // Above ByteShare::kSmallBytes, so that the stream tells when it has sent a piece.
  static constexpr size_t kPieceBytes = 1_MiB;

  // It copies the values that the answer does not share.
  PiecewiseReply(int protocol, const api::ReadReply& answer, commands::ReadFormatter format, int64_t extra);
  ~PiecewiseReply();
  PiecewiseReply(const PiecewiseReply&) = delete;
  PiecewiseReply& operator=(const PiecewiseReply&) = delete;

  // The memory that it holds.
  size_t bytes() const { return bytes_; }
  // Appends kPieceBytes or a little more. Returns true if it has appended the rest instead; do not call it again then.
  bool append_piece(std::string& out);

 private:
  void ok() override { writer_.ok(), pause_if_full(); }
  void simple(std::string_view text) override { writer_.simple(text), pause_if_full(); }
  void error(std::string_view text) override { writer_.error(text), pause_if_full(); }
  void error(const Status& status) override { writer_.error(status), pause_if_full(); }
  void integer(int64_t value) override { writer_.integer(value), pause_if_full(); }
  void bulk(std::string_view bytes) override;
  void real(std::string_view decimal) override { writer_.real(decimal), pause_if_full(); }
  void null() override { writer_.null(), pause_if_full(); }
  void null_array() override { writer_.null_array(), pause_if_full(); }
  void array(size_t size) override { writer_.array(size), pause_if_full(); }
  void map(size_t pairs) override { writer_.map(pairs), pause_if_full(); }
  void set(size_t size) override { writer_.set(size), pause_if_full(); }
  void pause_if_full();

  const api::OwnedReadReply answer_;
  const commands::ReadFormatter format_;
  const int64_t extra_;
  size_t bytes_ = 0;
  std::string piece_;
  resp::Reply writer_;  // to piece_
  env::Fiber fiber_;
  bool is_abandoned_ = false;
};

}  // namespace flux::server::resp
