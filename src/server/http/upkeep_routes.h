// The routes and metrics of backups, restores, recoveries and scrubs.
#pragma once

#include "server/http/metrics.h"
#include "server/http/openapi.h"

namespace flux::server::http {

void add_upkeep_operations(Operations& operations);
void add_upkeep_metrics(MetricsBuilder& builder, const api::NodeStatus& status);

}  // namespace flux::server::http
