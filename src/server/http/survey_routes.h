// What the nodes tell about themselves: findings, the last hour of measurements, and slow requests.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_survey_operations(Operations& operations);

}  // namespace flux::server::http
