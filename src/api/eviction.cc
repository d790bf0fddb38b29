#include "api/eviction.h"

#include <algorithm>
#include <string>

#include "base/text.h"

namespace flux::api {

Result<EvictionPolicy> parse_eviction_policy(std::string_view name) {
  const auto* const found = std::ranges::find(kEvictionPolicyNames, lower(name));
  if (found != kEvictionPolicyNames.end()) return static_cast<EvictionPolicy>(found - kEvictionPolicyNames.begin() + 1);
  std::string names;
  for (const std::string_view each : kEvictionPolicyNames) names.append(names.empty() ? "" : ", ").append(each);
  return invalid_argument("argument(s) must be one of the following: " + names);
}

}  // namespace flux::api
