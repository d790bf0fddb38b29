#include "server/http/field_routes.h"

#include <fmt/core.h>

#include <boost/json.hpp>

#include "api/elements.h"
#include "api/errors.h"
#include "api/limits.h"
#include "server/change_json.h"
#include "server/http/kv_routes.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

constexpr uint64_t kFieldsDefault = 100;
constexpr uint64_t kFieldsMax = 10'000;
constexpr size_t kListedFieldBytesMax = 4_KiB;

// Gets an item that was found, and a response with its ETag and TTL.
using TakeAspect = absl::AnyInvocable<void(const api::Item& item, Response response, Respond respond)>;

void read_aspect(const Request& request, const LoopServices& services, api::Query query, Respond respond,
                 TakeAspect take) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request, *services.admin);
  if (!keyspace.ok()) return respond(error_response(keyspace.status()));
  const Result<ReadLevel> level = level_of(request, services);
  if (!level.ok()) return respond(error_response(level.status()));
  const std::string_view keys[] = {*request.key};
  api::ReadRequest read{.what = api::GetRequest{.keys = keys, .query = query}, .keyspace = *keyspace};
  level->set_in(read);
  services.kv->read(read, [respond = std::move(respond), take = std::move(take)](const api::ReadReply& reply) mutable {
    if (!reply.status.ok()) return respond(error_response(reply.status));
    const api::Item& item = reply.items[0];
    if (!item.found) return respond(error_response({ErrorCode::kNotFound, kNoSuchKey}));
    Response response{.headers = {{"ETag", tag_of(item.version)}}, .stages = reply.stages};
    add_ttl(item, reply.clock, response);
    take(item, std::move(response), std::move(respond));
  });
}

// `scanned` is the answer of api::Aspect::kHashScan.
Result<std::string> fields_json(std::string_view scanned, int64_t count) {
  FLUX_TRY(const api::Strings strings, api::read_strings(scanned));
  if (strings.size() % 2 == 0) return Status(ErrorCode::kCorruption, "a page of a hash is malformed");
  json::array fields;
  for (size_t i = 1; i < strings.size(); i += 2) {
    json::object field;
    add_bytes(field, "name", strings[i]);
    if (strings[i + 1].size() <= kListedFieldBytesMax) {
      add_bytes(field, "value", strings[i + 1]);
    } else {
      field["value_bytes"] = strings[i + 1].size();
    }
    fields.push_back(std::move(field));
  }
  json::object page{{"count", count}, {"fields", std::move(fields)}};
  page["cursor"] = strings[0] == "0" ? json::value() : json::value(strings[0]);
  return json::serialize(page) + "\n";
}

Result<std::string> scan_arguments(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace", "cursor", "limit", "match"}));
  api::HashScan scan;
  FLUX_TRY(scan.cursor, request.number("cursor", 0));
  FLUX_TRY(scan.count, request.number("limit", kFieldsDefault));
  if (scan.count == 0 || scan.count > kFieldsMax) {
    return invalid_argument(fmt::format("limit is not a number from 1 to {}", kFieldsMax));
  }
  FLUX_TRY(const std::optional<std::string> pattern, pattern_of(request));
  scan.pattern = pattern;
  return write_fields(scan);
}

void list_fields(const Request& request, const LoopServices& services, Respond respond) {
  const Result<std::string> arguments = scan_arguments(request);
  if (!arguments.ok()) return respond(error_response(arguments.status()));
  auto scan = [request, &services, arguments = *arguments](const api::Item& counted, Response, Respond back) {
    const Result<api::Numbers> numbers = read_fields<api::Numbers>(counted.value, "the size of a hash");
    const int64_t count = numbers.ok() && !numbers->empty() ? numbers->front().value_or(0) : 0;
    read_aspect(request, services, {api::Aspect::kHashScan, arguments}, std::move(back),
                [count](const api::Item& item, Response response, Respond done) {
                  Result<std::string> body = fields_json(item.value, count);
                  if (!body.ok()) return done(error_response(body.status()));
                  response.body = std::move(body).value();
                  done(std::move(response));
                });
  };
  read_aspect(request, services, {api::Aspect::kHashCount, {}}, std::move(respond), std::move(scan));
}

Result<std::string_view> field_name(const Request& request) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace", "name"}));
  const auto name = request.query.find("name");
  if (name == request.query.end()) return invalid_argument("the parameter 'name' must name the field");
  return std::string_view(name->second);
}

void get_field(const Request& request, const LoopServices& services, Respond respond) {
  const Result<std::string_view> name = field_name(request);
  if (!name.ok()) return respond(error_response(name.status()));
  read_aspect(request, services, {api::Aspect::kHashGet, api::write_strings({&*name, 1})}, std::move(respond),
              [](const api::Item& item, Response response, Respond done) {
                const Result<api::Values> values = read_fields<api::Values>(item.value, "the value of a field");
                if (!values.ok()) return done(error_response(values.status()));
                const std::optional<std::string_view> value = values->empty() ? std::nullopt : values->front();
                if (!value) return done(error_response({ErrorCode::kNotFound, "the hash has no such field"}));
                response.content_type = "application/octet-stream";
                response.body = *value;
                done(std::move(response));
              });
}

void put_field(const Request& request, const LoopServices& services, Respond respond) {
  const Result<std::string_view> name = field_name(request);
  if (!name.ok()) return respond(error_response(name.status()));
  const std::string_view pair[] = {*name, request.body};
  const std::string pairs = api::write_strings(pair);
  change_key(request, services, api::HashPut{.key = *request.key, .pairs = pairs}, false, std::move(respond));
}

void delete_field(const Request& request, const LoopServices& services, Respond respond) {
  const Result<std::string_view> name = field_name(request);
  if (!name.ok()) return respond(error_response(name.status()));
  const std::string names = api::write_strings({&*name, 1});
  change_key(request, services, api::HashDelete{.key = *request.key, .names = names}, false, std::move(respond));
}

void get_type(const Request& request, const LoopServices& services, Respond respond) {
  if (Status status = request.check_parameters({"keyspace"}); !status.ok()) return respond(error_response(status));
  read_aspect(request, services, {api::Aspect::kNothing, {}}, std::move(respond),
              [](const api::Item& item, Response response, Respond done) {
                response.body = fmt::format("{{\"type\":\"{}\"}}\n", api::name_of(item.type));
                done(std::move(response));
              });
}

void put_ttl(const Request& request, const LoopServices& services, Respond respond) {
  if (Status status = request.check_parameters({"keyspace", "ttl"}); !status.ok())
    return respond(error_response(status));
  const Result<uint64_t> millis = request.number("ttl", 0);
  if (!millis.ok() || *millis == 0 || *millis > INT64_MAX) {
    return respond(error_response(invalid_argument("ttl is not a positive number of milliseconds")));
  }
  const api::Expiry expiry{.kind = api::Expiry::Kind::kIn, .millis = static_cast<int64_t>(*millis)};
  change_key(request, services, api::SetExpiry{.key = *request.key, .expiry = expiry}, true, std::move(respond));
}

void delete_ttl(const Request& request, const LoopServices& services, Respond respond) {
  if (Status status = request.check_parameters({"keyspace"}); !status.ok()) return respond(error_response(status));
  change_key(request, services, api::SetExpiry{.key = *request.key, .expiry = {}}, true, std::move(respond));
}

}  // namespace

void add_field_operations(Operations& operations) {
  constexpr Parameter kSpace{"query", "keyspace", "The keyspace; without it, the default one"};
  constexpr Parameter kName{"query", "name", "The name of the field"};
  constexpr Parameter kUnchanged{"header", "If-Match", "Only if the key has this ETag"};
  operations.push_back({.method = "GET",
                        .path = "/fields/{key}",
                        .what = "Lists the fields of a hash, in pages",
                        .handler = list_fields,
                        .policy = {"hscan", kNoLine, kAddsNothing},
                        .parameters = {kSpace,
                                       {"query", "match", "Only names that match this pattern"},
                                       {"query", "limit", "About how many fields a page looks at, up to 10,000"},
                                       {"query", "cursor", "The cursor of the page before"}}});
  operations.push_back({.method = "GET",
                        .path = "/field/{key}",
                        .what = "Returns the value of a field",
                        .handler = get_field,
                        .policy = {"hget", kNoLine, kAddsNothing},
                        .parameters = {kSpace, kName},
                        .answer_type = "application/octet-stream"});
  operations.push_back({.method = "GET",
                        .path = "/type/{key}",
                        .what = "Returns the type of a key",
                        .handler = get_type,
                        .policy = {"type", kNoLine, kAddsNothing},
                        .parameters = {kSpace}});
  const auto add_change = [&](Operation operation) {
    operation.parameters.insert(operation.parameters.end(), {kSpace, kUnchanged});
    operation.status = 204;
    operation.answer_type = {};
    operations.push_back(std::move(operation));
  };
  add_change({.method = "PUT",
              .path = "/field/{key}",
              .what = "Sets the value of a field",
              .handler = put_field,
              .policy = {"hset", kNoLine, kAddsData},
              .parameters = {kName},
              .body_type = "application/octet-stream",
              .body_bytes_max = api::kValueBytesMax});
  add_change({.method = "DELETE",
              .path = "/field/{key}",
              .what = "Deletes a field",
              .handler = delete_field,
              .policy = {"hdel", kNoLine, kAddsNothing},
              .parameters = {kName}});
  add_change({.method = "PUT",
              .path = "/ttl/{key}",
              .what = "Lets a key expire",
              .handler = put_ttl,
              .policy = {"pexpire", kNoLine, kAddsNothing},
              .parameters = {{"query", "ttl", "Milliseconds until the key expires"}}});
  add_change({.method = "DELETE",
              .path = "/ttl/{key}",
              .what = "Keeps a key from expiring",
              .handler = delete_ttl,
              .policy = {"persist", kNoLine, kAddsNothing}});
}

}  // namespace flux::server::http
