#include "actors/model.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <optional>
#include <utility>

namespace flux::sim::model {
namespace {

using Type = RespReply::Type;

RespReply bulk(std::string text) { return {.type = Type::kBulk, .text = std::move(text), .items = {}}; }
RespReply simple(std::string text) { return {.type = Type::kSimple, .text = std::move(text), .items = {}}; }
RespReply error(std::string code) { return {.type = Type::kError, .text = std::move(code), .items = {}}; }
RespReply integer(auto number) { return {.type = Type::kInteger, .text = std::to_string(+number), .items = {}}; }
RespReply score(double number) { return bulk(fmt::format("{}", number)); }
RespReply array(auto begin, const auto& end) {
  RespReply reply{.type = Type::kArray, .text = {}, .items = {}};
  for (; begin != end; ++begin) reply.items.push_back(bulk(*begin));
  return reply;
}
RespReply array(const auto& strings) { return array(strings.begin(), strings.end()); }

// The value of a key, or an empty one; nullopt if the key has another type.
template <typename T>
std::optional<T> look(const Store& store, const std::string& key) {
  const auto found = store.find(key);
  if (found == store.end()) return T();
  const T* const value = std::get_if<T>(&found->second);
  return value != nullptr ? std::optional(*value) : std::nullopt;
}

// Runs `work` on the value of the first key.
template <typename T, RespReply (*work)(T&, const Words&)>
RespReply on(Store& store, const Words& words) {
  std::optional<T> value = look<T>(store, words[1]);
  if (!value) return error("WRONGTYPE");
  RespReply reply = work(*value, words);
  if (store.contains(words[1]) || !value->empty()) store[words[1]] = std::move(*value);
  return reply;
}

// The places from `first` through `last`, which count from the end if they are negative, as offsets [begin, end).
std::pair<ptrdiff_t, ptrdiff_t> span_of(const std::string& first, const std::string& last, size_t count) {
  const auto size = static_cast<ptrdiff_t>(count);
  const auto place = [size](ptrdiff_t index) { return index < 0 ? index + size : index; };
  const ptrdiff_t begin = std::clamp<ptrdiff_t>(place(std::stol(first)), 0, size);
  return {begin, std::clamp<ptrdiff_t>(place(std::stol(last)) + 1, begin, size)};
}

// `text`: null for a missing value, which counts as 0.
std::optional<int64_t> sum_of(const std::string* text, const std::string& delta) {
  int64_t number = 0;
  if (text != nullptr) std::from_chars(text->data(), text->data() + text->size(), number);
  if (text != nullptr && std::to_string(number) != *text) return std::nullopt;
  return __builtin_add_overflow(number, std::stoll(delta), &number) ? std::nullopt : std::optional(number);
}

// --- Keys and strings ------------------------------------------------------------------------------------------------

RespReply get(Store& store, const Words& w) {
  const std::optional<std::string> value = look<std::string>(store, w[1]);
  return !value ? error("WRONGTYPE") : store.contains(w[1]) ? bulk(*value) : RespReply();
}
RespReply mget(Store& store, const Words& w) {
  RespReply all = array(Words());
  for (size_t i = 1; i < w.size(); ++i) {
    const RespReply one = get(store, {"get", w[i]});
    all.items.push_back(one.type == Type::kBulk ? one : RespReply());
  }
  return all;
}
RespReply mset(Store& store, const Words& w) {
  for (size_t i = 1; i < w.size(); i += 2) store[w[i]] = w[i + 1];
  return simple("OK");
}
RespReply msetnx(Store& store, const Words& w) {
  for (size_t i = 1; i < w.size(); i += 2) {
    if (store.contains(w[i])) return integer(0);
  }
  return mset(store, w), integer(1);
}
RespReply getset(Store& store, const Words& w) {
  RespReply old = get(store, w);
  if (old.type != Type::kError) store[w[1]] = w[2];
  return old;
}
RespReply getdel(Store& store, const Words& w) {
  RespReply old = get(store, w);
  if (old.type != Type::kError) store.erase(w[1]);
  return old;
}
RespReply incrby(Store& store, const Words& w) {
  RespReply old = get(store, w);
  if (old.type == Type::kError) return old;
  const std::optional<int64_t> sum = sum_of(old.type == Type::kBulk ? &old.text : nullptr, w[2]);
  if (sum) store[w[1]] = std::to_string(*sum);
  return sum ? integer(*sum) : error("ERR");
}
RespReply append(std::string& value, const Words& w) { return integer((value += w[2]).size()); }
RespReply setrange(std::string& value, const Words& w) {
  const size_t offset = std::stoul(w[2]);
  value.resize(std::max(value.size(), offset + w[3].size()));
  return integer(value.replace(offset, w[3].size(), w[3]).size());
}
RespReply getrange(std::string& value, const Words& w) {
  const auto [begin, end] = span_of(w[2], w[3], value.size());
  return bulk({value.begin() + begin, value.begin() + end});
}
template <typename T>
RespReply size(T& value, const Words&) {
  return integer(value.size());
}
template <typename T>
RespReply remove(T& value, const Words& w) {
  return integer(std::count_if(w.begin() + 2, w.end(), [&](const std::string& each) { return value.erase(each) > 0; }));
}
RespReply del(Store& store, const Words& w) {
  return integer(std::count_if(w.begin() + 1, w.end(), [&](const std::string& key) { return store.erase(key) > 0; }));
}
RespReply exists(Store& store, const Words& w) {
  return integer(std::count_if(w.begin() + 1, w.end(), [&](const std::string& key) { return store.contains(key); }));
}
RespReply type(Store& store, const Words& w) {
  constexpr const char* kNames[] = {"string", "list", "set", "hash", "zset"};
  if (!store.contains(w[1])) return simple("none");
  const Value& value = store.at(w[1]);
  return simple(std::holds_alternative<Opaque>(value) ? std::get<Opaque>(value).type : kNames[value.index()]);
}
RespReply rename(Store& store, const Words& w) {
  if (!store.contains(w[1])) return error("ERR");
  Value value = std::move(store.extract(w[1]).mapped());
  store[w[2]] = std::move(value);
  return simple("OK");
}
RespReply renamenx(Store& store, const Words& w) {
  if (!store.contains(w[1])) return error("ERR");
  return store.contains(w[2]) ? integer(0) : (rename(store, w), integer(1));
}
RespReply copy(Store& store, const Words& w) {
  if (w[1] == w[2]) return error("ERR");
  if (!store.contains(w[1]) || (w.size() == 3 && store.contains(w[2]))) return integer(0);
  store[w[2]] = store.at(w[1]);
  return integer(1);
}

// --- Lists -----------------------------------------------------------------------------------------------------------

RespReply push(List& list, const Words& w) {
  for (size_t i = 2; i < w.size(); ++i) w[0] == "lpush" ? list.push_front(w[i]) : list.push_back(w[i]);
  return integer(list.size());
}
std::string take(List& list, bool from_left) {
  std::string element = from_left ? list.front() : list.back();
  from_left ? list.pop_front() : list.pop_back();
  return element;
}
RespReply pop(List& list, const Words& w) {
  Words taken;
  while (!list.empty() && taken.size() < std::stoul(w[2])) taken.push_back(take(list, w[0] == "lpop"));
  return taken.empty() ? RespReply() : array(taken);
}
std::string* element_at(List& list, const std::string& index) {
  const auto [begin, end] = span_of(index, index, list.size());
  return begin == end ? nullptr : &*(list.begin() + begin);
}
RespReply lindex(List& list, const Words& w) {
  const std::string* const element = element_at(list, w[2]);
  return element != nullptr ? bulk(*element) : RespReply();
}
RespReply lset(List& list, const Words& w) {
  std::string* const element = element_at(list, w[2]);
  return element != nullptr ? (*element = w[3], simple("OK")) : error("ERR");
}
RespReply lrange(List& list, const Words& w) {
  const auto [begin, end] = span_of(w[2], w[3], list.size());
  return array(list.begin() + begin, list.begin() + end);
}
RespReply ltrim(List& list, const Words& w) {
  const auto [begin, end] = span_of(w[2], w[3], list.size());
  list = List(list.begin() + begin, list.begin() + end);
  return simple("OK");
}
RespReply lrem(List& list, const Words& w) {
  const int64_t most = std::stoll(w[2]);
  int64_t removed = 0;
  List kept;
  while (!list.empty()) {
    std::string element = take(list, most >= 0);
    const bool goes = element == w[3] && (most == 0 || removed < std::abs(most));
    goes ? void(++removed) : most >= 0 ? kept.push_back(std::move(element)) : kept.push_front(std::move(element));
  }
  list = std::move(kept);
  return integer(removed);
}
RespReply linsert(List& list, const Words& w) {
  const auto pivot = std::ranges::find(list, w[3]);
  if (pivot == list.end()) return integer(list.empty() ? 0 : -1);
  list.insert(w[2] == "before" ? pivot : pivot + 1, w[4]);
  return integer(list.size());
}
RespReply lmove(Store& store, const Words& w) {
  if (!store.contains(w[1])) return {};
  if (!look<List>(store, w[1]) || !look<List>(store, w[2])) return error("WRONGTYPE");
  const std::string element = take(std::get<List>(store.at(w[1])), w[3] == "left");
  on<List, push>(store, {w[4] == "left" ? "lpush" : "rpush", w[2], element});
  return bulk(element);
}

// --- Sets and hashes -------------------------------------------------------------------------------------------------

RespReply sadd(Set& set, const Words& w) {
  return integer(
      std::count_if(w.begin() + 2, w.end(), [&](const std::string& each) { return set.insert(each).second; }));
}
template <typename T>
RespReply has(T& value, const Words& w) {
  return integer(value.contains(w[2]));
}
RespReply smembers(Set& set, const Words&) { return array(set); }
RespReply smove(Store& store, const Words& w) {
  if (!store.contains(w[1])) return integer(0);
  if (!look<Set>(store, w[1]) || !look<Set>(store, w[2])) return error("WRONGTYPE");
  if (std::get<Set>(store.at(w[1])).erase(w[3]) == 0) return integer(0);
  return on<Set, sadd>(store, {"sadd", w[2], w[3]}), integer(1);
}
RespReply combine(Store& store, const Words& w) {
  std::optional<Set> result = look<Set>(store, w[2]);
  const std::optional<Set> other = look<Set>(store, w[3]);
  if (!result || !other) return error("WRONGTYPE");
  if (w[0] == "sunionstore") {
    result->insert(other->begin(), other->end());
  } else {
    std::erase_if(*result, [&](const std::string& each) { return other->contains(each) == (w[0] == "sdiffstore"); });
  }
  store[w[1]] = *result;
  return integer(result->size());
}
RespReply hset(Hash& hash, const Words& w) {
  const size_t before = hash.size();
  for (size_t i = 2; i < w.size(); i += 2) hash[w[i]] = w[i + 1];
  return integer(hash.size() - before);
}
RespReply hsetnx(Hash& hash, const Words& w) { return integer(hash.emplace(w[2], w[3]).second); }
RespReply hget(Hash& hash, const Words& w) { return hash.contains(w[2]) ? bulk(hash.at(w[2])) : RespReply(); }
RespReply hgetall(Hash& hash, const Words&) {
  Words all;
  for (const auto& [field, value] : hash) all.insert(all.end(), {field, value});
  return array(all);
}
RespReply hincrby(Hash& hash, const Words& w) {
  const std::optional<int64_t> sum = sum_of(hash.contains(w[2]) ? &hash.at(w[2]) : nullptr, w[3]);
  if (sum) hash[w[2]] = std::to_string(*sum);
  return sum ? integer(*sum) : error("ERR");
}

// --- Sorted sets -----------------------------------------------------------------------------------------------------

Words ranked(const SortedSet& set) {
  std::vector<std::pair<double, std::string>> pairs;
  for (const auto& [member, number] : set) pairs.emplace_back(number, member);
  std::ranges::sort(pairs);
  Words members;
  for (auto& each : pairs) members.push_back(std::move(each.second));
  return members;
}
RespReply with_scores(const SortedSet& set, auto begin, auto end) {
  RespReply all = array(Words());
  for (; begin != end; ++begin) all.items.insert(all.items.end(), {bulk(*begin), score(set.at(*begin))});
  return all;
}
RespReply zadd(SortedSet& set, const Words& w) {
  const size_t before = set.size();
  for (size_t i = 2; i < w.size(); i += 2) set[w[i + 1]] = std::stod(w[i]);
  return integer(set.size() - before);
}
RespReply zincrby(SortedSet& set, const Words& w) { return score(set[w[3]] += std::stod(w[2])); }
RespReply zscore(SortedSet& set, const Words& w) { return set.contains(w[2]) ? score(set.at(w[2])) : RespReply(); }
RespReply zrank(SortedSet& set, const Words& w) {
  const Words members = ranked(set);
  return set.contains(w[2]) ? integer(std::ranges::find(members, w[2]) - members.begin()) : RespReply();
}
RespReply zcount(SortedSet& set, const Words& w) {
  const double low = std::stod(w[2]), high = std::stod(w[3]);
  return integer(
      std::ranges::count_if(set, [&](const auto& each) { return low <= each.second && each.second <= high; }));
}
RespReply zrange(SortedSet& set, const Words& w) {
  const Words members = ranked(set);
  const auto [begin, end] = span_of(w[2], w[3], members.size());
  return with_scores(set, members.begin() + begin, members.begin() + end);
}
RespReply zremrangebyrank(SortedSet& set, const Words& w) {
  const Words members = ranked(set);
  const auto [begin, end] = span_of(w[2], w[3], members.size());
  std::for_each(members.begin() + begin, members.begin() + end, [&](const std::string& each) { set.erase(each); });
  return integer(end - begin);
}
RespReply zpop(SortedSet& set, const Words& w) {
  Words members = ranked(set);
  if (w[0] == "zpopmax") std::ranges::reverse(members);
  members.resize(std::min<size_t>(members.size(), std::stoul(w[2])));
  RespReply reply = with_scores(set, members.begin(), members.end());
  for (const std::string& each : members) set.erase(each);
  return reply;
}

constexpr Command kCommands[] = {
    {"del [<any>]", del},
    {"exists [<any>]", exists},
    {"type <any>", type},
    {"rename <any> <any>", rename},
    {"renamenx <any> <any>", renamenx},
    {"copy <any> <any>", copy},
    {"copy <any> <any> replace", copy},
    {"get <string>", get},
    {"set <string> <value>", mset},
    {"setnx <string> <value>", msetnx},
    {"mget [<string>]", mget},
    {"mset [<string> <value>]", mset},
    {"msetnx [<string> <value>]", msetnx},
    {"getset <string> <value>", getset},
    {"getdel <string>", getdel},
    {"incrby <string> <index>", incrby},
    {"append <string> <text>", on<std::string, append>},
    {"setrange <string> <count> <text>", on<std::string, setrange>},
    {"getrange <string> <count> <count>", on<std::string, getrange>},
    {"strlen <string>", on<std::string, size>},
    {"lpush <list> {<member>}", on<List, push>},
    {"rpush <list> {<member>}", on<List, push>},
    {"lpop <list> <count>", on<List, pop>},
    {"rpop <list> <count>", on<List, pop>},
    {"llen <list>", on<List, size>},
    {"lindex <list> <index>", on<List, lindex>},
    {"lset <list> <index> <member>", on<List, lset>},
    {"lrange <list> <index> <index>", on<List, lrange>},
    {"ltrim <list> <index> <index>", on<List, ltrim>},
    {"lrem <list> <index> <member>", on<List, lrem>},
    {"linsert <list> before|after <member> <member>", on<List, linsert>},
    {"lmove <list> <list> left|right left|right", lmove},
    {"sadd <set> {<member>}", on<Set, sadd>},
    {"srem <set> [<member>]", on<Set, remove>},
    {"sismember <set> <member>", on<Set, has>},
    {"scard <set>", on<Set, size>},
    {"smembers <set>", on<Set, smembers>, Match::kInAnyOrder},
    {"smove <set> <set> <member>", smove},
    {"sunionstore|sinterstore|sdiffstore <set> <set> <set>", combine},
    {"hset <hash> {<member> <value>}", on<Hash, hset>},
    {"hsetnx <hash> <member> <value>", on<Hash, hsetnx>},
    {"hget <hash> <member>", on<Hash, hget>},
    {"hexists <hash> <member>", on<Hash, has>},
    {"hdel <hash> [<member>]", on<Hash, remove>},
    {"hlen <hash>", on<Hash, size>},
    {"hgetall <hash>", on<Hash, hgetall>, Match::kPairsInAnyOrder},
    {"hincrby <hash> <member> <index>", on<Hash, hincrby>},
    {"zadd <sorted-set> {<score> <member>}", on<SortedSet, zadd>},
    {"zincrby <sorted-set> <score> <member>", on<SortedSet, zincrby>, Match::kScores},
    {"zrem <sorted-set> [<member>]", on<SortedSet, remove>},
    {"zscore <sorted-set> <member>", on<SortedSet, zscore>, Match::kScores},
    {"zrank <sorted-set> <member>", on<SortedSet, zrank>},
    {"zcard <sorted-set>", on<SortedSet, size>},
    {"zcount <sorted-set> <score> <score>", on<SortedSet, zcount>},
    {"zrange <sorted-set> <index> <index> withscores", on<SortedSet, zrange>, Match::kScores},
    {"zremrangebyrank <sorted-set> <index> <index>", on<SortedSet, zremrangebyrank>},
    {"zpopmin|zpopmax <sorted-set> <count>", on<SortedSet, zpop>, Match::kScores},
};

std::multiset<std::string> in_any_order(const RespReply& reply, size_t step) {
  std::multiset<std::string> all;
  for (size_t i = 0; i + step <= reply.items.size(); i += step) {
    all.insert(step == 1 ? reply.items[i].text : reply.items[i].text + '\n' + reply.items[i + 1].text);
  }
  return all;
}

std::optional<double> number_in(const std::string& text) {
  double number = 0;
  const auto [end, problem] = std::from_chars(text.data(), text.data() + text.size(), number);
  return problem == std::errc() && end == text.data() + text.size() ? std::optional(number) : std::nullopt;
}

std::string flattened(const RespReply& reply) {
  std::string text = reply.text;
  for (const RespReply& item : reply.items) text += '(' + flattened(item) + ')';
  return text;
}

}  // namespace

std::span<const Command> commands() { return kCommands; }

RespReply run(const Command& command, Store& store, const Words& words) {
  RespReply reply = command.run(store, words);
  std::erase_if(store, [](const auto& each) { return is_empty(each.second); });
  return reply;
}

bool adds_nothing(const Words& words) {
  constexpr std::string_view kNames =
      " del exists type get mget getdel getrange strlen lpop rpop llen lindex lrange ltrim lrem srem sismember scard "
      "smembers hget hexists hdel hlen hgetall zrem zscore zrank zcard zcount zrange zremrangebyrank zpopmin zpopmax ";
  return kNames.find(' ' + words[0] + ' ') != std::string_view::npos;
}

bool agree(Match match, const RespReply& expected, const RespReply& got) {
  if (expected.type != got.type || expected.items.size() != got.items.size()) return false;
  if (expected.type == Type::kError) return got.text.starts_with(expected.text + ' ');
  if (match == Match::kInAnyOrder) return in_any_order(expected, 1) == in_any_order(got, 1);
  if (match == Match::kPairsInAnyOrder) return in_any_order(expected, 2) == in_any_order(got, 2);
  if (match == Match::kScores && number_in(got.text)) return number_in(got.text) == number_in(expected.text);
  const auto items_agree = [match](const RespReply& one, const RespReply& other) { return agree(match, one, other); };
  return expected.text == got.text && std::ranges::equal(expected.items, got.items, items_agree);
}

Words read_whole(const std::string& type, const std::string& key) {
  if (type == "list") return {"lrange", key, "0", "-1"};
  if (type == "set") return {"smembers", key};
  if (type == "hash") return {"hgetall", key};
  if (type == "zset") return {"zrange", key, "0", "-1", "withscores"};
  if (type == "stream") return {"xrange", key, "-", "+"};
  if (type == "ReJSON-RL") return {"json.get", key};
  return {type == "string" ? "get" : "type", key};
}

Value value_of(const std::string& type, const RespReply& whole) {
  Words words;
  for (const RespReply& item : whole.items) words.push_back(item.text);
  if (type == "none") return List();
  if (type == "string") return whole.text;
  if (type == "list") return List(words.begin(), words.end());
  if (type == "set") return Set(words.begin(), words.end());
  if (type != "hash" && type != "zset") return Opaque{type, flattened(whole)};
  Hash hash;
  for (size_t i = 0; i + 1 < words.size(); i += 2) hash[words[i]] = words[i + 1];
  if (type == "hash") return hash;
  SortedSet set;
  for (const auto& [member, text] : hash) set[member] = number_in(text).value_or(0);
  return set;
}

bool is_empty(const Value& value) {
  const auto lacks_elements = []<typename T>(const T& each) {
    if constexpr (std::same_as<T, std::string> || std::same_as<T, Opaque>) {
      return false;
    } else {
      return each.empty();
    }
  };
  return std::visit(lacks_elements, value);
}

size_t bytes_of(const Value& value) {
  struct Counter {
    size_t operator()(const std::string& text) const { return text.size(); }
    size_t operator()(const Opaque& opaque) const { return opaque.contents.size(); }
    size_t operator()(const Hash::value_type& pair) const { return pair.first.size() + pair.second.size(); }
    size_t operator()(const SortedSet::value_type& pair) const { return pair.first.size() + sizeof(double); }
  };
  const auto count = []<typename T>(const T& each) {
    if constexpr (std::same_as<T, std::string> || std::same_as<T, Opaque>) {
      return Counter()(each);
    } else {
      size_t bytes = 0;
      for (const auto& element : each) bytes += Counter()(element);
      return bytes;
    }
  };
  return std::visit(count, value);
}

}  // namespace flux::sim::model
