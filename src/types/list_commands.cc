// The commands on lists.
#include "types/list.h"
#include "types/pops.h"

namespace flux::types {
namespace {

using enum Side;

constexpr std::string_view push_event(Side side) { return side == kLeft ? "lpush" : "rpush"; }
constexpr std::string_view pop_event(Side side) { return side == kLeft ? "lpop" : "rpop"; }
Side parse_side(Args& args) { return args.either("left", "right") ? kLeft : kRight; }

template <Side side, bool creates>
struct ListPush {
  Words elements;
  static void fields(auto& self, auto& io) { io(self.elements); }
  static ListPush parse(Args& args) { return args.key(), ListPush{args.rest()}; }
  void run(Keys& keys, Answer& answer) const {
    List& list = keys.open<List>(0);
    if (creates || list.size() > 0) {
      for (const std::string_view element : elements) list.push(side, element);
      keys.save(list, push_event(side));
    }
    answer.integer(list.size());
  }
};

// Answers with `count` elements as an array, or without a count with one element.
void pop_elements(Keys& keys, List& list, Side side, std::optional<uint64_t> count, Answer& answer) {
  const uint64_t taken = std::min(count.value_or(1), list.size());
  if (count) answer.array(taken);
  if (taken == 0 || !keys.allows(taken)) return;
  list.pop(side, taken, [&](std::string_view element) { answer.string(element); });
  keys.save(list, pop_event(side));
}

template <Side side>
struct ListPop {
  std::optional<uint64_t> count;
  static void fields(auto& self, auto& io) { io(self.count); }
  static ListPop parse(Args& args) {
    args.key();
    if (args.left() > 1) args.fail_arity();
    return {parse_pop_count(args)};
  }
  uint64_t elements() const { return count.value_or(1); }
  void run(Keys& keys, Answer& answer) const {
    List& list = keys.open<List>(0);
    if (list.size() == 0) return count ? answer.null_array() : answer.null();
    pop_elements(keys, list, side, count, answer);
  }
};

// Pops from the first list that exists, and answers with its key, too.
struct ListPopAny {
  Side side = kLeft;
  std::optional<uint64_t> count;
  static void fields(auto& self, auto& io) { io(self.side, self.count); }
  static ListPopAny parse(Args& args) {
    parse_counted_keys(args);
    return {.side = parse_side(args), .count = parse_count_option(args)};
  }
  static ListPopAny parse_blocking(Args& args) {
    const std::string_view timeout = args.word();
    const ListPopAny pop = parse(args);
    block_on_keys(args, args.seconds(timeout), List::kType, push_event(pop.side), pop.elements());
    return pop;
  }
  template <Side from>
  static ListPopAny parse_one(Args& args) {
    args.keys(args.left() - 1);
    block_on_keys(args, args.seconds(args.word()), List::kType, push_event(from));
    return {.side = from, .count = {}};
  }
  uint64_t elements() const { return count.value_or(1); }
  void run(Keys& keys, Answer& answer) const {
    for (size_t i = 0; i < keys.size(); ++i) {
      List& list = keys.open<List>(i);
      if (list.size() == 0) continue;
      answer.array(2);
      answer.string(keys.name(i));
      return pop_elements(keys, list, side, count, answer);
    }
    answer.null_array();
  }
};

struct ListMove {
  Side from = kRight;
  Side to = kLeft;
  static void fields(auto& self, auto& io) { io(self.from, self.to); }
  template <bool names_sides, bool blocks>
  static ListMove parse_as(Args& args) {
    args.keys(2);
    const ListMove move = names_sides ? ListMove{.from = parse_side(args), .to = parse_side(args)} : ListMove();
    if (blocks) args.blocking = Blocking{.timeout = args.seconds(args.word()), .wanted = {Wanted{.type = List::kType}}};
    return move;
  }
  uint64_t elements() const { return 1; }
  void run(Keys& keys, Answer& answer) const {
    List& source = keys.open<List>(0);
    if (source.size() == 0) return answer.null();
    List& destination = keys.open<List>(1);
    std::string moved;
    source.pop(from, 1, [&](std::string_view element) { moved = element; });
    destination.push(to, moved);
    keys.save(destination, push_event(to));
    keys.save(source, pop_event(from));
    answer.string(moved);
  }
};

struct ListLength : NoFields {
  void run(Keys& keys, Answer& answer) const { answer.integer(keys.open<List>(0).size()); }
};

// Nothing if the list has no such index.
std::optional<uint64_t> position_of(int64_t index, const List& list) {
  const uint64_t position = static_cast<uint64_t>(index) + (index < 0 ? list.size() : 0);
  return position < list.size() ? std::optional(position) : std::nullopt;
}

struct ListIndex {
  int64_t index = 0;
  static void fields(auto& self, auto& io) { io(self.index); }
  static ListIndex parse(Args& args) { return args.key(), ListIndex{args.integer()}; }
  uint64_t elements() const { return 1; }
  void run(Keys& keys, Answer& answer) const {
    const List& list = keys.open<List>(0);
    const std::optional<uint64_t> position = position_of(index, list);
    if (!position) return answer.null();
    for (const std::string_view element : list.walk({*position, 1})) answer.string(element);
  }
};

struct ListSet {
  int64_t index = 0;
  std::string_view element;
  static void fields(auto& self, auto& io) { io(self.index, self.element); }
  static ListSet parse(Args& args) { return args.key(), ListSet{args.integer(), args.word()}; }
  void run(Keys& keys, Answer& answer) const {
    List& list = keys.open<List>(0);
    const std::optional<uint64_t> position = position_of(index, list);
    if (!position) return keys.fail(list.size() == 0 ? "no such key" : "index out of range");
    list.set(*position, element);
    keys.save(list, "lset");
    answer.ok();
  }
};

struct ListRange {
  int64_t first = 0, last = 0;
  static void fields(auto& self, auto& io) { io(self.first, self.last); }
  static ListRange parse(Args& args) { return args.key(), ListRange{args.integer(), args.integer()}; }
  uint64_t elements() const { return Span::count_max(first, last); }
  void run(Keys& keys, Answer& answer) const {
    const List& list = keys.open<List>(0);
    const Span span = Span::of_indexes(first, last, list.size());
    answer.array(span.count);
    for (const std::string_view element : list.walk(span)) answer.string(element);
  }
};

struct ListTrim {
  int64_t first = 0, last = 0;
  static void fields(auto& self, auto& io) { io(self.first, self.last); }
  static ListTrim parse(Args& args) { return args.key(), ListTrim{args.integer(), args.integer()}; }
  uint64_t elements_among(uint64_t size) const { return size - Span::of_indexes(first, last, size).count; }
  void run(Keys& keys, Answer& answer) const {
    List& list = keys.open<List>(0);
    const Span kept = Span::of_indexes(first, last, list.size());
    answer.ok();
    if (kept.count == 0) return keys.erase(0, "ltrim", 'l');
    list.trim(Span::between(kept.first + kept.count, list.size()));
    list.trim({0, kept.first});
    keys.save(list, "ltrim");
  }
};

struct ListInsert {
  bool is_before = false;
  std::string_view pivot, element;
  static void fields(auto& self, auto& io) { io(self.is_before, self.pivot, self.element); }
  static ListInsert parse(Args& args) {
    return args.key(), ListInsert{args.either("before", "after"), args.word(), args.word()};
  }
  void run(Keys& keys, Answer& answer) const {
    List& list = keys.open<List>(0);
    uint64_t position = 0;
    for (const std::string_view each : list.walk({0, list.size()})) {
      if (each == pivot) break;
      ++position;
    }
    if (position == list.size()) return answer.integer(position == 0 ? 0 : -1);
    list.insert(is_before ? position : position + 1, element);
    keys.save(list, "linsert");
    answer.integer(list.size());
  }
};

// The positions of an element among the first or last `looked_at`, after `skipped` matches. 0 is no limit.
struct Search {
  Direction direction = Direction::kForward;
  uint64_t skipped = 0, most = 0, looked_at = 0;
  static void fields(auto& self, auto& io) { io(self.direction, self.skipped, self.most, self.looked_at); }
  static Direction direction_of(int64_t number) { return number < 0 ? Direction::kBackward : Direction::kForward; }

  std::vector<uint64_t> find(Keys& keys, const List& list, std::string_view element) const {
    const Span span = Span{0, list.size()}.limit(direction, 0, looked_at == 0 ? UINT64_MAX : looked_at);
    std::vector<uint64_t> positions;
    uint64_t seen = 0, matches = 0;
    for (const std::string_view each : list.walk(span, direction)) {
      const uint64_t position = direction == Direction::kForward ? seen++ : list.size() - ++seen;
      if (each != element || matches++ < skipped) continue;
      positions.push_back(position);
      if (positions.size() == most || !keys.allows(positions.size())) break;
    }
    return positions;
  }
};

struct ListRemove {
  Search search;
  std::string_view element;
  static void fields(auto& self, auto& io) { io(self.search, self.element); }
  static ListRemove parse(Args& args) {
    args.key();
    const int64_t count = args.integer();
    return {{.direction = Search::direction_of(count), .most = amount_of(count)}, args.word()};
  }
  void run(Keys& keys, Answer& answer) const {
    List& list = keys.open<List>(0);
    std::vector<uint64_t> positions = search.find(keys, list, element);
    if (search.direction == Direction::kForward) std::ranges::reverse(positions);
    for (const uint64_t position : positions) list.erase(position);
    if (!positions.empty()) keys.save(list, "lrem");
    answer.integer(positions.size());
  }
};

struct ListPosition {
  std::string_view element;
  Search search;
  bool wants_array = false;
  static void fields(auto& self, auto& io) { io(self.element, self.search, self.wants_array); }
  static ListPosition parse(Args& args) {
    args.key();
    ListPosition command{.element = args.word(), .search = {.most = 1}};
    while (!args.done()) {
      if (args.option("rank", 1)) {
        const int64_t rank = args.negatable();
        if (rank == 0) {
          args.fail(
              "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start "
              "from the end of the list");
        }
        command.search.direction = Search::direction_of(rank);
        command.search.skipped = amount_of(rank) - 1;
      } else if (args.option("count", 1)) {
        command.search.most = args.at_least(0, "COUNT can't be negative");
        command.wants_array = true;
      } else if (args.option("maxlen", 1)) {
        command.search.looked_at = args.at_least(0, "MAXLEN can't be negative");
      } else {
        args.fail();
      }
    }
    return command;
  }
  void run(Keys& keys, Answer& answer) const {
    const std::vector<uint64_t> positions = search.find(keys, keys.open<List>(0), element);
    if (!wants_array) return positions.empty() ? answer.null() : answer.integer(positions.front());
    answer.array(positions.size());
    for (const uint64_t position : positions) answer.integer(position);
  }
};

}  // namespace

Rows list_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<ListPush<kLeft, true>>(v2, 20, "lpush", -3, kOneKey, kGrows, kSmall, "Prepends elements to a list.",
                                 "key element ..."),
      row<ListPush<kRight, true>>(v2, 21, "rpush", -3, kOneKey, kGrows, kSmall, "Appends elements to a list.",
                                  "key element ..."),
      row<ListPush<kLeft, false>>(v2, 22, "lpushx", -3, kOneKey, kGrows, kSmall,
                                  "Prepends elements to a list that exists.", "key element ..."),
      row<ListPush<kRight, false>>(v2, 23, "rpushx", -3, kOneKey, kGrows, kSmall,
                                   "Appends elements to a list that exists.", "key element ..."),
      row<ListPop<kLeft>>(v2, 24, "lpop", -2, kOneKey, kFrees, kSome,
                          "Removes and returns the first elements of a list.", "key [count]"),
      row<ListPop<kRight>>(v2, 25, "rpop", -2, kOneKey, kFrees, kSome,
                           "Removes and returns the last elements of a list.", "key [count]"),
      row<ListPopAny>(v2, 26, "lmpop", -4, kCountedKeys, kFrees, kSome, "Pops from the first list that has elements.",
                      "numkeys key ... (LEFT|RIGHT) [COUNT count]"),
      row<ListPopAny, ListPopAny::parse_blocking>(v2, 27, "blmpop", -5, kCountedKeys, kFrees, kSome,
                                                  "Like LMPOP, but waits for an element.",
                                                  "timeout numkeys key ... (LEFT|RIGHT) [COUNT count]"),
      row<ListPopAny, ListPopAny::parse_one<kLeft>>(v2, 28, "blpop", -3, kKeysThenTimeout, kFrees, kSome,
                                                    "Pops the first element of one of several lists, or waits for one.",
                                                    "key ... timeout"),
      row<ListPopAny, ListPopAny::parse_one<kRight>>(v2, 29, "brpop", -3, kKeysThenTimeout, kFrees, kSome,
                                                     "Pops the last element of one of several lists, or waits for one.",
                                                     "key ... timeout"),
      row<ListMove, ListMove::parse_as<true, false>>(v2, 30, "lmove", 5, kTwoKeys, kFrees, kSome,
                                                     "Moves an element from an end of a list to an end of another.",
                                                     "source destination (LEFT|RIGHT) (LEFT|RIGHT)"),
      row<ListMove, ListMove::parse_as<true, true>>(v2, 31, "blmove", 6, kTwoKeys, kFrees, kSome,
                                                    "Like LMOVE, but waits for an element.",
                                                    "source destination (LEFT|RIGHT) (LEFT|RIGHT) timeout"),
      row<ListMove, ListMove::parse_as<false, false>>(v2, 32, "rpoplpush", 3, kTwoKeys, kFrees, kSome,
                                                      "Moves the last element of a list to the front of another.",
                                                      "source destination"),
      row<ListMove, ListMove::parse_as<false, true>>(v2, 33, "brpoplpush", 4, kTwoKeys, kFrees, kSome,
                                                     "Like RPOPLPUSH, but waits for an element.",
                                                     "source destination timeout"),
      row<ListLength, parse_keys<ListLength>>(v2, 34, "llen", 2, kOneKey, kReads, kSmall,
                                              "Returns the length of a list.", "key"),
      row<ListIndex>(v2, 35, "lindex", 3, kOneKey, kReads, kSome, "Returns the element at an index.", "key index"),
      row<ListSet>(v2, 36, "lset", 4, kOneKey, kGrows, kSmall, "Replaces the element at an index.",
                   "key index element"),
      row<ListRange>(v2, 37, "lrange", 4, kOneKey, kReads, kAll, "Returns the elements between two indexes.",
                     "key start stop"),
      row<ListTrim>(v2, 38, "ltrim", 4, kOneKey, kFrees, kAll, "Keeps only the elements between two indexes.",
                    "key start stop"),
      row<ListInsert>(v2, 39, "linsert", 5, kOneKey, kGrows, kAll, "Inserts an element before or after another.",
                      "key (BEFORE|AFTER) pivot element"),
      row<ListRemove>(v2, 40, "lrem", 4, kOneKey, kFrees, kAll, "Removes the elements that equal a value.",
                      "key count element"),
      row<ListPosition>(v2, 41, "lpos", -3, kOneKey, kReads, kAll, "Returns the indexes of a value in a list.",
                        "key element [RANK rank] [COUNT count] [MAXLEN length]"),
  };
}

}  // namespace flux::types
