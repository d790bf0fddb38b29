#include "node/catalog.h"

namespace flux::node {
namespace {

Status no_catalog() { return {ErrorCode::kUnavailable, "this node has no replica of group 0"}; }

}  // namespace

void Catalog::write(const api::WriteRequest& request, api::WriteDone done) {
  auto back = [&loop = loop_, done = std::move(done)](api::WriteReply reply) mutable {
    answer_later(loop, std::move(done), std::move(reply));
  };
  WaitingWrite waiting{.waiter = {.done = std::move(back), .deadline = deadline(), .may_reroute = false}};
  if (Status status = api::append_request(waiting.request, request); !status.ok()) {
    return waiting.waiter.done({.status = std::move(status)});
  }
  owner_.loop().post([&owner = owner_, waiting = std::move(waiting)]() mutable {
    Replica* const replica = owner.find(kControlGroup);
    replica != nullptr ? replica->writes().submit(std::move(waiting), false)
                       : waiting.waiter.done({.status = no_catalog()});
  });
}

void Catalog::read(const api::ReadRequest& request, api::ReadDone done) {
  auto back = [&loop = loop_, done = std::move(done)](const api::ReadReply& reply) mutable {
    auto owned = std::make_unique<api::OwnedReadReply>(reply);
    loop.post([done = std::move(done), owned = std::move(owned)]() mutable { done(owned->view()); });
  };
  WaitingRead waiting(request, std::move(back), deadline());
  waiting.may_reroute = false;
  owner_.loop().post([&owner = owner_, waiting = std::move(waiting)]() mutable {
    Replica* const replica = owner.find(kControlGroup);
    replica != nullptr ? replica->reads().submit(std::move(waiting)) : waiting.done({.status = no_catalog()});
  });
}

}  // namespace flux::node
