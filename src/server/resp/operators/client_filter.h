// The filters of CLIENT LIST and CLIENT KILL. They read a connection's line, so they serve for those of any node.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "server/resp/command.h"

namespace flux::server::resp {

// The value of a field in a line of CLIENT LIST; empty if there is none.
std::string_view client_field(std::string_view line, std::string_view name);

class ClientFilter {
 public:
  // `words`: names of filters, each with its value; ID takes several. An error has the text after "ERR ".
  // `skips_asker`: unless SKIPME says otherwise.
  static Result<ClientFilter> parse(Arguments words, uint64_t asker, bool skips_asker);

  bool matches(std::string_view line) const;
  // Ascending. Unless it is empty, no other connection matches.
  const std::vector<uint64_t>& ids() const { return ids_; }

 private:
  std::vector<std::function<bool(std::string_view line)>> conditions_;
  std::vector<uint64_t> ids_;
};

}  // namespace flux::server::resp
