#include "api/command_scope.h"

#include "api/elements.h"
#include "api/limits.h"

namespace flux::api {

CommandScope scope_of_sources(std::string_view destination, std::string_view sources) {
  const Result<Strings> keys = read_strings(sources, kCommandsPerRequestMax);
  const size_t count = keys.ok() ? keys->size() : 0;
  CommandScope scope{.key_count = static_cast<uint32_t>(count + 1),
                     .long_list = std::make_unique<KeyAccess[]>(count + 1)};
  scope.long_list[0] = {destination, Access::kWrite};
  for (size_t i = 0; i < count; ++i) scope.long_list[i + 1] = {(*keys)[i], Access::kRead};
  return scope;
}

}  // namespace flux::api
