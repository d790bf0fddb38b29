#include "upstream/http_mapping.h"

#include <absl/strings/escaping.h>
#include <fmt/core.h>
#include <google/rpc/status.pb.h>

#include <algorithm>
#include <boost/json/serialize.hpp>

#include "base/text.h"

namespace flux::upstream {
namespace {

// Servers reset a call with more than 8 KiB, which would count as their failure.
constexpr size_t kMetadataBytesMax = 6_KiB;

struct CodeSpelling {
  std::string_view name;
  int http_status;
};
constexpr CodeSpelling kSpellings[] = {
    {"ok", 200},
    {"cancelled", 499},
    {"unknown", 500},
    {"invalid_argument", 400},
    {"deadline_exceeded", 504},
    {"not_found", 404},
    {"already_exists", 409},
    {"permission_denied", 403},
    {"resource_exhausted", 429},
    {"failed_precondition", 400},
    {"aborted", 409},
    {"out_of_range", 400},
    {"unimplemented", 501},
    {"internal", 500},
    {"unavailable", 503},
    {"data_loss", 500},
    {"unauthenticated", 401},
};
static_assert(std::size(kSpellings) == static_cast<size_t>(rpc::kLastCode) + 1);

bool is_reserved(std::string_view name) {
  constexpr std::string_view kPrefixes[] = {"grpc-", "x-flux-", "x-forwarded-", "content-", "proxy-"};
  constexpr std::string_view kNames[] = {"authorization", "connection", "forwarded",   "host",
                                         "keep-alive",    "te",         "traceparent", "transfer-encoding",
                                         "upgrade",       "x-real-ip"};
  return std::ranges::count(kNames, name) > 0 ||
         std::ranges::any_of(kPrefixes, [name](std::string_view prefix) { return name.starts_with(prefix); });
}

bool is_valid_metadata(const std::string& name, const std::string& value) {
  if (name.empty() || name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_.") != std::string::npos)
    return false;
  if (!name.ends_with("-bin")) return std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~'; });
  std::string bytes;
  return absl::Base64Unescape(value, &bytes) && absl::Base64Escape(bytes).starts_with(value);
}

// Only FluxKV's details say whether a failed call had an effect.
bool says_not_done(const rpc::CallStatus& status) {
  google::rpc::Status details;
  if (!details.ParseFromString(status.details)) return false;
  for (const google::protobuf::Any& detail : details.details()) {
    google::rpc::ErrorInfo info;
    if (detail.UnpackTo(&info) && info.domain() == "fluxkv") return (*info.mutable_metadata())["outcome"] == "not_done";
  }
  return false;
}

// The error of a call that the server has not answered.
Status unanswered(std::string_view upstream, const rpc::CallEnd& end) {
  const ErrorCode code = end.kind == rpc::CallEnd::Kind::kBroken            ? ErrorCode::kOutcomeUnknown
                         : end.status.code == rpc::Code::kResourceExhausted ? ErrorCode::kOverloaded
                                                                            : ErrorCode::kUnavailable;
  return {code, fmt::format("upstream {}: {}", upstream, end.status.message)};
}

}  // namespace

Result<rpc::Metadata> metadata_of(const server::http::Request& request) {
  constexpr std::string_view kPrefix = "grpc-metadata-";
  constexpr size_t kFieldBytes = 32;  // RFC 9113, section 6.5.2
  rpc::Metadata metadata;
  if (request.trace) metadata.emplace_back("traceparent", to_traceparent(*request.trace));
  size_t bytes = 0;
  for (const auto& header : request.headers) {
    std::string name = lower({header.name_string().data(), header.name_string().size()});
    // A trace that the gateway does not record passes through unchanged.
    const bool is_trace = name == "tracestate" || (name == "traceparent" && !request.trace);
    if (!is_trace && !name.starts_with(kPrefix)) continue;
    if (!is_trace && is_reserved(name.erase(0, kPrefix.size()))) continue;
    std::string value(header.value());
    if (!is_valid_metadata(name, value)) return invalid_argument(fmt::format("'{}' is not valid gRPC metadata", name));
    bytes += name.size() + value.size() + kFieldBytes;
    if (bytes > kMetadataBytesMax)
      return invalid_argument(fmt::format("the metadata has more than {} bytes", kMetadataBytesMax));
    metadata.emplace_back(std::move(name), std::move(value));
  }
  return metadata;
}

server::http::Response failure_response(std::string_view upstream, const rpc::CallEnd& end) {
  if (end.kind == rpc::CallEnd::Kind::kAnswered) {
    return {.status = kSpellings[static_cast<size_t>(end.status.code)].http_status,
            .body = failure_line(upstream, end)};
  }
  server::http::Response response = server::http::error_response(unanswered(upstream, end));
  if (end.kind == rpc::CallEnd::Kind::kBroken && end.status.code != rpc::Code::kDeadlineExceeded) response.status = 502;
  return response;
}

std::string failure_line(std::string_view upstream, const rpc::CallEnd& end) {
  if (end.kind != rpc::CallEnd::Kind::kAnswered) return server::http::error_line(unanswered(upstream, end));
  const auto code = static_cast<size_t>(end.status.code);
  const boost::json::object error{{"code", kSpellings[code].name},
                                  {"message", end.status.message},
                                  {"outcome", says_not_done(end.status) ? "not_done" : "unknown"},
                                  {"grpc_status", code}};
  return boost::json::serialize(boost::json::object{{"error", error}}) + "\n";
}

}  // namespace flux::upstream
