// The keys of group 0: a small store beside the keyspaces, of which every node has a copy. Clients cannot name it.
//
// Owned by one loop.
#pragma once

#include "api/kv_service.h"
#include "node/worker.h"

namespace flux::node {

class Catalog final : public api::KvService {
 public:
  // `owner` is the worker of group 0.
  Catalog(env::Loop& loop, Worker& owner) : loop_(loop), owner_(owner) {}

  void write(const api::WriteRequest& request, api::WriteDone done) override;
  void read(const api::ReadRequest& request, api::ReadDone done) override;

 private:
  MonoTime deadline() const { return loop_.now() + owner_.options().request_timeout.get(); }

  env::Loop& loop_;
  Worker& owner_;
};

}  // namespace flux::node
