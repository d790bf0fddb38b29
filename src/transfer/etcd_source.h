// A running etcd, as the source of an import. The calls block, and try again for a while if etcd does not answer.
#pragma once

#include <etcd/services.pb.h>

#include <deque>

#include "env/posix/epoll_loop.h"
#include "rpc/channel.h"
#include "server/etcd/rules.h"
#include "types/etcd/requests.h"

namespace flux::transfer {

class EtcdSource {
 public:
  // `user` may be empty.
  EtcdSource(rpc::Transport transport, const env::Address& address, std::string user, std::string password)
      : channel_(std::in_place, loop_, transport, address), user_(std::move(user)), password_(std::move(password)) {}
  ~EtcdSource();

  // The cluster and its present revision.
  Result<etcdpb::ResponseHeader> header();
  // Calls `take` with all keys of a revision, in pages. kDataLoss: the revision is compacted.
  Status list(int64_t revision, absl::FunctionRef<Status(const etcdpb::RangeResponse&)> take);
  Result<std::set<int64_t>> lease_ids();
  // Takes a call for each lease.
  Result<std::vector<types::etcd::LeaseInfo>> leases();
  // etcd reveals no passwords, so only the user of this source has one.
  Result<server::etcd::Rules> rules();

  // Returns the next response of a watch on all keys, which may be a fragment; nothing if none comes for a second.
  // After a broken watch it returns kUnavailable, and the next call begins a new one at `from`.
  Result<std::optional<etcdpb::WatchResponse>> next_events(int64_t from);

 private:
  struct Answer {
    rpc::CallStatus status;
    std::string message;
  };
  rpc::ClientRequest request_for(std::string_view method, const google::protobuf::MessageLite& message) const;
  Answer call_once(std::string_view method, const google::protobuf::MessageLite& request);
  Status log_in();
  template <typename Response>
  Result<Response> call(std::string_view method, const google::protobuf::MessageLite& request);

  env::EpollLoop loop_;
  std::optional<rpc::Channel> channel_;
  const std::string user_;
  const std::string password_;
  std::optional<std::string> token_;  // nullopt: not logged in; empty: etcd wants no login
  std::unique_ptr<rpc::ClientCall> watch_;
  std::deque<std::string> watched_;
  std::optional<rpc::CallStatus> watch_end_;
};

}  // namespace flux::transfer
