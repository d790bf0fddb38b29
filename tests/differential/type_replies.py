"""The allowed differences between the replies of Redis and FluxKV for lists, sets, sorted sets and streams."""
import collections
import re

import redis

from type_cases import SCRIPTS

# `kind` is the first byte of a reply. `value` is a list of replies, the bytes of a scalar, or None for a null.
Reply = collections.namedtuple("Reply", "kind value")
ANY_NUMBER = Reply(b":", b"any")

UNORDERED = ("SMEMBERS", "SINTER", "SUNION", "SDIFF", "SPOP", "SRANDMEMBER", "ZRANDMEMBER")
SEARCHES = ("GEOSEARCH", "GEORADIUS", "GEORADIUS_RO", "GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO")
# Redis looks at the key before it checks some arguments of these commands. The values are replies for a missing key.
NULL, EMPTY_PAGE = (b"$-1\r\n", b"_\r\n"), (b"*2\r\n$1\r\n0\r\n*0\r\n",)
KEY_FIRST = {
    "LINDEX": NULL, "SSCAN": EMPTY_PAGE, "ZSCAN": EMPTY_PAGE, "XDEL": (b":0\r\n",), "XACK": (b":0\r\n",),
    **dict.fromkeys("""LSET ZUNION ZINTER ZDIFF ZUNIONSTORE ZINTERSTORE ZDIFFSTORE ZINTERCARD XGROUP XINFO XCLAIM XREAD
                    XREADGROUP XCFGSET""".split(), ()),
    **dict.fromkeys(SEARCHES + ("GEOSEARCHSTORE",), (b"*0\r\n", b":0\r\n"))}
ABOUT_THE_KEY = (b"-WRONGTYPE ", b"-NOGROUP ", b"-ERR no such key", b"-ERR The XGROUP subcommand requires the key",
                 b"-ERR could not decode requested zset member")
ABOUT_ARGUMENTS = (b"-ERR syntax error", b"-ERR value is ", b"-ERR weight value is not", b"-ERR LIMIT can't be",
                   b"-ERR Invalid ", b"-ERR invalid longitude", b"-ERR unsupported unit", b"-ERR need numeric",
                   b"-ERR radius cannot", b"-ERR height or width", b"-ERR COUNT must",
                   b"-ERR Unrecognized XCLAIM option", b"-ERR The $ ID is", b"-ERR The > ID can",
                   b"-ERR unknown subcommand or", b"-ERR IDMP-", b"-ERR At least one parameter", b"-ERR exactly one of",
                   b"-ERR STORE option in", b"-ERR GEOSEARCHSTORE is not", b"-ERR The + ID is")
# Times, and the shape of Redis's tree.
OWN_NUMBERS = (b"idle", b"seen-time", b"inactive", b"active-time", b"radix-tree-keys", b"radix-tree-nodes")


def parse(data, at=0):
    """Returns the reply that begins at `at`, and the place of its end."""
    end = data.index(b"\r\n", at)
    kind, line, at = data[at:at + 1], data[at + 1:end], end + 2
    if kind not in b"$=!*%~>":
        return Reply(kind, line), at
    if line == b"-1":
        return Reply(kind, None), at
    if kind in b"$=!":
        return Reply(kind, data[at:at + int(line)]), at + int(line) + 2
    elements = []
    for _ in range(int(line) * (2 if kind == b"%" else 1)):
        element, at = parse(data, at)
        elements.append(element)
    return Reply(kind, elements), at


def encode(reply):
    if reply.value is None:
        return reply.kind + b"-1\r\n"
    if isinstance(reply.value, list):
        count = len(reply.value) // (2 if reply.kind == b"%" else 1)
        return b"%s%d\r\n" % (reply.kind, count) + b"".join(map(encode, reply.value))
    return reply.kind + (b"%d\r\n" % len(reply.value) if reply.kind in b"$=!" else b"") + reply.value + b"\r\n"


def with_leaves(reply, change):
    """Applies a function to the bytes of each scalar."""
    if isinstance(reply.value, list):
        return Reply(reply.kind, [with_leaves(each, change) for each in reply.value])
    return reply if reply.value is None else Reply(reply.kind, change(reply.value))


def with_sorted_facts(reply):
    """Sorts the maps in a reply of XINFO. A script that has got them as tables returns them in any order."""
    if not isinstance(reply.value, list):
        return reply
    elements = [with_sorted_facts(each) for each in reply.value]
    if any(each.value in (b"name", b"length") for each in elements[::2]):
        elements = [each for pair in sorted(zip(elements[::2], elements[1::2])) for each in pair]
    return Reply(reply.kind, elements)


def without_facts(reply, names):
    """Removes these names, with their values, from a reply of XINFO."""
    if not isinstance(reply.value, list):
        return reply
    before = [None] + [each.value for each in reply.value]
    return Reply(reply.kind, [without_facts(each, names) for name, each in zip(before, reply.value)
                              if name not in names and each.value not in names])


def in_order(reply, width):
    """Sorts the elements, of which `width` belong together unless they are nested."""
    if not isinstance(reply.value, list):
        return reply
    width = 1 if reply.value and isinstance(reply.value[0].value, list) else width
    return Reply(reply.kind, sorted((reply.value[i:i + width] for i in range(0, len(reply.value), width)), key=repr))


def without_negative_zero(reply):
    if isinstance(reply.value, list):
        return Reply(reply.kind, [without_negative_zero(each) for each in reply.value])
    return Reply(reply.kind, b"0") if reply.value == b"-0" else reply


def without_delivery_times(pending):
    """A pending entry ends with a time and the count of its deliveries."""
    return Reply(pending.kind, [Reply(entry.kind, [*entry.value[:-2], ANY_NUMBER, entry.value[-1]])
                                for entry in pending.value])


def without_idle_times(reply):
    """With CLAIM, an entry ends with its idle time and the count of its deliveries."""
    if not isinstance(reply.value, list):
        return reply
    if [each.kind for each in reply.value] == [b"$", b"*", b":", b":"]:
        return Reply(reply.kind, [*reply.value[:2], ANY_NUMBER, reply.value[3]])
    return Reply(reply.kind, [without_idle_times(each) for each in reply.value])


def without_own_numbers(reply, names):
    """Hides the values of these names in a reply of XINFO, except -1, which stands for never."""
    if not isinstance(reply.value, list):
        return reply
    elements = []
    for name, each in zip([None] + [each.value for each in reply.value], reply.value):
        if name in names and each.value != b"-1":
            elements.append(ANY_NUMBER)
        elif name == b"pending" and isinstance(each.value, list):
            elements.append(without_delivery_times(each))
        else:
            elements.append(without_own_numbers(each, names))
    return Reply(reply.kind, elements)


def with_fewer_digits(reply):
    if isinstance(reply.value, list):
        return Reply(reply.kind, [with_fewer_digits(each) for each in reply.value])
    is_fraction = re.fullmatch(rb"\d+\.\d+(e[-+]\d+)?", reply.value or b"")
    return Reply(reply.kind, b"%.10g" % float(reply.value)) if is_fraction else reply


def normal_form(words, reply):
    """Returns the reply without the parts that each server may choose."""
    name = words[0]
    if name.startswith(("Z", "BZ")):
        reply = without_negative_zero(reply)
    if words[:2] == ["ZRANGE", "near"]:  # the last digits of a stored distance depend on Redis's C library
        return with_fewer_digits(reply)
    if not isinstance(reply.value, list):
        return reply
    if name in UNORDERED:
        return in_order(reply, 2 if "WITHSCORES" in words else 1)
    if name in SEARCHES and not {"ASC", "desc", "COUNT"} & set(words):
        return in_order(reply, 1)
    if name == "SSCAN" or (name == "ZSCAN" and "NOSCORES" in words):
        return Reply(reply.kind, [in_order(each, 1) for each in reply.value])
    if name == "ZSCAN":  # here the spelling of a score depends on Redis's encoding: 1e+17 or 100000000000000000
        cursor, page = reply.value
        pairs = [Reply(each.kind, float(each.value)) if i % 2 else each for i, each in enumerate(page.value)]
        return Reply(reply.kind, [cursor, in_order(Reply(page.kind, pairs), 2)])
    if name == "XPENDING" and len(words) > 3:
        return without_delivery_times(reply)
    if name == "XREADGROUP" and "CLAIM" in words:
        return without_idle_times(reply)
    if name == "XINFO":
        return without_own_numbers(reply, OWN_NUMBERS)
    return reply


def without_script(words):
    """Returns the command that a script of the cases calls."""
    return words[3:] if words[0] == "EVAL" and words[3:] and words[1] in SCRIPTS else words


def are_alike(words, theirs, ours):
    """Returns whether both replies to a command are right."""
    if not theirs or not ours:
        return False
    if words[0] in KEY_FIRST and theirs.startswith(ABOUT_THE_KEY + KEY_FIRST[words[0]]) and theirs != ours:
        return ours.startswith(ABOUT_ARGUMENTS)
    if words[0] in ("ZRANK", "ZREVRANK") and len(words) == 4 and theirs.startswith(b"-"):  # the place of WITHSCORE
        return theirs.startswith(b"-ERR wrong number of arguments") and ours == b"-ERR syntax error\r\n"
    return normal_form(words, parse(theirs)[0]) == normal_form(words, parse(ours)[0])


def exchange_dumps(ports):
    """Each server must restore the other's dumps of collections, in all encodings that Redis chooses."""
    numbers = [b"%d" % (sign * 2**bits) for bits in (0, 6, 7, 11, 14, 22, 30, 62) for sign in (1, -1)]
    samples = [[b"1", b"-2"], numbers, [b"", b"a", b"x" * 63], [b"ab" * 200, b"abc" * 9_000, b"7"],
               [b"element %d" % i for i in range(3_000)]]
    scores = ["0", "1.5", "-inf", "inf", "0.1", "1e300", "-7"]

    def stream(elements):
        adds = [["XADD", "dumped", f"{i // 3 + 1}-{i % 3}", f"field{i % 7 // 5}", each] for i,
                each in enumerate(elements)]
        return adds + [["XGROUP", "CREATE", "dumped", "g", "0"], ["XGROUP", "CREATE", "dumped", "idle", "$"],
                       ["XREADGROUP", "GROUP", "g", "c", "COUNT", "200", "STREAMS", "dumped", ">"],
                       ["XGROUP", "CREATECONSUMER", "dumped", "g", "d"], ["XDEL", "dumped", "1-1"]]

    whole_stream = ["XINFO", "STREAM", "dumped", "FULL", "COUNT", "0"]
    cases = [([["XGROUP", "CREATE", "dumped", "g", "$", "MKSTREAM"]], whole_stream)]
    for elements in samples:
        scored = [word for i, each in enumerate(elements) for word in (scores[i % len(scores)], each)]
        cases += [([["RPUSH", "dumped", *elements]], ["LRANGE", "dumped", "0", "-1"]),
                  ([["SADD", "dumped", *elements]], ["SMEMBERS", "dumped"]),
                  ([["ZADD", "dumped", *scored]], ["ZRANGE", "dumped", "0", "-1", "WITHSCORES"]),
                  (stream(elements), whole_stream)]

    def contents(client, read):
        reply = client.execute_command(*read)
        if read is whole_stream:
            for consumer in (each for group in reply[-1] for each in group[-1] if each[4] == b"active-time"):
                del consumer[4:6]  # Redis 7.0 lacks it
            return [pair for pair in zip(reply[::2], reply[1::2]) if not pair[0].startswith(b"radix-tree-")]
        if read[0] == "ZRANGE":
            return reply[::2], [float(score) for score in reply[1::2]]
        return sorted(reply) if read[0] == "SMEMBERS" else reply

    clients = [redis.Redis(port=port, socket_timeout=20) for port in ports]
    for client in clients:
        client.response_callbacks.clear()
    for source, destination in (clients, clients[::-1]):
        for writes, read in cases:
            pipeline = source.pipeline(transaction=False).delete("dumped")
            for write in writes:
                pipeline.execute_command(*write)
            pipeline.execute()
            destination.restore("dumped", 0, source.dump("dumped"), replace=True)
            assert contents(destination, read) == contents(source, read), f"{source} dumped {str(writes)[:200]}"
