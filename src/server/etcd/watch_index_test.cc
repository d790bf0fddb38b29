#include "server/etcd/watch_index.h"

#include <gtest/gtest.h>

#include <set>

#include "base/rng.h"

namespace flux::server::etcd {
namespace {

std::string some_key(Rng& rng) {
  constexpr std::string_view kBytes("\0\1ab\xFE\xFF", 6);
  std::string key;
  for (uint64_t left = rng.between(1, 4); left > 0; --left) key += kBytes[rng.below(kBytes.size())];
  return key;
}

Interval some_keys(Rng& rng) {
  const std::string start = some_key(rng);
  const std::array<Interval, 4> kinds = {
      {{start, start + '\0'},
       {start, ""},
       {start, some_key(rng)},
       {start, start.substr(0, start.size() - 1) + static_cast<char>(start.back() + 1)}}};
  return kinds[rng.below(kinds.size())];
}

TEST(WatchIndex, finds_the_watchers_that_a_look_at_all_finds) {
  Rng rng(1);
  WatchIndex index;
  std::map<int64_t, Interval> watchers;
  for (int64_t step = 1; step <= 20'000; ++step) {
    if (const Interval keys = some_keys(rng); !keys.is_empty()) index.add(watchers[step] = keys, {1, step});
    if (watchers.size() > 200) {
      const auto leaving = std::next(watchers.begin(), static_cast<ptrdiff_t>(rng.below(watchers.size())));
      index.remove(leaving->second, {1, leaving->first});
      watchers.erase(leaving);
    }
    const std::string one = some_key(rng), other = some_key(rng);
    std::multiset<int64_t> found, right;
    for (const std::string& key : {one, other})
      index.visit(key, static_cast<uint64_t>(step), [&](const auto& each) { found.insert(each.watcher); });
    for (const auto& [id, keys] : watchers) {
      if (keys.range().contains(one) || keys.range().contains(other)) right.insert(id);
    }
    ASSERT_EQ(found, right) << step;
  }
}

}  // namespace
}  // namespace flux::server::etcd
