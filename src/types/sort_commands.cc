// SORT and SORT_RO.
#include <algorithm>
#include <cerrno>
#include <cmath>
#include <cstdlib>

#include "types/list.h"
#include "types/row.h"
#include "types/set.h"
#include "types/sorted_set.h"

namespace flux::types {
namespace {

// The elements and their weights that one command keeps in memory.
constexpr size_t kSortedBytesMax = 256_MiB;

bool names_keys(std::string_view pattern) { return pattern.find('*') != std::string_view::npos; }

// Returns the value that a pattern of BY or GET names for an element: "#", "prefix*suffix" or "prefix*suffix->field".
std::optional<std::string> value_by_pattern(Keys& keys, std::string_view pattern, std::string_view element) {
  if (pattern == "#") return std::string(element);
  const size_t star = pattern.find('*');
  if (star == std::string_view::npos) return std::nullopt;
  std::string_view suffix = pattern.substr(star + 1);
  std::optional<std::string_view> field;
  if (const size_t arrow = suffix.find("->"); arrow != std::string_view::npos && arrow + 2 < suffix.size()) {
    field = suffix.substr(arrow + 2);
    suffix = suffix.substr(0, arrow);
  }
  if (pattern.size() + element.size() > 3 * api::kKeyBytesMax) return std::nullopt;
  return keys.look_up(std::string(pattern.substr(0, star)).append(element).append(suffix), field);
}

// Unlike a score, a weight may be empty or begin with spaces.
double weight_of(Keys& keys, const std::string& text) {
  char* end = nullptr;
  errno = 0;
  const double number = std::strtod(text.c_str(), &end);
  if (*end == '\0' && errno != ERANGE && !std::isnan(number)) return number;
  keys.fail("One or more scores can't be converted into double");
  return 0;
}

struct Sort {
  bool descends = false;
  bool by_bytes = false;
  bool stores = false;
  uint64_t skipped = 0;
  uint64_t most = UINT64_MAX;
  std::optional<std::string_view> by;
  Words gets;
  static void fields(auto& self, auto& io) {
    io(flags(self.descends, self.by_bytes, self.stores), self.skipped, self.most, self.by, self.gets);
  }

  template <bool may_store>
  static Sort parse_as(Args& args) {
    args.key();
    Sort sort;
    std::string_view destination;
    while (!args.done()) {
      if (args.option("alpha")) {
        sort.by_bytes = true;
      } else if (args.option("limit", 2)) {
        sort.skipped = static_cast<uint64_t>(std::max<int64_t>(args.integer(), 0));
        sort.most = static_cast<uint64_t>(std::max<int64_t>(args.integer(), -1));
      } else if (may_store && args.option("store", 1)) {
        sort.stores = true, destination = args.word();
      } else if (args.option("by", 1)) {
        const std::string_view pattern = args.word();
        if (!sort.by || names_keys(*sort.by)) sort.by = pattern;
      } else if (args.option("get", 1)) {
        sort.gets.push_back(args.word());
      } else {
        sort.descends = args.either("desc", "asc");
      }
    }
    if (sort.stores) args.add_key(destination);
    return sort;
  }
  Reach reach() const {
    return {.writes = stores, .reads_any_key = names_keys(by.value_or("")) || std::ranges::any_of(gets, names_keys)};
  }

  struct Entry {
    double weight = 0;
    std::optional<std::string> text;  // the weight with ALPHA and BY
    std::string element;
    bool operator<(const Entry& other) const {
      return std::tie(weight, text, element) < std::tie(other.weight, other.text, other.element);
    }
  };

  // Returns the elements of the key. `in_own_order`: only those within the limit, in the direction of the command.
  std::vector<Entry> read_source(Keys& keys, bool in_own_order) const {
    std::vector<Entry> entries;
    size_t bytes = 0;
    const Direction direction = descends ? Direction::kBackward : Direction::kForward;
    const auto span_of = [&](uint64_t size) {
      const Span span = in_own_order ? Span{0, size}.limit(direction, skipped, most) : Span{0, size};
      return keys.allows(span.count) ? span : Span();
    };
    const auto take = [&](std::string_view element) {
      if (!keys.ok()) return;
      Entry& entry = entries.emplace_back(Entry{.element = std::string(element)});
      if ((bytes += entry.element.size()) > kSortedBytesMax) refuse_size(keys);
    };
    if (keys.type(0) == Set::kType) {
      if (const Set& set = keys.open<Set>(0); keys.allows(set.size())) set.visit_all(take);
    } else if (keys.type(0) == SortedSet::kType) {
      const SortedSet& set = keys.open<SortedSet>(0);
      set.visit(span_of(set.size()), direction, [&](Scored each) { take(each.member); });
    } else {
      const List& list = keys.open<List>(0);
      for (const std::string_view element : list.walk(span_of(list.size()), direction)) take(element);
    }
    return entries;
  }
  static void refuse_size(Keys& keys) {
    keys.check({ErrorCode::kTooLarge, "SORT takes at most " + std::to_string(kSortedBytesMax / 1_MiB) + " MiB"});
  }

  void weigh(Keys& keys, std::vector<Entry>& entries) const {
    size_t bytes = 0;
    for (Entry& entry : entries) {
      keys.count();
      if (!keys.ok()) return;
      if (by) entry.text = value_by_pattern(keys, *by, entry.element);
      if (entry.text && (bytes += entry.text->size()) > kSortedBytesMax) refuse_size(keys);
      if (by_bytes || (by && !entry.text)) continue;
      entry.weight = weight_of(keys, by ? *entry.text : entry.element);
      entry.text.reset();
    }
  }

  // A set has no order of its own, so BY without a key sorts it by its bytes.
  std::vector<Entry> sorted(Keys& keys) const {
    const bool has_weights = !by || names_keys(*by);
    const bool in_own_order = !has_weights && keys.type(0) != Set::kType;
    std::vector<Entry> entries = read_source(keys, in_own_order);
    if (in_own_order) return entries;
    if (has_weights) weigh(keys, entries);
    keys.sort(entries, std::less());
    if (descends) std::ranges::reverse(entries);
    entries.erase(entries.begin(),
                  entries.begin() + static_cast<ptrdiff_t>(std::min<uint64_t>(skipped, entries.size())));
    entries.resize(std::min<uint64_t>(most, entries.size()));
    return entries;
  }

  void run(Keys& keys, Answer& answer) const {
    const std::vector<Entry> entries = sorted(keys);
    const Words patterns = gets.empty() ? Words{{"#"}} : gets;
    const uint64_t count = entries.size() * patterns.size();
    if (!keys.allows(count)) return;
    List* const result = stores ? &keys.create<List>(1) : nullptr;
    stores ? answer.integer(count) : answer.array(count);
    for (size_t i = 0; i < count && keys.ok(); ++i) {
      const auto value = value_by_pattern(keys, patterns[i % patterns.size()], entries[i / patterns.size()].element);
      if (result != nullptr) result->push(Side::kRight, value.value_or(""));
      if (result == nullptr) value ? answer.string(*value) : answer.null();
    }
    if (result != nullptr) keys.save(*result, "sortstore");
  }
};

}  // namespace

Rows sort_rows() {
  return {
      row<Sort, &Sort::parse_as<true>>(
          kVersion2, 155, "sort", -2, kKeyThenCounted, kGrows, kAll,
          "Sorts a list, a set or a sorted set, and may store the result.",
          "key [BY pattern] [LIMIT offset count] [GET pattern] ... [ASC|DESC] [ALPHA] [STORE destination]"),
      row<Sort, &Sort::parse_as<false>>(kVersion2, 156, "sort_ro", -2, kKeyThenCounted, kReads, kAll,
                                        "Sorts a list, a set or a sorted set.",
                                        "key [BY pattern] [LIMIT offset count] [GET pattern] ... [ASC|DESC] [ALPHA]"),
  };
}

}  // namespace flux::types
