// The command index: secondary indexes.
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>
#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <span>

#include "api/keyspace.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

// A creation with a unique field, and a drop with keys, answer only at their end.
constexpr double kIndexChangeSecondsMin = 3'600;
constexpr uint64_t kMatchesOfPage = 1'000;

struct IndexOptions {
  std::string keyspace{api::kDefaultKeyspaceName};
  std::string name;
  std::vector<std::string> fields;
  std::vector<std::string> prefixes;
  std::string language;
  bool is_json = false;
  bool deletes_keys = false;
  bool yes = false;
  std::string query = "*";
  std::string vector;
  std::string sort;
  bool is_descending = false;
  bool is_keys_only = false;
  uint64_t limit = 10;
};

Result<json::object> ask_about_index(Common common, const IndexOptions& given, std::string_view method,
                                     std::string_view route, const std::string& parameters = "",
                                     const std::string& body = "") {
  if (method == "PUT" || method == "DELETE")
    common.timeout_seconds = std::max(common.timeout_seconds, kIndexChangeSecondsMin);
  const std::string path =
      fmt::format("/{}{}{}?keyspace={}{}", route, given.name.empty() ? "" : "/", client::url_escaped(given.name),
                  client::url_escaped(given.keyspace), parameters);
  FLUX_TRY(const std::string answer, ask(common, method, path, body));
  return parse_object(answer);
}

// The node checks the names and values. Returns false if this is no OPTION or OPTION=VALUE.
bool add_field_option(json::object& field, const std::string& option) {
  constexpr std::string_view kFlags[] = {"unique", "case_sensitive", "index_missing", "index_empty", "no_stems"};
  constexpr std::string_view kTexts[] = {"separator", "metric", "type", "algorithm"};
  constexpr std::string_view kNumbers[] = {"weight", "dimensions", "m", "ef_construction", "ef_runtime"};
  const auto [name, value] = std::pair<std::string, std::string>(absl::StrSplit(option, absl::MaxSplits('=', 1)));
  if (std::ranges::contains(kFlags, option)) return field[name] = true, true;
  if (std::ranges::contains(kTexts, name) && name != option) return field[name] = value, true;
  boost::system::error_code error;
  return std::ranges::contains(kNumbers, name) && (field[name] = json::parse(value, error)).is_number();
}

// NAME[=PATH]:KIND[,OPTION...]
Result<json::object> field_json(const std::string& spelled) {
  const size_t colon = spelled.rfind(':');
  if (colon == std::string::npos)
    return invalid_argument(fmt::format("'{}' is not NAME:KIND, such as city:tag", escape(spelled)));
  const std::string names = spelled.substr(0, colon);
  const std::vector<std::string> words = absl::StrSplit(spelled.substr(colon + 1), ',');
  json::object field{{"name", names.substr(0, names.find('='))}, {"kind", words.front()}};
  if (const size_t equals = names.find('='); equals != std::string::npos) field["path"] = names.substr(equals + 1);
  for (const std::string& option : std::span(words).subspan(1)) {
    if (!add_field_option(field, option))
      return invalid_argument(fmt::format("'{}' is no option of a field; see --help", escape(option)));
  }
  return field;
}

Status print_index(const Common& common, const json::object& index, const std::string& sentence) {
  fmt::print("{}\n", common.format() == Format::kJson ? json::serialize(index) : sentence);
  return {};
}

Status create_index(const Common& common, const IndexOptions& given) {
  json::array fields;
  for (const std::string& each : given.fields) {
    FLUX_TRY(json::object field, field_json(each));
    fields.push_back(std::move(field));
  }
  json::object body{{"on", given.is_json ? "json" : "hash"},
                    {"prefixes", json::array(given.prefixes.begin(), given.prefixes.end())},
                    {"fields", std::move(fields)}};
  if (!given.language.empty()) body["language"] = given.language;
  FLUX_TRY(json::object index, ask_about_index(common, given, "PUT", "indexes", "", json::serialize(body)));
  FLUX_RETURN_IF_ERROR(wait_until({.pause = Millis(2'000), .quiet = Micros(0)}, [&]() -> Obstacle {
    if (!flag(index, "built")) {
      FLUX_TRY(index, ask_about_index(common, given, "GET", "indexes"));
    }
    return flag(index, "built") ? "" : fmt::format("{} % of the index is built", number(index, "built_percent"));
  }));
  return print_index(common, index, fmt::format("The index {} is built.", given.name));
}

Status drop_index(const Common& common, const IndexOptions& given) {
  if (given.deletes_keys && !given.yes) {
    FLUX_TRY(const json::object index, ask_about_index(common, given, "GET", "indexes"));
    return {ErrorCode::kPrecondition,
            fmt::format("this would delete {} keys; nothing was changed; add --yes to do it", number(index, "keys"))};
  }
  FLUX_TRY(const json::object index,
           ask_about_index(common, given, "DELETE", "indexes", given.deletes_keys ? "&delete_keys=true" : ""));
  return print_index(common, index, fmt::format("The index {} is dropped.", given.name));
}

std::vector<std::string> index_row(const json::object& index) {
  std::vector<std::string> prefixes, fields;
  for (const json::value& prefix : list(index, "prefixes")) prefixes.push_back(std::string(prefix.as_string()) + "*");
  for (const json::value& each : list(index, "fields")) {
    const json::object& field = each.as_object();
    fields.push_back(text(field, "name") + ":" + text(field, "kind") + (flag(field, "unique") ? ",unique" : ""));
  }
  return {text(index, "name"),
          text(index, "on"),
          absl::StrJoin(prefixes, " "),
          absl::StrJoin(fields, " "),
          std::to_string(number(index, "keys")),
          std::to_string(number(index, "bad_keys")),
          fmt::format("{} %", number(index, "built_percent"))};
}

Status list_indexes(const Common& common, IndexOptions given) {
  FLUX_TRY(const json::object answer, ask_about_index(common, given, "GET", "indexes"));
  json::array all;
  Rows rows = {{"NAME", "ON", "KEYS LIKE", "FIELDS", "KEYS", "BAD KEYS", "BUILT"}};
  for (const json::value& each : list(answer, "indexes")) {
    given.name = text(each.as_object(), "name");
    FLUX_TRY(json::object index, ask_about_index(common, given, "GET", "indexes"));
    rows.push_back(index_row(index));
    all.push_back(std::move(index));
  }
  if (common.format() == Format::kJson) return fmt::print("{}\n", json::serialize(all)), Status();
  all.empty() ? fmt::print("The keyspace has no index.\n") : print_table(rows);
  return {};
}

std::string shown_bytes(const json::object& object, const std::string& name) { return escape(bytes_of(object, name)); }

Status query_index(const Common& common, const IndexOptions& given) {
  const std::string search =
      fmt::format("&query={}&sort={}&descending={}&keys_only={}", client::url_escaped(given.query),
                  client::url_escaped(given.sort), given.is_descending, given.is_keys_only);
  json::object page;
  uint64_t shown = 0;
  do {
    const std::string place =
        fmt::format("&limit={}&cursor={}", std::min(given.limit - shown, kMatchesOfPage), text(page, "cursor"));
    FLUX_TRY(page, ask_about_index(common, given, given.vector.empty() ? "GET" : "POST", "search", search + place,
                                   given.vector));
    for (const json::value& match : list(page, "matches")) {
      std::string line = shown_bytes(match.as_object(), "key");
      if (const json::value* const score = match.as_object().if_contains("score"))
        line += fmt::format("\t{:.4g}", score->to_number<double>());
      for (const json::value& field : list(match.as_object(), "fields"))
        line += fmt::format("\t{}={}", shown_bytes(field.as_object(), "name"), shown_bytes(field.as_object(), "value"));
      fmt::print("{}\n", common.format() == Format::kJson ? json::serialize(match) : line);
      ++shown;
    }
  } while (shown < given.limit && page.contains("cursor"));
  std::fflush(stdout);
  fmt::print(stderr, "{} of {} matches\n", shown, number(page, "total"));
  return {};
}

Status verify_index_once(const Common& common, const IndexOptions& given) {
  json::object page;
  uint64_t keys = 0, faults = 0;
  auto told = std::chrono::steady_clock::now();
  do {
    FLUX_TRY(page, ask_about_index(common, given, "GET", "verify", "&cursor=" + text(page, "cursor")));
    keys += number(page, "keys");
    for (const json::value& fault : list(page, "faults"))
      ++faults, fmt::print(stderr, "{}\n", std::string_view(fault.as_string()));
    if (const auto now = std::chrono::steady_clock::now(); now - told > std::chrono::seconds(2))
      told = now, fmt::print(stderr, "comparing: {} keys so far\n", keys);
  } while (page.contains("cursor"));
  if (faults > 0)
    return {ErrorCode::kCorruption, fmt::format("the index has {} faults; drop it and create it again", faults)};
  return print_index(common, {{"keys", keys}}, fmt::format("The index {} agrees with its {} keys.", given.name, keys));
}

// A comparison during which a shard has moved would miss its keys, or count them twice.
Status verify_index(const Common& common, const IndexOptions& given) {
  constexpr int kAttemptsMax = 30;
  int attempts = 0;
  return wait_until({.pause = Millis(200), .quiet = Micros(0)}, [&]() -> Obstacle {
    const Status status = verify_index_once(common, given);
    if (status.ok()) return std::string();
    if (status.message().find("a shard has moved") == std::string::npos) return status;
    if (++attempts < kAttemptsMax) return std::string("a shard has moved, so the comparison begins again");
    return Status(status.code(), "shards keep moving; repeat it when 'fluxctl plan list' is quiet");
  });
}

}  // namespace

void add_index_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App* const family = app.add_subcommand("index", "Secondary indexes on hashes and JSON values");
  family->require_subcommand(1);
  const auto given = std::make_shared<IndexOptions>();
  const auto add = [&](const std::string& name, const std::string& help, auto body) {
    CLI::App* const command =
        add_command(*family, run, name, help, [&common, given, body] { return body(common, *given); });
    if (name != "list")
      command->add_option("name", given->name, "The name of the index")
          ->required()
          ->check(CLI::Validator([](const std::string& text) { return text.empty() ? "it is empty" : ""; }, ""));
    command->add_option("-k,--keyspace", given->keyspace, "The keyspace")->capture_default_str();
    return command;
  };
  CLI::App* const create = add("create", "Create an index, and wait until it is built", create_index);
  create
      ->add_option(
          "fields", given->fields,
          "NAME[=PATH]:KIND, where KIND is tag, numeric, text, geo or vector, then any of ,unique "
          ",case_sensitive ,index_missing ,index_empty ,separator=C. A text takes ,weight=W ,no_stems. A vector "
          "needs ,dimensions=N ,metric=l2|ip|cosine and takes ,type=T ,algorithm=flat|hnsw ,m=N "
          ",ef_construction=N ,ef_runtime=N")
      ->required();
  create->add_option("--prefix", given->prefixes, "Only keys that begin with this; may be repeated")
      ->allow_extra_args(false);
  create->add_option("--language", given->language, "The language of the stems; without it, english");
  create->add_flag("--json", given->is_json, "Index strings that hold JSON, and not hashes");
  CLI::App* const drop = add("drop", "Drop an index", drop_index);
  drop->add_flag("--delete-keys", given->deletes_keys, "Delete its keys, too");
  drop->add_flag("--yes", given->yes, "Confirm --delete-keys");
  add("list", "List the indexes, and count their keys", list_indexes);
  CLI::App* const query = add("query", "Print the keys that match a query, one on each line", query_index);
  query->add_option("query", given->query, "Such as '@city:{Oslo} @age:[18 +inf]'")->capture_default_str();
  query->add_option("--vector", given->vector, "An array of numbers, such as '[0.5,1]', which the query names $vector");
  query->add_option("--sort", given->sort,
                    "The field to sort by; without it, the distance or the score, and then the key");
  query->add_flag("--descending", given->is_descending, "The greatest value comes first");
  query->add_flag("--keys-only", given->is_keys_only, "Leave the values out");
  query->add_option("--limit", given->limit, "The most keys to print")->capture_default_str();
  add("verify", "Compare an index with a scan of its keys", verify_index);
}

}  // namespace flux::main::ctl
