// The commands that a script can call in Redis 7, and that FluxKV does not have.
#pragma once

#include <string>
#include <string_view>

#include "base/text.h"

namespace flux::server::resp {

inline bool is_missing_command(std::string_view name) {
  constexpr std::string_view kNames =
      " geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch"
      " geosearchstore pfadd pfcount pfmerge"
      " hexpire hexpireat hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl"
      " migrate move sort sort_ro swapdb ";
  return name.size() < 32 && name.find(' ') == std::string_view::npos &&
         kNames.find(" " + lower(name) + " ") != std::string_view::npos;
}

}  // namespace flux::server::resp
