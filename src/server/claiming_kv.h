// Claims the memory of large writes (base/memory_room.h), for the doors that see a request only when it has arrived.
//
// Owned by one loop.
#pragma once

#include <memory>

#include "api/kv_service.h"
#include "base/memory_room.h"
#include "env/loop.h"

namespace flux::server {

class ClaimingKv final : public api::KvService {
 public:
  // The references must outlive the service.
  ClaimingKv(env::Loop& loop, api::KvService& next, std::shared_ptr<MemoryRoom> room)
      : loop_(loop), next_(next), room_(std::move(room)) {}

  // kOutOfMemory if the write cannot fit.
  void write(const api::WriteRequest& request, api::WriteDone done) override;
  void read(const api::ReadRequest& request, api::ReadDone done) override { next_.read(request, std::move(done)); }
  api::CrossGroup cross_group() const override { return next_.cross_group(); }

 private:
  env::Loop& loop_;
  api::KvService& next_;
  const std::shared_ptr<MemoryRoom> room_;
};

}  // namespace flux::server
