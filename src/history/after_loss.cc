#include "history/after_loss.h"

#include <algorithm>
#include <map>
#include <span>
#include <string_view>
#include <vector>

#include "base/text.h"

namespace flux::history {
namespace {

using Value = std::optional<std::string>;
using Operations = std::span<const Operation* const>;

// Returns a value that the key may have had before the operation, as far as its result and the `later` operations tell.
// nullopt: this kind of operation tells too little.
std::optional<Value> value_before(const Operation& operation, Operations later) {
  const auto number = [](std::string_view text) { return parse_integer(text).value_or(0); };
  switch (operation.kind) {
    case Kind::kGet:
    case Kind::kGetSet:
      return operation.result;
    case Kind::kSet:
      return Value();
    case Kind::kDelete:
      return operation.result == "1" ? Value("0") : Value();
    case Kind::kAdd:
      return Value(std::to_string(number(*operation.result) - number(operation.argument)));
    case Kind::kAppend: {
      const size_t size = static_cast<size_t>(number(*operation.result)) - operation.argument.size();
      const auto shows_it = [&](const Operation* each) {
        return each->kind == Kind::kGet && each->result && each->result->find(operation.argument, size) == size;
      };
      const auto read = std::ranges::find_if(later, shows_it);
      std::string value = read != later.end() ? (*read)->result->substr(0, size) : std::string(size, '?');
      return Value(std::move(value));
    }
    default:
      return std::nullopt;
  }
}

}  // namespace

History after_loss(const History& history, int64_t recovered_us) {
  struct Key {
    bool may_have_lost = false;
    std::vector<const Operation*> later;  // those that were acknowledged
    const Operation* first = nullptr;     // of these, the one with which the key begins anew
  };
  std::map<std::string_view, Key> keys;
  for (const Operation& each : history) {
    if (each.outcome != Outcome::kOk) continue;
    each.called_us < recovered_us ? void(keys[each.key].may_have_lost = true) : keys[each.key].later.push_back(&each);
  }
  History judged;
  for (auto& [name, key] : keys) {
    std::ranges::sort(key.later, {}, &Operation::returned_us);
    const auto tells = [&key](const Operation* each) { return value_before(*each, key.later).has_value(); };
    const auto first = std::ranges::find_if(key.later, tells);
    if (!key.may_have_lost || first == key.later.end()) continue;
    key.first = *first;
    const Value value = *value_before(*key.first, key.later);
    if (!value) continue;
    Operation& start = judged.emplace_back(*key.first);
    start.kind = Kind::kSet, start.argument = *value, start.result.reset(), start.returned_us = --start.called_us;
  }
  for (const Operation& each : history) {
    const Key& key = keys[each.key];
    if (key.may_have_lost && key.first == nullptr) continue;
    // The first operation may have seen one that overlaps it, or not.
    const bool is_early = key.first != nullptr && &each != key.first && each.outcome == Outcome::kOk &&
                          each.called_us <= key.first->returned_us;
    if (is_early && (each.kind == Kind::kGet || each.returned_us < key.first->called_us)) continue;
    judged.push_back(each);
    if (is_early) judged.back().outcome = Outcome::kUnknown;
  }
  return judged;
}

}  // namespace flux::history
