#include "server/http/debug_routes.h"

#include <fmt/core.h>
#include <gperftools/profiler.h>
#include <sys/mman.h>
#include <unistd.h>

#include <boost/json.hpp>
#include <charconv>
#include <fstream>
#include <iterator>
#include <memory>

#include "admin/views.h"
#include "server/http/json.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

constexpr uint64_t kSecondsDefault = 10;
constexpr uint64_t kSecondsMax = 60;

// The profiler writes to a path. This file is in memory, so it needs no disk, and nothing is left of it.
class ProfileFile {
 public:
  ProfileFile() : descriptor_(memfd_create("profile", MFD_CLOEXEC)) {}
  ~ProfileFile() {
    if (descriptor_ >= 0) close(descriptor_);
  }
  ProfileFile(const ProfileFile&) = delete;
  ProfileFile& operator=(const ProfileFile&) = delete;

  std::string path() const { return fmt::format("/proc/self/fd/{}", descriptor_); }
  std::string read() const {
    std::ifstream file(path(), std::ios::binary);
    return {std::istreambuf_iterator<char>(file), {}};
  }

 private:
  const int descriptor_;
};

}  // namespace

void get_slow(const Request&, const LoopServices& services, Respond respond) {
  admin::SlowRequests all;
  if (services.requests != nullptr) {
    for (const api::SlowRequest& slow : services.requests->slow(SIZE_MAX)) all.requests.push_back({.slow = slow});
  }
  respond({.body = pretty(admin::to_json(std::move(all)))});
}

void get_settings(const Request&, const LoopServices& services, Respond respond) {
  json::object all;
  if (services.settings != nullptr) {
    for (const auto& [name, value] : *services.settings) all[name] = value;
  }
  respond({.body = pretty(std::move(all))});
}

void get_profile(const Request& request, const LoopServices& services, Respond respond) {
  uint64_t seconds = kSecondsDefault;
  if (const auto given = request.query.find("seconds"); given != request.query.end()) {
    const std::string& text = given->second;
    const auto [end, wrong] = std::from_chars(text.data(), text.data() + text.size(), seconds);
    if (wrong != std::errc() || end != text.data() + text.size() || seconds == 0 || seconds > kSecondsMax) {
      return respond(error_response({ErrorCode::kInvalidArgument, "seconds is not a number from 1 to 60"}));
    }
  }
  auto file = std::make_unique<const ProfileFile>();
  if (ProfilerStart(file->path().c_str()) == 0) {
    return respond(
        error_response({ErrorCode::kOverloaded, "another profile is being taken, or no file can be opened"}));
  }
  services.loop->call_after(Millis(1000 * seconds), [file = std::move(file), respond = std::move(respond)]() mutable {
    ProfilerStop();
    respond({.content_type = "application/octet-stream", .body = file->read()});
  });
}

}  // namespace flux::server::http
