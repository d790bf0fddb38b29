#include "actors/command_source.h"

#include <absl/strings/str_split.h>
#include <fmt/core.h>

#include <algorithm>

#include "commands/table.h"
#include "types/table.h"

namespace flux::sim {
namespace {

constexpr uint64_t kKeysOfAGroup = 2;
constexpr int kTriesMax = 200;
// So many members of this size are more than one page.
constexpr uint64_t kLargeMembers = 60;
constexpr size_t kLargeMemberBytes = 300;

constexpr std::string_view kNumbers = "0 1 1 2 2 3 5 -1 -2 40 1.5";
constexpr std::string_view kMembers = "a b c d e f";
constexpr std::string_view kOptions =
    "nx xx gt lt ch incr get keepttl persist ex px count match limit rank maxlen minid ~ left right before after min "
    "max "
    "withscores withscore withvalues novalues byscore bylex rev weights aggregate sum alpha desc store replace and or "
    "noscores keepref delref acked diff one "
    "xor not bit byte len idx full justid force noack nomkstream mkstream ifeq ifne - + -inf +inf (1 [a (d * $ 0-1";

// Patterns for the commands whose syntax random words hardly meet, or whose effect needs an earlier command.
constexpr std::string_view kHints[] = {
    "bitfield <bitmap> incrby|set u8|i5 <count> <index>",
    "bitfield_ro <bitmap> get u8|i5 <count>",
    "bitop and|or|xor <bitmap> [<bitmap>]",
    "bitop diff|diff1|andor|one <bitmap> <bitmap> [<bitmap>]",
    "setbit <bitmap> <count> 0|1",
    "lmpop 2 <list> <list> left|right count <count>",
    "blmpop 1 2 <list> <list> left|right",
    "lmove <list> <list> left|right left|right",
    "blmove <list> <list> left|right left|right 1",
    "zmpop 2 <sorted-set> <sorted-set> min|max count <count>",
    "bzmpop 1 2 <sorted-set> <sorted-set> min|max",
    "zlexcount|zremrangebylex|zrangebylex|zrevrangebylex <sorted-set> -|[b|+ (e|+|-",
    "zunion|zinter|zdiff|zintercard 2 <sorted-set> <sorted-set>",
    "zunionstore|zinterstore|zdiffstore <sorted-set> 2 <sorted-set> <sorted-set>",
    "zunion|zinter 2 <sorted-set> <sorted-set> aggregate count withscores",
    "zunionstore|zinterstore <sorted-set> 2 <sorted-set> <sorted-set> aggregate count",
    "zscan <sorted-set> 0 noscores",
    "hscan <hash> 0 novalues",
    "sintercard 2 <set> <set>",
    "msetex 2 <string> <value> <string> <value> nx|xx",
    "hgetdel|hpersist|httl|hpttl|hexpiretime|hpexpiretime <hash> fields 1 a|b|c",
    "hexpire|hpexpire|hexpireat|hpexpireat <hash> <count> fields 1 a|b|c",
    "hgetex <hash> ex|px <count> fields 1 a|b|c",
    "hsetex <hash> fnx|fxx fields 1 a|b|c <value>",
    "geoadd <geo> [<index> <count> <member>]",
    "geosearch <geo> fromlonlat 0 0 byradius 900 km",
    "geosearchstore <geo> <geo> fromlonlat 0 0 bybox 900 900 km",
    "geosearch <geo> bypolygon 3 -9 0 9 0 <index> <count>",
    "geosearchstore <geo> <geo> bypolygon 3 -9 0 9 0 <index> <count>",
    "georadius|georadius_ro <geo> 0 0 900 km",
    "georadiusbymember|georadiusbymember_ro <geo> <member> 900 km",
    "bf.reserve <bloom> 0.01|0.2 2|900",
    "bf.insert <bloom> capacity 2|900 items [<member>]",
    "bf.info <bloom> items|filters",
    "bf.loadchunk <bloom> 4|9 abc",
    "json.set <json> $ {\"a\":[1]}|[1,2]|7",
    "xadd <stream> * [<member> <value>]",
    "xadd <stream> keepref|delref|acked maxlen <count> * [<member> <value>]",
    "xadd <stream> idmp a|b <member> * [<member> <value>]",
    "xadd <stream> idmpauto a|b * <member> a|b",
    "xcfgset <stream> idmp-duration|idmp-maxsize <count>",
    "xtrim <stream> maxlen <count>",
    "xtrim <stream> maxlen <count> keepref|delref|acked",
    "xread count <count> streams <stream> 0|+",
    "xgroup create <stream> a 0 mkstream",
    "xreadgroup group a b|c count <count> streams <stream> >|0",
    "xreadgroup group a b|c count <count> claim 0|500 streams <stream> >",
    "xautoclaim <stream> a b|c 0 0",
    "xadd <stream> 0-1 a b",
    "xidmprecord <stream> a|b <member> 0-1",
    "xnack <stream> a silent|fail|fatal ids 1 0-1 force",
    "increx <string> byint|byfloat <index> ubound <count> saturate|persist",
    "xdelex <stream> ids 1 0-1",
    "xackdel <stream> a ids 1 0-1",
    "json.mset <json> $ {\"a\":[1],\"n\":1} <json> $ [true,\"x\"]",
    "json.set <json> $|$.a <document>",
    "json.arrappend <json> $.a <document>",
    "json.arrinsert <json> $.a <count> <document>",
    "json.arrtrim <json> $.a <index> <count>",
    "json.set <json> $.o.m7|$.o.new|$.a[9] <index>",
    "json.get|json.del|json.clear <json> $.o.m7|$.a[-1]|$.a|$.o[?(@>3)]",
    "json.merge|json.arrappend|json.arrindex <json> $|$..a <index>",
    "json.numincrby|json.nummultby <json> $..* <index>",
    "json.del|json.clear|json.arrpop|json.toggle <json> $.a|$[0]|$..*",
};

using Tokens = std::vector<std::string>;
Tokens split(std::string_view text, char separator) { return absl::StrSplit(std::string(text), separator); }
const std::string& one_of(const Tokens& all, Rng& rng) { return all[rng.below(all.size())]; }

// With 20 children or more, its array and its object each span parts.
std::string document_of(uint64_t children) {
  std::string elements, members;
  for (uint64_t i = 0; i < children; ++i) {
    const std::string value = i % 2 == 0 ? std::to_string(i) : '"' + std::string(2 * kLargeMemberBytes, 'x') + '"';
    elements += (i > 0 ? "," : "") + value;
    members += fmt::format("{}\"m{}\":{}", i > 0 ? "," : "", i, value);
  }
  return fmt::format(R"({{"a":[{}],"n":1,"o":{{{}}}}})", elements, members);
}

// A row of either table.
struct TableRow {
  std::string_view name;
  int arity;
  int first_key, last_key, key_step;
  std::string_view group;
  bool may_write;
  const types::Row* parser;  // null: only the door can judge the words
  std::vector<std::string> hints = {};
};

std::vector<TableRow> read_tables() {
  std::vector<TableRow> rows;
  for (const types::Row& row : types::table()) {
    rows.push_back({row.name, row.arity, row.keys.first, row.keys.last, 1, row.group, true, &row});
  }
  for (const commands::Command& each : commands::data_table().all()) {
    if (each.first_key == 0 || each.row != nullptr || !each.subcommands.empty()) continue;
    rows.push_back({each.name, each.arity, each.first_key, each.last_key, each.key_step, each.group,
                    each.effect == commands::Effect::kWrite, nullptr});
  }
  for (const std::string_view hint : kHints) {
    const size_t space = hint.find(' ');
    for (const std::string& name : split(hint.substr(0, space), '|')) {
      const std::string pattern = name + std::string(hint.substr(space));
      for (TableRow& row : rows) {
        std::string words(row.name);
        std::ranges::replace(words, '|', ' ');
        if (pattern.starts_with(words + ' ')) row.hints.push_back(pattern);
      }
    }
  }
  return rows;
}

const std::vector<TableRow>& table_rows() {
  static const std::vector<TableRow> rows = read_tables();
  return rows;
}

}  // namespace

model::Words in_script(const DrawnCommand& command) {
  model::Words script = {"eval", "return redis.pcall(unpack(ARGV))", std::to_string(command.keys.size())};
  script.insert(script.end(), command.keys.begin(), command.keys.end());
  script.insert(script.end(), command.words.begin(), command.words.end());
  return script;
}

RespReply ask_in_any_way(RespConnection& connection, const DrawnCommand& command, Rng& rng) {
  const uint64_t way = rng.below(3);
  if (way < 2) return connection.ask(way == 0 ? command.words : in_script(command));
  const Replies replies = connection.ask_all({{"multi"}, command.words, {"exec"}});
  return is_error(replies[1]) ? replies[1] : replies[2].items.empty() ? replies[2] : replies[2].items[0];
}

std::vector<std::string_view> CommandSource::names() {
  std::vector<std::string_view> all;
  for (const TableRow& row : table_rows()) all.push_back(row.name);
  return all;
}

const model::Words& CommandSource::vocabulary() {
  static const Tokens all = split(fmt::format("{} {} {}", kNumbers, kMembers, kOptions), ' ');
  return all;
}

std::string CommandSource::draw_any_word() {
  static const Tokens numbers = split(kNumbers, ' '), members = split(kMembers, ' '), options = split(kOptions, ' ');
  return one_of(rng_.chance(0.45) ? numbers : rng_.chance(0.45) ? members : options, rng_);
}

std::string CommandSource::draw_key(std::string_view group) {
  const bool is_any = group == "any" || group == "generic" || rng_.chance(0.03);
  if (is_any && !keys_.empty() && rng_.chance(0.8))
    return std::next(keys_.begin(), static_cast<ptrdiff_t>(rng_.below(keys_.size())))->second;
  std::string& key = keys_[fmt::format("{}{}", group, rng_.below(kKeysOfAGroup))];
  if (key.empty()) key = fmt::format("{}{}:{}", prefix_, group, ++names_given_);
  return key;
}

void CommandSource::retire(const std::string& key) {
  std::erase_if(keys_, [&](const auto& each) { return each.second == key; });
}

std::vector<std::string> CommandSource::keys() const {
  std::vector<std::string> all;
  for (const auto& [place, key] : keys_) all.push_back(key);
  return all;
}

std::string CommandSource::draw_word(std::string_view token, DrawnCommand& command, bool is_large) {
  if (!token.starts_with('<')) return one_of(split(token, '|'), rng_);
  const std::string_view name = token.substr(1, token.size() - 2);
  const auto letter = [&] { return static_cast<char>('a' + rng_.below(6)); };
  if (name == "member" && (is_large || (has_large_values_ && rng_.chance(0.3))))
    return has_numbers_as_members_ ? std::to_string(INT64_MAX - rng_.below(2 * kLargeMembers))
                                   : fmt::format("{:m<{}}", rng_.below(2 * kLargeMembers), kLargeMemberBytes);
  if (name == "member") return has_numbers_as_members_ ? std::to_string(letter() - 'c') : std::string{letter()};
  if (name == "text") return std::string(has_large_values_ && rng_.chance(0.2) ? 17'000 : rng_.between(1, 9), letter());
  if (name == "document") return document_of(has_large_values_ && rng_.chance(0.7) ? rng_.between(20, 60) : 2);
  if (name == "value")
    return rng_.chance(0.5) ? std::to_string(rng_.below(1'000)) : fmt::format("v{}", rng_.below(1'000));
  if (name == "index") return std::to_string(static_cast<int64_t>(rng_.below(11)) - 5);
  if (name == "count") return std::to_string(rng_.between(1, rng_.chance(0.1) ? 50 : 4));
  if (name == "score") return fmt::format("{}", static_cast<double>(rng_.below(20)) / 4 - 1);
  return *command.keys.insert(draw_key(name)).first;
}

DrawnCommand CommandSource::fill(std::string_view pattern) {
  DrawnCommand command;
  // Only a bracket before a drawn word repeats: others belong to the word.
  const size_t open = std::min(pattern.find("[<"), pattern.find("{<"));
  for (const std::string& token : split(pattern.substr(0, open - (open == pattern.npos ? 0 : 1)), ' ')) {
    command.words.push_back(draw_word(token, command, false));
  }
  if (open == pattern.npos) return command;
  const bool is_large = pattern[open] == '{' && has_large_values_ && rng_.chance(0.2);
  const Tokens repeated = split(pattern.substr(open + 1, pattern.size() - open - 2), ' ');
  for (uint64_t left = is_large ? kLargeMembers : rng_.between(1, 3); left > 0; --left) {
    for (const std::string& token : repeated) command.words.push_back(draw_word(token, command, is_large));
  }
  return command;
}

DrawnCommand CommandSource::draw_known() {
  const auto draw = [&] { return &model::commands()[rng_.below(model::commands().size())]; };
  const model::Command* known = draw();
  // Most commands find nothing unless those that add elements come more often.
  for (int tries = 0; tries < 3 && known->pattern.find('{') == std::string_view::npos; ++tries) known = draw();
  DrawnCommand command = fill(known->pattern);
  command.known = known;
  return command;
}

DrawnCommand CommandSource::draw_from_tables() {
  for (;;) {
    if (std::optional<DrawnCommand> command = draw_row(rng_.below(table_rows().size()))) return std::move(*command);
  }
}

std::optional<DrawnCommand> CommandSource::draw_row(size_t place) {
  const TableRow& row = table_rows()[place];
  const auto guess = [&] {
    DrawnCommand command{.words = split(row.name, '|'), .keys = {}};
    const int more = row.arity > 0 || rng_.chance(0.3) ? 0 : static_cast<int>(rng_.between(1, 3));
    const int count = std::abs(row.arity) + more * std::max(row.key_step, 1);
    const int last = row.last_key < 0 ? count + row.last_key : row.last_key;
    for (auto i = static_cast<int>(command.words.size()); i < count; ++i) {
      const bool is_key = (i >= row.first_key && i <= last && (i - row.first_key) % row.key_step == 0) ||
                          (row.parser != nullptr && row.parser->keys.are_movable && rng_.chance(0.3));
      command.words.push_back(is_key ? *command.keys.insert(draw_key(row.group)).first : draw_any_word());
    }
    return command;
  };
  for (int tries = 0; tries < kTriesMax; ++tries) {
    DrawnCommand command = !row.hints.empty() && rng_.chance(0.5) ? fill(one_of(row.hints, rng_)) : guess();
    command.may_write = row.may_write;
    if (row.parser == nullptr) return command;
    const std::vector<std::string_view> words(command.words.begin(), command.words.end());
    const types::Parsed parsed = types::parse(*row.parser, words, WallMillis(1), 0);
    const auto is_own = [&](std::string_view key) { return command.keys.contains(std::string(key)); };
    if (!parsed.error.empty() || !std::ranges::all_of(parsed.keys, is_own)) continue;
    // The name of a key may have been drawn for the place of a value.
    std::erase_if(command.keys, [&](const std::string& key) { return std::ranges::count(parsed.keys, key) == 0; });
    command.may_write = parsed.writes();
    command.may_block = parsed.blocking.has_value();
    return command;
  }
  return std::nullopt;
}

}  // namespace flux::sim
