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

void Outcomes::add_run(const api::Origin& origin, Index entry, std::span<const api::Command> commands,
                       const api::WriteReply& reply, MonoTime now) {
  if (reply.results.size() != commands.size()) return add(origin, entry, reply);
  api::WriteReply of_writes{.status = reply.status, .position = reply.position};
  const api::CommandResult left_out{.code = ErrorCode::kOverloaded};
  for (size_t i = 0; i < commands.size(); ++i)
    of_writes.results.push_back(std::holds_alternative<api::Look>(commands[i]) ? left_out : reply.results[i]);
  add(origin, entry, of_writes);
  if (api::value_bytes_of(reply) > read_bytes_max_) return;
  WithReads& whole = with_reads_.emplace_back(WithReads{.origin = origin, .added = now});
  api::encode_results(whole.results, reply);
  whole.results.shrink_to_fit();
  read_bytes_ += sizeof(WithReads) + whole.results.size();
  limit_reads(now, read_bytes_max_);
}

void Outcomes::limit_reads(MonoTime now, size_t bytes_max) {
  read_bytes_max_ = std::min(bytes_max, kReadBytesMax);
  while (!with_reads_.empty() && (read_bytes_ > read_bytes_max_ || with_reads_.front().added + kReadsKept <= now)) {
    read_bytes_ -= sizeof(WithReads) + with_reads_.front().results.size();
    with_reads_.pop_front();
  }
}

void Outcomes::forget_through(Index index) {
  older_ = newer_ = {};
  forgotten_through_ = index;
}

std::string Outcomes::of(NodeId node, uint64_t first, uint64_t last) const {
  std::string found;
  const auto offer = [&](NodeId from, uint64_t number, std::string_view results) {
    if (from != node || number < first || number > last) return;
    Encoder(found).u64(number);
    Encoder(found).bytes(results);
  };
  for (const WithReads& each : with_reads_) offer(each.origin.node, each.origin.number, each.results);
  for (const Half* half : {&older_, &newer_}) {
    Decoder decoder(half->bytes);
    while (decoder.remaining() > 0) {
      const NodeId from(decoder.u32());
      const uint64_t number = decoder.u64();
      offer(from, number, decoder.bytes());
    }
    FLUX_CHECK(decoder.ok());
  }
  return found;
}

}  // namespace flux::node
