#include "server/http/index_routes.h"

#include <absl/strings/escaping.h>

#include <boost/json.hpp>

#include "api/key_text.h"
#include "server/change_json.h"
#include "server/http/body.h"
#include "server/index_calls.h"

namespace flux::server::http {
namespace {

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

Result<api::IndexField> index_field_of(const json::value& value, api::IndexSource source) {
  FLUX_TRY(Body body, Body::parse(json::serialize(value)));
  api::IndexField field;
  std::string kind;
  body.text("name", field.name);
  field.path = source == api::IndexSource::kJson ? "$." + field.name : field.name;
  body.text("path", field.path, Need::kOptional);
  body.word("kind", kind, {"tag", "numeric"});
  field.kind = kind == "tag" ? api::FieldKind::kTag : api::FieldKind::kNumeric;
  if (kind == "tag" && source == api::IndexSource::kHash) field.separator = ",";
  body.text("separator", field.separator, Need::kOptional);
  body.flag("case_sensitive", field.is_case_sensitive, Need::kOptional);
  body.flag("unique", field.is_unique, Need::kOptional);
  FLUX_RETURN_IF_ERROR(body.finish());
  return field;
}

Result<IndexAction> creation_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace"}));
  FLUX_TRY(Body body, Body::parse(request.body));
  CreateIndex create;
  std::string source = "hash";
  body.word("on", source, {"hash", "json"}, Need::kOptional);
  if (source == "json") create.source = api::IndexSource::kJson;
  body.keys("prefixes", create.prefixes, Need::kOptional);
  const json::array fields = body.list("fields");
  FLUX_RETURN_IF_ERROR(body.finish());
  for (const json::value& each : fields) {
    FLUX_TRY(create.schema.emplace_back(), index_field_of(each, create.source));
  }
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
      request.check_parameters({"keyspace", "query", "sort", "descending", "limit", "cursor", "keys_only"}));
  SearchIndex search{.query = parameter_of(request, "query", "*"), .sort_by = parameter_of(request, "sort")};
  FLUX_TRY(search.is_descending, flag_of(request, "descending"));
  FLUX_TRY(search.limit, request.number("limit", search.limit));
  FLUX_TRY(search.cursor, index_cursor_of(request));
  FLUX_TRY(const bool is_keys_only, flag_of(request, "keys_only"));
  search.wants_documents = !is_keys_only;
  return IndexAction(std::move(search));
}

Result<IndexAction> verification_of(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace", "cursor"}));
  FLUX_TRY(std::string cursor, index_cursor_of(request));
  return IndexAction(VerifyIndex{std::move(cursor)});
}

// --- Answers ---------------------------------------------------------------------------------------------------------

json::object definition_json(const api::IndexDefinition& index) {
  json::array prefixes, fields;
  for (const std::string& prefix : index.prefixes) prefixes.emplace_back(api::key_text(prefix));
  for (const api::IndexField& field : index.schema) {
    fields.push_back(json::object{{"name", field.name},
                                  {"path", field.path},
                                  {"kind", field.kind == api::FieldKind::kTag ? "tag" : "numeric"},
                                  {"separator", field.separator},
                                  {"case_sensitive", field.is_case_sensitive},
                                  {"unique", field.is_unique}});
  }
  return {{"name", index.name},
          {"on", index.source == api::IndexSource::kHash ? "hash" : "json"},
          {"prefixes", std::move(prefixes)},
          {"fields", std::move(fields)}};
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
  call_index(*services.loop, *services.kv, *services.admin, *request.principal,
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
    operations.push_back({.method = method,
                          .path = path,
                          .what = what,
                          .handler = handler,
                          .command = kAnyUser,
                          .parameters = std::move(parameters),
                          .body_type = method == "PUT" ? "application/json" : ""});
  };
  constexpr Parameter kCursor{"query", "cursor", "The cursor of the page before"};
  add("GET", "/indexes", "Lists the secondary indexes", serve_index<plain_action_of<ListIndexes>, index_list_json>);
  add("GET", "/indexes/{name}", "Describes an index, and counts its keys",
      serve_index<plain_action_of<DescribeIndex>, description_json>);
  add("PUT", "/indexes/{name}", "Creates an index", serve_index<creation_of, progress_json>);
  add("DELETE", "/indexes/{name}", "Drops an index", serve_index<drop_of, dropped_json>,
      {{"query", "delete_keys", "true: deletes its keys, too"}});
  add("GET", "/search/{name}", "Returns a page of the keys of an index that match a query",
      serve_index<search_of, matches_json>,
      {{"query", "query", "Such as @city:{Oslo} @age:[18 +inf]; without it, all keys"},
       {"query", "sort", "The field to sort by; without it, the key"},
       {"query", "descending", "true: the greatest value comes first"},
       {"query", "limit", "The size of the page, up to 10,000; without it, 10"},
       {"query", "keys_only", "true: leaves the values out"},
       kCursor});
  add("GET", "/verify/{name}", "Compares an index with its keys, in pages", serve_index<verification_of, faults_json>,
      {kCursor});
}

}  // namespace flux::server::http
