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

CommandScope scope_of_keys(std::string_view keys, Access access) {
  CommandScope scope{.key_count = 1, .key_list = {KeyAccess{.access = access}}};
  if (const std::optional<std::string_view> only = only_key_of(keys))
    return scope.key_list[0].key = *only, std::move(scope);
  const Result<Strings> all = read_strings(keys, kCommandsPerRequestMax);
  if (!all.ok() || all->empty()) return scope;
  scope.key_count = static_cast<uint32_t>(all->size());
  if (all->size() > scope.key_list.size()) scope.long_list = std::make_unique<KeyAccess[]>(all->size());
  KeyAccess* next = scope.long_list ? scope.long_list.get() : scope.key_list.data();
  for (const std::string_view key : *all) *next++ = {.key = key, .access = access};
  return scope;
}

}  // namespace flux::api
