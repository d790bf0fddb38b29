// The commands of RediSearch that create, describe and drop indexes (docs/guides/indexes.md).
#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <algorithm>

#include "api/index_names.h"
#include "base/text.h"
#include "server/index_groups.h"
#include "server/resp/keys/index_arguments.h"

namespace flux::server::resp {
namespace {

using types::Args;

void format_done(Reply& reply, const IndexAnswer&) { reply.ok(); }

// --- FT.CREATE -------------------------------------------------------------------------------------------------------

template <typename Enum>
Enum take_named(Args& args, std::string_view what) {
  const std::string_view word = args.word();
  const std::optional<Enum> value = api::value_named<Enum>(lower(word));
  if (!value) args.fail(fmt::format("{} {} is not supported", what, absl::AsciiStrToUpper(std::string(shown(word)))));
  return value.value_or(Enum(1));
}

api::VectorOptions take_vector_options(Args& args) {
  api::VectorOptions options{.has_graph = args.option("hnsw")};
  if (!options.has_graph && !args.option("flat")) refuse_option(args);
  const types::Words words = counted_words(args);
  Args pairs(args.name(), args.name(), {words.data(), words.size()}, {}, 0);
  const auto take_number = [&](uint32_t& number) {
    const uint64_t given = pairs.at_least(0, "an option of a vector must be an integer from 0 on");
    number = static_cast<uint32_t>(std::min<uint64_t>(given, UINT32_MAX));
  };
  bool has_type = false, has_metric = false;
  while (pairs.ok() && !pairs.done()) {
    if (pairs.left() == 1) {
      pairs.fail("the options of a vector are pairs of names and values");
    } else if (pairs.option("type")) {
      has_type = true, options.type = take_named<api::ElementType>(pairs, "the TYPE");
    } else if (pairs.option("distance_metric")) {
      has_metric = true, options.metric = take_named<api::DistanceMetric>(pairs, "the DISTANCE_METRIC");
    } else if (pairs.option("dim")) {
      take_number(options.dimensions);
    } else if (options.has_graph && pairs.option("m")) {
      take_number(options.links);
    } else if (options.has_graph && pairs.option("ef_construction")) {
      take_number(options.ef_construction);
    } else if (options.has_graph && pairs.option("ef_runtime")) {
      take_number(options.ef_runtime);
    } else if (!skip_option(pairs, {"initial_cap", "block_size", "epsilon"}, 1)) {
      refuse_option(pairs);
    }
  }
  if (!has_type || !has_metric || options.dimensions == 0) pairs.fail("a VECTOR needs TYPE, DIM and DISTANCE_METRIC");
  if (!pairs.ok()) args.fail(pairs.error());
  return options;
}

// The flags of a field, in the order of FT.INFO.
constexpr std::pair<std::string_view, bool api::IndexField::*> kFlagsOfField[] = {
    {"casesensitive", &api::IndexField::is_case_sensitive},
    {"unique", &api::IndexField::is_unique},
    {"withsuffixtrie", &api::IndexField::has_suffix_trie},
    {"sortable", &api::IndexField::is_sortable},
    {"unf", &api::IndexField::is_unnormalized},
    {"nostem", &api::IndexField::has_no_stems},
    {"indexempty", &api::IndexField::indexes_empty},
    {"indexmissing", &api::IndexField::indexes_missing}};

bool take_field_option(Args& args, api::IndexField& field) {
  const bool is_text = field.kind == api::FieldKind::kText;
  if (args.option("separator", 1)) return field.separator = args.word(), true;
  if (is_text && types::is_word(args.peek(), "phonetic")) return refuse_option(args), false;
  if (is_text && types::is_word(args.peek(), "weight")) {
    // The word may also name the next field.
    Args ahead = args;
    ahead.word();
    if (const std::optional<double> weight = types::parse_score(ahead.word()))
      return field.weight = *weight, args = ahead, true;
  }
  for (const auto& [name, flag] : kFlagsOfField) {
    if (args.option(name)) return field.*flag = true;
  }
  return args.option("noindex");
}

api::IndexField take_field(Args& args, api::IndexSource source) {
  api::IndexField field{.name = {}, .path = std::string(args.word())};
  field.name = args.option("as", 1) ? args.word() : std::string_view(field.path);
  if (args.done()) return args.fail(fmt::format("the field {} has no kind", shown(field.name))), field;
  field.kind = take_named<api::FieldKind>(args, "a field of the kind");
  if (field.kind == api::FieldKind::kTag && source == api::IndexSource::kHash) field.separator = ",";
  if (field.kind == api::FieldKind::kVector) field.vector = take_vector_options(args);
  while (args.ok() && take_field_option(args, field)) {
  }
  return field;
}

// --- FT.INFO ---------------------------------------------------------------------------------------------------------

// Clients read these by their places, so the order is that of RediSearch.
using Attributes = std::vector<std::pair<std::string_view, std::variant<std::string, int64_t>>>;
Attributes attributes_of(const api::IndexField& field) {
  const auto name_of = [](auto value) { return absl::AsciiStrToUpper(std::string(api::to_string(value))); };
  Attributes all{{"identifier", field.path}, {"attribute", field.name}, {"type", name_of(field.kind)}};
  if (field.kind == api::FieldKind::kTag) all.emplace_back("SEPARATOR", field.separator);
  if (field.kind == api::FieldKind::kText) all.emplace_back("WEIGHT", fmt::format("{}", field.weight));
  if (field.kind != api::FieldKind::kVector) return all;
  const api::VectorOptions& vector = field.vector;
  all.append_range(Attributes{{"algorithm", vector.has_graph ? "HNSW" : "FLAT"},
                              {"data_type", name_of(vector.type)},
                              {"dim", vector.dimensions},
                              {"distance_metric", name_of(vector.metric)}});
  if (vector.has_graph) all.append_range(Attributes{{"M", vector.links}, {"ef_construction", vector.ef_construction}});
  return all;
}

void write_attribute(Reply& reply, api::IndexField field, bool has_rows) {
  field.is_sortable = field.is_sortable || has_rows;
  std::vector<std::string> flags;
  for (const auto& [name, flag] : kFlagsOfField) {
    if (field.*flag) flags.push_back(absl::AsciiStrToUpper(std::string(name)));
  }
  const Attributes attributes = attributes_of(field);
  reply.protocol() < 3 ? reply.array(2 * attributes.size() + flags.size()) : reply.map(attributes.size() + 1);
  for (const auto& [name, value] : attributes) {
    reply.bulk(name);
    const auto* const text = std::get_if<std::string>(&value);
    text == nullptr    ? reply.integer(std::get<int64_t>(value))
    : name == "WEIGHT" ? reply.real(*text)
                       : reply.bulk(*text);
  }
  if (reply.protocol() >= 3) reply.bulk("flags"), reply.array(flags.size());
  for (const std::string& word : flags) reply.bulk(word);
}

void write_definition(Reply& reply, const api::IndexDefinition& index) {
  const bool has_language = index.language != api::IndexDefinition().language;
  reply.map(has_language ? 4 : 3);
  reply.simple("key_type"), reply.simple(index.source == api::IndexSource::kHash ? "HASH" : "JSON");
  reply.simple("prefixes"), reply.array(index.prefixes.size());
  for (const std::string& prefix : index.prefixes) reply.bulk(prefix);
  if (has_language) reply.simple("default_language"), reply.bulk(index.language);
  reply.simple("default_score"), reply.real("1");
}

void write_progress(Reply& reply, const index::GroupAnswer& found) {
  reply.simple("hash_indexing_failures"), reply.integer(static_cast<int64_t>(found.bad));
  reply.simple("indexing"), reply.integer(found.is_built ? 0 : 1);
  reply.simple("percent_indexed"), reply.real(fmt::format("{:g}", static_cast<double>(found.built_percent) / 100));
}

void write_unknown_facts(Reply& reply, std::initializer_list<std::string_view> names) {
  for (const std::string_view name : names) {
    reply.simple(name);
    name.ends_with("_mb") || name.ends_with("_avg") ? reply.real("nan") : reply.null();
  }
}

// node-redis 4 reads the facts by their places in RediSearch 2.4, so those that FluxKV does not count are there, too.
void write_facts_by_place(Reply& reply, const index::GroupAnswer& found, bool has_rows) {
  // Earlier releases had the progress here.
  has_rows ? write_progress(reply, found) : write_unknown_facts(reply, {"max_doc_id", "num_terms", "num_records"});
  write_unknown_facts(reply, {"inverted_sz_mb"});
  reply.simple("vector_index_sz_mb");
  reply.real(fmt::format("{:g}", static_cast<double>(found.derived.vector_bytes) / 1_MiB));
  reply.simple("unlinked_vectors"), reply.integer(static_cast<int64_t>(found.derived.unlinked_vectors));
  write_unknown_facts(
      reply, {"offset_vectors_sz_mb", "doc_table_size_mb", "sortable_values_size_mb", "key_table_size_mb",
              "records_per_doc_avg", "bytes_per_record_avg", "offsets_per_term_avg", "offset_bits_per_record_avg"});
  write_progress(reply, found);
  reply.simple("gc_stats"), reply.map(0);
  reply.simple("cursor_stats"), reply.map(0);
}

void format_description(Reply& reply, const IndexAnswer& answer) {
  const api::IndexDefinition& index = answer.indexes.at(0);
  // A client that numbers its new keys by the count would overwrite old ones.
  if (!answer.found.is_built && answer.found.derived.is_rebuilding)
    return reply.error(index_is_being_built(answer.found));
  const bool is_short = !index.is_derived() && reply.protocol() >= 3;
  reply.map(is_short ? 8 : index.stop_words ? 25 : 24);
  reply.simple("index_name"), reply.bulk(index.name);
  reply.simple("index_options"), reply.array(0);
  reply.simple("index_definition"), write_definition(reply, index);
  reply.simple("attributes"), reply.array(index.schema.size());
  for (const api::IndexField& field : index.schema) write_attribute(reply, field, !index.is_derived());
  reply.simple("num_docs"), reply.integer(static_cast<int64_t>(answer.found.total));
  is_short ? write_progress(reply, answer.found) : write_facts_by_place(reply, answer.found, !index.is_derived());
  if (!index.stop_words) return;
  reply.simple("stopwords_list"), reply.array(index.stop_words->size());
  for (const std::string& word : *index.stop_words) reply.bulk(word);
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
  Args args = args_after_index(arguments);
  CreateIndex create;
  while (args.ok() && !args.option("schema")) {
    if (args.done()) {
      args.fail("the index has no SCHEMA");
    } else if (args.option("on", 1)) {
      create.source = args.either("hash", "json") ? api::IndexSource::kHash : api::IndexSource::kJson;
    } else if (args.option("prefix", 1)) {
      for (const std::string_view prefix : counted_words(args)) create.prefixes.emplace_back(prefix);
    } else if (args.option("stopwords", 1)) {
      const types::Words words = counted_words(args);
      create.words.stop_words.emplace(words.begin(), words.end());
    } else if (args.option("language", 1)) {
      create.words.language = lower(args.word());
    } else if (!skip_option(args, {"score"}, 1) && !skip_option(args, {"nooffsets", "nohl", "nofields", "nofreqs"})) {
      refuse_option(args);
    }
  }
  while (args.ok() && !args.done()) create.schema.push_back(take_field(args, create.source));
  send_index_call(session, arguments[1], args, std::move(create), format_done);
}

static void cmd_ft_info(Session& session, Arguments arguments) {
  send_index_call(session, arguments[1], args_after_index(arguments), DescribeIndex(), format_description);
}

static void cmd_ft_list(Session& session, Arguments arguments) {
  send_index_call(session, "", args_after_index(arguments), ListIndexes(), [](Reply& reply, const IndexAnswer& answer) {
    reply.set(answer.indexes.size());
    for (const api::IndexDefinition& index : answer.indexes) reply.bulk(index.name);
  });
}

static void cmd_ft_dropindex(Session& session, Arguments arguments) {
  Args args = args_after_index(arguments);
  send_index_call(session, arguments[1], args, DropIndex{.deletes_keys = has_drop_option(args, "dd")}, format_done);
}

static void cmd_ft_drop(Session& session, Arguments arguments) {
  Args args = args_after_index(arguments);
  send_index_call(session, arguments[1], args, DropIndex{.deletes_keys = !has_drop_option(args, "keepdocs")},
                  format_done);
}

void add_index_commands(Rows& rows) {
  constexpr Rules kChanges = kAsksIndex.with(InPause::kWaitsAsWrite);
  rows.group = "search";
  add_command<cmd_ft_list>(rows, "ft._list", "", 1, kNoKeys, kAsksIndex, "Lists the indexes.");
  add_command<cmd_ft_create>(
      rows, "ft.create",
      "index [ON (HASH|JSON)] [PREFIX count prefix ...] [LANGUAGE language] [STOPWORDS count word ...] SCHEMA "
      "(field [AS name] (TAG [SEPARATOR character] [CASESENSITIVE]|NUMERIC|TEXT [WEIGHT weight] [NOSTEM]|GEO|"
      "VECTOR (FLAT|HNSW) count (name value) ...) [INDEXEMPTY] [INDEXMISSING] [UNIQUE]) ...",
      -2, kNoKeys, kChanges, "Creates an index of tags, numbers, texts, places and vectors.");
  add_command<cmd_ft_drop>(rows, "ft.drop", "index [KEEPDOCS]", -2, kNoKeys, kChanges,
                           "Drops an index with its keys; the old form of FT.DROPINDEX.");
  add_command<cmd_ft_dropindex>(rows, "ft.dropindex", "index [DD]", -2, kNoKeys, kChanges, "Drops an index.");
  add_command<cmd_ft_info>(rows, "ft.info", "index", 2, kNoKeys, kAsksIndex, "Describes an index.");
}

}  // namespace flux::server::resp
