#include "server/http/console_routes.h"

#include <algorithm>

#include "console/files.h"

namespace flux::server::http {
namespace {

constexpr std::string_view kConsolePath = "/console/";

// The page can run only its own script, talk only to this node, and turn no text into markup.
constexpr const char* kContentPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

void get_console_file(const Request& request, const LoopServices&, Respond respond) {
  const std::string_view asked = std::string_view(request.path).substr(kConsolePath.size());
  const std::span<const console::File> files = console::files();
  const auto file = std::ranges::find(files, asked.empty() ? "index.html" : asked, &console::File::name);
  if (file == files.end()) return respond(error_response({ErrorCode::kNotFound, "the console is at /console/"}));
  Response response{.content_type = std::string(file->content_type),
                    .headers = {{"Content-Security-Policy", kContentPolicy},
                                {"Cross-Origin-Opener-Policy", "same-origin"},
                                {"Referrer-Policy", "no-referrer"},
                                {"Vary", "Accept-Encoding"}}};
  const std::string_view accepted = request.headers["Accept-Encoding"];
  const bool takes_gzip =
      accepted.find("gzip") != std::string_view::npos && accepted.find("gzip;") == std::string_view::npos;
  if (takes_gzip) response.headers.emplace_back("Content-Encoding", "gzip");
  response.body = takes_gzip ? file->gzipped : file->plain;
  respond(std::move(response));
}

// The address is relative, so that it also holds behind a proxy.
void go_to_console(const Request&, const LoopServices&, Respond respond) {
  respond({.status = 308, .content_type = "text/plain", .headers = {{"Location", "console/"}}});
}

}  // namespace

// The files are the same for everybody, and include the form for a login.
void add_console_operations(Operations& operations) {
  operations.push_back({.method = "GET",
                        .path = "/console/{file}",
                        .what = "The console, for a browser",
                        .handler = get_console_file,
                        .policy = {kNoLogin, kNoLine, kAddsNothing},
                        .answer_type = "text/html",
                        .is_untimed = true,
                        .kind = Operation::Kind::kIsPage});
  operations.push_back({.method = "GET",
                        .path = "/console",
                        .what = "Leads to /console/",
                        .handler = go_to_console,
                        .policy = {kNoLogin, kNoLine, kAddsNothing},
                        .status = 308,
                        .answer_type = {},
                        .kind = Operation::Kind::kIsPage});
}

}  // namespace flux::server::http
