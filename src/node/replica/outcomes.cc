#include "node/replica/outcomes.h"

#include <algorithm>
#include <utility>

#include "base/codec.h"

namespace flux::node {

void Outcomes::add(const api::Origin& origin, Index entry, const api::WriteReply& reply) {
  results_.clear();
  // Each result takes room, even without a value.
  if (std::max(reply.results.size(), api::value_bytes_of(reply)) <= kReplyBytesMax && !api::lacks_results(reply)) {
    api::encode_results(results_, reply);
    if (!reply.parts.empty()) api::append_lineage(results_, reply.position, reply.parts);
  } else {
    const Status lost(ErrorCode::kOutcomeUnknown,
                      "the request was carried out, but the leader was lost before it sent the large reply");
    api::encode_results(results_, {.status = lost, .results = {}, .position = reply.position});
  }
  if (newer_.bytes.size() + results_.size() > kHalfBytes) {
    forgotten_through_ = std::max(forgotten_through_, older_.through);
    older_ = std::exchange(newer_, {});
  }
  Encoder encoder(newer_.bytes);
  encoder.u32(static_cast<uint32_t>(origin.node.value()));
  encoder.u64(origin.number);
  encoder.bytes(results_);
  newer_.through = entry;
}

void Outcomes::forget_through(Index index) {
  older_ = newer_ = {};
  forgotten_through_ = index;
}

std::string Outcomes::of(NodeId node, uint64_t first, uint64_t last) const {
  std::string found;
  for (const Half* half : {&older_, &newer_}) {
    Decoder decoder(half->bytes);
    while (decoder.remaining() > 0) {
      const NodeId from(decoder.u32());
      const uint64_t number = decoder.u64();
      const std::string_view results = decoder.bytes();
      if (from != node || number < first || number > last) continue;
      Encoder encoder(found);
      encoder.u64(number);
      encoder.bytes(results);
    }
    FLUX_CHECK(decoder.ok());
  }
  return found;
}

}  // namespace flux::node
