#include "actors/etcd_record.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::sim {

const EtcdRecord::Keys& EtcdRecord::keys_at(int64_t revision) const {
  static const Keys kNone;
  return revision < 2 ? kNone : revisions_[static_cast<size_t>(revision - 2)].keys;
}

void EtcdRecord::add(Events events) {
  const int64_t revision = through() + 1;
  Keys keys = keys_at(through());
  for (const etcdpb::Event& event : events) {
    const etcdpb::KeyValue& pair = event.kv();
    const auto old = keys.find(pair.key());
    const bool is_new = old == keys.end(), is_put = event.type() == etcdpb::Event::PUT;
    const bool follows = !is_put ? !is_new
                                 : pair.version() == (is_new ? 1 : old->second.version() + 1) &&
                                       pair.create_revision() == (is_new ? revision : old->second.create_revision());
    const bool has_previous =
        is_new ? !event.has_prev_kv() : event.prev_kv().SerializeAsString() == old->second.SerializeAsString();
    if (pair.mod_revision() != revision || !follows || !has_previous)
      return report_(
          fmt::format("etcd: after revision {}, a watcher of all keys gets {}", through(), event.ShortDebugString()));
    is_put ? void(keys[pair.key()] = pair) : void(keys.erase(old));
  }
  revisions_.push_back({std::move(events), std::move(keys)});
  while (!claims_.empty() && claims_.begin()->first <= revision)
    judge(revision, claims_.extract(claims_.begin()).mapped());
}

void EtcdRecord::claim(int64_t revision, Claim claim) {
  revision <= through() ? judge(revision, claim) : void(claims_.emplace(revision, std::move(claim)));
}

void EtcdRecord::judge(int64_t revision, const Claim& claim) {
  if (const std::string problem = claim(); !problem.empty())
    report_(fmt::format("etcd, revision {}: {}", revision, problem));
}

bool are_same_events(const EtcdRecord::Events& some, const EtcdRecord::Events& others) {
  return std::ranges::equal(some, others, [](const etcdpb::Event& a, const etcdpb::Event& b) {
    return a.type() == b.type() && a.kv().SerializeAsString() == b.kv().SerializeAsString();
  });
}

}  // namespace flux::sim
