#include "transfer/rewriting.h"

#include <algorithm>

#include "api/limits.h"
#include "base/text.h"
#include "types/stream_producers.h"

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

// The words of an XADD or an XTRIM.
struct StreamWords {
  Words trim;      // such as MAXLEN = 5 DELREF
  Words producer;  // IDMP or IDMPAUTO, with its arguments
  Words others;    // the other options
  Words entry;     // its id and its pairs
};

// A master sends the exact result of a trim with `~`, and keeps the LIMIT, which its replicas ignore. KEEPREF is the
// default. The options end at the id.
StreamWords sort_stream_words(Arguments words) {
  StreamWords sorted;
  for (Arguments rest = words.subspan(2); !rest.empty();) {
    const auto take = [&](size_t count) {
      const Arguments taken = rest.first(std::min(count, rest.size()));
      rest = rest.subspan(taken.size());
      return taken;
    };
    const std::string option = lower(rest.front());
    if (option == "limit" || option == "keepref") {
      take(option == "limit" ? 2 : 1);
    } else if (option == "idmp" || option == "idmpauto") {
      sorted.producer.append_range(take(option == "idmp" ? 3 : 2));
    } else if (option == "maxlen" || option == "minid") {
      sorted.trim.insert_range(sorted.trim.begin(),
                               take(rest.size() > 1 && (rest[1] == "=" || rest[1] == "~") ? 3 : 2));
    } else if (option == "delref" || option == "acked") {
      sorted.trim.append_range(take(1));
    } else if (option.find_first_of("0123456789*") == std::string::npos) {
      sorted.others.append_range(take(1));
    } else {
      sorted.entry.append_range(take(rest.size()));
    }
  }
  return sorted;
}

// A master sends the id of an entry beside its producer, which no client may do.
std::vector<Words> rewrite_stream_command(Arguments words, std::string& name) {
  const StreamWords sorted = sort_stream_words(words);
  std::vector<Words> parts = {{words[0], words[1]}};
  parts.front().append_range(sorted.others);
  if (sorted.producer.empty() || sorted.entry.empty()) {
    parts.front().append_range(sorted.trim);
    parts.front().append_range(sorted.entry);
    return parts;
  }
  if (sorted.entry.front() == "*") return {};  // a repeated call, which has added nothing
  parts.front().append_range(sorted.entry);
  name = sorted.producer.size() == 3 ? std::string(sorted.producer[2])
                                     : types::automatic_name(std::span(sorted.entry).subspan(1), kNewestVersion);
  parts.push_back({"xidmprecord", words[1], sorted.producer[1], name, sorted.entry.front()});
  if (sorted.trim.size() > 1) parts.emplace_back(Words{"xtrim", words[1]}).append_range(sorted.trim);
  return parts;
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

std::vector<Words> rewrite(Arguments words, std::string& buffer) {
  const std::string name = lower(words.front());
  if ((name == "xadd" || name == "xtrim") && words.size() > 2) return rewrite_stream_command(words, buffer);
  if (name == "hpexpireat") return {with_condition_first(words)};
  if ((name == "set" || name == "append") && words.size() > 2 && words[2].size() > api::kValueBytesMax)
    return divide_string(words);
  const Variadic* const shape = std::ranges::find(kVariadics, name, &Variadic::name);
  if (shape != std::end(kVariadics)) return divide_items(words, *shape);
  return {Words(words.begin(), words.end())};
}

}  // namespace flux::transfer
