#include "index/condition.h"

#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <span>

#include "index/terms.h"

namespace flux::index {
namespace {

using Cover = std::optional<Ranges>;

// Among covers with more entries than this, any is taken.
constexpr uint64_t kCountedMax = 4'096;

// The limit grows, so that counting costs about as much for each cover as walking the narrowest one.
Cover narrowest_of(std::span<Cover> covers, Condition::Count count) {
  const auto first = std::ranges::find_if(covers, &Cover::has_value);
  if (first == covers.end()) return std::nullopt;
  if (std::none_of(first + 1, covers.end(), std::mem_fn(&Cover::has_value))) return std::move(*first);
  for (uint64_t enough = 16; enough <= kCountedMax; enough *= 4) {
    for (Cover& cover : covers) {
      if (cover && count(*cover, enough) < enough) return std::move(cover);
    }
  }
  return std::move(*first);
}

Cover union_of(std::span<Cover> covers) {
  Ranges all;
  for (Cover& cover : covers) {
    if (!cover) return std::nullopt;
    std::ranges::move(*cover, std::back_inserter(all));
  }
  return unite(std::move(all));
}

bool is_tag_for(const TagPart& part, const Row::Term& term) {
  return term.bytes.size() >= 3 && term.bytes.front() == part.prefix.front();
}

}  // namespace

bool Condition::suits_rows() const {
  return std::ranges::all_of(nodes, [](const Node& node) {
    const TagPart* const part = node.as<TagPart>();
    return node.kind != Kind::kDerived || (part != nullptr && !part->prefix.empty() && node.operands == 0);
  });
}

bool Condition::can_test(const Row& row) const {
  return std::ranges::none_of(nodes, [&](const Node& node) {
    const TagPart* const part = node.as<TagPart>();
    return part != nullptr && std::ranges::any_of(row.terms, [&](const Row::Term& term) {
             return is_tag_for(*part, term) && may_be_cut(term.bytes);
           });
  });
}

bool Condition::is_well_formed() const {
  size_t depth = 0;
  for (const Node& node : nodes) {
    if (node.operands > depth || (node.kind == Kind::kTerms && node.operands != 0) || unite(node.ranges) != node.ranges)
      return false;
    depth = depth + 1 - node.operands;
  }
  return depth == 1;
}

bool Condition::holds_for(const Row& row, WallMillis now) const {
  absl::InlinedVector<bool, 32> stack;
  for (const Node& node : nodes) {
    const auto operands = stack.end() - node.operands;
    const auto held = static_cast<size_t>(std::count(operands, stack.end(), true));
    stack.erase(operands, stack.end());
    const auto is_wanted = [&](const Row::Term& term) {
      const TagPart* const part = node.as<TagPart>();
      return term.deadline > now && (part == nullptr ? contains(node.ranges, term.bytes)
                                                     : is_tag_for(*part, term) && part->holds_for(term.bytes));
    };
    stack.push_back(node.kind == Kind::kTerms || node.kind == Kind::kDerived ? std::ranges::any_of(row.terms, is_wanted)
                    : node.kind == Kind::kAnd                                ? held == node.operands
                                                                             : (held > 0) == (node.kind == Kind::kOr));
  }
  return stack.back();
}

std::optional<Ranges> Condition::narrowest_cover(Count count) const {
  std::vector<Cover> stack;
  for (const Node& node : nodes) {
    const std::span<Cover> operands = std::span(stack).last(node.operands);
    Cover cover;
    if (node.kind == Kind::kTerms) cover = node.ranges;
    if (node.kind == Kind::kAnd) cover = narrowest_of(operands, count);
    if (node.kind == Kind::kOr) cover = union_of(operands);
    stack.resize(stack.size() - node.operands);
    stack.push_back(std::move(cover));
  }
  return std::move(stack.back());
}

}  // namespace flux::index
