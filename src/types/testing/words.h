// Commands and answers as text, for tests.
#pragma once

#include <string>
#include <vector>

#include "types/table.h"

namespace flux::types::testing {

using Line = std::vector<std::string>;

inline Line split_words(std::string_view text) {
  Line line(1);
  for (const char c : text) c == ' ' ? void(line.emplace_back()) : line.back().push_back(c);
  return line;
}

// Returns the oldest row of the command.
inline const Row& row_of(const Line& line) {
  const Row* row = find_row(line.front());
  if (row == nullptr) row = find_row(line.at(0) + '|' + line.at(1));
  FLUX_CHECK(row != nullptr, "{}", line.front());
  return *row;
}

// The result points to the line.
inline Parsed parse_line(const Line& line, uint64_t seed = 1) {
  Parsed parsed = parse(row_of(line), std::vector<std::string_view>(line.begin(), line.end()), WallMillis(1), seed);
  FLUX_CHECK(parsed.error.empty(), "{}: {}", line.front(), parsed.error);
  return parsed;
}

// The integers and texts of an answer, in order.
inline Line leaves_of(std::string_view answer) {
  Line leaves;
  for (Decoder decoder(answer); decoder.remaining() > 0;) {
    const AnswerToken token = read_token(decoder);
    if (token.kind == AnswerKind::kInteger) leaves.push_back(std::to_string(token.number));
    if (token.kind > AnswerKind::kInteger && token.kind < AnswerKind::kArray) leaves.emplace_back(token.text);
  }
  return leaves;
}

// A call of each row. The first letter of a key says its type: x is a stream, t a text, p a HyperLogLog, b a Bloom
// filter.
inline constexpr std::string_view kSampleCalls[] = {
    "hsetex h fnx ex 100 fields 2 a 1 b 2",
    "hgetex h px 5000000 fields 1 a",
    "hexpire h 100 xx fields 1 a",
    "hpexpire h 100000 fields 1 a",
    "hexpireat h 4000000000 gt fields 1 a",
    "hpexpireat h 3000000000000 lt fields 1 a",
    "httl h fields 1 a",
    "hpttl h fields 1 a",
    "hexpiretime h fields 1 a",
    "hpexpiretime h fields 1 a",
    "hpersist h fields 2 a b",
    "hgetdel h fields 3 f a b",
    "msetex 2 t v t2 w nx px 100000",
    "set t w ifeq v get keepttl",
    "digest t",
    "bitop one t3 t t2 t",
    "delex t ifdne 0123456789abcdef",
    "delifeq t2 w",
    "pfadd p a b",
    "pfmerge p2 p",
    "pfcount p p2",
    "geoadd g ch 13.36 38.11 a 15.08 37.5 b",
    "geopos g a",
    "geohash g a",
    "geodist g a b km",
    "geosearch g frommember a bybox 400 400 km desc count 2 any withdist withhash withcoord",
    "geosearchstore g2 g fromlonlat 15 37 byradius 200 km storedist",
    "geosearch g bypolygon 3 12 36 16 36 14 40 asc withdist",
    "geosearchstore g2 g bypolygon 3 12 36 16 36 14 40 count 1",
    "georadius g 15 37 200 mi store g2",
    "georadius_ro g 15 37 200 ft",
    "georadiusbymember g a 200 km",
    "georadiusbymember_ro g a 200 m asc",
    "sort g by w*->f get # limit 0 5 alpha desc store l3",
    "sort_ro g alpha",
    "lpush l a b",
    "rpush l c d e f g h i j k l m",
    "lpushx l n",
    "rpushx l o",
    "lpop l",
    "rpop l 2",
    "lmpop 2 l l2 left count 2",
    "blmpop 1 2 l l2 right",
    "blpop l l2 1",
    "brpop l 0",
    "lmove l l2 left right",
    "blmove l l2 right left 1",
    "rpoplpush l l2",
    "brpoplpush l l2 1",
    "llen l",
    "lindex l -1",
    "lset l 0 p",
    "lrange l 0 -1",
    "ltrim l 0 -2",
    "linsert l before p q",
    "lrem l -1 q",
    "lpos l p rank 1 count 0 maxlen 9",
    "sadd s a b c d e f g",
    "srem s a",
    "sismember s b",
    "smismember s a b",
    "scard s",
    "smembers s",
    "spop s 2",
    "srandmember s -3",
    "smove s s2 b",
    "sscan s 0 match * count 5",
    "sunion s s2",
    "sinter s s2",
    "sdiff s s2",
    "sunionstore s3 s s2",
    "sinterstore s3 s s3",
    "sdiffstore s3 s s2",
    "sintercard 2 s s2 limit 1",
    "zadd z nx ch 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i 10 j 11 k 12 l 13 m 14 n",
    "zincrby z 0.5 a",
    "zrem z b",
    "zcard z",
    "zscore z a",
    "zmscore z a b",
    "zrank z c withscore",
    "zrevrank z c",
    "zcount z (1 +inf",
    "zlexcount z - [c",
    "zrange z 9 1 byscore rev limit 1 2 withscores",
    "zrevrange z 0 1",
    "zrangebyscore z 1 4",
    "zrevrangebyscore z 4 1",
    "zrangebylex z (a +",
    "zrevrangebylex z + -",
    "zrangestore z2 z 0 2",
    "zremrangebyrank z 0 0",
    "zremrangebyscore z 3 3",
    "zremrangebylex z [d [d",
    "zpopmin z",
    "zpopmax z 1",
    "zmpop 1 z min",
    "bzmpop 1 1 z max count 1",
    "bzpopmin z 1",
    "bzpopmax z 1",
    "zrandmember z 2 withscores",
    "zscan z 0",
    "zscan z 0 noscores",
    "zunion 2 z z2 weights 2 3 aggregate max withscores",
    "zinter 2 z z2",
    "zdiff 2 z z2",
    "zunionstore z3 2 z z2",
    "zinterstore z3 2 z z3",
    "zdiffstore z3 2 z z2",
    "zunion 2 z z2 weights 0.1 3 aggregate count withscores",
    "zinter 2 z z2 aggregate count",
    "zunionstore z3 2 z z2 aggregate count",
    "zinterstore z3 2 z z3 aggregate count",
    "zintercard 2 z z2 limit 1",
    "xadd x maxlen ~ 9 1-1 f v",
    "xgroup create x g 0 mkstream entriesread 0",
    "xsetid x 5-5 entriesadded 7 maxdeletedid 1-0",
    "xlen x",
    "xrange x - + count 1",
    "xrevrange x + (0",
    "xread count 1 block 1 streams x 0",
    "xreadgroup group g c count 1 streams x >",
    "xgroup setid x g $",
    "xgroup createconsumer x g d",
    "xclaim x g d 0 1-1 idle 1 retrycount 2 force justid lastid 6-0",
    "xautoclaim x g e 0 - count 1",
    "xpending x g idle 0 - + 9 e",
    "xinfo stream x full count 1",
    "xinfo groups x",
    "xinfo consumers x g",
    "xadd x delref maxlen 9 6-6 f v",
    "xread streams x +",
    "xreadgroup group g c count 1 claim 100000 streams x >",
    "xtrim x maxlen 1 acked",
    "xcfgset x idmp-duration 60 idmp-maxsize 5",
    "xidmprecord x p n 6-6",
    "xnack x g fatal ids 1 9-9 retrycount 2 force",
    "xack x g 1-1",
    "xackdel x g acked ids 1 1-1",
    "xdelex x delref ids 1 7-7",
    "xgroup delconsumer x g d",
    "xgroup destroy x g",
    "xdel x 1-1",
    "xtrim x minid 9",
    R"(json.set j $ {"a":[1]} nx)",
    "json.get j $.a",
    "json.del j",
    R"(json.mset j $ {"a":[1,2,3],"n":2,"s":"x","t":true} j2 $ {"n":1})",
    R"(json.set j $.o {"p":1} nx)",
    R"(json.merge j $.o {"p":null,"q":2})",
    "json.get j indent _ newline / space ~ $.a[?(@>1)]",
    "json.mget j j2 $..n",
    "json.type j $.*",
    "json.resp j $.o",
    "json.debug memory j $.a",
    "json.strlen j $.s",
    "json.arrlen j $.a",
    "json.objlen j",
    "json.objkeys j $.o",
    "json.arrindex j $.a 2 0 -1",
    "json.toggle j $.t",
    "json.numincrby j $.n 1",
    "json.nummultby j $.n 1.5",
    "json.numpowby j $.n 0.5",
    R"(json.strappend j $.s "y")",
    "json.arrappend j $.a 4 5",
    "json.arrinsert j $.a 0 0",
    "json.arrpop j $.a 1",
    "json.arrtrim j $.a 1 -2",
    "json.clear j $.o",
    "json.del j $.a[0:1]",
    "json.forget j2 $",
    "increx tn byfloat 1.5 lbound 0 ubound 1 saturate ex 100 enx",
    "bf.reserve b 0.001 50 expansion 4",
    "bf.add b a",
    "bf.madd b a c",
    "bf.insert b2 capacity 10 error 0.5 nonscaling items a c",
    "bf.exists b a",
    "bf.mexists b a d",
    "bf.info b items",
    "bf.card b",
    "bf.scandump b 1",
    "bf.loadchunk b 4 abc",
};

}  // namespace flux::types::testing
