#include "server/resp/cluster/sentinel.h"

#include <fmt/core.h>

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/log.h"

namespace flux::server::resp {
namespace {

constexpr Micros kSentinelTick = Millis(250);
constexpr size_t kSentinelNameBytesMax = 128;

}  // namespace

Status check_sentinel_name(std::string_view name) {
  const bool is_word = std::ranges::all_of(name, [](char c) { return c >= '!' && c <= '~'; });
  if (is_word && !name.empty() && name.size() <= kSentinelNameBytesMax) return {};
  return invalid_argument(
      fmt::format("the name must have 1 to {} printable ASCII characters, and no space", kSentinelNameBytesMax));
}

void Sentinel::ask(env::Loop& home, Done done) {
  loop_.post([self = shared_from_this(), question = Question{&home, std::move(done)}]() mutable {
    self->questions_.push_back(std::move(question));
    if (self->has_verdict_) return self->answer_questions();
    if (!std::exchange(self->is_watching_, true)) self->tick();
  });
}

void Sentinel::stop() {
  loop_.post([self = shared_from_this()] {
    self->is_stopping_ = true;
    self->set_up(false);
  });
}

void Sentinel::tick() {
  if (is_stopping_) return;
  if (unready_for_ >= options_.down_after) set_up(false);
  unready_for_ += kSentinelTick;
  loop_.call_after(kSentinelTick, [self = shared_from_this()] { self->tick(); });
  if (std::exchange(is_checking_, true)) return;
  if (options_.node.empty()) return check_readiness();
  admin_.cluster_part(ConfigNum(0), 0, 0, [self = shared_from_this()](const Result<api::ClusterView>& cluster) {
    if (cluster.ok()) self->take_nodes(*cluster);
    self->check_readiness();
  });
}

void Sentinel::check_readiness() {
  admin_.readiness([self = shared_from_this()](const std::vector<api::Check>& checks) {
    self->is_checking_ = false;
    if (self->is_stopping_ || !std::ranges::all_of(checks, &api::Check::ok)) return;
    self->unready_for_ = Micros(0);
    self->set_up(true);
  });
}

void Sentinel::take_nodes(const api::ClusterView& cluster) {
  std::vector<const api::NodeView*> nodes;
  std::string_view region;
  for (const api::NodeView& node : cluster.nodes) {
    if (node.state == "removed") continue;
    nodes.push_back(&node);
    if (node.record.name == options_.node) region = node.site.region;
  }
  std::ranges::sort(nodes, {}, [&](const api::NodeView* node) {
    return std::tuple(node->silent, node->state != "active", node->site.region != region, node->record.id);
  });
  view_.others.clear();
  for (const api::NodeView* node : nodes) {
    const Result<env::Address> address = env::Address::parse(node->record.address(api::protocol::kResp));
    if (!address.ok()) continue;  // the node has not announced its addresses yet
    const SentinelView::Node known{.id = node->record.id, .address = *address, .is_silent = node->silent};
    node->record.name == options_.node ? void(view_.self = known) : view_.others.push_back(known);
  }
}

void Sentinel::set_up(bool is_up) {
  const bool was_up = std::exchange(view_.is_up, is_up);
  has_verdict_ = true;
  answer_questions();
  if (!was_up || is_up) return;
  announce_successor();
  if (is_stopping_) return;
  // Many clients do not subscribe. They ask for their master again only when their connection ends.
  log::warn("clients of Sentinel use this process, which is not ready -> closing all RESP connections");
  clients_.disconnect();
}

// The messages are those of Redis Sentinel. Some clients listen only to the one, and some only to the other.
void Sentinel::announce_successor() {
  if (!view_.self) return;
  const env::Address& old = view_.self->address;
  clients_.publish("+sdown", fmt::format("master {} {} {}", name(), old.host, old.port));
  if (view_.others.empty()) return;
  const env::Address& next = view_.others.front().address;
  clients_.publish("+switch-master", fmt::format("{} {} {} {} {}", name(), old.host, old.port, next.host, next.port));
}

void Sentinel::answer_questions() {
  for (Question& question : std::exchange(questions_, {})) {
    question.home->post([view = view_, done = std::move(question.done)]() mutable { done(view); });
  }
}

}  // namespace flux::server::resp
