#include "types/json_outline.h"

#include <algorithm>

#include "types/json.h"
#include "types/json_scanner.h"
#include "types/xxh3.h"

namespace flux::types::json {
namespace {

class Outliner {
 public:
  Outliner(std::string_view text, Context& context) : scanner_{.text = text}, context_(context) {}

  Outline take_value(std::string_view label) {
    if (!scanner_.take_one_of("[{")) {
      scanner_.take_value(0);
      return {};
    }
    Open container = open(scanner_.text[scanner_.at - 1] == '{');
    container.branch.text = label;
    take_children(container);
    const bool is_large = !container.branch.below.empty();
    if (is_large) end_leaf(container);
    names_.resize(container.first_name);
    scanner_.take_one_of("]}");
    if (!is_large || container.has_spaces || repeats_name(container.branch)) return {};
    return std::move(container.branch);
  }

  Outline take_all_children(bool is_object) {
    Open container = open(is_object);
    take_children(container);
    end_leaf(container);
    return std::move(container.branch);
  }

 private:
  // An array or object whose children are being read, with those that are in no leaf yet.
  struct Open {
    Outline branch;
    size_t first_name = 0;  // in names_
    size_t leaf_begin = 0;
    size_t leaf_end = 0;
    uint32_t leaf_children = 0;
    bool has_spaces = false;
  };

  Open open(bool is_object) const {
    return {.branch = {.text = {}, .is_object = is_object}, .first_name = names_.size()};
  }

  void skip_spaces(Open& container) {
    const size_t before = scanner_.at;
    scanner_.skip_spaces();
    container.has_spaces = container.has_spaces || scanner_.at != before;
  }

  void take_children(Open& container) {
    skip_spaces(container);
    const std::string_view rest = scanner_.text.substr(scanner_.at);
    if (rest.empty() || rest.front() == ']' || rest.front() == '}') return;
    do {
      skip_spaces(container);
      take_child(container);
      skip_spaces(container);
    } while (context_.ok() && scanner_.take(","));
  }

  void take_child(Open& container) {
    const size_t begin = scanner_.at;
    const auto taken = [&] { return scanner_.text.substr(begin, scanner_.at - begin); };
    std::string_view name;
    if (container.branch.is_object) {
      scanner_.take_string();
      name = taken();
      skip_spaces(container);
      scanner_.take(":");
      skip_spaces(container);
    }
    Outline own = take_value(taken());
    context_.count(1 + (scanner_.at - std::exchange(counted_until_, scanner_.at)) / WorkMeter::kStepBytes);
    if (taken().size() >= kLeafBytes) end_leaf(container);
    if (!own.below.empty()) {
      if (!name.empty()) own.names.push_back(hash_of_name(name));
      container.branch.below.push_back(std::move(own));
      return;
    }
    if (!name.empty()) names_.push_back(name);
    if (container.leaf_children++ == 0) container.leaf_begin = begin;
    container.leaf_end = scanner_.at;
    if (container.leaf_end - container.leaf_begin >= kLeafBytes) end_leaf(container);
  }

  void end_leaf(Open& container) {
    if (container.leaf_children == 0) return;
    Outline leaf{.text = scanner_.text.substr(container.leaf_begin, container.leaf_end - container.leaf_begin),
                 .leaf_children = std::exchange(container.leaf_children, 0)};
    for (const std::string_view name : std::span(names_).subspan(container.first_name))
      leaf.names.push_back(hash_of_name(name));
    names_.resize(container.first_name);
    container.branch.below.push_back(std::move(leaf));
  }

  // Two names with one hash count, too. That only costs time.
  bool repeats_name(const Outline& branch) {
    std::vector<uint64_t> all;
    for (const Outline& each : branch.below) all.append_range(each.names);
    std::ranges::sort(all, [this](uint64_t one, uint64_t other) {
      context_.store.meter().count();
      return one < other;
    });
    return std::ranges::adjacent_find(all) != all.end();
  }

  Scanner scanner_;
  Context& context_;
  size_t counted_until_ = 0;
  std::vector<std::string_view> names_;  // of the members that are in no leaf yet, from the outermost object inwards
};

}  // namespace

Outline outline_value(std::string_view text, Context& context) { return Outliner(text, context).take_value({}); }

Outline outline_children(std::string_view children, bool is_object, Context& context) {
  return Outliner(children, context).take_all_children(is_object);
}

uint64_t hash_of_name(std::string_view quoted_name) {
  return quoted_name.contains('\\') ? xxh3(text_of(quoted_name)) : xxh3(quoted_name.substr(1, quoted_name.size() - 2));
}

}  // namespace flux::types::json
