#include "server/http/message.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json.hpp>
#include <charconv>

#include "api/errors.h"
#include "api/key_text.h"
#include "base/values.h"
#include "server/access/principal.h"
#include "server/http/json.h"

namespace flux::server::http {
namespace {

// `any`: the text may have any bytes, because it is a key. `form`: '+' is a space, as in all queries.
Result<std::string> decode_percent(std::string_view text, bool any, bool form = false) {
  std::string escaped(text);
  if (form) std::ranges::replace(escaped, '+', ' ');
  bool has_bad_escape = false;
  std::string out = percent_decoded(escaped, &has_bad_escape);
  if (has_bad_escape) return Status(ErrorCode::kInvalidArgument, "the request has a bad percent escape");
  const auto is_control = [](unsigned char c) { return c < 0x20 || c == 0x7F; };
  if (!any && std::ranges::any_of(out, is_control))
    return Status(ErrorCode::kInvalidArgument, "the path has a control character");
  return out;
}

boost::json::object error_object(const Status& status) {
  return {{"code", to_string(status.code())},
          {"message", status.message()},
          {"outcome", is_indeterminate(status.code()) ? "unknown" : "not_done"}};
}

}  // namespace

access::Client Request::client() const { return principal != nullptr ? principal->client() : access::Client(); }

Result<std::optional<std::string>> Request::header(std::string_view name) const {
  const auto found = headers.equal_range({name.data(), name.size()});
  if (found.first == found.second) return std::optional<std::string>();
  const auto value = found.first->value();
  if (value.empty() || std::next(found.first) != found.second) {
    return Status(ErrorCode::kInvalidArgument, fmt::format("the header {} is empty or comes more than once", name));
  }
  return std::optional(std::string(value.data(), value.size()));
}

Result<uint64_t> Request::number(const std::string& name, uint64_t otherwise) const {
  const auto found = query.find(name);
  if (found == query.end()) return otherwise;
  const std::string& text = found->second;
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) return invalid_argument(name + " is not a number");
  return value;
}

Status Request::check_parameters(std::initializer_list<std::string_view> known) const {
  for (const auto& [name, value] : query) {
    if (std::find(known.begin(), known.end(), name) != known.end()) continue;
    return Status(ErrorCode::kInvalidArgument, fmt::format("there is no parameter '{}'; this request takes {}",
                                                           api::key_text(name), fmt::join(known, ", ")));
  }
  return {};
}

Response error_response(const Status& status) {
  Response response{.status = api::spelling_of(status.code()).http_status, .error = status};
  // Clients that wait a moment get through.
  if (response.status == 429 || response.status == 503) response.headers.emplace_back("Retry-After", "1");
  if (status.code() == ErrorCode::kUnauthenticated) {
    response.headers.emplace_back("WWW-Authenticate", "Basic realm=\"fluxkv\", charset=\"UTF-8\", Bearer");
  }
  return response;
}

std::string error_body(const Status& status, std::string_view request_id) {
  boost::json::object error = error_object(status);
  error["request_id"] = request_id;
  return pretty(boost::json::object{{"error", std::move(error)}});
}

std::string error_line(const Status& status) {
  return boost::json::serialize(boost::json::object{{"error", error_object(status)}}) + "\n";
}

Status parse_target(std::string_view target, Request& request) {
  if (!target.starts_with('/')) return Status(ErrorCode::kInvalidArgument, "the path does not begin with '/'");
  const size_t question = target.find('?');
  const std::string_view path = target.substr(0, question);
  const auto* const with_key = std::ranges::find_if(kPathsWithKey, [&](auto each) { return path.starts_with(each); });
  const bool has_key = with_key != std::end(kPathsWithKey);
  const bool is_for_keys = path == "/kv" || path == "/watch" || path == kFormsPath || has_key;
  if (has_key) {
    request.path = *with_key;
    FLUX_TRY(request.key, decode_percent(path.substr(with_key->size()), true));
  } else {
    FLUX_TRY(request.path, decode_percent(path, false));
    // The request would reach a handler of keys without a key, and no right to a key would be checked.
    if (std::ranges::any_of(kPathsWithKey, [&](auto each) { return request.path.starts_with(each); })) {
      return Status(ErrorCode::kInvalidArgument, "the path may have percent escapes only in its key");
    }
  }
  if (question == std::string_view::npos) return {};
  FLUX_RETURN_IF_ERROR(parse_fields(target.substr(question + 1), is_for_keys, request.query));
  if (request.path != kFormsPath) return {};
  if (auto key = request.query.extract("key")) request.key = std::move(key.mapped());
  return {};
}

Status parse_fields(std::string_view text, bool any_bytes, std::map<std::string, std::string>& fields) {
  std::string_view query = text;
  while (!query.empty()) {
    const size_t end = std::min(query.find('&'), query.size());
    const std::string_view pair = query.substr(0, end);
    query.remove_prefix(std::min(end + 1, query.size()));
    const size_t equals = pair.find('=');
    FLUX_TRY(const std::string name, decode_percent(pair.substr(0, equals), false, true));
    FLUX_TRY(std::string value,
             decode_percent(equals == std::string_view::npos ? std::string_view() : pair.substr(equals + 1), any_bytes,
                            true));
    fields[name] = std::move(value);
  }
  return {};
}

}  // namespace flux::server::http
