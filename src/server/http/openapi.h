// The list of all that the HTTP door can do, and its description for clients (OpenAPI 3.1).
#pragma once

#include <boost/json/object.hpp>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "server/gate.h"
#include "server/http/message.h"
#include "server/loop_services.h"

namespace flux::server::http {

// The largest body of a request that is not a value.
inline constexpr size_t kBodyBytesMax = 64_KiB;

struct Parameter {
  std::string_view in;  // "query" or "header"
  std::string_view name;
  std::string_view what;
};

// Parameters of several operations.
inline constexpr Parameter kKeyspace{"query", "keyspace", "The keyspace; without it, the default one"};
inline constexpr Parameter kConsistency{"header", "Flux-Consistency",
                                        "linearizable, lease, stale, bounded=MILLISECONDS, or session=POSITIONS"};
inline constexpr Parameter kPosition{"header", "Flux-Position",
                                     "long: the answer has a position that can tell of a lost write"};
inline constexpr Parameter kSession{"header", "Flux-Session", "SESSION:NUMBER, to repeat the request safely"};
inline constexpr Parameter kDurability{
    "header", "Flux-Durability", "async, semi or full: the answer waits until no, one or all standbys have the write"};

struct Operation {
  using Handler = void (*)(const Request& request, const LoopServices& services, Respond respond);

  std::string_view method;  // GET also stands for HEAD
  std::string path;         // "{...}" at its end stands for the rest
  std::string_view what;
  Handler handler;  // null: /metrics, which needs more than the others
  Policy policy;
  std::vector<Parameter> parameters = {};
  std::string_view body_type = {};  // empty: the request has no body
  int status = 200;                 // of success
  std::string_view answer_type = "application/json";
  size_t body_bytes_max = kBodyBytesMax;
  // Rate limits and traces leave out what only observes the server: health and metrics.
  bool is_probe = false;
  // It waits for other nodes by design, and a console repeats it. So it counts neither for latency nor as slow.
  bool is_untimed = false;
  // What a GET means to a browser (browser_guard.h).
  enum class Kind : uint8_t { kReads, kHasEffect, kIsPage };
  Kind kind = Kind::kReads;
  // These make the JSON Schemas of the body and of the answer. Empty: any object or text, as the type says.
  using Schema = std::function<boost::json::object()>;
  Schema body_schema = {};
  Schema answer_schema = {};
  // If it returns true for a request, the right to flux.backup is enough, too.
  bool (*serves_export)(const Request&) = nullptr;

  bool matches(std::string_view request_path) const;
};

using Operations = std::vector<Operation>;

// Returns the document as JSON.
std::string openapi(const std::vector<Operation>& operations);

}  // namespace flux::server::http
