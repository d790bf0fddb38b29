#include "server/resp/nodes/other_doors.h"

#include <memory>
#include <string>
#include <utility>

namespace flux::server::resp {

bool OtherDoors::is_late(NodeId node) const {
  const auto calls = open_calls_.find(node);
  return calls != open_calls_.end() && loop_.now() - *calls->second.begin() >= kPatience;
}

void OtherDoors::call(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done) {
  const auto began = open_calls_[node].insert(loop_.now());
  call_slowly(node, kind, body, [this, node, began, done = std::move(done)](Result<std::string> answer) mutable {
    std::multiset<MonoTime>& calls = open_calls_.at(node);
    calls.erase(began);
    if (calls.empty()) open_calls_.erase(node);
    done(std::move(answer));
  });
}

void OtherDoors::ask(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done) {
  const auto waiting = std::make_shared<api::CallDone>(std::move(done));
  const env::TimerId timer = loop_.call_after(is_late(node) ? Micros(0) : kPatience, [waiting] {
    std::exchange(*waiting, nullptr)(Status(ErrorCode::kTimeout, "the node is late"));
  });
  call(node, kind, body, [this, waiting, timer](Result<std::string> answer) {
    if (*waiting == nullptr) return;
    loop_.cancel(timer);
    std::exchange(*waiting, nullptr)(std::move(answer));
  });
}

void OtherDoors::confirm(NodeId node, DoorRequest kind, absl::AnyInvocable<void(bool has_answered)> done) {
  if (is_late(node)) return loop_.post([done = std::move(done)]() mutable { done(false); });
  ask(node, kind, {}, [done = std::move(done)](const Result<std::string>& answer) mutable { done(answer.ok()); });
}

}  // namespace flux::server::resp
