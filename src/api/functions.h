// The libraries of FUNCTION LOAD, as the catalog stores them, and the requests that change them
// (docs/design/0037-functions.md). All of this belongs to cluster version 2.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/keyspace.h"
#include "base/fields.h"

namespace flux::api {

// One key of the catalog has all libraries. It is absent until the first one is loaded.
inline constexpr KeyspaceRef kLibrariesKeyspace{.id = KeyspaceId(3), .kind = KeyspaceKind::kHash};
inline constexpr std::string_view kLibrariesKey = "libraries";
// The size of its value, and the functions of all libraries together.
inline constexpr size_t kLibrariesBytesMax = 4_MiB;
inline constexpr size_t kFunctionsMax = 10'000;

struct Function {
  std::string name;
  std::optional<std::string> description;
  std::vector<std::string> flags;  // such as "no-writes"
  static void fields(auto& self, auto& io) { io(self.name, self.description, self.flags); }
  bool operator==(const Function&) const = default;
};

struct Library {
  std::string code;  // as it was loaded, with its first line
  std::vector<Function> functions;
  static void fields(auto& self, auto& io) { io(self.code, self.functions); }
  bool operator==(const Library&) const = default;
};

// The value of kLibrariesKey: the libraries by their names.
using Libraries = std::map<std::string, Library>;

// One subcommand of FUNCTION. It takes effect as a whole or not at all.
struct LibraryChange {
  enum class Kind : uint8_t {
    kLoad = 1,  // the argument is the code
    kLoadReplace = 2,
    kDelete = 3,         // the argument is the name of a library
    kFlush = 4,          // there is no argument
    kRestoreAppend = 5,  // the argument is a payload of FUNCTION DUMP
    kRestoreReplace = 6,
    kRestoreFlush = 7,
  };
  friend constexpr Kind last_of(Kind) { return Kind::kRestoreFlush; }

  Kind kind = Kind::kLoad;
  std::string argument = {};

  bool loads() const { return kind == Kind::kLoad || kind == Kind::kLoadReplace; }
  bool restores() const { return kind >= Kind::kRestoreAppend; }
  static void fields(auto& self, auto& io) { io(self.kind, self.argument); }
};

}  // namespace flux::api
