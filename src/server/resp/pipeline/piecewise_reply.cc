#include "server/resp/pipeline/piecewise_reply.h"

#include <fmt/core.h>

namespace flux::server::resp {

PiecewiseReply::PiecewiseReply(int protocol, const api::ReadReply& answer, commands::ReadFormatter format,
                               int64_t extra)
    : commands::Reply(protocol), answer_(answer), format_(format), extra_(extra), writer_(piece_, protocol) {
  for (const api::Item& item : answer.items) bytes_ += item.value.size();
}

PiecewiseReply::~PiecewiseReply() {
  is_abandoned_ = true;
  if (!fiber_.is_done()) fiber_.resume();
}

bool PiecewiseReply::append_piece(std::string& out) {
  fiber_.is_done() ? fiber_.start([this] { format_(*this, answer_.view(), extra_); }) : fiber_.resume();
  out.append(piece_);
  piece_.clear();
  return fiber_.is_done();
}

void PiecewiseReply::bulk(std::string_view bytes) {
  if (is_abandoned_) return;
  if (bytes.size() <= kPieceBytes) return writer_.bulk(bytes), pause_if_full();
  writer_.encoded(fmt::format("${}\r\n", bytes.size()));
  for (size_t at = 0; at < bytes.size() && !is_abandoned_; at += kPieceBytes) {
    writer_.encoded(bytes.substr(at, kPieceBytes));
    pause_if_full();
  }
  writer_.encoded("\r\n");
}

void PiecewiseReply::pause_if_full() {
  if (piece_.size() >= kPieceBytes) is_abandoned_ ? piece_.clear() : fiber_.yield();
}

}  // namespace flux::server::resp
