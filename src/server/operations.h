// The operations for operators that are no changes of the controller (admin/changes.h). Each row is a route of the HTTP
// door, and a method of gRPC's Cluster service.
#pragma once

#include <span>

#include "server/operator_row.h"

namespace flux::server {

std::span<const OperatorRow> operator_rows();

}  // namespace flux::server
