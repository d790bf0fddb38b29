// Counts the bytes of one kind of message that a link has yet to send, among its other output.
#pragma once

#include <algorithm>
#include <deque>

#include "net/peer_link.h"

namespace flux::node {

class UnsentShare {
 public:
  // Call it right after such a message has been given to the link.
  void add(const net::PeerLink& link, size_t bytes) {
    if (stretches_.empty() || stretches_.back().bytes >= kStretchBytes) stretches_.emplace_back();
    stretches_.back().end = link.total_bytes();
    stretches_.back().bytes += bytes;
    bytes_ += bytes;
  }
  // The result may be too high by about one stretch.
  size_t bytes(const net::PeerLink& link) {
    const uint64_t sent = link.total_bytes() - std::min<uint64_t>(link.total_bytes(), link.unsent_bytes());
    for (; !stretches_.empty() && stretches_.front().end <= sent; stretches_.pop_front())
      bytes_ -= stretches_.front().bytes;
    return std::min(bytes_, link.unsent_bytes());
  }

 private:
  static constexpr size_t kStretchBytes = 16_KiB;
  struct Stretch {
    uint64_t end = 0;  // in the link's output
    size_t bytes = 0;
  };
  std::deque<Stretch> stretches_;
  size_t bytes_ = 0;
};

}  // namespace flux::node
