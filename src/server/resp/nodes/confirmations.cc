#include "server/resp/nodes/confirmations.h"

#include <utility>

namespace flux::server::resp {

void Confirmations::add(NodeId node) {
  if (next_nodes_.empty() && unanswered_ == 0) loop_.post([this] { begin_round(); });
  next_nodes_.insert(node);
}

void Confirmations::await(env::Task done) {
  if (!next_nodes_.empty()) return next_waiters_.push_back(std::move(done));
  unanswered_ != 0 ? waiters_.push_back(std::move(done)) : done();
}

void Confirmations::begin_round() {
  unanswered_ = next_nodes_.size();
  waiters_ = std::exchange(next_waiters_, {});
  for (const NodeId node : std::exchange(next_nodes_, {})) ask_(node, [this] { on_answer(); });
}

void Confirmations::on_answer() {
  if (--unanswered_ != 0) return;
  std::vector<env::Task> confirmed = std::exchange(waiters_, {});
  if (!next_nodes_.empty()) begin_round();
  for (env::Task& done : confirmed) done();
}

}  // namespace flux::server::resp
