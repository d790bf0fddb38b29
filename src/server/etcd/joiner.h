// Joins the reads of single keys that reach a loop together into one command, and likewise its plain puts. They then
// share the way to the store, its head, and the upper pages of its tree.
#pragma once

#include "server/etcd/link.h"

namespace flux::server::etcd {

// `Step` is store::Get or store::Put. As with the link, no callback runs inside a call, or after this is destroyed.
template <typename Step>
class Joiner {
 public:
  // The references must outlive this object.
  Joiner(env::Loop& loop, Link& link) : loop_(loop), link_(link) {}

  // Whether the step can neither fail nor delay the others.
  static bool takes(const Step& step);

  // The outcome is that of the step alone. The result of a Get may lack its page.
  using Done = absl::AnyInvocable<void(const Outcome&, store::StepResult&)>;
  // REQUIRES: takes(step), and the bytes of the step live as long as `done`.
  void ask(const Step& step, const Terms& terms, Done done);

 private:
  void send();

  env::Loop& loop_;
  Link& link_;
  std::vector<Step> steps_;
  std::vector<Done> waiting_;  // one for each step
  Terms terms_;
  Lifetime lifetime_;
};

extern template class Joiner<store::Get>;
extern template class Joiner<store::Put>;

}  // namespace flux::server::etcd
