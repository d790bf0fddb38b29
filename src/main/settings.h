// The settings of a program. A value comes from a flag, else from the environment, else from the configuration file,
// else from the default.
//
// The setting --data-dir is called FLUXKV_DATA_DIR in the environment and data-dir in the file. For an unknown name the
// message suggests the most similar setting. base/values.h says how values may be spelled.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "base/values.h"

namespace flux::main {

struct Setting {
  std::string name;         // "data-dir"
  std::string placeholder;  // "DIR"; that of a list ends with "..."
  std::string help;
  std::string default_value;  // shown in the help; empty: none
  bool may_be_empty = false;  // the empty text is a valid value, although it is not the default
};

// The values of all settings.
class Settings {
 public:
  explicit Settings(std::vector<Setting> known) : known_(std::move(known)) {}

  const std::vector<Setting>& known() const { return known_; }
  // Sets a value that was given as a flag.
  void set_flag(const std::string& name, std::string value) { flags_[name] = std::move(value); }
  // Reads the FLUXKV_* variables. Other programs share the environment, so a variable that is not a setting only
  // adds to warnings(). kInvalidArgument: two variables are the same setting, and their values differ. An empty
  // variable counts as not set, unless the empty text is a valid value of its setting.
  Status read_environment(char** environment);
  // For the log, once it is configured.
  const std::vector<std::string>& warnings() const { return warnings_; }
  // Reads a YAML file of `name: value` pairs. A YAML list becomes a text with commas. Errors have the file, the line
  // and the most similar name.
  Status read_file(const std::string& path);
  // Reads the same from a text; errors name `path` as the file.
  Status read_text(const std::string& text, const std::string& path);

  // The value of a setting. REQUIRES: the name is known.
  std::string get(const std::string& name) const;
  bool given(const std::string& name) const;

  // The value as a number from `low` to `high`; kInvalidArgument has the allowed range.
  Result<uint64_t> number(const std::string& name, uint64_t low, uint64_t high) const;
  Result<Micros> duration(const std::string& name, Micros low, Micros high) const;
  Result<uint64_t> bytes(const std::string& name, UnitLetter letter = UnitLetter::kDecimal) const;
  // The value of a choice, in lower case.
  std::string word(const std::string& name) const;
  Result<bool> boolean(const std::string& name) const;

  // The known name that is most similar to a mistyped one; empty if none is similar.
  std::string nearest(std::string_view name) const;

 private:
  const Setting* find(std::string_view name) const;
  Status unknown(std::string_view name, std::string_view where) const;

  std::vector<Setting> known_;
  std::map<std::string, std::string> flags_;
  std::map<std::string, std::string> environment_;
  std::map<std::string, std::string> file_;
  std::vector<std::string> warnings_;
};

// The name with the fewest edits from `wanted`; empty if every name needs too many.
std::string nearest_name(std::string_view wanted, const std::vector<std::string>& names);

// Turns the arguments "help COMMAND..." into "COMMAND... --help", and "version" into "--version".
void accept_help_and_version_as_words(std::vector<std::string>& arguments);

}  // namespace flux::main
