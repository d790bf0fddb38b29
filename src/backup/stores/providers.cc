#include "backup/stores/providers.h"

#include <algorithm>

namespace flux::backup {
namespace {

constexpr Provider kProviders[] = {
    {.name = "aws", .create_headers = {"If-None-Match: *"}},
    // It refuses a request that has both its own headers and Amazon's.
    {.name = "google",
     .domains = {".googleapis.com"},
     .server = "UploadServer",
     .own_header = "x-guploader-uploadid",
     .create_headers = {"x-goog-if-generation-match: 0"},
     .announces_versions = false,
     .algorithm_word = "goog",
     .header_word = "goog",
     .service = "storage"},
    // It refuses a PUT that has If-None-Match.
    {.name = "alibaba",
     .domains = {".aliyuncs.com"},
     .server = "AliyunOSS",
     .own_header = "x-oss-request-id",
     .create_headers = {"x-oss-forbid-overwrite: true"},
     .needs_virtual_host = true,
     .overwrites_if_versioned = true},
    {.name = "tencent",
     .domains = {".myqcloud.com", ".tencentcos.cn"},
     .server = "tencent-cos",
     .own_header = "x-cos-request-id",
     .create_headers = {"x-cos-forbid-overwrite: true"},
     .needs_virtual_host = true,
     .overwrites_if_versioned = true},
    // With Amazon's signature, its own headers are known by Amazon's prefix.
    {.name = "huawei",
     .domains = {".myhuaweicloud.com", ".myhuaweicloud.eu"},
     .server = "OBS",
     .own_header = "x-obs-request-id",
     .create_headers = {"x-amz-forbid-overwrite: true", "x-obs-forbid-overwrite: true"},
     .needs_virtual_host = true,
     .overwrites_if_versioned = true},
};

const Provider* find_provider(auto matches) {
  const Provider* const found = std::ranges::find_if(kProviders, matches);
  return found != std::end(kProviders) ? found : nullptr;
}

}  // namespace

std::span<const Provider> providers() { return kProviders; }

const Provider* provider_named(std::string_view name) {
  return find_provider([&](const Provider& each) { return each.name == name; });
}

const Provider* provider_of_host(std::string_view host) {
  const auto is_domain = [&](std::string_view domain) { return !domain.empty() && host.ends_with(domain); };
  return find_provider([&](const Provider& each) { return std::ranges::any_of(each.domains, is_domain); });
}

const Provider* provider_of_answer(const HttpHeaders& headers) {
  const auto server = headers.find("server");
  return find_provider([&](const Provider& each) {
    if (each.server.empty()) return false;
    return headers.contains(std::string(each.own_header)) || (server != headers.end() && server->second == each.server);
  });
}

}  // namespace flux::backup
