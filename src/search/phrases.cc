#include "search/phrases.h"

#include <algorithm>

namespace flux::search {
namespace {

// Some operands in their order, and the number of other words between them.
struct Chain {
  Stretch stretch;
  int64_t slop;
};

// The best chain before a stretch is the one that would end latest without its slop.
std::vector<Stretch> join_in_order(std::span<const Stretches> operands, int64_t slop_max) {
  std::vector<Chain> chains, longer;
  for (const Stretch& each : operands.front().all) chains.push_back({each, 0});
  for (const Stretches& operand : operands.subspan(1)) {
    std::ranges::sort(chains, {}, [](const Chain& chain) { return chain.stretch.last; });
    const Chain* best = nullptr;
    auto next = chains.begin();
    for (const Stretch& each : operand.all) {
      for (; next != chains.end() && next->stretch.last < each.first; ++next) {
        if (best == nullptr || next->stretch.last - next->slop >= best->stretch.last - best->slop) best = &*next;
      }
      if (best == nullptr) continue;
      const int64_t between = each.first - best->stretch.last - 1;
      const int64_t slop = best->slop + std::max<int64_t>(between - (operand.follows_separator ? 1 : 0), 0);
      if (slop <= slop_max) longer.push_back({{best->stretch.first, each.last}, slop});
    }
    chains = std::exchange(longer, {});
  }
  std::vector<Stretch> found;
  for (const Chain& chain : chains) found.push_back(chain.stretch);
  return found;
}

// A window has one stretch of each operand. Only a later one for the first of them can make it narrower.
std::vector<Stretch> join_in_any_order(std::span<const Stretches> operands, int64_t slop_max) {
  std::vector<std::span<const Stretch>> rests;
  for (const Stretches& operand : operands) rests.emplace_back(operand.all);
  for (std::vector<Stretch> found;;) {
    std::span<const Stretch>& earliest = *std::ranges::min_element(rests, {}, [](auto rest) { return rest.front(); });
    Stretch window = earliest.front();
    int64_t words = 0;
    for (const std::span<const Stretch> rest : rests) {
      window.last = std::max(window.last, rest.front().last);
      words += rest.front().last - rest.front().first + 1;
    }
    if (window.last - window.first + 1 - words <= slop_max) found.push_back(window);
    earliest = earliest.subspan(1);
    if (earliest.empty()) return found;
  }
}

}  // namespace

std::vector<Stretch> join(std::span<const Stretches> operands, const index::Near& near) {
  const auto slop_max = static_cast<int64_t>(std::min<uint64_t>(near.slop, INT64_MAX));
  std::vector<Stretch> found =
      near.is_ordered ? join_in_order(operands, slop_max) : join_in_any_order(operands, slop_max);
  std::ranges::sort(found);
  return found;
}

}  // namespace flux::search
