// The commands of RediSearch that search and aggregate (docs/guides/search.md).
#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "index/terms.h"
#include "server/resp/keys/index_arguments.h"

namespace flux::server::resp {
namespace {

using types::Args;

std::string without_at(std::string_view name) { return std::string(name.substr(name.starts_with('@') ? 1 : 0)); }

void check_scorer(Args& args, std::string_view name) {
  if (!types::is_word(name, "bm25std") && !types::is_word(name, "bm25"))
    args.fail(fmt::format("the scorer {} is not supported, only BM25STD and BM25", shown(name)));
}

// Takes an option that FT.SEARCH and FT.AGGREGATE share, or refuses the next word.
void take_query_option(Args& args, index::Parameters& parameters, TextOptions& text) {
  if (args.option("params", 1)) {
    const types::Words words = counted_words(args);
    if (words.size() % 2 != 0) args.fail("PARAMS takes pairs of names and values");
    for (size_t i = 0; i + 1 < words.size(); i += 2) parameters[std::string(words[i])] = words[i + 1];
  } else if (args.option("dialect", 1)) {
    const std::string_view dialect = args.word();
    if (dialect != "1" && dialect != "2") args.fail("only DIALECT 1 and 2 are supported");
    text.is_first_dialect = dialect == "1";
  } else if (args.option("scorer", 1)) {
    check_scorer(args, args.word());
  } else if (args.option("verbatim")) {
    text.is_verbatim = true;
  } else if (args.option("nostopwords")) {
    text.keeps_stop_words = true;
  } else if (args.option("inorder")) {
    text.is_ordered = true;
  } else if (args.option("slop", 1)) {
    const int64_t slop = args.integer();
    text.slop = slop < 0 ? std::nullopt : std::optional<uint64_t>(slop);
  } else if (args.option("language", 1)) {
    text.language = lower(args.word());
  } else if (!args.option("withcount") && !skip_option(args, {"timeout"}, 1)) {
    refuse_option(args);
  }
}

void write_parts(Reply& reply, const index::Match& match, bool is_row) {
  reply.map(match.parts.size());
  for (size_t i = 0; i < match.parts.size(); ++i) {
    reply.bulk(match.parts[i].name);
    is_row&& i < match.rank.size() && match.rank[i] == kMissingCell ? reply.null() : reply.bulk(match.parts[i].text);
  }
}

// The parts of each match that a reply shows.
struct Shown {
  bool keys = true;  // false: the matches are rows
  bool scores = false;
  bool parts = true;
  size_t count() const { return size_t{keys} + size_t{scores} + size_t{parts}; }
};

void write_matches(Reply& reply, const index::GroupAnswer& found, Shown shown) {
  const bool has_names = reply.protocol() >= 3;
  const auto name = [&](std::string_view text) { has_names ? reply.simple(text) : void(); };
  if (has_names) {
    reply.map(5);
    name("attributes"), reply.array(0);
    name("format"), reply.simple("STRING");
    name("results"), reply.array(found.matches.size());
  } else {
    reply.array(1 + found.matches.size() * shown.count());
    reply.integer(static_cast<int64_t>(found.total));
  }
  for (const index::Match& match : found.matches) {
    if (has_names) reply.map(shown.count() + 1);
    if (shown.keys) name("id"), reply.bulk(match.key);
    if (shown.scores) name("score"), reply.real(fmt::format("{}", match.score));
    if (shown.parts) name("extra_attributes"), write_parts(reply, match, !shown.keys);
    if (has_names) name("values"), reply.array(0);
  }
  if (!has_names) return;
  name("total_results"), reply.integer(static_cast<int64_t>(found.total));
  name("warning"), reply.array(0);
}

// --- FT.SEARCH -------------------------------------------------------------------------------------------------------

std::string take_escaped_field(Args& args) {
  std::string field;
  for (const char byte : args.word()) field.append(1, '\\').append(1, byte);
  return field;
}

std::string take_bound(Args& args) {
  const std::string_view word = args.word();
  if (!index::parse_number(word.substr(word.starts_with('(') ? 1 : 0))) args.fail("a bound of FILTER is no number");
  return std::string(word);
}

std::string take_range_filter(Args& args) {
  const std::string field = take_escaped_field(args), low = take_bound(args), high = take_bound(args);
  return fmt::format("@{}:[{} {}]", field, low, high);
}

std::string take_circle_filter(Args& args) {
  const std::string field = take_escaped_field(args);
  const double longitude = args.score(), latitude = args.score(), radius = args.score();
  const std::string_view unit = args.word();
  if (!std::ranges::all_of(unit, absl::ascii_isalpha)) args.fail("the unit must be m, km, mi or ft");
  return fmt::format("@{}:[{} {} {} {}]", field, longitude, latitude, radius, unit);
}

void take_search_option(Args& args, SearchIndex& search) {
  if (args.option("nocontent")) {
    search.wants_documents = false;
  } else if (args.option("withscores")) {
    search.text.wants_scores = true;
  } else if (args.option("limit", 2)) {
    search.offset = args.at_least(0, "LIMIT takes two integers from 0 on");
    search.limit = args.at_least(0, "LIMIT takes two integers from 0 on");
  } else if (args.option("sortby", 1)) {
    search.sort_by = without_at(args.word());
    search.is_descending = !args.option("asc") && args.option("desc");
  } else if (args.option("return", 1)) {
    const std::vector<index::Part> parts = take_parts(args);
    if (parts.empty()) search.wants_documents = false;
    search.parts.append_range(parts);
  } else if (args.option("filter", 3)) {
    search.filters.push_back(take_range_filter(args));
  } else if (args.option("geofilter", 5)) {
    search.filters.push_back(take_circle_filter(args));
  } else {
    take_query_option(args, search.parameters, search.text);
  }
}

// --- FT.AGGREGATE ----------------------------------------------------------------------------------------------------

search::Reducer take_reducer(Args& args) {
  constexpr std::string_view kNames[] = {"count", "count_distinct", "sum", "min", "max", "avg"};
  const std::string function = lower(args.peek());
  const auto* const known = std::ranges::find(kNames, function);
  if (known == std::end(kNames)) return refuse_option(args), search::Reducer();
  args.word();
  search::Reducer reducer{.kind = search::Reducer::Kind(known - kNames + 1), .input = {}, .name = {}};
  const types::Words inputs = counted_words(args);
  const bool has_input = reducer.kind != search::Reducer::Kind::kCount;
  if (inputs.size() != size_t{has_input}) args.fail("COUNT takes no argument, and the other reducers take one");
  if (!inputs.empty()) reducer.input = without_at(inputs.front());
  reducer.name =
      args.option("as", 1) ? std::string(args.word()) : lower("__generated_alias" + function + reducer.input);
  return reducer;
}

search::GroupBy take_grouping(Args& args) {
  search::GroupBy step;
  for (const std::string_view name : counted_words(args)) step.names.push_back(without_at(name));
  while (args.ok() && args.option("reduce", 2)) step.reducers.push_back(take_reducer(args));
  return step;
}

search::SortBy take_sorting(Args& args) {
  search::SortBy step;
  for (const std::string_view word : counted_words(args)) {
    if (!step.keys.empty() && (types::is_word(word, "asc") || types::is_word(word, "desc"))) {
      step.keys.back().is_descending = types::is_word(word, "desc");
    } else {
      step.keys.push_back({without_at(word)});
    }
  }
  const uint64_t most = args.option("max", 1) ? args.at_least(0, "MAX takes an integer from 0 on") : 0;
  if (most != 0) step.count_max = most;
  return step;
}

CursorOptions take_cursor_options(Args& args) {
  CursorOptions options;
  while (args.ok()) {
    if (args.option("count", 1)) {
      options.count = args.at_least(1, "COUNT takes an integer from 1 on");
    } else if (args.option("maxidle", 1)) {
      options.idle_ms = args.at_least(1, "MAXIDLE takes an integer from 1 on");
    } else {
      break;
    }
  }
  return options;
}

void take_loads(Args& args, AggregateIndex& call) {
  if (args.option("*")) return void(call.loads_all = true);
  for (const index::Part& part : take_parts(args)) call.loads.push_back({without_at(part.name), without_at(part.text)});
}

void take_aggregate_option(Args& args, AggregateIndex& call) {
  if (args.option("load", 1)) {
    take_loads(args, call);
  } else if (args.option("addscores")) {
    call.text.wants_scores = true;
  } else if (args.option("apply", 1)) {
    const std::string expression(args.word());
    call.steps.emplace_back(search::Apply{expression, args.option("as", 1) ? without_at(args.word()) : expression});
  } else if (args.option("filter", 1)) {
    call.steps.emplace_back(search::Filter{std::string(args.word())});
  } else if (args.option("groupby", 1)) {
    call.steps.emplace_back(take_grouping(args));
  } else if (args.option("sortby", 1)) {
    call.steps.emplace_back(take_sorting(args));
  } else if (args.option("limit", 2)) {
    call.steps.emplace_back(search::Limit{args.at_least(0, "LIMIT takes two integers from 0 on"),
                                          args.at_least(0, "LIMIT takes two integers from 0 on")});
  } else if (args.option("withcursor")) {
    call.cursor = take_cursor_options(args);
  } else {
    take_query_option(args, call.parameters, call.text);
  }
}

void format_rows(Reply& reply, const IndexAnswer& answer) { write_matches(reply, answer.found, {.keys = false}); }

void format_rows_and_cursor(Reply& reply, const IndexAnswer& answer) {
  int64_t id = 0;
  reply.array(2);
  format_rows(reply, answer);
  reply.integer(absl::SimpleAtoi(answer.found.cursor, &id) ? id : 0);
}

}  // namespace

static void cmd_ft_search(Session& session, Arguments arguments) {
  Args args = args_after_index(arguments);
  SearchIndex search{.query = std::string(args.word()), .text = {.is_first_dialect = true}};
  while (args.ok() && !args.done()) take_search_option(args, search);
  const Shown shown{.scores = search.text.wants_scores, .parts = search.wants_documents};
  send_index_call(session, arguments[1], args, std::move(search),
                  [shown](Reply& reply, const IndexAnswer& answer) { write_matches(reply, answer.found, shown); });
}

static void cmd_ft_aggregate(Session& session, Arguments arguments) {
  Args args = args_after_index(arguments);
  AggregateIndex call{.query = std::string(args.word()), .text = {.is_first_dialect = true}};
  // redis-py names TFIDF in every aggregation, also if nothing is scored.
  std::optional<std::string_view> scorer;
  while (args.ok() && !args.done())
    args.option("scorer", 1) ? void(scorer = args.word()) : take_aggregate_option(args, call);
  if (scorer && call.text.wants_scores) check_scorer(args, *scorer);
  const auto format = call.cursor ? format_rows_and_cursor : format_rows;
  send_index_call(session, arguments[1], args, std::move(call), format);
}

static void cmd_ft_cursor(Session& session, Arguments arguments) {
  Args args(arguments[0], arguments[0], arguments.subspan(1), {}, 0);
  ReadCursor read{.deletes = !args.either("read", "del")};
  const std::string_view index = args.word();
  read.id = args.at_least(0, "the id of a cursor is an integer");
  if (!read.deletes && args.option("count", 1)) read.count = args.at_least(1, "COUNT takes an integer from 1 on");
  if (!args.done()) refuse_option(args);
  send_index_call(session, index, args, read, [read](Reply& reply, const IndexAnswer& answer) {
    read.deletes ? reply.ok() : format_rows_and_cursor(reply, answer);
  });
}

void add_search_commands(Rows& rows) {
  rows.group = "search";
  add_command<cmd_ft_aggregate>(
      rows, "ft.aggregate",
      "index query [ADDSCORES] [LOAD (*|count field ...)] [APPLY expression AS name|FILTER expression|"
      "GROUPBY count name ... [REDUCE function count name ... [AS name]] ...|SORTBY count (name [ASC|DESC]) ... [MAX "
      "count]|"
      "LIMIT offset count] ... [WITHCURSOR [COUNT count] [MAXIDLE milliseconds]] [PARAMS count (name value) ...]",
      -3, kNoKeys, kAsksIndex, "Computes, groups and sorts the values of the keys that match a query.");
  add_command<cmd_ft_cursor>(rows, "ft.cursor", "(READ|DEL) index cursor [COUNT count]", -4, kNoKeys, kAsksIndex,
                             "Returns the next rows of an aggregation, or ends it.");
  add_command<cmd_ft_search>(
      rows, "ft.search",
      "index query [NOCONTENT] [WITHSCORES] [VERBATIM] [SLOP count] [INORDER] [FILTER field min max] ... "
      "[RETURN count field ...] [SORTBY field [ASC|DESC]] [LIMIT offset count] [PARAMS count (name value) ...] "
      "[DIALECT number]",
      -3, kNoKeys, kAsksIndex, "Returns a page of the keys that match a query.");
}

}  // namespace flux::server::resp
