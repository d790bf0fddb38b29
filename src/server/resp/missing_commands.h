// The commands that a script can call in Redis 7, and that FluxKV does not have.
#pragma once

#include <string>
#include <string_view>

#include "base/text.h"

namespace flux::server::resp {

inline bool is_missing_command(std::string_view name) {
  constexpr std::string_view kNames =
      " blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem lset"
      " ltrim rpop rpoplpush rpush rpushx"
      " sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers smismember smove spop srandmember"
      " srem sscan sunion sunionstore"
      " bzmpop bzpopmax bzpopmin zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount "
      "zmpop"
      " zmscore zpopmax zpopmin zrandmember zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex"
      " zremrangebyrank zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion"
      " zunionstore"
      " xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim"
      " geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch"
      " geosearchstore pfadd pfcount pfmerge"
      " hexpire hexpireat hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl"
      " migrate move sort sort_ro swapdb ";
  return name.size() < 32 && name.find(' ') == std::string_view::npos &&
         kNames.find(" " + lower(name) + " ") != std::string_view::npos;
}

}  // namespace flux::server::resp
