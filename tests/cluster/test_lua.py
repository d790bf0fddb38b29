"""Goal: Lua's libraries, many of which FluxKV has written anew, give the values and errors of a real redis-server."""
import random
import socket
import subprocess

import redis

from cluster import Cluster, free_ports, wait_for
from system_redis import IS_NEWER

# Returns the values of an expression, or its error.
FRAME = """local a, b, c = unpack(ARGV)
local function all(next) local t = {} for x in next do t[#t + 1] = x end return unpack(t) end
local function show(...) local t = {...} for i = 1, select('#', ...) do t[i] = tostring(t[i]) end return t end
return show(pcall(function() return %s end))"""
TEXT = list("aabb1 ()]-")
PATTERN = [*"ab.()^$*+-?[]%", "%a", "%D", "%1", "%b()", "%f[%w]", "[^a]", "[a-c%]]", "(.)", "(a*)", "()"]
JSON = [*'[]{},: "\\-', '"a"', '{"k":', "[1,", "1.5", "e3", "0x1", "true", "null", "\\u00e9", "\\ud83d", "\\n", "/"]
FORMAT = [*"<>bBhHlifdxs ", "!4", "I2", "c2", "Bc0"]
NUMBER = [*"0123456789", "-", ".", "55", "27"]
PACKED = [bytes([byte]) for byte in b"\0\1\2\x91\x92\xa1\xc0\xc3\xc4\xcc\xcd\xd0\xd1\xd9\xdc\xff"]
# An expression, and the pieces of each of its arguments.
CASES = [
    ("a:find(b, #c - 3)", TEXT, PATTERN, TEXT),
    ("a:match(b)", TEXT, PATTERN),
    ("all(a:gmatch(b))", TEXT, PATTERN),
    ("a:gsub(b, c)", TEXT, PATTERN, ["x", "%0", "%1", "%%"]),
    ("a:gsub(b, {a = 1, b = false}, 2)", TEXT, PATTERN),
    ("(function() local n = 0 for k, v in pairs({a, x = b}) do n = n + #v end return n end)()", TEXT, TEXT),
    ("cjson.encode(cjson.decode(a))", JSON),
    ("cjson.encode({cjson.decode('\"' .. a .. '\"'), b * b})", JSON, NUMBER),
    ("cmsgpack.pack(a + 0, {a * a * a, b:rep(9)}), cmsgpack.unpack(cmsgpack.pack(a * a * a))", NUMBER, TEXT),
    ("cmsgpack.pack(1, cmsgpack.unpack(a))", PACKED),
    ("struct.pack(a, b, b, b, b, b), struct.size((a:gsub('[s0]', '')))", FORMAT, NUMBER),
    ("struct.unpack(a, '\\1\\2\\200abc\\0defghijklmn')", FORMAT),
    ("bit.tobit(a), bit.rol(a, b + 0), bit.arshift(a, b), bit.tohex(a, b), bit.bswap(a)", NUMBER, NUMBER),
    ("math.randomseed(a), math.random(), math.random(-5, b), redis.call('echo', a / 7)", NUMBER, NUMBER),
    ("redis.error_reply(a).err, table.concat({1, 2, a}, b, #a, #b), table.remove({1, 2}, #a)", TEXT, TEXT),
]


def random_text(rng, pieces):
    return pieces[0][:0].join(rng.choices(pieces, k=rng.randrange(6)))


def test_libraries_answer_as_in_redis():
    rng = random.Random(1)
    (port,) = free_ports(1)
    with Cluster(1) as cluster, subprocess.Popen(["redis-server", "--port", str(port), "--save", "", "--dir", cluster.dir],
                                                 stdout=subprocess.DEVNULL) as server:
        try:
            wait_for("redis-server", lambda: socket.socket().connect_ex(("127.0.0.1", port)) == 0)
            differences = []
            for expression, *kinds in CASES:
                inputs = [[random_text(rng, pieces) for pieces in kinds] for _ in range(500)]
                answers = []
                # Redis 7.0 passes a number to a command with 17 digits, and later releases with as few as they can.
                as_in_7_0 = expression.replace("a / 7", "('%.17g'):format(a / 7)")
                for each, script in (port, expression), (cluster.nodes[0].resp, expression if IS_NEWER else as_in_7_0):
                    pipeline = redis.Redis(port=each).pipeline(transaction=False)
                    for arguments in inputs:
                        pipeline.eval(FRAME % script, 1, "key", *arguments)
                    answers.append(pipeline.execute())
                differences += [f"{expression} of {given}: {theirs} in Redis, {ours} here"
                                for given, theirs, ours in zip(inputs, *answers) if theirs != ours][:3]
            assert not differences, "\n".join(differences)
        finally:
            server.kill()
