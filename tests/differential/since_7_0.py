"""The places in which FluxKV follows later releases than Redis 7.0. tests/interop compares them with those releases."""
import decimal
import re

from type_replies import encode, parse, with_leaves, without_facts, without_script

HGETDEL = """local values = {}
for i, field in ipairs(ARGV) do
  values[i] = redis.pcall('HGET', KEYS[1], field)
  if type(values[i]) == 'table' then return values[i] end
  redis.call('HDEL', KEYS[1], field)
end
return values"""
# It refuses an id below the highest deleted one. Its first call only checks the arguments.
XSETID = """local function ordered(id)
  local millis, sequence = id:match('^(%d+)-?(%d*)$')
  return ('0'):rep(20 - #millis) .. millis .. ('0'):rep(20 - #sequence) .. sequence
end
local is_valid = redis.pcall('XSETID', 'no stream', unpack(ARGV)).err == 'ERR no such key'
local deleted = redis.pcall('XINFO', 'STREAM', KEYS[1])[10]
if is_valid and deleted and ordered(ARGV[1]) < ordered(deleted) then
  return {err = 'ERR The ID specified in XSETID is smaller than current max_deleted_entry_id'}
end
return redis.pcall('XSETID', KEYS[1], unpack(ARGV))"""
UNBALANCED = b"-ERR Unbalanced %s list of streams: for each stream key an %s must be specified.\r\n"
NEWER_UNBALANCED = {"XREAD": UNBALANCED % (b"'xread'", b"ID, '+', or '$'"),
                    "XREADGROUP": UNBALANCED % (b"'xreadgroup'", b"ID or '>'")}
# The words of commands after which a group's count of read entries may not fit its place in the stream.
CAUSES_OF_GAPS = {"MAXLEN", "MINID", "XDEL", "XSETID", "ENTRIESREAD"}


def with_both_ends(words):
    """BITCOUNT with only a start counts up to the last byte."""
    return [*words, "-1"] if words[0].upper() == "BITCOUNT" and len(words) == 3 else words


def for_redis(item):
    """Returns the item with which Redis 7.0 does what later releases do."""
    if "command" not in item:
        return item
    words = without_script(item["command"])
    if words[0] == "HGETDEL" and words[4:]:
        return {"command": ["EVAL", HGETDEL, "1", words[1], *words[4:]]}
    if words[0] == "XSETID" and words[2:]:
        return {"command": ["EVAL", XSETID, "1", *words[1:]]}
    return {"command": item["command"][:-len(words)] + with_both_ends(words)}


def shortest(number):
    """Returns a finite number as later releases print it."""
    if number == int(number) and abs(number) <= 2**62:
        return str(int(number))
    exact = decimal.Decimal(repr(number)).normalize()
    last_place = exact.as_tuple().exponent
    is_plain = last_place <= 7 and (last_place > -7 or abs(exact.adjusted()) < 4)
    return format(exact, "f" if is_plain else "e")


def with_shortest_digits(text):
    """Changes only a number that has the 17 digits of Redis 7.0."""
    is_score = re.fullmatch(rb"-?\d+(\.\d+)?(e[-+]\d+)?", text) and b"%.17g" % float(text) == text
    return shortest(float(text)).encode() if is_score else text


def unlike_counters(earlier):
    """Redis 7.0 counts trimmed entries as lag, and a group that reads on behind a gap keeps a count that is too low."""
    first_gap = next((i for i, words in enumerate(earlier) if CAUSES_OF_GAPS & set(words)), len(earlier))
    if any(words[0] == "XREADGROUP" for words in earlier[first_gap:]):
        return b"entries-read", b"lag"
    return (b"lag",) if any({"MAXLEN", "MINID"} & set(words) for words in earlier) else ()


def comparable(words, theirs, ours, earlier):
    """Returns the replies of Redis 7.0 and FluxKV in one form. `earlier` has the commands before this one."""
    name = words[0]
    if name.startswith(("Z", "BZ")):
        return encode(with_leaves(parse(theirs)[0], with_shortest_digits)), ours
    if name in NEWER_UNBALANCED and theirs == UNBALANCED % (b"XREAD", b"ID or '$'"):
        return NEWER_UNBALANCED[name], ours
    if name == "XINFO":
        counters = unlike_counters(earlier)
        return (encode(without_facts(parse(theirs)[0], counters)),
                encode(without_facts(parse(ours)[0], (*counters, b"inactive", b"active-time"))))
    return theirs, ours
