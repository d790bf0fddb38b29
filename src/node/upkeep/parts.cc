#include "node/upkeep/parts.h"

#include <fmt/core.h>

namespace flux::node {

void call_peer(const UpkeepParts& parts, NodeId node, PeerMessage type, std::string_view request, Micros timeout,
               api::CallDone done) {
  env::Loop& loop = parts.home().loop();
  const auto waiting = std::make_shared<api::CallDone>(std::move(done));
  const env::TimerId timer = loop.call_after(timeout, [waiting, node] {
    const Status late(ErrorCode::kUnavailable, fmt::format("node {} does not answer in time", node));
    std::exchange(*waiting, nullptr)(late);
  });
  const auto finish = [&loop, timer, waiting](const Result<std::string_view>& answer) {
    if (!*waiting) return;
    loop.cancel(timer);
    std::string_view body = answer.ok() ? *answer : std::string_view();
    const Status status = answer.ok() ? take_status(body) : answer.status();
    // The call may have failed at once, and a link may end in the middle of its own work.
    loop.post([done = std::exchange(*waiting, nullptr), result = status.ok()
                                                                     ? Result<std::string>(std::string(body))
                                                                     : status]() mutable { done(std::move(result)); });
  };
  parts.home().call(node, type, request, [&home = parts.home(), node, finish](const Result<std::string_view>& answer) {
    if (answer.status().code() != ErrorCode::kUnsupported) return finish(answer);
    // This node has refused the call for an older one, which may have lost power since their greeting.
    home.call(node, PeerMessage::kClock, {}, [finish, older = answer.status()](const Result<std::string_view>& clock) {
      finish(clock.ok() ? older : clock.status());
    });
  });
}

}  // namespace flux::node
