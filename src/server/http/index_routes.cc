#include "server/http/index_routes.h"

#include <absl/strings/escaping.h>

#include <boost/json.hpp>

#include "admin/fields.h"
#include "api/index_names.h"
#include "api/key_text.h"
#include "server/change_json.h"
#include "server/index_calls.h"

namespace flux::server::http {
namespace {

constexpr size_t kBytesOfNumberMax = 32;  // in an array of JSON

namespace json = boost::json;

using IndexAction = decltype(IndexCall::what);

std::string parameter_of(const Request& request, const char* name, std::string_view otherwise = {}) {
  const auto found = request.query.find(name);
  return found != request.query.end() ? found->second : std::string(otherwise);
}

Result<bool> flag_of(const Request& request, const char* name) {
  const std::string value = parameter_of(request, name, "false");
  if (value != "true" && value != "false") return invalid_argument(std::string(name) + " must be true or false");
  return value == "true";
}

Result<std::string> index_cursor_of(const Request& request) {
  std::string cursor;
  if (!absl::WebSafeBase64Unescape(parameter_of(request, "cursor"), &cursor))
    return invalid_argument("the cursor is malformed");
  return cursor;
}

// --- Requests --------------------------------------------------------------------------------------------------------

void describe_vectors(api::VectorOptions& vector, admin::Fields& io) {
  std::string algorithm = "flat";
  io.required("dimensions", vector.dimensions, "The number of the elements of a vector");
  io.required("metric", vector.metric, "How distances are measured");
  io.optional("type", vector.type, "The type of the elements; default: float32");
  io.optional("algorithm", algorithm, "flat is exact, and hnsw faster; default: flat", {.words = {"flat", "hnsw"}});
  if (vector.has_graph = algorithm == "hnsw"; !vector.has_graph) return;
  io.optional("m", vector.links, "The links of a node of the graph");
  io.optional("ef_construction", vector.ef_construction, "The candidates for the links of a new node");
  io.optional("ef_runtime", vector.ef_runtime, "The candidates of a search");
}

void describe_index_field(api::IndexField& field, api::IndexSource source, admin::Fields& io) {
  io.required("name", field.name, "The name in queries");
  field.path = source == api::IndexSource::kJson ? "$." + field.name : field.name;
  io.optional("path", field.path, "The field of the hash, or the path in the JSON; default: the name");
  io.required("kind", field.kind, "How values are compared");
  if (field.kind == api::FieldKind::kTag && source == api::IndexSource::kHash) field.separator = ",";
  if (field.kind == api::FieldKind::kVector) describe_vectors(field.vector, io);
  if (field.kind == api::FieldKind::kText) {
    io.optional("weight", field.weight, "Multiplies the share of the field in a score");
    io.optional("no_stems", field.has_no_stems, "A word does not find others with its stem");
  }
  io.optional("separator", field.separator, "Splits a value into tags");
  io.optional("case_sensitive", field.is_case_sensitive, "Tags keep their letter case");
  io.optional("unique", field.is_unique, "No two keys may have the same value");
  io.optional("index_missing", field.indexes_missing, "ismissing(@name) finds the keys that lack the field");
  io.optional("index_empty", field.indexes_empty, "The empty tag is a value");
}

void describe_creation(CreateIndex& create, admin::Fields& io) {
  std::string source = "hash";
  io.optional("on", source, "The type of the indexed keys; default: hash", {.words = {"hash", "json"}});
  if (source == "json") create.source = api::IndexSource::kJson;
  io.optional("prefixes", create.prefixes, "Only keys that begin with one of these", {.is_key = true});
  io.optional("language", create.words.language, "The language of the stems; default: english");
  io.optional("stop_words", create.words.stop_words, "The words that are left out; default: 33 English ones");
  io.list("fields", create.schema,
          [&](api::IndexField& field, admin::Fields& each) { describe_index_field(field, create.source, each); });
}

Result<IndexAction> creation_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace"}));
  CreateIndex create;
  FLUX_RETURN_IF_ERROR(
      admin::Fields::read_request(request.body, [&](admin::Fields& io) { describe_creation(create, io); }));
  return IndexAction(std::move(create));
}

Result<IndexAction> drop_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace", "delete_keys"}));
  FLUX_TRY(const bool deletes_keys, flag_of(request, "delete_keys"));
  return IndexAction(DropIndex{deletes_keys});
}

template <typename Action>
Result<IndexAction> plain_action_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace"}));
  return IndexAction(Action());
}

Result<IndexAction> search_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(
      request.check_parameters({"keyspace", "query", "sort", "descending", "limit", "cursor", "keys_only", "vector"}));
  SearchIndex search{.query = parameter_of(request, "query", "*"), .sort_by = parameter_of(request, "sort")};
  FLUX_TRY(search.is_descending, flag_of(request, "descending"));
  FLUX_TRY(search.limit, request.number("limit", search.limit));
  FLUX_TRY(search.cursor, index_cursor_of(request));
  FLUX_TRY(const bool is_keys_only, flag_of(request, "keys_only"));
  search.wants_documents = !is_keys_only;
  search.text = {.wants_scores = true, .has_json_vectors = true};
  const std::string vector = request.method == "POST" ? std::string(request.body) : parameter_of(request, "vector");
  if (!vector.empty()) search.parameters.emplace("vector", vector);
  return IndexAction(std::move(search));
}

Result<IndexAction> verification_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace", "cursor"}));
  FLUX_TRY(std::string cursor, index_cursor_of(request));
  return IndexAction(VerifyIndex{std::move(cursor)});
}

// --- Answers ---------------------------------------------------------------------------------------------------------

json::object index_field_json(const api::IndexField& field) {
  json::object object{{"name", field.name},
                      {"path", field.path},
                      {"kind", api::to_string(field.kind)},
                      {"separator", field.separator},
                      {"case_sensitive", field.is_case_sensitive},
                      {"unique", field.is_unique},
                      {"index_missing", field.indexes_missing},
                      {"index_empty", field.indexes_empty}};
  if (field.kind == api::FieldKind::kText) object.insert({{"weight", field.weight}, {"no_stems", field.has_no_stems}});
  if (field.kind != api::FieldKind::kVector) return object;
  const api::VectorOptions& vector = field.vector;
  object.insert({{"dimensions", vector.dimensions},
                 {"metric", api::to_string(vector.metric)},
                 {"type", api::to_string(vector.type)},
                 {"algorithm", vector.has_graph ? "hnsw" : "flat"}});
  if (vector.has_graph)
    object.insert(
        {{"m", vector.links}, {"ef_construction", vector.ef_construction}, {"ef_runtime", vector.ef_runtime}});
  return object;
}

json::object definition_json(const api::IndexDefinition& index) {
  json::array prefixes, fields;
  for (const std::string& prefix : index.prefixes) prefixes.emplace_back(api::key_text(prefix));
  for (const api::IndexField& field : index.schema) fields.push_back(index_field_json(field));
  json::object object{{"name", index.name},
                      {"on", index.source == api::IndexSource::kHash ? "hash" : "json"},
                      {"prefixes", std::move(prefixes)},
                      {"fields", std::move(fields)}};
  if (index.is_derived()) object["language"] = index.language;
  if (index.stop_words) object["stop_words"] = json::array(index.stop_words->begin(), index.stop_words->end());
  return object;
}

json::object index_list_json(const IndexAnswer& answer) {
  json::array indexes;
  for (const api::IndexDefinition& index : answer.indexes) indexes.push_back(definition_json(index));
  return {{"indexes", std::move(indexes)}};
}

json::object dropped_json(const IndexAnswer& answer) { return definition_json(answer.indexes.at(0)); }

json::object progress_json(const IndexAnswer& answer) {
  json::object index = definition_json(answer.indexes.at(0));
  index["built"] = answer.found.is_built;
  index["built_percent"] = answer.found.built_percent;
  return index;
}

json::object description_json(const IndexAnswer& answer) {
  json::object index = progress_json(answer);
  index["keys"] = answer.found.total;
  index["bad_keys"] = answer.found.bad;
  if (answer.indexes.at(0).is_derived()) index["unlinked_vectors"] = answer.found.derived.unlinked_vectors;
  return index;
}

json::object with_cursor(json::object page, const IndexAnswer& answer) {
  if (!answer.found.cursor.empty()) page["cursor"] = absl::WebSafeBase64Escape(answer.found.cursor);
  return page;
}

json::object matches_json(const IndexAnswer& answer) {
  json::array matches;
  for (const index::Match& match : answer.found.matches) {
    json::object object;
    add_bytes(object, "key", match.key);
    if (match.score > 0) object["score"] = match.score;
    json::array fields;
    for (const index::Part& part : match.parts) {
      json::object& field = fields.emplace_back(json::object()).as_object();
      add_bytes(field, "name", part.name);
      add_bytes(field, "value", part.text);
    }
    object["fields"] = std::move(fields);
    matches.push_back(std::move(object));
  }
  return with_cursor({{"total", answer.found.total}, {"matches", std::move(matches)}}, answer);
}

json::object faults_json(const IndexAnswer& answer) {
  const std::vector<std::string>& faults = answer.found.faults;
  return with_cursor({{"keys", answer.found.total}, {"faults", json::array(faults.begin(), faults.end())}}, answer);
}

template <auto action_of, auto describe>
void serve_index(const Request& request, const LoopServices& services, Respond respond) {
  Result<IndexAction> action = action_of(request);
  if (!action.ok()) return respond(error_response(action.status()));
  const size_t slash = request.path.find('/', 1);
  call_index(services, *request.principal,
             {parameter_of(request, "keyspace"), slash == std::string::npos ? "" : request.path.substr(slash + 1),
              *std::move(action)},
             [respond = std::move(respond)](const Result<IndexAnswer>& answer) mutable {
               respond(answer.ok() ? Response{.body = json::serialize(describe(*answer)) + "\n"}
                                   : error_response(answer.status()));
             });
}

}  // namespace

void add_index_operations(Operations& operations) {
  // The prefixes of the index decide, so the call judges itself.
  const auto add = [&](std::string_view method, const char* path, std::string_view what, Operation::Handler handler,
                       std::vector<Parameter> parameters = {}) {
    parameters.push_back(kKeyspace);
    operations.push_back(
        {.method = method,
         .path = path,
         .what = what,
         .handler = handler,
         .policy = {kRightsOfRequest, method == "GET" || method == "POST" ? kNoLine : line_of_request(), kAddsNothing},
         .parameters = std::move(parameters),
         .body_type = method == "PUT" || method == "POST" ? "application/json" : ""});
  };
  constexpr Parameter kCursor{"query", "cursor", "The cursor of the page before"};
  add("GET", "/indexes", "Lists the secondary indexes", serve_index<plain_action_of<ListIndexes>, index_list_json>);
  add("GET", "/indexes/{name}", "Describes an index, and counts its keys",
      serve_index<plain_action_of<DescribeIndex>, description_json>);
  add("PUT", "/indexes/{name}", "Creates an index", serve_index<creation_of, progress_json>);
  add("DELETE", "/indexes/{name}", "Drops an index", serve_index<drop_of, dropped_json>,
      {{"query", "delete_keys", "true: deletes its keys, too"}});
  std::vector<Parameter> of_search{
      {"query", "query", "Such as @city:{Oslo} @age:[18 +inf], or *=>[KNN 5 @field $vector]; without it, all keys"},
      {"query", "sort", "The field to sort by; without it, the distance or the score, and then the key"},
      {"query", "descending", "true: the greatest value comes first"},
      {"query", "limit", "The size of the page, up to 10,000; without it, 10"},
      {"query", "keys_only", "true: leaves the values out"},
      kCursor};
  add("POST", "/search/{name}", "Searches with the array of numbers in the body as $vector",
      serve_index<search_of, matches_json>, of_search);
  operations.back().body_schema = [] { return json::object{{"type", "array"}, {"items", {{"type", "number"}}}}; };
  operations.back().body_bytes_max = api::kDimensionsMax * kBytesOfNumberMax;
  of_search.push_back({"query", "vector", "An array of numbers, such as [0.5,1], which the query names $vector"});
  add("GET", "/search/{name}", "Returns a page of the keys of an index that match a query",
      serve_index<search_of, matches_json>, of_search);
  add("GET", "/verify/{name}", "Compares an index with its keys, in pages", serve_index<verification_of, faults_json>,
      {kCursor});
}

}  // namespace flux::server::http
