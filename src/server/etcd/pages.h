// The pages that an etcd door serves besides its API: /health, /livez, /readyz, /version and /metrics.
#pragma once

#include "server/etcd/context.h"

namespace flux::server::etcd {

struct Page {
  int status = 200;
  std::string_view type = "application/json";
  std::string body = {};
};

// Calls `done` now or later.
void get_page(Context& context, std::string_view path, std::string_view query, absl::AnyInvocable<void(Page)> done);

}  // namespace flux::server::etcd
