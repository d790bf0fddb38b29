"""Goal: each command on keys that does not wait answers alike at every door. A subcommand is checked like a command."""
import base64
import contextlib
import json
import pathlib
import re
import socket
import subprocess

import grpc
import redis

from cluster import BIN, Cluster, wait_for
from gateway import Gateway
from test_grpc import Stub, basic, common, refusal
from test_type_doors import post

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The commands that src/types does not declare. PAYLOAD stands for a DUMP. The last ones are mistakes.
OLDER_CALLS = """\
set a 10 ex 1000; set a 11 nx; set a 12 xx get keepttl; get a; get none; setnx b 1; setex c 1000 x; psetex c 900000 y
getset b 2; getdel c; getex b pxat 4000000000000; append c abc; setrange c 1 XYZ; getrange c 1 -2; substr c 0 1
strlen c; incr a; incrby a 5; decr a; decrby a 2; incrbyfloat a 0.5; mset d 1 e ohmytext f mynewtext; msetnx d 2 n 3
msetnx {n}1 1 {n}2 2 {n}1 3; get {n}1
mget d none e; lcs e f; lcs e f idx withmatchlen; setbit m 9 1; getbit m 9; bitcount e 0 2
bitpos m 1; bitop xor m2 m e; bitfield m incrby u8 0 3 get u4 0; bitfield_ro m get u8 0; hset k f 1 g 2; hmset k i 3
hsetnx k f 9; hget k f; hmget k f none; hgetall k; hkeys k; hvals k; hlen k; hexists k f; hstrlen k f; hincrby k f 2
hincrbyfloat k f 0.25; hscan k 0; hdel k g i; hrandfield k; hrandfield k 2 withvalues; exists a none a; touch a; type k
expire d 1000; pexpire d 2000000 gt; ttl d; pttl d; expireat d 4000000000; pexpireat d 4000000000001; expiretime d
pexpiretime d; persist d; rename d d2; renamenx d2 e; copy d2 d3; copy d2 d4 db 1; move d3 1; dump e
restore r 0 PAYLOAD; get r; object encoding k; object idletime k; object refcount a; memory usage e; del a none b
unlink c; object freq k; get k; incr e; rename none e; restore r 0 PAYLOAD; set a b nx xx; hset k f g h; copy e e"""
# Samples that would wait, or draw at random, have these in their place.
INSTEAD = {"spop": "spop none 2", "srandmember": "srandmember s2 -3", "zrandmember": "zrandmember none 2",
           "xread": "xread count 1 streams x 0"}
WAITING = {"blpop", "brpop", "blmove", "blmpop", "brpoplpush", "bzmpop", "bzpopmin", "bzpopmax"}
# The integers in their answers are times.
TIMED = ("ttl", "pttl", "httl", "hpttl", "object idletime", "xpending", "xinfo stream", "xinfo consumers")


class Error(str):
    """The text of an error, without the word that RESP has for its code."""


class Resp:
    """Returns a map as a list of pairs, a boolean as an integer, and all texts as bytes."""

    def __init__(self, port, protocol=2):
        with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
            self.file = connection.makefile("rwb")
        self(b"hello", b"%d" % protocol)

    def __call__(self, *words):
        self.file.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
        self.file.flush()
        return self.reply()

    def reply(self):
        line = self.file.readline()
        kind, rest = line[:1], line[1:-2]
        if kind == b"_" or (kind in b"$*" and rest == b"-1"):
            return None
        if kind == b"$":
            return self.file.read(int(rest) + 2)[:-2]
        if kind in b"*~":
            return [self.reply() for _ in range(int(rest))]
        if kind == b"%":
            return [[self.reply(), self.reply()] for _ in range(int(rest))]
        if kind == b"#":
            return int(rest == b"t")
        if kind == b"-":
            return Error(re.sub("^(ERR|WRONGTYPE) ", "", rest.decode()))
        return int(rest) if kind == b":" else rest


def sample_calls():
    text = (ROOT / "src/types/testing/words.h").read_text().split("kSampleCalls[]")[1]
    samples = [raw or plain for raw, plain in re.findall(r'^ +(?:R"\((.*)\)"|"(.*)"),$', text, re.M)]
    calls = [INSTEAD.get(call.split()[0], call) for call in samples if call.split()[0] not in WAITING]
    return re.split(r"; |\n", OLDER_CALLS) + calls


def names_on_keys(resp):
    rows = [row for command in resp(b"command") for row in command[9] or [command]]
    of_connections = {b"@pubsub", b"@scripting", b"@transaction"}
    return {name.decode() for name, _, flags, first_key, _, _, categories, *_ in rows
            if (first_key or b"movablekeys" in flags) and of_connections.isdisjoint(categories)}


def in_multi(resp):
    def run(*words):
        assert (resp(b"multi"), resp(*words)) == (b"OK", b"QUEUED"), words
        return resp(b"exec")[0]
    return run


def in_lua(resp):
    return lambda *words: resp(b"eval", b"return redis.pcall(unpack(ARGV))", b"0", *words)


def over_http(gateway, port):
    def plain(value):
        if isinstance(value, list):
            return list(map(plain, value))
        if isinstance(value, dict):
            return base64.b64decode(value["bytes_base64"])
        return value.encode() if isinstance(value, str) else value

    def run(*words):
        body = json.dumps([{"bytes_base64": base64.b64encode(word).decode()} for word in words])
        with contextlib.closing(gateway.connect()) as connection:
            connection.port = port
            answer = json.loads(gateway.ask("POST", "/command", body, on=connection).body)
        return plain(answer["answer"]) if "answer" in answer else Error(answer["error"]["message"])
    return run


def over_grpc(stub):
    def plain(answer):
        kind = answer.WhichOneof("is")
        return list(map(plain, answer.list.elements)) if kind == "list" else kind and getattr(answer, kind)

    def run(*words):
        try:
            return plain(stub.kv("Execute", words=words).answer)
        except grpc.RpcError as error:
            return Error(error.details())
    return run


@contextlib.contextmanager
def in_cpp(node, *login):
    def plain(value):
        if isinstance(value, list):
            return list(map(plain, value))
        if isinstance(value, dict):
            return Error(value["error"])
        return bytes.fromhex(value) if isinstance(value, str) else value

    def run(*words, keyspace=b"default"):
        print(*(word.hex() for word in (keyspace, *words)), file=program.stdin, flush=True)
        return plain(json.loads(program.stdout.readline()))

    with subprocess.Popen(["timeout", "300", BIN / "execute_commands", f"127.0.0.1:{node.wire}", *login], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        yield run
    assert program.returncode == 0


def is_alike(expected, got, is_timed):
    if isinstance(expected, list):
        return isinstance(got, list) and len(got) == len(expected) and all(
            is_alike(*pair, is_timed) for pair in zip(expected, got))
    if isinstance(got, float):  # gRPC has a type for scores
        return float(expected) == got
    if is_timed and isinstance(got, int) and isinstance(expected, int):
        return (got < 0) == (expected < 0)
    return type(got) is type(expected) and got == expected


def walk(groups):
    with Cluster(1, flags=["--groups", str(groups)]) as cluster, Gateway(cluster) as gateway:
        node, calls = cluster.nodes[0], sample_calls()
        resp = Resp(node.resp)
        covered = {name for call in calls for name in (call.split()[0], "|".join(call.split()[:2]))}
        assert names_on_keys(resp) - WAITING - covered == set()
        assert [resp(b"select", b"1"), resp(b"select", b"0"), resp(b"set", b"p", b"ab" * 99)] == [b"OK"] * 3
        payload = resp(b"dump", b"p")
        through_gateway = Resp(gateway.resp)
        wait_for("database 1 at the gateway", lambda: through_gateway(b"move", b"none", b"1") == 0)

        def answers(door):
            assert resp(b"flushall") == b"OK"
            found = [door(*(payload if word == b"PAYLOAD" else word for word in call.encode().split()))
                     for call in calls]
            return found + [sorted(resp(b"keys", b"*"))]

        with in_cpp(node) as cpp:
            # The doors that answer with a tree have the shapes of RESP3.
            for reference, doors in (
                    (resp, {"MULTI": in_multi(resp), "Lua": in_lua(resp), "gateway": through_gateway}),
                    (Resp(node.resp, 3), {"HTTP": over_http(gateway, node.http), "gRPC": over_grpc(Stub(node)),
                                          "HTTP at a gateway": over_http(gateway, gateway.http), "C++": cpp})):
                expected = answers(reference)
                failing = [call for call, answer in zip(calls, expected) if isinstance(answer, Error)]
                assert failing == OLDER_CALLS.split("unlink c; ")[1].split("; "), failing
                unlike = [(name, call, right, got) for name, door in doors.items()
                          for call, right, got in zip([*calls, "the keys"], expected, answers(door))
                          if not is_alike(right, got, call.startswith(TIMED))]
                assert not unlike, "\n".join(map(str, unlike))


def test_each_command_answers_alike_at_every_door():
    walk(groups=1)


def test_each_command_answers_alike_with_keys_in_several_groups():
    walk(groups=3)


def test_the_right_to_a_command_suffices_at_every_door():
    with Cluster(1, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        node, calls = cluster.nodes[0], sample_calls()
        resp = Resp(node.resp)
        assert [resp(b"select", b"1"), resp(b"select", b"0"), resp(b"set", b"p", b"ab")] == [b"OK"] * 3
        payload = resp(b"dump", b"p")
        names = {call.split()[0] for call in calls}
        for name in [*names, "last"]:
            rights = "+get" if name == "last" else f"+{name}"
            assert resp(*f"acl setuser {name} on nopass ~* +select {rights}".encode().split()) == b"OK"
        through_gateway, refused = Resp(gateway.resp), set()
        wait_for("the users", lambda: through_gateway(b"auth", b"last", b"any") == b"OK")
        for call in calls:
            name, *_ = words = [payload if word == b"PAYLOAD" else word for word in call.encode().split()]
            assert through_gateway(b"auth", name, b"any") == b"OK"
            if str(through_gateway(*words)).startswith("NOPERM"):
                refused.add((call, "gateway"))
            body = [{"bytes_base64": base64.b64encode(word).decode()} for word in words]
            if post(node.http, body, {"Authorization": basic(name.decode(), "any")}) in (401, 403):
                refused.add((call, "HTTP"))
        # It reads the value, which the right to OBJECT alone must not show.
        assert refused == {("object refcount a", "gateway"), ("object refcount a", "HTTP")}, refused


def test_a_wrong_subcommand_aborts_exec():
    with Cluster(1) as cluster:
        resp = Resp(cluster.nodes[0].resp)
        rows = [row for command in resp(b"command") for row in command[9]]
        assert len(rows) > 90
        wrong = [[name.split(b"|")[0], b"nope"] for name, *_ in rows if name.endswith(b"|help")]
        for name, arity, *_ in rows:
            if arity != -2:
                wrong.append(name.split(b"|") + [b"x"] * (arity - 1 if arity > 0 else -arity - 3))
        for words in wrong:
            assert (resp(b"multi"), resp(b"set", b"k", b"v")) == (b"OK", b"QUEUED")
            assert resp(*words).startswith("unknown subcommand" if b"nope" in words else "wrong number"), words
            assert resp(b"exec").startswith("EXECABORT"), words
        assert resp(b"exists", b"k") == 0
        assert "not allowed from script" in in_lua(resp)(b"cluster", b"reset")
        assert "Unknown Redis command" in in_lua(resp)(b"cluster", b"nope")


def test_help_shows_each_subcommand_with_its_syntax():
    with Cluster(1) as cluster:
        resp = Resp(cluster.nodes[0].resp, 3)
        families = {name: dict(fields).get(b"subcommands") for name, fields in resp(b"command", b"docs")}
        assert len(families[b"pubsub"]) == 6
        for name, subcommands in families.items():
            if subcommands:
                title, *lines = resp(name, b"help")
                assert title.startswith(name.upper() + b" <subcommand>")
                assert lines == [line for _, fields in subcommands for line in (
                    dict(fields)[b"syntax"].split(b" ", 1)[1], b"    " + dict(fields)[b"summary"])], name


def test_a_gateway_gives_final_refusals_as_a_node_does():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        cluster.ctl("balance", "off")
        client.rpush("q", "x" * 200_000, "y")
        session = {"Flux_Session": f'{json.loads(gateway.ask("POST", "/session").body)["session"]}:1'}
        assert gateway.ask("POST", "/command", '["LPOP", "q"]', **session).status == 200
        shard = next(each for each in json.loads(cluster.ctl("-o", "json", "shard", "list")) if each["keys"] == 1)
        cluster.ctl("shard", "move", str(shard["id"]), str(3 - shard["group"]), "--wait")
        for _ in range(30):  # more than a circuit breaker would bear
            assert b"too large to keep" in gateway.ask("POST", "/command", '["LPOP", "q"]', **session).body
        assert post(gateway.http, ["LLEN", "q"]) == {"answer": 1}

        client.set("k", "v")
        assert gateway.ask("GET", "/kv/k?at=1").status == 412
        assert gateway.ask("POST", "/command", '["SET", "k", "w"]', If_Match='"1"').status == 412
        for words in ('["GET", "k"]', '["MSET", "k", "w", "l", "w"]'):
            assert gateway.ask("POST", "/command", words, If_Match='"1"').status == 400
        assert client.get("k") == b"v"
        described = json.loads(gateway.ask("GET", "/openapi.json").body)["paths"]["/command"]["post"]
        assert described["requestBody"]["content"]["application/json"]["schema"]["type"] == "array"
        assert described["responses"]["200"]["content"]["application/json"]["schema"]["required"] == ["answer"]


def test_older_commands_keep_to_rights_sessions_and_keyspaces_at_the_other_doors():
    with Cluster(1, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        cluster.ctl("keyspace", "create", "other")
        client.execute_command(*"ACL SETUSER ann on >secret ~mine* +ping +hget +setex +move".split())
        client.mset({"mine": "1", "theirs": "2"})
        login = basic("ann", "secret")
        of_ann, headers = Stub(node, login), {"Authorization": login}
        wait_for("the user", lambda: post(gateway.http, ["HGET", "mine2", "f"], headers) == {"answer": None})
        # A node would take the requests of the first two from a gateway.
        for text in "HMGET mine2 f", "SET mine 2 EX 9", "SETEX theirs 9 3", "MOVE mine other", "TIME":
            assert [post(port, text.split(), headers) for port in (node.http, gateway.http)] == [403, 403], text
            assert refusal(lambda: of_ann.kv("Execute", words=text.encode().split()))[1] == "PERMISSION_DENIED"
        for text in "FLUSHALL", "FLUSHDB", "SUBSCRIBE a", "MULTI", "GET mine AS OF 1", "COPY mine b DB none":
            assert post(node.http, text.split()) == 400, text
        assert client.mget("mine", "theirs") == [b"1", b"2"]

        stub = Stub(node)
        session = common.Session(id=stub.kv("OpenSession").id, sequence=1)
        assert [stub.kv("Execute", words=[b"INCR", b"mine"], session=session).answer.integer for _ in "12"] == [2, 2]
        with in_cpp(node) as cpp:
            assert cpp(b"set", b"k", b"v", keyspace=b"other") == b"OK"
            assert cpp(b"move", b"k", b"other", keyspace=b"other") == "source and destination objects are the same"
            assert cpp(b"copy", b"k", b"k2", keyspace=b"other") == 1
            assert cpp(b"move", b"k2", b"0", keyspace=b"other") == 1
        assert post(node.http, ["GET", "k"], query="?keyspace=other") == {"answer": "v"}
        assert client.mget("k", "k2") == [None, b"v"]
