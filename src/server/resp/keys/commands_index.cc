// The commands of RediSearch, for tags and numbers (docs/guides/indexes.md).
#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <algorithm>

#include "index/terms.h"
#include "server/index_calls.h"
#include "server/resp/session.h"
#include "types/args.h"

namespace flux::server::resp {
namespace {

using types::Args;
using IndexFormatter = void (*)(Reply& reply, const IndexAnswer& answer, bool wants_documents);

Args args_after_name(Arguments arguments) { return {arguments[0], arguments[0], arguments.subspan(2), {}, 0}; }

void refuse_option(Args& args) {
  args.fail(fmt::format("{} is not supported", absl::AsciiStrToUpper(std::string(shown(args.word())))));
}

types::Words counted_words(Args& args) {
  const uint64_t count = args.at_least(0, "a count must be an integer from 0 on");
  if (count > args.left()) args.fail("a count is greater than the number of arguments");
  return args.words(args.ok() ? count : 0);
}

bool skip_option(Args& args, std::initializer_list<std::string_view> names, size_t values = 0) {
  const bool is_one = std::ranges::any_of(names, [&](std::string_view name) { return args.option(name, values); });
  if (is_one) args.words(values);
  return is_one;
}

void send_call(Session& session, Arguments arguments, const Args* args, decltype(IndexCall::what) what,
               IndexFormatter format) {
  if (args != nullptr && !args->ok()) return session.reply_error("ERR " + args->error());
  const auto* const search = std::get_if<SearchIndex>(&what);
  const bool wants_documents = search != nullptr && search->wants_documents;
  // Later requests must find the index, or its keys gone.
  const bool pauses = std::holds_alternative<CreateIndex>(what) || std::holds_alternative<DropIndex>(what);
  auto done = [pending = session.defer(pauses ? Wait::kIndex : Wait::kNone), format,
               wants_documents](Result<IndexAnswer> answer) mutable {
    // The connection goes on with its next requests, which it must not do inside this one.
    env::Loop& loop = pending->context().loop;
    loop.post([pending = std::move(pending), format, wants_documents, answer = std::move(answer)]() mutable {
      pending.finish([&](Reply& reply) {
        const std::string& why = answer.ok() ? "" : answer.status().message();
        if (why == kIndexExists || why == kUnknownIndex) return reply.error(why);
        answer.ok() ? format(reply, *answer, wants_documents) : reply.error(answer.status());
      });
    });
  };
  SessionContext& context = session.context();
  call_index(
      context.loop, context.kv, context.admin, session.principal(),
      {std::string(session.keyspace_name()), std::string(arguments.size() > 1 ? arguments[1] : ""), std::move(what)},
      std::move(done));
}

void format_done(Reply& reply, const IndexAnswer&, bool) { reply.ok(); }

// --- FT.CREATE -------------------------------------------------------------------------------------------------------

api::IndexField take_field(Args& args, api::IndexSource source) {
  api::IndexField field{.name = {}, .path = std::string(args.word())};
  field.name = args.option("as", 1) ? args.word() : std::string_view(field.path);
  if (args.done()) return args.fail(fmt::format("the field {} has no kind", shown(field.name))), field;
  if (args.option("numeric")) {
    field.kind = api::FieldKind::kNumeric;
  } else if (args.option("tag")) {
    field.separator = source == api::IndexSource::kHash ? "," : "";
  } else {
    args.fail(fmt::format("fields of the kind {} are not supported, only TAG and NUMERIC",
                          absl::AsciiStrToUpper(std::string(shown(args.word())))));
  }
  while (args.ok()) {
    if (args.option("separator", 1)) {
      field.separator = args.word();
    } else if (args.option("casesensitive")) {
      field.is_case_sensitive = true;
    } else if (args.option("unique")) {
      field.is_unique = true;
    } else if (args.option("indexmissing")) {
      field.indexes_missing = true;
    } else if (args.option("indexempty")) {
      field.indexes_empty = true;
    } else if (!skip_option(args, {"sortable", "unf", "noindex", "withsuffixtrie"})) {  // every field can be sorted by
      break;
    }
  }
  return field;
}

// --- FT.SEARCH -------------------------------------------------------------------------------------------------------

void take_returned(Args& args, SearchIndex& search) {
  const types::Words words = counted_words(args);
  if (words.empty()) search.wants_documents = false;
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string_view path = words[i];
    if (i + 2 < words.size() && types::is_word(words[i + 1], "as")) i += 2;
    search.parts.push_back({.name = std::string(words[i]), .text = std::string(path)});
  }
}

void take_filter(Args& args, SearchIndex& search) {
  std::string field;
  for (const char byte : args.word()) field.append(1, '\\').append(1, byte);
  const std::string_view low = args.word(), high = args.word();
  const auto is_bound = [](std::string_view word) {
    return index::parse_number(word.substr(word.starts_with('(') ? 1 : 0)).has_value();
  };
  if (!is_bound(low) || !is_bound(high)) args.fail("a bound of FILTER is no number");
  search.filters.push_back(fmt::format("@{}:[{} {}]", field, low, high));
}

void take_search_option(Args& args, SearchIndex& search) {
  if (args.option("nocontent")) {
    search.wants_documents = false;
  } else if (args.option("limit", 2)) {
    search.offset = args.at_least(0, "LIMIT takes two integers from 0 on");
    search.limit = args.at_least(0, "LIMIT takes two integers from 0 on");
  } else if (args.option("sortby", 1)) {
    search.sort_by = args.word();
    if (search.sort_by.starts_with('@')) search.sort_by.erase(0, 1);
    search.is_descending = !args.option("asc") && args.option("desc");
  } else if (args.option("return", 1)) {
    take_returned(args, search);
  } else if (args.option("filter", 3)) {
    take_filter(args, search);
  } else if (args.option("params", 1)) {
    const types::Words words = counted_words(args);
    if (words.size() % 2 != 0) args.fail("PARAMS takes pairs of names and values");
    for (size_t i = 0; i + 1 < words.size(); i += 2) search.parameters[std::string(words[i])] = words[i + 1];
  } else if (args.option("dialect", 1)) {
    if (const std::string_view dialect = args.word(); dialect != "1" && dialect != "2")
      args.fail("only DIALECT 1 and 2 are supported");
  } else if (!skip_option(args, {"verbatim", "nostopwords", "withcount"}) &&
             !skip_option(args, {"timeout", "language"}, 1)) {
    refuse_option(args);
  }
}

void write_parts(Reply& reply, const index::Match& match) {
  reply.map(match.parts.size());
  for (const index::Part& part : match.parts) reply.bulk(part.name), reply.bulk(part.text);
}

void format_matches(Reply& reply, const IndexAnswer& answer, bool wants_documents) {
  const std::vector<index::Match>& matches = answer.found.matches;
  if (reply.protocol() < 3) {
    reply.array(1 + matches.size() * (wants_documents ? 2 : 1));
    reply.integer(static_cast<int64_t>(answer.found.total));
    for (const index::Match& match : matches) {
      reply.bulk(match.key);
      if (wants_documents) write_parts(reply, match);
    }
    return;
  }
  reply.map(5);
  reply.simple("attributes"), reply.array(0);
  reply.simple("format"), reply.simple("STRING");
  reply.simple("results"), reply.array(matches.size());
  for (const index::Match& match : matches) {
    reply.map(wants_documents ? 3 : 2);
    reply.simple("id"), reply.bulk(match.key);
    if (wants_documents) reply.simple("extra_attributes"), write_parts(reply, match);
    reply.simple("values"), reply.array(0);
  }
  reply.simple("total_results"), reply.integer(static_cast<int64_t>(answer.found.total));
  reply.simple("warning"), reply.array(0);
}

// --- FT.INFO ---------------------------------------------------------------------------------------------------------

void write_attribute(Reply& reply, const api::IndexField& field) {
  const bool is_tag = field.kind == api::FieldKind::kTag;
  std::vector<std::string_view> pairs{"identifier", field.path, "attribute",
                                      field.name,   "type",     is_tag ? "TAG" : "NUMERIC"};
  if (is_tag) pairs.insert(pairs.end(), {"SEPARATOR", field.separator});
  std::vector<std::string_view> flags;
  if (field.is_case_sensitive) flags.emplace_back("CASESENSITIVE");
  if (field.is_unique) flags.emplace_back("UNIQUE");
  flags.emplace_back("SORTABLE");
  if (field.indexes_empty) flags.emplace_back("INDEXEMPTY");
  if (field.indexes_missing) flags.emplace_back("INDEXMISSING");
  reply.protocol() < 3 ? reply.array(pairs.size() + flags.size()) : reply.map(pairs.size() / 2 + 1);
  for (const std::string_view word : pairs) reply.bulk(word);
  if (reply.protocol() >= 3) reply.bulk("flags"), reply.array(flags.size());
  for (const std::string_view word : flags) reply.bulk(word);
}

void format_description(Reply& reply, const IndexAnswer& answer, bool) {
  const api::IndexDefinition& index = answer.indexes.at(0);
  reply.map(8);
  reply.simple("index_name"), reply.bulk(index.name);
  reply.simple("index_options"), reply.array(0);
  reply.simple("index_definition"), reply.map(3);
  reply.simple("key_type"), reply.simple(index.source == api::IndexSource::kHash ? "HASH" : "JSON");
  reply.simple("prefixes"), reply.array(index.prefixes.size());
  for (const std::string& prefix : index.prefixes) reply.bulk(prefix);
  reply.simple("default_score"), reply.real("1");
  reply.simple("attributes"), reply.array(index.schema.size());
  for (const api::IndexField& field : index.schema) write_attribute(reply, field);
  reply.simple("num_docs"), reply.integer(static_cast<int64_t>(answer.found.total));
  reply.simple("hash_indexing_failures"), reply.integer(static_cast<int64_t>(answer.found.bad));
  reply.simple("indexing"), reply.integer(answer.found.is_built ? 0 : 1);
  reply.simple("percent_indexed"),
      reply.real(fmt::format("{:g}", static_cast<double>(answer.found.built_percent) / 100));
}

// redis-py sends an empty word for an option that is off.
bool has_drop_option(Args& args, std::string_view name) {
  const bool has_it = args.option(name);
  if (!has_it) args.option("");
  if (!args.done()) refuse_option(args);
  return has_it;
}

}  // namespace

static void cmd_ft_create(Session& session, Arguments arguments) {
  Args args = args_after_name(arguments);
  CreateIndex create;
  while (args.ok() && !args.option("schema")) {
    if (args.done()) {
      args.fail("the index has no SCHEMA");
    } else if (args.option("on", 1)) {
      create.source = args.either("hash", "json") ? api::IndexSource::kHash : api::IndexSource::kJson;
    } else if (args.option("prefix", 1)) {
      for (const std::string_view prefix : counted_words(args)) create.prefixes.emplace_back(prefix);
    } else if (args.option("stopwords", 1)) {
      counted_words(args);
    } else if (!skip_option(args, {"score", "language"}, 1) &&
               !skip_option(args, {"nooffsets", "nohl", "nofields", "nofreqs"})) {
      refuse_option(args);
    }
  }
  while (args.ok() && !args.done()) create.schema.push_back(take_field(args, create.source));
  send_call(session, arguments, &args, std::move(create), format_done);
}

static void cmd_ft_search(Session& session, Arguments arguments) {
  Args args = args_after_name(arguments);
  SearchIndex search{.query = std::string(args.word())};
  while (args.ok() && !args.done()) take_search_option(args, search);
  send_call(session, arguments, &args, std::move(search), format_matches);
}

static void cmd_ft_info(Session& session, Arguments arguments) {
  send_call(session, arguments, nullptr, DescribeIndex(), format_description);
}

static void cmd_ft_list(Session& session, Arguments arguments) {
  send_call(session, arguments, nullptr, ListIndexes(), [](Reply& reply, const IndexAnswer& answer, bool) {
    reply.set(answer.indexes.size());
    for (const api::IndexDefinition& index : answer.indexes) reply.bulk(index.name);
  });
}

static void cmd_ft_dropindex(Session& session, Arguments arguments) {
  Args args = args_after_name(arguments);
  send_call(session, arguments, &args, DropIndex{.deletes_keys = has_drop_option(args, "dd")}, format_done);
}

static void cmd_ft_drop(Session& session, Arguments arguments) {
  Args args = args_after_name(arguments);
  send_call(session, arguments, &args, DropIndex{.deletes_keys = !has_drop_option(args, "keepdocs")}, format_done);
}

static void cmd_ft_aggregate(Session& session, Arguments) { session.reply_error("ERR FT.AGGREGATE is not supported"); }

void add_index_commands(Rows& rows) {
  constexpr Rules kAsks = kAfterWrites.with(InMulti::kUnsupported);
  constexpr Rules kChanges = kAsks.with(InPause::kWaitsAsWrite);
  rows.group = "search";
  add_command<cmd_ft_list>(rows, "ft._list", "", 1, kNoKeys, kAsks, "Lists the indexes.");
  add_command<cmd_ft_aggregate>(rows, "ft.aggregate", "index query", -3, kNoKeys, kAsks, "Is refused.");
  add_command<cmd_ft_create>(rows, "ft.create",
                             "index [ON (HASH|JSON)] [PREFIX count prefix ...] SCHEMA "
                             "(field [AS name] (TAG [SEPARATOR character] [CASESENSITIVE] [INDEXEMPTY]|NUMERIC) "
                             "[INDEXMISSING] [UNIQUE]) ...",
                             -2, kNoKeys, kChanges, "Creates an index of tags and numbers.");
  add_command<cmd_ft_drop>(rows, "ft.drop", "index [KEEPDOCS]", -2, kNoKeys, kChanges,
                           "Drops an index with its keys; the old form of FT.DROPINDEX.");
  add_command<cmd_ft_dropindex>(rows, "ft.dropindex", "index [DD]", -2, kNoKeys, kChanges, "Drops an index.");
  add_command<cmd_ft_info>(rows, "ft.info", "index", 2, kNoKeys, kAsks, "Describes an index.");
  add_command<cmd_ft_search>(
      rows, "ft.search",
      "index query [NOCONTENT] [FILTER field min max] ... [RETURN count field ...] "
      "[SORTBY field [ASC|DESC]] [LIMIT offset count] [PARAMS count (name value) ...] [DIALECT number]",
      -3, kNoKeys, kAsks, "Returns a page of the keys that match a query.");
}

}  // namespace flux::server::resp
