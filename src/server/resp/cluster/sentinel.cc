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
    self->has_clients_ = true;
    self->has_verdict_ ? self->find_master() : self->watch();
  });
}

void Sentinel::ask_readiness(absl::AnyInvocable<void(bool)> done) {
  if (has_verdict_) return done(view_.is_up);
  readiness_questions_.push_back(std::move(done));
  watch();
}

void Sentinel::watch() {
  if (!std::exchange(is_watching_, true)) tick();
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
  for (const api::NodeView& node : cluster.nodes) {
    if (node.state != "removed") nodes.push_back(&node);
  }
  std::ranges::sort(nodes, {}, [](const api::NodeView* node) {
    return std::tuple(node->state != "active", node->role != api::NodeRole::kVoter, node->record.id);
  });
  view_.others.clear();
  for (const api::NodeView* node : nodes) {
    const Result<env::Address> address = env::Address::parse(node->record.address(api::protocol::kResp));
    const bool is_self = node->record.name == options_.node;
    if (is_self) view_.others_before_self = view_.others.size();
    if (!address.ok()) continue;  // the node has not announced its addresses yet
    SentinelView::Node known{.id = node->record.id, .address = *address, .is_silent = node->silent};
    if (const auto port = env::Address::parse(node->record.address(kSentinelProtocol)); port.ok())
      known.sentinel_address = *port;
    is_self ? void(view_.self = known) : view_.others.push_back(known);
  }
}

void Sentinel::set_up(bool is_up) {
  const bool was_up = std::exchange(view_.is_up, is_up);
  has_verdict_ = true;
  for (auto& done : std::exchange(readiness_questions_, {})) done(is_up);
  if (has_clients_) find_master();
  if (!was_up || is_up) return;
  if (!view_.master && view_.self) {
    const auto next = std::ranges::find(view_.others, false, &SentinelView::Node::is_silent);
    announce_switch(view_.self->address, next != view_.others.end() ? &next->address : nullptr);
    has_named_master_ = false;
  }
  if (is_stopping_) return;
  // Many clients do not subscribe. They ask for their master again only when their connection ends.
  log::warn("clients of Sentinel use this process, which is not ready -> closing all RESP connections");
  clients_.disconnect();
}

// Each question gets a search that begins after it, so a node that has died is not named.
void Sentinel::find_master() {
  if (!view_.is_up) {
    for (Question& question : std::exchange(questions_, {}))
      question.home->post([view = view_, done = std::move(question.done)]() mutable { done(view); });
  }
  if (!view_.is_up || std::exchange(is_searching_, true)) return;
  const size_t count = doors_ != nullptr ? std::min(view_.others_before_self, view_.others.size()) : 0;
  try_candidates({view_.others.begin(), view_.others.begin() + static_cast<ptrdiff_t>(count)},
                 std::exchange(questions_, {}));
}

void Sentinel::try_candidates(std::vector<SentinelView::Node> candidates, std::vector<Question> questions) {
  const auto finish = [this](std::optional<SentinelView::Node> master, std::vector<Question> answered) {
    is_searching_ = false;
    if (view_.is_up) set_master(std::move(master));
    for (Question& question : answered)
      question.home->post([view = view_, done = std::move(question.done)]() mutable { done(view); });
    if (!questions_.empty()) find_master();
  };
  if (candidates.empty()) return finish(std::nullopt, std::move(questions));
  const NodeId first = candidates.front().id;
  doors_->ask(first, DoorRequest::kReadiness, {},
              [self = shared_from_this(), finish, candidates = std::move(candidates),
               questions = std::move(questions)](const Result<std::string>& answer) mutable {
                if (answer.ok()) return finish(candidates.front(), std::move(questions));
                candidates.erase(candidates.begin());
                self->try_candidates(std::move(candidates), std::move(questions));
              });
}

void Sentinel::set_master(std::optional<SentinelView::Node> master) {
  const std::optional<SentinelView::Node> old = view_.master ? view_.master : view_.self;
  view_.master = std::move(master);
  const std::optional<SentinelView::Node>& next = view_.master ? view_.master : view_.self;
  if (std::exchange(has_named_master_, true) && old && next && old->id != next->id)
    announce_switch(old->address, &next->address);
}

// The messages are those of Redis Sentinel. Some clients listen only to the one, and some only to the other.
void Sentinel::announce_switch(const env::Address& old, const env::Address* next) {
  clients_.publish("+sdown", fmt::format("master {} {} {}", name(), old.host, old.port));
  if (next == nullptr) return;
  clients_.publish("+switch-master", fmt::format("{} {} {} {} {}", name(), old.host, old.port, next->host, next->port));
}

}  // namespace flux::server::resp
