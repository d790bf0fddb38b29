// The output of one connection from its first large message on. The subscribers of a loop share the bytes of that
// message, and each stream takes them piece by piece, as its client reads.
//
// Owned by the connection.
#pragma once

#include <list>
#include <memory>
#include <string>
#include <string_view>

#include "base/byte_budget.h"

namespace flux::server::resp {

// Bytes that several connections send. The budget counts them once.
struct SharedPayload {
  // A connection copies anything smaller.
  static constexpr size_t kBytesMin = 2 * ByteShare::kSmallBytes;

  SharedPayload(std::string_view from, ByteBudget* budget) : bytes(from), share(budget) { share.set(bytes.size()); }

  const std::string bytes;
  ByteShare share;
};

class SharedOutput {
 public:
  // Above ByteShare::kSmallBytes, so that the stream tells when it has sent a piece.
  static constexpr size_t kPieceBytes = ByteShare::kSmallBytes + 1;

  bool empty() const { return parts_.empty(); }
  size_t shared_bytes() const { return shared_bytes_; }
  size_t bytes() const { return empty() ? 0 : shared_bytes_ + own_bytes_ + parts_.back().following.size(); }

  void add(std::shared_ptr<const SharedPayload> shared) {
    if (!empty()) own_bytes_ += parts_.back().following.size();
    shared_bytes_ += shared->bytes.size();
    parts_.push_back({.rest = shared->bytes, .shared = std::move(shared), .following = {}});
  }
  // Append all later output here. REQUIRES: !empty().
  std::string& end() { return parts_.back().following; }

  // Moves at least kPieceBytes to `out`, or all that is left.
  void take_piece(std::string& out) {
    const size_t full = out.size() + kPieceBytes;
    while (!empty() && out.size() < full) {
      Part& part = parts_.front();
      const std::string_view piece = part.rest.substr(0, full - out.size());
      out.append(piece);
      part.rest.remove_prefix(piece.size());
      shared_bytes_ -= piece.size();
      if (!part.rest.empty()) return;
      out.append(part.following);
      if (parts_.size() > 1) own_bytes_ -= part.following.size();
      parts_.pop_front();
    }
  }

 private:
  struct Part {
    std::string_view rest;  // of `shared`
    std::shared_ptr<const SharedPayload> shared;
    std::string following;
  };

  std::list<Part> parts_;
  size_t shared_bytes_ = 0;
  size_t own_bytes_ = 0;  // that follow all parts but the last
};

}  // namespace flux::server::resp
