#include "backup/stores/place.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <vector>

#include "base/text.h"
#include "base/values.h"

namespace flux::backup {
namespace {

constexpr size_t kNowhere = std::string_view::npos;
constexpr std::string_view kS3Form = "s3://BUCKET/PATH?endpoint=URL&credentials-file=FILE";
constexpr std::string_view kNoSecrets =
    "keys in the command line are seen by others on this machine; put them in a file, and add credentials-file=FILE";
constexpr std::string_view kParameters[] = {"endpoint",   "region",   "credentials-file", "ca",
                                            "addressing", "provider", "sts-endpoint",     "web-identity-token-file",
                                            "role-arn"};

using Parameters = std::map<std::string, std::string>;

// Whether the text is not empty and has only letters, digits and `others`.
bool is_word(std::string_view text, std::string_view others) {
  return !text.empty() && std::all_of(text.begin(), text.end(), [&](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || others.find(c) != kNowhere;
  });
}

// Returns the text before the first `separator`, and leaves the text after it in `rest`.
std::string_view take_until(std::string_view& rest, char separator) {
  const std::string_view first = rest.substr(0, rest.find(separator));
  rest.remove_prefix(std::min(rest.size(), first.size() + 1));
  return first;
}

Result<std::string> local_path(std::string_view path, std::string_view home) {
  if (path.find('\0') != kNowhere) return invalid_argument("a path cannot contain a zero byte");
  if (path != "~" && !path.starts_with("~/")) return std::string(path);
  if (home.empty()) return invalid_argument("HOME is not set, so '~' has no meaning; write the whole path");
  return std::string(home) + std::string(path.substr(1));
}

Result<Place> parse_directory(std::string_view text, std::string_view home) {
  if (text.empty()) return invalid_argument(fmt::format("the repository has no name; write file:DIR or {}", kS3Form));
  FLUX_TRY(std::string path, local_path(text, home));
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  return Place(DirectoryPlace{std::move(path)});
}

Result<std::string> parse_endpoint(std::string_view text) {
  if (text.find('@') != kNowhere) return invalid_argument(std::string(kNoSecrets));
  std::string url = lower(text);
  if (!url.starts_with("http://") && !url.starts_with("https://")) {
    return invalid_argument("the endpoint must begin with https:// or http://");
  }
  const size_t host_at = url.find("//") + 2;
  while (url.size() > host_at && url.back() == '/') url.pop_back();
  std::string_view host = std::string_view(url).substr(host_at);
  if (const size_t colon = host.rfind(':'); colon != kNowhere && !host.ends_with(']') && host.find('/') == kNowhere) {
    const int64_t port = parse_integer(host.substr(colon + 1)).value_or(0);
    if (port < 1 || port > 65'535) return invalid_argument("the endpoint's port must be a number from 1 to 65535");
    host = host.substr(0, colon);
  }
  const bool bracketed = host.starts_with('[') && host.ends_with(']');
  if (!(bracketed ? is_word(host.substr(1, host.size() - 2), ":.") : is_word(host, "-._"))) {
    return invalid_argument("the endpoint must be a host with an optional port and no path, such as https://host:9000");
  }
  return url;
}

Result<Parameters> parse_parameters(std::string_view query) {
  Parameters parameters;
  while (!query.empty()) {
    std::string_view value = take_until(query, '&');
    if (value.empty()) continue;
    std::string name = lower(trimmed(take_until(value, '=')));
    std::replace(name.begin(), name.end(), '_', '-');
    if (std::ranges::count(kParameters, name) == 0) {
      if (name.find("key") != kNowhere || name.find("secret") != kNowhere) {
        return invalid_argument(std::string(kNoSecrets));
      }
      return invalid_argument(
          fmt::format("the place has an unknown parameter; allowed are {}", fmt::join(kParameters, ", ")));
    }
    if (trimmed(value).empty()) return invalid_argument(fmt::format("the parameter {} has no value", name));
    if (!parameters.emplace(name, percent_decoded(trimmed(value))).second) {
      return invalid_argument(fmt::format("the parameter {} is given twice", name));
    }
  }
  return parameters;
}

Result<std::string> parse_prefix(std::string_view text) {
  const std::string path = percent_decoded(text);
  std::string prefix;
  for (std::string_view rest = path; !rest.empty();) {
    const std::string_view part = take_until(rest, '/');
    if (part.empty()) continue;
    // Servers and versions of curl disagree on how other characters are signed.
    if (part == "." || part == ".." || !is_word(part, "-._")) {
      return invalid_argument("the folders in the bucket need names of letters, digits, '-', '_' and '.'");
    }
    prefix.append(part).push_back('/');
  }
  return prefix;
}

Status missing(std::string_view parameter) {
  return invalid_argument(
      fmt::format("the parameter {} is missing; write '{}', with the quotes in a shell", parameter, kS3Form));
}

Status parse_provider(Parameters& parameters, S3Place& place) {
  std::string_view host = std::string_view(place.endpoint).substr(place.endpoint.find("//") + 2);
  if (!host.starts_with('[')) host = host.substr(0, host.find(':'));
  const Provider* const of_host = provider_of_host(host);
  place.provider = parameters.contains("provider") ? provider_named(lower(parameters["provider"])) : of_host;
  if (parameters.contains("provider") && place.provider == nullptr) {
    std::vector<std::string_view> names;
    for (const Provider& each : providers()) names.push_back(each.name);
    return invalid_argument(fmt::format("the provider must be one of {}", fmt::join(names, ", ")));
  }
  const std::string addressing = lower(parameters["addressing"]);
  if (!addressing.empty() && addressing != "virtual" && addressing != "path") {
    return invalid_argument("the addressing must be path or virtual");
  }
  place.has_virtual_host =
      addressing.empty() ? of_host != nullptr && of_host->needs_virtual_host : addressing == "virtual";
  if (!place.has_virtual_host) return {};
  if (host.starts_with('[') || host.find_first_not_of("0123456789.") == kNowhere) {
    return invalid_argument("addressing=virtual needs an endpoint with a name, because it asks BUCKET.HOST");
  }
  if (!is_word(place.bucket, "-.") || place.bucket != lower(place.bucket)) {
    return invalid_argument("addressing=virtual needs a bucket whose name has only a-z, 0-9, '-' and '.'");
  }
  return {};
}

Status parse_identity(Parameters& parameters, std::string_view home, S3Place& place) {
  const bool has_service = parameters.contains("sts-endpoint");
  if (!has_service && (parameters.contains("web-identity-token-file") || parameters.contains("role-arn"))) {
    return invalid_argument("a web identity needs sts-endpoint=URL, such as https://sts.eu-west-1.amazonaws.com");
  }
  if (has_service == parameters.contains("credentials-file")) {
    return has_service ? invalid_argument("give either credentials-file or sts-endpoint") : missing("credentials-file");
  }
  FLUX_TRY(place.credentials_file, local_path(parameters["credentials-file"], home));
  if (!has_service) return {};
  Result<std::string> endpoint = parse_endpoint(parameters["sts-endpoint"]);
  if (!endpoint.ok()) return std::move(endpoint).status().with("sts-endpoint");
  place.web_identity = {.endpoint = *std::move(endpoint), .role = parameters["role-arn"]};
  FLUX_TRY(place.web_identity.token_file, local_path(parameters["web-identity-token-file"], home));
  return {};
}

Result<Place> parse_s3(std::string_view rest, std::string_view home) {
  std::string_view path = take_until(rest, '?');
  if (path.find('@') != kNowhere) return invalid_argument(std::string(kNoSecrets));
  S3Place place;
  place.bucket = take_until(path, '/');
  if (!is_word(place.bucket, "-._") || place.bucket.front() == '.') {
    return invalid_argument(fmt::format("the name of a bucket must follow s3://, as in {}", kS3Form));
  }
  FLUX_TRY(place.prefix, parse_prefix(path));
  FLUX_TRY(auto parameters, parse_parameters(rest));
  if (!parameters.contains("endpoint")) return missing("endpoint");
  FLUX_RETURN_IF_ERROR(parse_identity(parameters, home, place));
  FLUX_TRY(place.endpoint, parse_endpoint(parameters["endpoint"]));
  FLUX_RETURN_IF_ERROR(parse_provider(parameters, place));
  FLUX_TRY(place.ca_file, local_path(parameters["ca"], home));
  if (!place.ca_file.empty() && !place.endpoint.starts_with("https:") &&
      !place.web_identity.endpoint.starts_with("https:")) {
    return invalid_argument("the parameter ca needs an endpoint with https://");
  }
  if (parameters.contains("region")) place.region = parameters["region"];
  if (!is_word(place.region, "-_")) return invalid_argument("the region must be a name such as eu-central-1");
  return Place(std::move(place));
}

}  // namespace

Result<Place> parse_place(std::string_view text, std::string_view home) {
  text = trimmed(text);
  const std::string lowered = lower(text);
  if (lowered.starts_with("s3://")) return parse_s3(text.substr(5), home);
  if (lowered.starts_with("file:///")) return parse_directory(percent_decoded(text.substr(7)), home);
  if (lowered.starts_with("file://")) return invalid_argument("write file:DIR, or file:///DIR with three slashes");
  if (lowered.starts_with("file:")) return parse_directory(text.substr(5), home);
  // A mistyped address must not become a local directory.
  if (const size_t colon = text.find(':'); colon != kNowhere && colon < text.find('/')) {
    return invalid_argument(fmt::format("this kind of repository is unknown; write file:DIR or {}", kS3Form));
  }
  return parse_directory(text, home);
}

}  // namespace flux::backup
