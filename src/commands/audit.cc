// The commands that leave a line in the audit stream.
#include <algorithm>

#include "commands/command.h"

namespace flux::commands {

Audit audit_of(const Command& command) {
  using enum Audit::Kind;
  constexpr std::pair<std::string_view, Audit> kRows[] = {{"acl|getuser", {kCounted, 1}},
                                                          {"acl|list", {kCounted}},
                                                          {"acl|log", {kEachCall, 1}},
                                                          {"client|kill", {kEachCall, 16}},
                                                          {"client|no-evict", {kCounted, 1}},
                                                          {"client|pause", {kEachCall, 2}},
                                                          {"client|unblock", {kCounted, 2}},
                                                          {"commandlog|get", {kCounted}},
                                                          {"config|set", {kEachCall, 64}},
                                                          {"function|delete", {kEachCall, 1}},
                                                          {"function|dump", {kCounted}},
                                                          {"function|flush", {kEachCall}},
                                                          {"function|kill", {kEachCall}},
                                                          {"function|load", {kEachCall}},
                                                          {"function|restore", {kEachCall}},
                                                          {"keys", {kCounted, 1}},
                                                          {"restore", {kCounted, 1}},
                                                          {"script|flush", {kEachCall}},
                                                          {"script|kill", {kEachCall}},
                                                          {"slowlog|get", {kCounted}},
                                                          {"sort", {kCounted, 1}},
                                                          {"sort_ro", {kCounted, 1}},
                                                          {"swapdb", {kEachCall, 2}},
                                                          // Changes of users have their lines where all doors meet.
                                                          {"acl|deluser", {}},
                                                          {"acl|setuser", {}}};
  // These describe the server, and show no keys.
  constexpr std::string_view kHarmless[] = {"acl|dryrun",
                                            "acl|users",
                                            "client|list",
                                            "cluster|count-failure-reports",
                                            "cluster|replicas",
                                            "cluster|slaves",
                                            "commandlog|len",
                                            "config|get",
                                            "info",
                                            "lastsave",
                                            "latency|doctor",
                                            "latency|graph",
                                            "latency|histogram",
                                            "latency|history",
                                            "latency|latest",
                                            "module|list",
                                            "role",
                                            "slowlog|len"};
  for (const auto& [name, audit] : kRows) {
    if (name == command.name) return audit;
  }
  if (std::ranges::count(kHarmless, command.name) > 0 || command.name.ends_with("|help")) return {};
  return {command.is_in("admin") || command.is_in("dangerous") ? kEachCall : kNone};
}

}  // namespace flux::commands
