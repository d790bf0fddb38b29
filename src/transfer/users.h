// Reads users in the form of Redis's ACL files and of ACL LIST, and turns them into users of FluxKV.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "acl/rules.h"

namespace flux::transfer {

struct ImportedUser {
  std::string name;
  acl::Rules rights;                   // without passwords
  std::vector<std::string> passwords;  // the modifiers that set them, in order. They may have secrets
  std::vector<std::string> unknown;    // rules that name a command or a category which FluxKV lacks; `rights` has none

  // The modifiers of ACL SETUSER for a new user.
  std::vector<std::string> modifiers() const;
};

// FluxKV's own commands of @admin pass all other rules. So +@all may give them only to a user who could take them
// anyway. Those of @read list keys with their values, so they go only with GET and with SCAN or KEYS.
void withhold_own_commands(acl::Rules& rules);

// Whether the rules take JSON.GET away by name or category, and leave GET.
bool reads_documents_only_as_strings(const acl::Rules& rules);

// Takes the bytes of a file. kInvalidArgument names the line and the cause, but no secret.
Result<std::vector<ImportedUser>> read_users(std::string_view bytes);

}  // namespace flux::transfer
