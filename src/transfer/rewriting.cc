#include "transfer/rewriting.h"

#include <algorithm>

#include "api/limits.h"
#include "base/text.h"

namespace flux::transfer {
namespace {

using commands::Arguments;

constexpr size_t kPartItemsMax = 4'000;
constexpr size_t kPartBytesMax = 4_MiB;

// A command that ends with any number of items.
struct Variadic {
  std::string_view name;
  size_t first;  // the place of its first item
  size_t width;  // the words of an item
};
constexpr Variadic kVariadics[] = {{"del", 1, 1},   {"unlink", 1, 1}, {"mset", 1, 2}, {"hset", 2, 2}, {"hmset", 2, 2},
                                   {"hdel", 2, 1},  {"sadd", 2, 1},   {"srem", 2, 1}, {"zadd", 2, 2}, {"zrem", 2, 1},
                                   {"lpush", 2, 1}, {"rpush", 2, 1},  {"pfadd", 2, 1}};
constexpr std::string_view kOptionsOfZadd[] = {"nx", "xx", "gt", "lt", "ch", "incr"};

std::vector<Words> divide_items(Arguments words, Variadic shape) {
  while (shape.name == "zadd" && shape.first < words.size() &&
         std::ranges::count(kOptionsOfZadd, lower(words[shape.first])) != 0) {
    ++shape.first;
  }
  const Arguments head = words.first(std::min(shape.first, words.size()));
  std::vector<Words> parts = {Words(head.begin(), head.end())};
  size_t items = 0, bytes = 0;
  for (Arguments rest = words.subspan(head.size()); !rest.empty();) {
    const Arguments item = rest.first(std::min(shape.width, rest.size()));
    rest = rest.subspan(item.size());
    size_t size = 0;
    for (const std::string_view word : item) size += word.size();
    if (items == kPartItemsMax || (items > 0 && bytes + size > kPartBytesMax)) {
      parts.emplace_back(head.begin(), head.end());
      items = bytes = 0;
    }
    parts.back().insert(parts.back().end(), item.begin(), item.end());
    ++items;
    bytes += size;
  }
  return parts;
}

// A master sends SET only if it has taken effect, and APPEND keeps the deadline.
std::vector<Words> divide_string(Arguments words) {
  std::vector<Words> parts = {Words(words.begin(), words.end())};
  parts.front()[2] = words[2].substr(0, kPartBytesMax);
  for (size_t at = kPartBytesMax; at < words[2].size(); at += kPartBytesMax) {
    parts.push_back({"append", words[1], words[2].substr(at, kPartBytesMax)});
  }
  return parts;
}

enum class Producers : uint8_t { kKept, kDropped };

// A master sends the exact result of a trim with `~`, and keeps the LIMIT, which its replicas ignore. KEEPREF is the
// default. The options end at the id, which has a digit.
Words without_idle_options(Arguments words, Producers producers) {
  const bool drops_producers = producers == Producers::kDropped;
  Words kept(words.begin(), words.end());
  for (size_t i = 2; i < kept.size();) {
    const std::string option = lower(kept[i]);
    const size_t of_producer = option == "idmp" ? 3 : option == "idmpauto" ? 2 : 0;
    const size_t dropped = option == "limit" ? 2 : option == "keepref" ? 1 : drops_producers ? of_producer : 0;
    if (dropped > 0 && i + dropped <= kept.size()) {
      kept.erase(kept.begin() + static_cast<ptrdiff_t>(i), kept.begin() + static_cast<ptrdiff_t>(i + dropped));
    } else if ((option == "maxlen" || option == "minid") && i + 1 < kept.size()) {
      i += kept[i + 1] == "=" || kept[i + 1] == "~" ? 3U : 2U;
    } else {
      i = option.find_first_of("0123456789") == std::string::npos ? i + 1 : kept.size();
    }
  }
  return kept;
}

// Redis 8.8 takes the condition after the fields, too. This form spares the fetch of a hash that may be large.
Words with_condition_first(Arguments words) {
  constexpr size_t kFieldsAt = 3;
  Words sorted(words.begin(), words.end());
  const bool has_last_option =
      words.size() > kFieldsAt + 2 && lower(words[kFieldsAt]) == "fields" &&
      parse_integer(words[kFieldsAt + 1]) == static_cast<int64_t>(words.size() - kFieldsAt - 3);
  if (has_last_option) std::rotate(sorted.begin() + kFieldsAt, sorted.end() - 1, sorted.end());
  return sorted;
}

}  // namespace

bool names_producer(Arguments words) {
  return commands::equals_ignoring_case(words.front(), "xadd") &&
         without_idle_options(words, Producers::kDropped) != without_idle_options(words, Producers::kKept);
}

std::vector<Words> rewrite(Arguments words) {
  const std::string name = lower(words.front());
  if (name == "xadd" || name == "xtrim") return {without_idle_options(words, Producers::kDropped)};
  if (name == "hpexpireat") return {with_condition_first(words)};
  if ((name == "set" || name == "append") && words.size() > 2 && words[2].size() > api::kValueBytesMax)
    return divide_string(words);
  const Variadic* const shape = std::ranges::find(kVariadics, name, &Variadic::name);
  if (shape != std::end(kVariadics)) return divide_items(words, *shape);
  return {Words(words.begin(), words.end())};
}

}  // namespace flux::transfer
