// What the two ends of a redirection tell each other (redirections.h).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace flux::server::resp {

struct RedirectNews {
  uint64_t from = 0;  // the id of the calling connection
  std::vector<std::string> keys = {};
  bool are_all_keys = false;
  uint64_t question = 0;  // the number of a target's question; from a source, of the one that this answers
  // As the first report about the target has said it; a node uses its ids again after a restart. Empty: any.
  std::string target_birth = {};
  static void fields(auto& self, auto& io) {
    io(self.from, self.keys, self.are_all_keys, self.question, self.target_birth);
  }
};

}  // namespace flux::server::resp
