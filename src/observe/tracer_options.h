// Where traces are sent and how, from a flag and the standard variables of OpenTelemetry.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "env/net.h"

namespace flux::observe {

enum class TraceFormat : uint8_t { kOtlp, kZipkin };  // both as JSON over HTTP

struct TracerOptions {
  TraceFormat format = TraceFormat::kOtlp;
  env::Address collector;
  std::string path;
  std::map<std::string, std::string> headers;  // may hold secrets
  bool uses_tls = false;
  std::string ca_file;           // empty: the authorities of the system
  std::string certificate_file;  // for a collector that wants one; may be empty
  std::string key_file;
  // What all spans say about their process: "service.name", "service.instance.id" and more.
  std::map<std::string, std::string> resource;
};

struct TracedProcess {
  std::string service;   // unless a variable names another one
  std::string instance;  // likewise
};

// Returns the value of a variable; empty if it is not set.
using Variables = std::function<std::string(const std::string& name)>;

// `collector` is "http[s]://HOST[:PORT][/PATH]", to which the path of the format is appended. It takes precedence over
// the endpoints in the variables, and may be empty. nullopt: traces are sent nowhere. kInvalidArgument says what is
// allowed, and has no value of a header.
Result<std::optional<TracerOptions>> tracer_options(std::string_view collector, const TracedProcess& process,
                                                    const Variables& variables);

}  // namespace flux::observe
