#include "server/http/command_route.h"

#include <absl/strings/escaping.h>

#include <boost/json.hpp>

#include "api/command_scope.h"
#include "commands/table.h"
#include "server/access/judge.h"
#include "server/change_json.h"
#include "server/door_call.h"
#include "server/http/kv_routes.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

constexpr size_t kCommandBytesMax = 4_MiB;

std::optional<std::string> word_of(const json::value& value) {
  if (value.is_string()) return std::string(value.get_string());
  if (value.is_int64() || value.is_uint64()) return json::serialize(value);
  const json::value* const encoded =
      value.is_object() && value.get_object().size() == 1 ? value.get_object().if_contains("bytes_base64") : nullptr;
  std::string bytes;
  if (encoded == nullptr || !encoded->is_string()) return std::nullopt;
  if (!absl::Base64Unescape(std::string(encoded->get_string()), &bytes)) return std::nullopt;
  return bytes;
}

Result<std::vector<std::string>> words_of(std::string_view body) {
  json::parse_options limits;
  limits.max_depth = 2;
  boost::system::error_code error;
  const json::value value = json::parse(body, error, {}, limits);
  if (error || !value.is_array()) {
    return invalid_argument(R"(the body is not a JSON array of words, such as ["LPUSH", "jobs", "a"])");
  }
  std::vector<std::string> words;
  for (const json::value& each : value.get_array()) {
    std::optional<std::string> word = word_of(each);
    // A fraction would lose digits on its way through a double.
    if (!word) return invalid_argument(R"(a word is neither a string, nor an integer, nor {"bytes_base64": "..."})");
    words.push_back(std::move(*word));
  }
  return words;
}

json::value json_of(const types::AnswerTree& tree) {
  using enum types::AnswerKind;
  if (tree.kind == kNull || tree.kind == kNullArray) return nullptr;
  if (tree.kind == kInteger) return tree.integer;
  if (tree.kind == kArray) {
    json::array elements;
    for (const types::AnswerTree& each : tree.elements) elements.push_back(json_of(each));
    return elements;
  }
  json::object object;
  add_bytes(object, "bytes", tree.text);
  return object.contains("bytes") ? std::move(object["bytes"]) : json::value(std::move(object));
}

Response response_with(const types::AnswerTree& tree) {
  return {.body = "{\"answer\":" + json::serialize(json_of(tree)) + "}\n"};
}

template <typename Reply>
Response response_to(const Reply& reply, const commands::TreeFormat& format, bool is_long) {
  const Result<types::AnswerTree> tree = format(reply);
  if (!tree.ok()) return error_response(tree.status());
  Response response = response_with(*tree);
  response.headers.emplace_back("Flux-Position", position_text(reply, is_long));
  response.stages = reply.stages;
  return response;
}

// Takes `respond` if it sends a request.
class HttpCall final : public DoorCall {
 public:
  HttpCall(const Request& request, const LoopServices& services, api::KeyspaceRef keyspace, std::string_view name,
           Respond& respond)
      : DoorCall(services, *request.principal, keyspace, name), request_(request), name_(name), respond_(respond) {}

 private:
  Status send(api::WriteRequest write, commands::TreeFormat format) override {
    FLUX_RETURN_IF_ERROR(prepare_write(request_, services_, write));
    FLUX_RETURN_IF_ERROR(access::check_write(*request_.principal, write, name_));
    if (has_condition()) return send_guarded(write, format);
    services_.kv->write(
        write, audited([respond = std::move(respond_), format, is_long = is_long_](
                           const api::WriteReply& reply) mutable { respond(response_to(reply, format, is_long)); }));
    return {};
  }

  Status send(api::ReadRequest read, commands::TreeFormat format) override {
    if (has_condition()) return takes_no_condition();
    FLUX_TRY(const ReadLevel level, level_of(request_, services_));
    level.set_in(read);
    if (request_.trace) read.trace = &*request_.trace;
    FLUX_RETURN_IF_ERROR(access::check_read(*request_.principal, read, name_));
    services_.kv->read(
        read, audited([respond = std::move(respond_), format, is_long = is_long_](const api::ReadReply& reply) mutable {
          Response response = response_to(reply, format, is_long);
          if (!response.error) response.headers.emplace_back("Flux-Served", served_text(reply));
          respond(std::move(response));
        }));
    return {};
  }

  bool has_condition() const {
    return !request_.headers["If-Match"].empty() || !request_.headers["If-None-Match"].empty();
  }
  static Status takes_no_condition() {
    return invalid_argument("only a command that writes one key takes If-Match or If-None-Match");
  }

  Status send_guarded(api::WriteRequest write, commands::TreeFormat format) {
    if (write.commands.size() != 1 || write.all_or_nothing) return takes_no_condition();
    const api::CommandScope scope = api::scope_of(write.commands[0]);
    if (scope.keys().size() != 1) return takes_no_condition();
    FLUX_TRY(const api::Compare guard, guard_of(request_, scope.keys()[0].key));
    const api::Command guarded[] = {guard, write.commands[0]};
    write.commands = guarded;
    write.branches.compares = 1;
    services_.kv->write(
        write, audited([respond = std::move(respond_), format, is_long = is_long_](api::WriteReply reply) mutable {
          if (reply.status.ok() && !reply.results.empty()) {
            if (!reply.results[0].applied) return respond(condition_failed());
            reply.results.erase(reply.results.begin());
          }
          respond(response_to(reply, format, is_long));
        }));
    return {};
  }

  const Request& request_;
  const std::string_view name_;
  Respond& respond_;
  const bool is_long_ = gets_long_position(request_, services_);
};

// Takes `respond` if it succeeds.
Status begin_command(const Request& request, const LoopServices& services, Respond& respond) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace"}));
  FLUX_TRY(const api::KeyspaceRef keyspace, keyspace_of(request, *services.admin));
  FLUX_TRY(const std::vector<std::string> texts, words_of(request.body));
  const std::vector<std::string_view> words(texts.begin(), texts.end());
  const std::string name = keyspace.is_default() ? "" : request.query.at("keyspace");
  FLUX_TRY(const std::optional<types::AnswerTree> answer,
           HttpCall(request, services, keyspace, name, respond).run(words));
  if (answer) respond(response_with(*answer));
  return {};
}

void post_command(const Request& request, const LoopServices& services, Respond respond) {
  if (const Status status = begin_command(request, services, respond); !status.ok()) respond(error_response(status));
}

void get_commands(const Request&, const LoopServices&, Respond respond) {
  json::array all;
  for (const commands::Command& top : commands::data_table().all()) {
    for (const commands::Command& each : top.subcommands.empty() ? std::span(&top, 1) : top.subcommands) {
      if (!each.flushes)
        all.push_back(
            json::object{{"name", access::action_of(each.name)}, {"syntax", each.syntax}, {"summary", each.summary}});
    }
  }
  respond({.body = json::serialize(json::object{{"commands", std::move(all)}})});
}

json::object bytes_schema() {
  return {{"type", "object"},
          {"properties", {{"bytes_base64", {{"type", "string"}, {"contentEncoding", "base64"}}}}},
          {"required", json::array{"bytes_base64"}}};
}

json::object words_schema() {
  const json::object plain{{"type", json::array{"string", "integer"}}};
  return {{"type", "array"}, {"minItems", 1}, {"items", {{"oneOf", json::array{plain, bytes_schema()}}}}};
}

json::object answer_schema() {
  const json::object plain{{"type", json::array{"string", "integer", "null", "array"}}};
  return {{"type", "object"},
          {"properties", {{"answer", {{"oneOf", json::array{plain, bytes_schema()}}}}}},
          {"required", json::array{"answer"}}};
}

}  // namespace

void add_command_operation(Operations& operations) {
  // The body names the command and its keys, so the handler judges it.
  operations.push_back({.method = "POST",
                        .path = "/command",
                        .what = "Runs a command of Redis on keys: a JSON array of its words",
                        .handler = post_command,
                        .policy = {kRightsOfRequest, line_of_request(), kAddsData},
                        .parameters = {kKeyspace,
                                       kConsistency,
                                       kSession,
                                       kDurability,
                                       kPosition,
                                       {"header", "If-Match", "For a write of one key: only if the key has this ETag"}},
                        .body_type = "application/json",
                        .body_bytes_max = kCommandBytesMax,
                        .body_schema = words_schema,
                        .answer_schema = answer_schema});
  operations.push_back({.method = "GET",
                        .path = "/commands",
                        .what = "The commands of POST /command, with their syntax",
                        .handler = get_commands,
                        .policy = {kAnyUser, kNoLine, kAddsNothing}});
}

}  // namespace flux::server::http
