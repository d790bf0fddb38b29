// Follows a path through a document.
#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "types/json.h"
#include "types/json_number.h"
#include "types/json_path.h"
#include "types/json_regex.h"

namespace flux::types::json {
namespace {

constexpr size_t kCompiledPatternsMax = 64;

class Finder {
 public:
  explicit Finder(Document& document) : document_(document), budget_(document.budget()) {}

  Matches follow(Node& start, std::span<const Step> steps) {
    Matches matches{&start};
    for (size_t i = 0; i < steps.size() && !matches.empty(); ++i) {
      for (Node* const parent : std::exchange(matches, {})) {
        steps[i].descends ? descend(*parent, steps[i], matches) : choose(*parent, steps[i], matches);
        if (!budget_.ok()) return {};
      }
    }
    return matches;
  }

 private:
  using Test = Filter::Test;

  // Without recursion, since each filter inside the step may descend again.
  void descend(Node& top, const Step& step, Matches& matches) {
    struct Visit {
      Node* parent;
      size_t next;
    };
    choose(top, step, matches);
    for (std::vector<Visit> way{{&top, 0}}; !way.empty() && budget_.ok();) {
      Visit& last = way.back();
      if (last.next == document_.size(*last.parent)) {
        way.pop_back();
        continue;
      }
      Node& node = document_.child(*last.parent, last.next++);
      choose(node, step, matches);
      way.push_back({&node, 0});
    }
  }

  void choose(Node& parent, const Step& step, Matches& matches) {
    if (!budget_.spend() || parent.kind() < Kind::kArray) return;
    std::visit([&](const auto& choice) { choose(parent, choice, matches); }, step.choice);
  }

  void add(Node& node, Matches& matches) {
    if (!budget_.spend()) return;
    if (matches.size() < kMatchesMax) return matches.push_back(&node);
    budget_.fail({ErrorCode::kTooLarge, fmt::format("a JSON path may match {} values", kMatchesMax)});
  }

  int64_t count_elements(Node& node) {
    return node.kind() == Kind::kArray ? static_cast<int64_t>(document_.size(node)) : 0;
  }

  void choose(Node& parent, Step::All, Matches& matches) {
    for (Node& child : document_.children(parent)) add(child, matches);
  }

  void choose(Node& parent, const Step::Names& names, Matches& matches) {
    budget_.spend(names.size() - 1);
    for (const std::string& name : names) {
      if (Node* const member = document_.member(parent, name)) add(*member, matches);
    }
  }

  void choose(Node& parent, const Step::Places& places, Matches& matches) {
    budget_.spend(places.size() - 1);
    const int64_t size = count_elements(parent);
    for (const int64_t place : places) {
      const int64_t from_start = place < 0 ? place + size : place;
      if (from_start >= 0 && from_start < size) add(document_.child(parent, static_cast<size_t>(from_start)), matches);
    }
  }

  void choose(Node& parent, const Step::Slice& slice, Matches& matches) {
    const auto within = [size = count_elements(parent)](int64_t place) {
      return static_cast<size_t>(std::clamp<int64_t>(place < 0 ? place + size : place, 0, size));
    };
    for (size_t place = within(slice.first); place < within(slice.end); place += static_cast<size_t>(slice.stride))
      add(document_.child(parent, place), matches);
  }

  void choose(Node& parent, const Filter& filter, Matches& matches) {
    for (Node& child : document_.children(parent)) {
      if (holds(filter, child)) add(child, matches);
    }
  }

  // --- Filters ---

  bool holds(const Filter& filter, Node& current) {
    if (!budget_.ok()) return false;
    const auto part_holds = [&](const Filter& part) { return holds(part, current); };
    if (filter.test == Test::kAny) return std::ranges::any_of(filter.parts, part_holds);
    if (filter.test == Test::kAll) return std::ranges::all_of(filter.parts, part_holds);
    Node left_literal, right_literal;
    const Matches lefts = values_of(filter.operands.front(), current, left_literal);
    if (filter.test == Test::kExists) return !lefts.empty();
    const Matches rights = values_of(filter.operands.back(), current, right_literal);
    for (Node* const left : lefts) {
      for (Node* const right : rights) {
        if (!budget_.spend()) return false;
        if (compares(filter, *left, *right)) return filter.test != Test::kUnequal;
      }
    }
    return filter.test == Test::kUnequal;
  }

  // The value of a literal is put into `literal`.
  Matches values_of(const Operand& operand, Node& current, Node& literal) {
    budget_.spend();
    if (operand.origin == Operand::Origin::kLiteral) return literal.assign(operand.literal), Matches{&literal};
    return follow(operand.origin == Operand::Origin::kRoot ? document_.root() : current, operand.steps);
  }

  // For kUnequal, returns whether the values are equal.
  bool compares(const Filter& filter, Node& left, Node& right) {
    const Test test = filter.test;
    if (test == Test::kEqual || test == Test::kUnequal) return document_.equal(left, right, Numbers::kByValue);
    if (left.kind() != right.kind() || left.kind() >= Kind::kArray) return false;
    if (!budget_.spend_on(left.text) || !budget_.spend_on(right.text)) return false;
    if (test == Test::kMatches)
      return left.kind() == Kind::kString && is_in(text_of(right.text), text_of(left.text), filter.operands.back());
    // As texts, false comes before true.
    const std::partial_ordering order = left.kind() == Kind::kNumber
                                            ? Number::of(left.text).compare(Number::of(right.text))
                                            : text_of(left.text) <=> text_of(right.text);
    if (std::is_eq(order)) return test == Test::kAtMost || test == Test::kAtLeast;
    return std::is_lt(order) == (test == Test::kLess || test == Test::kAtMost);
  }

  // A bad pattern in the path is the client's mistake. One in the document is only a string that matches nothing.
  bool is_in(const std::string& pattern, std::string_view text, const Operand& source) {
    auto known = compiled_.find(pattern);
    if (known == compiled_.end()) {
      Result<Regex> regex = Regex::compile(pattern, budget_);
      if (!regex.ok() && source.origin == Operand::Origin::kLiteral) budget_.fail(regex.status());
      if (!regex.ok()) return false;
      if (compiled_.size() == kCompiledPatternsMax) compiled_.clear();
      known = compiled_.emplace(pattern, *std::move(regex)).first;
    }
    return known->second.is_in(text, budget_);
  }

  Document& document_;
  Budget& budget_;
  std::map<std::string, Regex> compiled_;  // by pattern
};

}  // namespace

Matches find(Document& document, std::span<const Step> steps) {
  return document.budget().ok() ? Finder(document).follow(document.root(), steps) : Matches();
}

}  // namespace flux::types::json
