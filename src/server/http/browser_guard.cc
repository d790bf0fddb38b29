#include "server/http/browser_guard.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "base/text.h"

namespace flux::server::http {
namespace {

// No name server can redirect an address, and browsers resolve localhost themselves.
bool is_own_host(std::string_view authority, std::span<const std::string> names) {
  if (authority.starts_with('[')) return true;
  std::string_view host = authority.substr(0, authority.find(':'));
  if (host.ends_with('.')) host.remove_suffix(1);
  if (host.empty()) return false;
  return host.find_first_not_of("0123456789.") == std::string_view::npos || host == "localhost" ||
         host.ends_with(".localhost") || std::ranges::count(names, host) > 0;
}

// Without TLS, a browser marks a GET only by Accept-Language, which a page cannot remove. The fetch() of node.js sends
// that header too, but with Sec-Fetch-Mode, which a page cannot add. That of Deno sends "*", and lacks Connection.
bool is_plain_get_of_browser(const boost::beast::http::fields& headers) {
  if (headers.count("Accept-Language") == 0 || headers.count("Sec-Fetch-Mode") > 0) return false;
  return headers["Accept-Language"] != "*" || headers.count("Connection") > 0 ||
         headers["User-Agent"].starts_with("Mozilla/");
}

Status refuse_sender(std::string why) { return {ErrorCode::kPermissionDenied, std::move(why)}; }

}  // namespace

Result<Sender> check_sender(std::string_view method, const boost::beast::http::fields& headers,
                            const Operation* operation, std::span<const std::string> host_names) {
  using boost::beast::http::field;
  const bool is_get = method == "GET" || method == "HEAD";
  const bool has_origin = headers.count(field::origin) > 0;
  const std::string_view site = headers["Sec-Fetch-Site"];
  if (!has_origin && site.empty() && !(is_get && is_plain_get_of_browser(headers))) return Sender::kProgram;

  const std::string host = lower(headers[field::host]);
  if (!is_own_host(host, host_names)) {
    return refuse_sender(
        fmt::format("browsers may not reach this node as '{}'; use its address, or start it with that "
                    "name in --http-hosts",
                    api::key_text(host)));
  }
  const Operation::Kind kind = operation != nullptr ? operation->kind : Operation::Kind::kReads;
  if (kind == Operation::Kind::kIsPage) return Sender::kBrowser;  // anybody may link to the console

  // Behind a proxy the header Host may be the proxy's choice, so the word of the browser comes first.
  const std::string origin = lower(headers[field::origin]);
  const bool is_foreign = !site.empty() ? site != "same-origin" && site != "none"
                                        : has_origin && origin != "http://" + host && origin != "https://" + host;
  if (is_foreign) return refuse_sender("web pages of another origin may neither read nor change anything here");
  // Another page could add this header only after a preflight request, which the node refuses.
  // The user's own navigation, "none", may have followed a redirect.
  if (site == "same-origin" || (site.empty() && has_origin) || headers.count("X-Requested-With") > 0)
    return Sender::kOwnPage;
  if (is_get && kind == Operation::Kind::kReads) return Sender::kBrowser;
  return refuse_sender("this request has an effect, so a browser must send it with the header X-Requested-With");
}

}  // namespace flux::server::http
