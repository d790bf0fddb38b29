// Turns requests into spans, and spans into the JSON of a collector. Pure, except for the random ids.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "api/request_log.h"
#include "observe/tracer_options.h"

namespace flux::observe {

// Returns the span of a request, and one for each of its stages. REQUIRES: the request has a trace.
std::vector<std::string> encode_spans(const api::FinishedRequest& request, const TracerOptions& options);
// Returns the body of a request to the collector.
std::string encode_batch(std::span<const std::string> spans, const TracerOptions& options);

}  // namespace flux::observe
