#include "transfer/indexes.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <span>

#include "api/key_text.h"
#include "base/text.h"
#include "transfer/source.h"

namespace flux::transfer {
namespace {

using tool::RespReply;
using Command = std::vector<std::string>;

// An empty reply if the pairs lack the name.
const RespReply& value_named(const RespReply& pairs, std::string_view name) {
  static const RespReply kNone;
  for (size_t i = 0; i + 1 < pairs.items.size(); i += 2) {
    if (lower(pairs.items[i].text) == name) return pairs.items[i + 1];
  }
  return kNone;
}

void append_list(Command& command, std::string option, const RespReply& list) {
  command.insert(command.end(), {std::move(option), std::to_string(list.items.size())});
  for (const RespReply& each : list.items) command.push_back(each.text);
}

// valkey-search nests the options of a vector, and has other names for two.
void collect_vector_options(const RespReply& pairs, std::map<std::string, std::string>& options) {
  for (size_t i = 0; i + 1 < pairs.items.size(); i += 2) {
    const std::string name = lower(pairs.items[i].text);
    const RespReply& value = pairs.items[i + 1];
    if (!value.items.empty()) collect_vector_options(value, options);
    if (value.items.empty()) options[name == "name" ? "algorithm" : name == "dimensions" ? "dim" : name] = value.text;
  }
}

void append_vector(Command& command, const RespReply& attribute) {
  std::map<std::string, std::string> options;
  collect_vector_options(attribute, options);
  Command pairs = {"TYPE", options["data_type"]};
  for (const char* const name : {"dim", "distance_metric", "m", "ef_construction", "ef_runtime"}) {
    if (options.contains(name)) pairs.insert(pairs.end(), {name, options[name]});
  }
  command.insert(command.end(), {options["algorithm"], std::to_string(pairs.size())});
  command.append_range(pairs);
}

// Flags stand between the pairs. valkey-search has a 0 or a 1 behind them.
void append_options_of_field(Command& command, std::span<const RespReply> words) {
  constexpr std::string_view kFlags[] = {"casesensitive", "withsuffixtrie", "sortable",     "unf",      "nostem",
                                         "noindex",       "indexempty",     "indexmissing", "phonetic", "unique"};
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string name = lower(words[i].text), next = i + 1 < words.size() ? words[i + 1].text : "";
    if (std::ranges::contains(kFlags, name) && next != "0") command.push_back(name);
    if (name == "no_stem" && next != "0") command.emplace_back("nostem");
    if (name != "separator" && name != "weight") continue;
    command.insert(command.end(), {name, next});
    ++i;
  }
}

}  // namespace

std::vector<std::string> creation_of(const std::string& name, const RespReply& info) {
  const RespReply& definition = value_named(info, "index_definition");
  Command command = {"FT.CREATE", name, "ON", value_named(definition, "key_type").text};
  append_list(command, "PREFIX", value_named(definition, "prefixes"));
  for (const auto& [fact, option] : {std::pair("default_language", "LANGUAGE"), std::pair("filter", "FILTER")}) {
    if (const std::string& text = value_named(definition, fact).text; !text.empty())
      command.insert(command.end(), {option, text});
  }
  if (const RespReply& words = value_named(info, "stopwords_list"); words.type == RespReply::Type::kArray)
    append_list(command, "STOPWORDS", words);
  command.emplace_back("SCHEMA");
  for (const RespReply& attribute : value_named(info, "attributes").items) {
    const std::string& kind = value_named(attribute, "type").text;
    command.insert(command.end(),
                   {value_named(attribute, "identifier").text, "AS", value_named(attribute, "attribute").text, kind});
    if (lower(kind) == "vector") append_vector(command, attribute);
    append_options_of_field(command, std::span(attribute.items).subspan(std::min<size_t>(attribute.items.size(), 6)));
  }
  return command;
}

Result<std::string> copy_indexes(tool::RespClient& source, tool::RespClient& node, const std::string& keyspace,
                                 bool skips_unsupported) {
  FLUX_TRY(const RespReply names, source.call({"FT._LIST"}));
  if (names.type == RespReply::Type::kError) {
    if (lower(names.text).contains("unknown command")) return std::string();
    return fmt::format("\nNo index has come, because the source does not list them: {}", api::key_text(names.text));
  }
  if (names.items.empty()) return std::string();
  FLUX_RETURN_IF_ERROR(ask(node, {"SELECT", keyspace}).status());
  FLUX_TRY(const RespReply present, ask(node, {"FT._LIST"}));
  std::string report;
  for (const RespReply& each : names.items) {
    const std::string name = api::key_text(each.text);
    if (std::ranges::contains(present.items, each.text, &RespReply::text)) {
      report += fmt::format("\nThe cluster has an index {} already, and keeps it.", name);
      continue;
    }
    FLUX_TRY(const RespReply info, ask(source, {"FT.INFO", each.text}));
    const Status created = ask(node, creation_of(each.text, info)).status();
    if (created.ok()) {
      report += fmt::format("\nThe index {} has come.", name);
    } else if (created.code() != ErrorCode::kPrecondition) {
      return Status(created).with("the index " + name);
    } else if (skips_unsupported) {
      report += fmt::format("\nThe index {} stays behind: {}.", name, created.message());
    } else {
      return Status(ErrorCode::kUnsupported,
                    fmt::format("the index {} cannot come: {}; create an index of that name in the cluster, or drop it "
                                "at the source",
                                name, created.message()));
    }
  }
  return report;
}

}  // namespace flux::transfer
