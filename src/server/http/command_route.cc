#include "server/http/command_route.h"

#include <absl/strings/escaping.h>

#include <boost/json.hpp>

#include "server/access/judge.h"
#include "server/change_json.h"
#include "server/http/kv_routes.h"
#include "server/type_call.h"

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

template <typename Reply>
Response response_to(const Reply& reply, bool is_long) {
  const Result<types::AnswerTree> tree = types::answer_of(reply);
  if (!tree.ok()) return error_response(tree.status());
  return {.headers = {{"Flux-Position", position_text(reply, is_long)}},
          .body = "{\"answer\":" + json::serialize(json_of(*tree)) + "}\n",
          .stages = reply.stages};
}

// Takes `respond` if it succeeds.
Status begin_command(const Request& request, const LoopServices& services, Respond& respond) {
  FLUX_RETURN_IF_ERROR(request.check_parameters({"keyspace"}));
  FLUX_TRY(const api::KeyspaceRef keyspace, keyspace_of(request, *services.admin));
  FLUX_TRY(const std::vector<std::string> texts, words_of(request.body));
  const std::vector<std::string_view> words(texts.begin(), texts.end());
  FLUX_TRY(const types::Call call, parse_type_call(words, keyspace, services));
  const std::string name = keyspace.is_default() ? "" : request.query.at("keyspace");
  const bool is_long = gets_long_position(request, services);
  if (call.writes()) {
    const api::Command command = call.command();
    api::WriteRequest write{.commands = {&command, 1}, .keyspace = keyspace};
    FLUX_RETURN_IF_ERROR(apply_write_headers(request, write));
    FLUX_RETURN_IF_ERROR(access::check_write(*request.principal, write, name));
    services.kv->write(write, [respond = std::move(respond), is_long](const api::WriteReply& reply) mutable {
      respond(response_to(reply, is_long));
    });
    return {};
  }
  FLUX_TRY(const ReadLevel level, level_of(request, services));
  api::ReadRequest read{.what = call.get(), .keyspace = keyspace};
  level.set_in(read);
  if (request.trace) read.trace = &*request.trace;
  FLUX_RETURN_IF_ERROR(access::check_read(*request.principal, read, name));
  services.kv->read(read, [respond = std::move(respond), is_long](const api::ReadReply& reply) mutable {
    Response response = response_to(reply, is_long);
    if (!response.error) response.headers.emplace_back("Flux-Served", served_text(reply));
    respond(std::move(response));
  });
  return {};
}

void post_command(const Request& request, const LoopServices& services, Respond respond) {
  if (const Status status = begin_command(request, services, respond); !status.ok()) respond(error_response(status));
}

}  // namespace

void add_command_operation(Operations& operations) {
  // The body names the command and its keys, so the handler judges it.
  operations.push_back({.method = "POST",
                        .path = "/command",
                        .what = "Runs a command of lists, sets, sorted sets or streams: a JSON array of its words",
                        .handler = post_command,
                        .command = kAnyUser,
                        .parameters = {kKeyspace, kConsistency, kSession, kDurability, kPosition},
                        .body_type = "application/json",
                        .body_bytes_max = kCommandBytesMax});
}

}  // namespace flux::server::http
