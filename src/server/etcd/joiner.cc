#include "server/etcd/joiner.h"

#include "base/planted.h"
#include "base/probe.h"

namespace flux::server::etcd {
namespace {

constexpr size_t kJoinedStepsMax = 64;
constexpr size_t kJoinedPutBytesMax = 4_KiB;

bool can_join(const store::Get& get) { return get.range.is_single() && get.revision == 0; }
bool can_join(const store::Put& put) {
  return put.is_plain() && put.key.size() + put.value.size() <= kJoinedPutBytesMax;
}

void send_joined(Link& link, const std::vector<store::Get>& gets, const Terms& terms, auto waiting) {
  link.ask(store::Txn{{{.success = {gets.begin(), gets.end()}}}}, terms,
           [waiting = std::move(waiting)](const Outcome& outcome, store::Txn::Answer& results) mutable {
             results.resize(1 + waiting.size());
             for (size_t i = 0; i < waiting.size(); ++i) waiting[i](outcome, results[1 + i]);
           });
}

void send_joined(Link& link, std::vector<store::Put> puts, const Terms& terms, auto waiting) {
  link.ask(store::Puts{std::move(puts)}, terms,
           [waiting = std::move(waiting)](Outcome outcome, store::Nothing&) mutable {
             if (outcome.ok())
               outcome.head.revision -= is_planted("etcd_puts_share_a_revision") ? 1 : std::ssize(waiting);
             for (auto& done : waiting) {
               store::StepResult result{.revision = outcome.ok() ? ++outcome.head.revision : 0};
               done(outcome, result);
             }
           });
}

// A template cannot have a probe.
void note_shared_command() { FLUX_PROBE("requests of etcd's clients share a command"); }

}  // namespace

template <typename Step>
bool Joiner<Step>::takes(const Step& step) {
  return can_join(step);
}

template <typename Step>
void Joiner<Step>::ask(const Step& step, const Terms& terms, Done done) {
  if (terms.rules != terms_.rules || terms.freshness != terms_.freshness) send();
  if (steps_.empty()) terms_ = terms, loop_.post(lifetime_.guard([this] { send(); }));
  // The transport ends each call at its own deadline.
  terms_.deadline = std::max(terms_.deadline, terms.deadline);
  steps_.push_back(step);
  waiting_.push_back(std::move(done));
  if (steps_.size() == kJoinedStepsMax) send();
}

template <typename Step>
void Joiner<Step>::send() {
  if (steps_.size() > 1) note_shared_command();
  if (!steps_.empty()) send_joined(link_, std::exchange(steps_, {}), terms_, std::exchange(waiting_, {}));
}

template class Joiner<store::Get>;
template class Joiner<store::Put>;

}  // namespace flux::server::etcd
