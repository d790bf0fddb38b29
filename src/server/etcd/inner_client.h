// Lets a method call others with the rights of its own client. Callbacks never run inside these functions.
#pragma once

#include <etcd/kv.pb.h>

#include "server/etcd/call.h"

namespace flux::server::etcd {

class InnerClient {
 public:
  using Failed = std::function<void(const rpc::CallStatus&)>;
  // `failed` runs instead of the callback of a call that fails.
  InnerClient(Context& context, ExchangePtr outer, Failed failed)
      : context_(context), outer_(std::move(outer)), failed_(std::move(failed)) {}

  // These go on although the client has gone.
  void txn(const etcdpb::TxnRequest& request, const std::function<void(const etcdpb::TxnResponse&)>& done) const;
  void grant(int64_t seconds, const std::function<void(int64_t id)>& done) const;
  // Calls `done` with the revision of the first event, or with 0 if the history is compacted. Fails when the client
  // has gone.
  void await_event(const etcdpb::WatchCreateRequest& watch, const std::function<void(int64_t revision)>& done) const;

 private:
  template <typename Response>
  void call(std::string_view path, const google::protobuf::MessageLite& request,
            const std::function<void(const Response&)>& done) const;

  Context& context_;
  const ExchangePtr outer_;
  const Failed failed_;
};

}  // namespace flux::server::etcd
