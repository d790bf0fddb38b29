// Sets up the tracer of a node or a gateway.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "main/settings.h"
#include "observe/tracer.h"

namespace flux::main {

// From --trace-collector, --name and the OTEL_* variables. nullopt: traces are sent nowhere. The variables may be meant
// for other programs, so without --trace-collector a mistake in them costs only a warning.
Result<std::optional<observe::TracerOptions>> trace_options(const Settings& settings, const std::string& service);

// Null without options. kInvalidArgument: a file for TLS cannot be used.
Result<std::unique_ptr<observe::Tracer>> open_tracer(env::Loop& loop,
                                                     const std::optional<observe::TracerOptions>& options);

}  // namespace flux::main
