#include "server/claiming_kv.h"

#include "api/request_memory.h"

namespace flux::server {

void ClaimingKv::write(const api::WriteRequest& request, api::WriteDone done) {
  size_t bytes = 0;
  for (const api::Command& command : request.commands) {
    const auto* const script = std::get_if<api::Script>(&command);
    bytes += script != nullptr ? script->bytes.size() : api::carried_bytes(command);
  }
  if (bytes <= api::kUnclaimedBytesMax) return next_.write(request, std::move(done));
  auto claim = std::make_unique<MemoryRoom::Claim>(room_);
  if (Status status = claim->insist(api::kCopiesOfValue * bytes, bytes, loop_.now()); !status.ok())
    return loop_.post([done = std::move(done), status = std::move(status)]() mutable { done({.status = status}); });
  next_.write(request, [claim = std::move(claim), done = std::move(done)](api::WriteReply reply) mutable {
    claim.reset();
    done(std::move(reply));
  });
}

}  // namespace flux::server
