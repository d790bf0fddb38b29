#include "api/copies.h"
#include "api/errors.h"

#include <algorithm>
#include <memory>

namespace flux::api {
namespace {

// The time for the last question, which is asked at the deadline or shortly before.
constexpr Micros kLastAnswerWait = Millis(1'000);

// The groups are asked at the same time. A leader answers after kCopiesWaitMax at the latest, and is asked again.
class CopiesWait : public std::enable_shared_from_this<CopiesWait> {
 public:
  CopiesWait(KvService& kv, CopiesWanted wanted, std::function<MonoTime()> now,
             absl::AnyInvocable<void(CopiesFound)> done)
      : kv_(kv), wanted_(std::move(wanted)), now_(std::move(now)), done_(std::move(done)) {}

  void ask(size_t place) {
    const MonoTime now = now_();
    const Position& position = wanted_.positions[place];
    const Micros left = wanted_.deadline > now ? wanted_.deadline - now : Micros(0);
    const CopiesRequest what{
        .group = position.group,
        .copies = wanted_.copies,
        .durability = wanted_.durability,
        .wait = std::min(std::chrono::ceil<Millis>(std::min<Micros>(left, kCopiesWaitMax)), kCopiesWaitMax)};
    const bool has_end = wanted_.deadline != MonoTime::infinite();
    kv_.read({.what = what,
              .consistency = Consistency::kSession,
              .after = {&position, 1},
              .deadline = has_end ? wanted_.deadline + kLastAnswerWait : MonoTime::infinite()},
             [self = shared_from_this(), place, now](const ReadReply& reply) { self->on_reply(place, now, reply); });
  }

 private:
  void on_reply(size_t place, MonoTime asked_at, const ReadReply& reply) {
    const bool is_enough = reply.status.ok() && reply.items.size() == 1 && reply.items[0].found;
    const MonoTime now = now_();
    // A quick refusal is final, or the questions would follow each other without a pause.
    const auto may_change = [&] {
      return reply.status.ok() || (is_outage(reply.status.code()) && now - asked_at >= kCopiesWaitMax);
    };
    if (!is_enough && now < wanted_.deadline && may_change()) return ask(place);
    // A group ends only after its shards have reached the standbys of their new groups.
    if (reply.status.code() != ErrorCode::kNotFound) {
      if (!reply.status.ok()) found_.status = reply.status;
      found_.copies = found_.has_count ? std::min(found_.copies, reply.count) : reply.count;
      found_.are_enough = found_.are_enough && is_enough;
      if (reply.items.size() == 1 && reply.items[0].key == kUnsyncedCopies) found_.are_synced = false;
      found_.has_count = true;
    }
    if (++answered_ == wanted_.positions.size()) done_(std::move(found_));
  }

  KvService& kv_;
  const CopiesWanted wanted_;
  const std::function<MonoTime()> now_;
  absl::AnyInvocable<void(CopiesFound)> done_;
  CopiesFound found_{.status = {}, .copies = 0, .are_enough = true};
  size_t answered_ = 0;
};

}  // namespace

void await_copies(KvService& kv, const CopiesWanted& wanted, std::function<MonoTime()> now,
                  absl::AnyInvocable<void(CopiesFound)> done) {
  FLUX_CHECK(!wanted.positions.empty());
  const auto wait = std::make_shared<CopiesWait>(kv, wanted, std::move(now), std::move(done));
  for (size_t place = 0; place < wanted.positions.size(); ++place) wait->ask(place);
}

}  // namespace flux::api
