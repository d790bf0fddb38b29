// Finds the handler of a request by its path.
#pragma once

#include <prometheus/metric_family.h>

#include <functional>
#include <string_view>
#include <vector>

#include "server/access/principal.h"
#include "server/http/message.h"
#include "server/http/openapi.h"
#include "server/loop_services.h"

namespace flux::server::http {

// Adds metrics of the process.
using AddMetrics = std::function<void(std::vector<prometheus::MetricFamily>&)>;

// Everything that the door of a node can do.
const Operations& node_operations();

// Null: there is none for this method and path.
const Operation* find_operation(const Operations& operations, const Request& request);

// Answers a request, now or later on the same loop. `add_metrics` may be null.
void route(const Operations& operations, const Request& request, const LoopServices& services,
           const AddMetrics& add_metrics, Respond respond);

// Judges a request by its header alone: whether the user has the right that its policy names. As
// Principal::check(). `operation` is the result of find_operation().
Status check_rights(const Operation* operation, const Request& request, access::Principal& principal);

}  // namespace flux::server::http
