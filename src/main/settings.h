// The settings of a program. A value comes from a flag, else from the environment, else from the cluster, else from the
// configuration file, else from the default.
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

class Settings;

struct Setting {
  std::string name;         // "data-dir"
  std::string placeholder;  // "DIR"; that of a list ends with "..."
  std::string help;
  std::string default_value;  // shown in the help; empty: none
  bool may_be_empty = false;  // the empty text is a valid value, although it is not the default
  // Stores the value in the member of the row. Null: the program reads the setting by its name.
  std::function<Status(const Settings&)> store = nullptr;
};

// The values of all settings.
class Settings {
 public:
  explicit Settings(std::vector<Setting> known) : known_(std::move(known)) {}

  const std::vector<Setting>& known() const { return known_; }
  // Sets a value that was given as a flag.
  void set_flag(const std::string& name, std::string value) { flags_[name] = std::move(value); }
  // Sets a value that the cluster has stored. `source` lives for ever.
  void set_stored(const std::string& name, std::string value, std::string_view source) {
    stored_[name] = std::move(value), stored_sources_[name] = source;
  }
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
  // The same for answers and bundles: of a URL only the scheme and the host, because the rest may have a token.
  std::string shown(const std::string& name) const;
  bool given(const std::string& name) const { return source(name) != "default"; }
  // "flag", "environment", that of set_stored(), "file" or "default".
  std::string_view source(const std::string& name) const;

  // The value as a number from `low` to `high`; kInvalidArgument has the allowed range.
  Result<uint64_t> number(const std::string& name, uint64_t low, uint64_t high) const;
  Result<Micros> duration(const std::string& name, Micros low, Micros high) const;
  Result<uint64_t> bytes(const std::string& name, UnitLetter letter = UnitLetter::kDecimal) const;
  // The value of a choice, in lower case.
  std::string word(const std::string& name) const;
  Result<bool> boolean(const std::string& name) const;
  // The place of the value among the words.
  Result<size_t> choice(const std::string& name, const std::vector<std::string>& words) const;

  // The known name that is most similar to a mistyped one; empty if none is similar.
  std::string nearest(std::string_view name) const;

 private:
  const Setting* find(std::string_view name) const;
  Status unknown(std::string_view name, std::string_view where) const;

  std::vector<Setting> known_;
  std::map<std::string, std::string> flags_;
  std::map<std::string, std::string> environment_;
  std::map<std::string, std::string> stored_;
  std::map<std::string, std::string_view> stored_sources_;
  std::map<std::string, std::string> file_;
  std::vector<std::string> warnings_;
};

// A row binds a setting to one member of the options. The member's present value is the default.

template <typename T>
Setting number_row(const std::string& name, T& member, uint64_t low, uint64_t high, std::string help) {
  return {name, "N", std::move(help), std::to_string(member), false, [=, &member](const Settings& settings) -> Status {
            FLUX_TRY(const uint64_t number, settings.number(name, low, high));
            member = static_cast<T>(number);
            return {};
          }};
}
Setting size_row(const std::string& name, uint64_t& member, uint64_t low, std::string help);
Setting time_row(const std::string& name, Micros& member, Micros low, Micros high, std::string help);
Setting switch_row(const std::string& name, bool& member, std::string help);
// `check` says what is wrong with a text.
Setting text_row(const std::string& name, std::string placeholder, std::string& member,
                 Status (*check)(std::string_view), std::string help);

template <typename T>
Setting choice_row(const std::string& name, T& member, std::vector<std::pair<std::string, T>> choices,
                   std::string help) {
  Setting row{name, "", std::move(help), ""};
  std::vector<std::string> words;
  for (const auto& [word, value] : choices) {
    row.placeholder += (words.empty() ? "" : "|") + word;
    if (value == member) row.default_value = word;
    words.push_back(word);
  }
  row.store = [=, &member](const Settings& settings) -> Status {
    FLUX_TRY(const size_t chosen, settings.choice(name, words));
    member = choices[chosen].second;
    return {};
  };
  return row;
}

// Stores the values of all rows in their members.
Status store_rows(const std::vector<Setting>& rows, const Settings& settings);
// Returns the rows without their members, so that they may outlive them.
std::vector<Setting> without_members(std::vector<Setting> rows);

// The name with the fewest edits from `wanted`; empty if every name needs too many.
std::string nearest_name(std::string_view wanted, const std::vector<std::string>& names);

// Turns the arguments "help COMMAND..." into "COMMAND... --help", and "version" into "--version".
void accept_help_and_version_as_words(std::vector<std::string>& arguments);

}  // namespace flux::main
