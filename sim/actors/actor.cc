#include "actors/actor.h"

namespace flux::sim {

size_t Stage::draw_host(Rng& rng) const {
  std::vector<size_t> hosts = is_audit ? cluster.members() : std::vector<size_t>();
  if (!hosts.empty()) return hosts[rng.below(hosts.size())];
  for (size_t i = 0; i < cluster.hosts(); ++i) {
    if (!cluster.retired(i)) hosts.push_back(i);
  }
  return hosts[rng.below(hosts.size())];
}

void Actor::begin(Phase phase) {
  if (is_cancelled_) return;
  fiber_.start([this, phase] {
    if (phase == Phase::kPrepare) return prepare();
    if (phase == Phase::kAudit) {
      // An earlier audit may have ended in an election.
      if (!insist("a leader of the controller", [this] { return !cluster_.members().empty(); })) return;
      if (insist("a look at the keys after a flush", [this] { return follow_flushes(); })) audit();
      return;
    }
    while (!is_stopped_) {
      follow_flushes();
      step();
    }
    if (!is_cancelled_) finish();
  });
}

bool Actor::follow_flushes() {
  const uint64_t news = cluster_.flushes().news();
  const MonoTime began = now();
  if (news == news_of_flushes_) return true;
  if (!relearn()) return false;
  news_of_flushes_ = news;
  relearned_at_ = began;
  return true;
}

void Actor::resume_if_due() {
  if (awaited_ != nullptr && (now() >= waits_until_ || (*awaited_)())) fiber_.resume();
}

void Actor::stop() {
  is_stopped_ = true;
  resume_if_due();
}

void Actor::cancel() {
  is_stopped_ = is_cancelled_ = true;
  if (!is_idle()) fiber_.resume();
}

bool Actor::wait(Micros at_most, const std::function<bool()>& done) {
  if (is_cancelled_ || done()) return !is_cancelled_;
  awaited_ = &done;
  waits_until_ = now() + at_most;
  stage_.world.at(waits_until_, [] {});
  fiber_.yield();
  awaited_ = nullptr;
  return !is_cancelled_ && done();
}

void Actor::sleep(Micros time) {
  wait(time, [] { return false; });
}

bool Actor::rest(Millis least, Millis most) {
  const Micros time(
      rng_.between(static_cast<uint64_t>(Micros(least).count()), static_cast<uint64_t>(Micros(most).count())));
  wait(time, [this] { return is_stopped_; });
  return !is_stopped_;
}

bool Actor::insist(std::string_view what, const std::function<bool()>& attempt) {
  for (const MonoTime end = now() + Millis(60'000); now() < end && !is_cancelled_; sleep(Millis(200))) {
    if (attempt()) return true;
  }
  report(fmt::format("without faults, this does not happen: {}{}", what, cluster_.describe()));
  return false;
}

void Actor::report(std::string problem) {
  if (!is_cancelled_) cluster_.report(std::move(problem));
}

void Actor::report_difference(std::string problem) {
  if (!cluster_.flushes().may_follow(relearned_at_)) report(std::move(problem));
}

Status Actor::change(const api::ClusterRequest& request) {
  const auto reply = call<api::ClusterReply>(stage_.draw_host(rng_), [request](node::Node& node, const auto& done) {
    node.admin(0).change_cluster({.request = request, .expected = {}}, done);
  });
  const Status status = reply ? reply->status : Status(ErrorCode::kOutcomeUnknown, "no answer");
  stage_.world.say("request {} of an operator: {}", request.index(), status.to_string());
  return status.code() == ErrorCode::kAlreadyExists ? Status() : status;
}

ToolConnection<Cluster> Actor::connect_tool() {
  ToolConnection<Cluster> connection(
      stage_.world, cluster_, [this] { return cluster_.hosts(); },
      [this](Micros time, const std::function<bool()>& done) { wait(time, done); }, rng_.fork());
  connection.before = [this](std::string_view) { return is_cancelled_ ? Status(ErrorCode::kIo, "killed") : Status(); };
  return connection;
}

node::ClusterStatePtr Actor::controller() {
  const std::optional<size_t> leader = cluster_.leader(kControlGroup);
  return leader ? cluster_.cluster_state(*leader) : nullptr;
}

bool run_with(const Actors& actors, World& world, MonoTime until, absl::FunctionRef<bool()> done) {
  return world.run(until, [&] {
    for (const auto& actor : actors) actor->resume_if_due();
    return done();
  });
}

}  // namespace flux::sim
