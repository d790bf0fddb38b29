// Every flag of etcd 3.4 to 3.7, and what `fluxkv etcd` does with it.
#pragma once

#include <span>
#include <string_view>

namespace flux::main {

struct EtcdFlag {
  enum class Kind : uint8_t {
    kRenamed,     // `text` is the setting that takes its value
    kTranslated,  // etcd_flags.cc has code for it
    kHarmless,    // `text` says why it changes nothing that an operator relies on
    kRefused,     // `text` says what to do instead
    // The same, but a node that has its data already only warns, because an earlier release has started it so.
    kRefusedAtFirst,
  };
  std::string_view name;
  Kind kind;
  std::string_view text = {};
  std::string_view idle_values = {};  // with which a refused flag asks for nothing, besides "" and "false"
};

std::span<const EtcdFlag> etcd_flag_table();
// Null if there is none. A harmless flag is also found with "experimental-" before its name, and the other way round.
const EtcdFlag* find_etcd_flag(std::string_view name);

}  // namespace flux::main
