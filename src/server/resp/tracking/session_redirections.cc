#include "server/resp/tracking/redirections.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "server/resp/nodes/one_server.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// If more waits for a target elsewhere, it is told to drop all keys instead.
constexpr size_t kRedirectedBytesMax = 256_KiB;
constexpr Micros kRedirectRetry = Millis(1'000);
// A target that gets no messages asks its sources only when there are so many more.
constexpr size_t kUnaskedSourcesMax = 1'024;

ClientCall telling(uint64_t target, RedirectNews news) {
  return {.action = ClientCall::Action::kInvalidate, .ids = {target}, .news = std::move(news)};
}

}  // namespace

void find_target(Session& source, uint64_t id,
                 absl::AnyInvocable<void(const std::optional<TrackingOptions::Redirect>&)> done) {
  const auto target = std::make_shared<TrackingOptions::Redirect>(id);
  const RedirectNews news{.from = source.info().id};
  const auto visit = [target, news](Session& each) {
    if (each.info().id != target->id) return;
    target->loop = &each.context().loop;
    each.tracking_link().hear(news);
  };
  auto visited = [&source, target, news, done = std::move(done)]() mutable {
    if (target->loop != nullptr) return done(*target);
    if (source.closed() || !source.has_version(kVersion4)) return done(std::nullopt);
    call_clients(source, telling(target->id, news),
                 [target, done = std::move(done)](const Result<ClientReport>& report) mutable {
                   if (!report.ok() || report->lines.empty()) return done(std::nullopt);
                   target->birth = report->lines.begin()->second;
                   done(*target);
                 });
  };
  source.context().door.visit_sessions(source.context().loop, visit, std::move(visited));
}

// --- The source ------------------------------------------------------------------------------------------------------

void RedirectSource::send(Invalidation message) {
  for (const std::string& key : message.keys) next_bytes_ += sizeof(key) + key.size();
  const bool is_much = target_.loop == nullptr && next_bytes_ > kRedirectedBytesMax;
  next_.are_all_keys = next_.are_all_keys || message.keys.empty() || is_much;
  next_.are_all_keys ? next_.keys.clear() : void(std::ranges::move(message.keys, std::back_inserter(next_.keys)));
  send_next();
}

void RedirectSource::catch_up(uint64_t question) {
  question_ = question;
  session_.tracking()->await_invalidations();
}

void RedirectSource::on_caught_up() {
  next_.question = std::exchange(question_, 0);
  send_next();
}

void RedirectSource::send_next() {
  if (is_calling_ || (next_.keys.empty() && !next_.are_all_keys && next_.question == 0)) return;
  RedirectNews news = std::exchange(next_, {});
  news.from = session_.info().id;
  news.target_birth = target_.birth;
  next_bytes_ = 0;
  SessionContext& context = session_.context();
  if (target_.loop != nullptr) {
    auto deliver = [&door = context.door, &home = context.loop, to = target_, news = std::move(news),
                    missing = lifetime_.guard([this] { on_target_missing(); })]() mutable {
      Session* const found = door.find_session(*to.loop, to.id);
      found != nullptr ? found->tracking_link().hear(news) : home.post(std::move(missing));
    };
    return target_.loop == &context.loop ? deliver() : target_.loop->post(std::move(deliver));
  }
  is_calling_ = true;
  const auto go_on = lifetime_.guard([this] {
    is_calling_ = false;
    send_next();
  });
  // The target may only be out of reach. Then it must drop all keys as soon as it can be told.
  call_clients(session_, telling(target_.id, std::move(news)),
               lifetime_.guard([this, go_on](const Result<ClientReport>& report) {
                 const bool has_arrived = report.ok() && !report->lines.empty();
                 if (!has_arrived) send({}), on_target_missing();
                 env::Loop& loop = session_.context().loop;
                 has_arrived ? loop.post(go_on) : void(loop.call_after(kRedirectRetry, go_on));
               }));
}

void RedirectSource::on_target_missing() { session_.tracking_link().on_redirect_broken(target_.id); }

// --- The target ------------------------------------------------------------------------------------------------------

void RedirectTarget::hear(const RedirectNews& news) {
  sources_.insert(news.from);
  if (news.question == question_ && awaited_.erase(news.from) != 0) go_on();
  if (done_ == nullptr && sources_.size() > sources_asked_ + kUnaskedSourcesMax) await_sources(nullptr);
}

void RedirectTarget::await_sources(env::Task done) {
  done_ = std::move(done);
  awaited_ = sources_;
  sources_asked_ = sources_.size();
  ++question_;
  session_.context().loop.post(lifetime_.guard([this] { ask(); }));
}

// A source may end before it has answered, so it is asked again.
void RedirectTarget::ask() {
  if (awaited_.empty()) return go_on();
  const ClientCall call{.action = ClientCall::Action::kCatchUp,
                        .ids = {awaited_.begin(), awaited_.end()},
                        .news = {.from = session_.info().id, .question = question_}};
  call_clients(session_, call, lifetime_.guard([this, call](const Result<ClientReport>& report) {
    if (call.news.question != question_) return;
    for (const uint64_t id : call.ids) {
      if ((!report.ok() || !report->lines.contains(id)) && awaited_.erase(id) != 0) sources_.erase(id);
    }
    sources_asked_ = sources_.size();
    if (awaited_.empty()) return go_on();
    session_.context().loop.call_after(kRedirectRetry, lifetime_.guard([this, question = question_] {
      if (question == question_) ask();
    }));
  }));
}

void RedirectTarget::go_on() {
  if (awaited_.empty() && done_ != nullptr) std::exchange(done_, nullptr)();
}

}  // namespace flux::server::resp
