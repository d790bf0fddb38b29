// The bytes of an api::Script: a call of a script or of a function. Doors write them, the wire protocol judges them,
// and the leader's engine runs them.
#pragma once

#include <string_view>
#include <vector>

#include "base/fields.h"

namespace flux::server {

// A function of a library, with its flags as the catalog has them.
struct CalledFunction {
  std::string_view name;
  bool no_writes = false;
  bool allow_oom = false;
  static void fields(auto& self, auto& io) { io(self.name, flags(self.no_writes, self.allow_oom)); }
};

struct ScriptCall {
  std::string_view keyspace;  // its name
  std::vector<std::string_view> keys;
  std::vector<std::string_view> arguments;
  bool is_resp3 = false;
  bool is_read_only = false;
  bool may_publish = false;  // false only from the gateways of cluster version 1
  bool is_function = false;  // the text is a library; from cluster version 2 on
  CalledFunction function = {};
  bool reports_reads = false;  // the reply names the undeclared keys that were read; from cluster version 3 on
  bool counts_all = false;     // PUBLISH counts the subscribers of the cluster; likewise
  static void fields(auto& self, auto& io) {
    io(self.keyspace, self.keys, self.arguments,
       flags(self.is_resp3, self.is_read_only, self.may_publish, self.is_function, self.reports_reads,
             self.counts_all));
    if (self.is_function) io(self.function);
  }
};

// From cluster version 2 on, a vector of resp::Audience may follow: what PUBLISH counts without `counts_all`.
struct ScriptRequest {
  std::string_view sha;
  std::string_view text;
  ScriptCall call = {};
  static void fields(auto& self, auto& io) { io(self.sha, self.text, self.call); }
};

}  // namespace flux::server
