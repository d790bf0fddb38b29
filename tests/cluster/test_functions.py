"""Goal: libraries of functions behave as in Redis, and are the same at every node and gateway, whatever happens."""
import concurrent.futures
import contextlib
import sys

import redis

from backups import Repository
from cluster import ROOT, Cluster, wait_for
from gateway import Gateway
from system_redis import VERSION
from test_programs import error_of
from upgrade.fixtures import open_fixture

sys.path.insert(0, str(ROOT / "tests/differential"))
from resp_differential import Door, RedisServer  # noqa: E402


def connect(server, **options):
    """Returns a function that sends its words, and returns the reply as it is."""
    client = redis.Redis(port=server.resp, single_connection_client=True, socket_timeout=30, **options)
    client.response_callbacks.clear()
    return client.execute_command


def library(body, name="lib", function="f", flags=""):
    return (f"#!lua name={name}\nredis.register_function{{function_name = '{function}', flags = {{{flags}}},\n"
            f"callback = function(keys, args) {body} end}}")


def load(code):
    return ["FUNCTION", "LOAD", code]


FLUSH, LIST, STATS = (["FUNCTION", word] for word in ("FLUSH", "LIST", "STATS"))
# Redis lists libraries and functions in a random order, so no list here has several.
BAD_FIRST_LINES = ["", "#!lua", "#! name=a", "#!js name=a", "#!lua name=a name=b", "#!lua name=a x=y", "#!lua name=",
                   "#!lua name=a-b", '#!lua name="a', '#!lua name="a"b', "#!LUA  NAME='a' \r"]
BAD_TOP_LEVELS = """x x
return 1
x = 1
redis.x = 1
local x = nil + 1
return math.random()
return _G
redis.call('ping')
redis.log()
R()
R('f')
R('f', F, 1)
R(nil, F)
R('f', 'g')
R('', F)
R('a b', F)
R('f', F) R('f', F)
R{1}
R{[{}] = 1}
R{callback = F}
R{function_name = 'f'}
R{function_name = F, callback = F}
R{function_name = 'f', callback = 1}
R{function_name = 'f', callback = F, description = F}
R{function_name = 'f', callback = F, flags = 'no-writes'}
R{function_name = 'f', callback = F, flags = {'no-writes', 'x'}}
R{function_name = 'f', callback = F, flags = {F}}""".split("\n")
ALIASES = "#!lua name=a\nlocal R, F = redis.register_function, function() end\n"
BODIES = """#!lua name=Bodies
local early, version = redis, redis.REDIS_VERSION
local bodies = {
  words = function(keys, args) return {keys, args, version, ('x'):rep(2)} end,
  add = function(keys, args) return redis.call('incrby', keys[1], args[2]) end,
  libraries = function() return cjson.encode({math.floor(2.5), bit.band(3, 1)}) end,
  map = function() redis.setresp(3) return {map = {a = true}} end,
  fails = function(keys) redis.call('set', keys[1], 'x') return redis.call('incr', keys[1]) end,
  raises = function() error({err = 'MINE wrong'}) end,
  global = function() x = 1 end,
  argv = function() return ARGV end,
  nested = function() return redis.call('fcall', 'run', 0) end,
  late = function() early.register_function('g', function() end) end,
  absent = function() redis.register_function('g', function() end) end,
  early_call = function() return early.call('ping') end,
}
redis.register_function('Run', function(keys, args) local reply = bodies[args[1]](keys, args) return reply end)"""
SET = "return redis.call('set', keys[1], args[1])"
DIALOGUES = [
    [load("#!lua name=a"), *(load(line + "\n") for line in BAD_FIRST_LINES),
     *(load(ALIASES + text) for text in BAD_TOP_LEVELS), LIST, STATS],
    [line.split() for line in (
        "FUNCTION", "FUNCTION x", "FUNCTION LOAD", "FUNCTION LOAD x y", "FUNCTION DELETE", "FUNCTION DELETE x",
        "FUNCTION FLUSH x", "FUNCTION FLUSH sync x", "FUNCTION FLUSH async", "FUNCTION LIST x", "FUNCTION DUMP x",
        "FUNCTION LIST LIBRARYNAME", "FUNCTION LIST WITHCODE WITHCODE", "FUNCTION LIST LIBRARYNAME a LIBRARYNAME b",
        "FUNCTION RESTORE x", "FUNCTION RESTORE x y", "FUNCTION RESTORE x flush y", "FUNCTION KILL", "FUNCTION DUMP",
        "FCALL f", "FCALL f 0", "FCALL f x", "COMMAND GETKEYS FCALL f 2 a b c", "COMMAND GETKEYS FCALL_RO f 1 a b")],
    [load(BODIES), *(["FCALL", "rUN", "1", "k", name, "5"] for name in (
        "words", "add", "libraries", "map", "fails", "raises", "global", "argv", "nested", "late", "absent",
        "early_call")),
     ["GET", "k"], *(["FCALL", "run", count] for count in ("x", "-1", "1")), ["EVAL", BODIES, "0"],
     load(BODIES), load(library("", function="RUN")), ["FUNCTION", "DELETE", "bodies"], ["FLUSHALL"],
     ["SCRIPT", "FLUSH"], ["FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME", "b*"],
     ["FUNCTION", "LIST", "LIBRARYNAME", "x"], ["FUNCTION", "DELETE", "Bodies"], ["FCALL", "run", "0"], STATS],
    [load(ALIASES + "R{Function_Name = 12, callback = F, description = 'd', flags = {'no-cluster', 'NO-WRITES'}}"),
     LIST, ["FCALL_RO", "12", "0"], load(library(SET)), load(library(SET, "ro", "g", "'no-writes'")), STATS,
     *([command, name, "1", "k", "v"] for command in ("FCALL", "FCALL_RO") for name in "fg"),
     ["FUNCTION", "LOAD", "REPLACE", library("bad code")], ["FCALL", "f", "1", "k", "w"], ["GET", "k"]],
    [["MULTI"], ["FCALL", "f", "0"], load(library(SET)), ["FCALL", "f", "1", "k", "1"], ["INCR", "k"],
     load(library("")), ["FCALL", "f", "1", "j", "1"], LIST, ["FUNCTION", "LOAD", "REPLACE", library("return 2")],
     ["FCALL", "f", "0"], STATS, ["EXEC"],
     ["MULTI"], ["FCALL", "f", "0"], ["FUNCTION", "DELETE", "lib"], ["FCALL", "f", "0"], ["DISCARD"],
     ["WATCH", "k"], ["DEL", "k"], ["MULTI"], FLUSH, ["EXEC"], ["FCALL", "f", "0"],
     ["MULTI"], ["FUNCTION", "x"], ["FCALL", "f", "0"], ["EXEC"]],
    [load(library("return 1")), ["MULTI"], ["FCALL", "f", "0"], ["FUNCTION", "DELETE", "lib"], ["FCALL", "f", "0"],
     load(library("return 2")), ["FCALL", "f", "0"], FLUSH, ["FCALL", "f", "0"], ["EXEC"]],
]


def talk(port, dialogue, resp3):
    requests = [{"command": words} for words in [FLUSH, *dialogue]]
    return Door(port).answers([{"resp3": True}] * resp3 + requests, 20).split(b"\r\n")


def as_in_7_0(lines):
    """Each release of Redis names its own version: as text, and before the checksum of an empty FUNCTION DUMP."""
    text = b"\r\n".join(lines).replace(f"${len(VERSION)}\r\n{VERSION}\r\n".encode(), b"$5\r\n7.4.0\r\n")
    return text.replace(bytes.fromhex("0c0096ed6880f5553c93"), bytes.fromhex("0a005d9b5c400f7fa2da")).split(b"\r\n")


def test_answers_are_those_of_redis():
    with Cluster(flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway, RedisServer() as oracle:
        for dialogue in DIALOGUES:
            for server, resp3 in (cluster.follower(), False), (gateway, True):
                ours, theirs = talk(server.resp, dialogue, resp3), as_in_7_0(talk(oracle.port, dialogue, resp3))
                assert ours == theirs, [pair for pair in zip(ours, theirs) if pair[0] != pair[1]][:5]


def test_dumps_go_to_redis_and_back():
    with Cluster(1) as cluster, Gateway(cluster) as gateway, RedisServer() as oracle:
        oracle.resp = oracle.port
        ours, theirs = connect(gateway), connect(oracle)
        # Redis compresses the long one.
        theirs(*load(library("return 1" + " " * 100_000)))
        theirs(*load(library("return 2", "second", "g")))
        payload = theirs("FUNCTION", "DUMP")
        ours(*load(library("return 0", "own", "G")))
        assert "already exists" in error_of(ours, "FUNCTION", "RESTORE", payload, "REPLACE")
        assert "Function not found" in error_of(ours, "FCALL", "f", 0), "a part of the payload was loaded"
        assert ours("FUNCTION", "RESTORE", payload, "FLUSH") == b"OK" and ours("FCALL", "g", 0) == 2
        assert "already exists" in error_of(ours, "FUNCTION", "RESTORE", payload)
        ours("FUNCTION", "LOAD", "REPLACE", library("return 3"))
        assert ours("FUNCTION", "RESTORE", payload, "REPLACE") == b"OK" and ours("FCALL", "f", 0) == 1
        theirs("SET", "k", "v")
        for bad in payload[1:], theirs("DUMP", "k"):
            assert error_of(ours, "FUNCTION", "RESTORE", bad) == error_of(theirs, "FUNCTION", "RESTORE", bad)
        theirs(*FLUSH)
        assert theirs("FUNCTION", "RESTORE", ours("FUNCTION", "DUMP")) == b"OK"
        assert sorted(theirs(*LIST, "WITHCODE")) == ours(*LIST, "WITHCODE") and theirs("FCALL", "g", 0) == 2


def test_a_change_holds_everywhere_once_it_is_answered():
    with Cluster(flags=["--workers", "2"]) as cluster, Gateway(cluster) as gateway:
        servers = [*cluster.nodes, gateway]
        clients = [connect(server) for server in servers * 2]
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as threads:
            codes = [library(f"return {i}", f"lib{i}", f"f{i}") for i in range(len(clients))]
            list(threads.map(lambda client, code: client(*load(code)), clients, codes))
            for client in clients:
                assert [client("FCALL", f"f{i}", 0) for i in range(len(codes))] == list(range(len(codes)))
            for number, changer in enumerate(servers):
                change = threads.submit(connect(changer), "FUNCTION", "LOAD", "REPLACE", library(f"return {number}"))
                # The calls keep the copy of each loop in use.
                wait_for("the change", lambda: [client("FCALL", "f0", 0) for client in clients] and change.done())
                assert change.result() == b"lib" and {client("FCALL", "f", 0) for client in clients} == {number}
        clients[0]("FUNCTION", "DELETE", "lib")
        assert all("Function not found" in error_of(client, "FCALL", "f", 0) for client in clients)


def test_workers_share_a_long_library_until_it_is_replaced():
    with Cluster(1, flags=["--workers", "2", "--groups", "2"]) as cluster:
        call = connect(cluster.nodes[0])
        for number in 1, 2, 1:
            code = library(f"redis.call('incr', keys[1]) return {number}") + "\n-- filling" * 1000
            call("FUNCTION", "LOAD", "REPLACE", code)
            assert {call("FCALL", "f", 1, f"k{key}") for key in range(20)} == {number}


def test_a_repeated_change_waits_like_the_first_one():
    with Cluster(1) as cluster, Gateway(cluster) as gateway, concurrent.futures.ThreadPoolExecutor(2) as threads:
        caller, changers = connect(gateway), [connect(cluster.nodes[0]) for _ in range(2)]
        caller(*load(library("return 1")))
        assert caller("FCALL", "f", 0) == 1
        changes = [threads.submit(each, "FUNCTION", "LOAD", "REPLACE", library("return 2")) for each in changers]
        for change in concurrent.futures.as_completed(changes):
            assert change.result() == b"lib" and caller("FCALL", "f", 0) == 2


def test_a_new_library_waits_for_the_deletion_of_its_namesake():
    with Cluster(1) as cluster, Gateway(cluster) as gateway, concurrent.futures.ThreadPoolExecutor(1) as threads:
        caller, deleter, loader = connect(gateway), connect(cluster.nodes[0]), connect(cluster.nodes[0])
        caller(*load(library("return 1")))
        assert caller("FCALL", "f", 0) == 1
        threads.submit(deleter, *FLUSH)
        wait_for("the deletion", lambda: loader(*LIST) == [])
        loader(*load(library("return 2")))
        assert caller("FCALL", "f", 0) == 2


def test_a_transaction_changes_its_libraries_even_if_its_client_is_gone():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        for number, server in enumerate((cluster.nodes[0], gateway)):
            admin, doomed = connect(server), redis.Connection(port=server.resp)
            doomed.send_command("CLIENT", "ID")
            client = doomed.read_response()
            loads = [["FUNCTION", "LOAD", "REPLACE", library(f"return {each}")] for each in (7, 8, 9, number)]
            doomed.send_packed_command(doomed.pack_commands([["MULTI"], *loads, ["SET", number, 1], ["EXEC"]]))
            wait_for("the commit", lambda: admin("GET", number))
            admin("CLIENT", "KILL", "ID", client)
            wait_for("the last library", lambda: admin(*LIST) and admin("FCALL", "f", 0) == number)


def test_a_pause_of_writes_holds_up_changes_of_libraries_and_no_read_only_call():
    with Cluster(1) as cluster:
        admin, paused = connect(cluster.nodes[0]), redis.Connection(port=cluster.nodes[0].resp)
        admin(*load(library("return 1", flags="'no-writes'")))
        admin("CLIENT", "PAUSE", 100_000, "WRITE")
        paused.send_command(*FLUSH)
        assert not paused.can_read(0.5) and admin("FCALL_RO", "f", 0) == 1
        admin("CLIENT", "UNPAUSE")
        assert paused.read_response() == b"OK"


TRANSFER = library("redis.call('decr', keys[1]) redis.call('publish', 'moved', 1) return redis.call('incr', args[1])")
SIZE_OF_DATABASE_3 = library("redis.call('select', 3) return redis.call('dbsize')", "db", "size")


def call_when_served(server, *words):
    """For requests that may be repeated."""
    def attempt():
        with contextlib.suppress(redis.ResponseError):
            return connect(server)(*words)
    return wait_for(f"an answer to {words[:2]}", attempt)


def test_libraries_outlive_leaders_restarts_and_backups():
    for engine, other in ("memory", "rocksdb"), ("rocksdb", "memory"):
        with Cluster(3, engine, ["--groups", "3"]) as cluster, Repository() as repository:
            down = next(node for node in cluster.nodes if node.status()["groups"][0]["role"] == "leader")
            survivor = next(node for node in cluster.nodes if node is not down)
            connect(down)(*load(library("return 'old'")))
            down.kill()
            call_when_served(survivor, "FUNCTION", "LOAD", "REPLACE", TRANSFER)
            call_when_served(survivor, "FUNCTION", "LOAD", "REPLACE", SIZE_OF_DATABASE_3)
            down.start()
            cluster.wait_ready()
            client = connect(down)
            assert [client("FCALL", "f", 1, "account", f"to{i}") for i in range(12)] == [1] * 12
            assert client("GET", "account") == b"-12" and cluster.metric_sum("fluxkv_txn_committed_total") > 0
            assert client("FCALL", "size", 0) == 0 and client("DBSIZE") == 13
            libraries = client(*LIST, "WITHCODE")

            client("SAVE")
            for node in cluster.nodes:
                node.kill()
            for node in cluster.nodes:
                node.start()
            cluster.wait_ready()
            assert all(connect(node)(*LIST, "WITHCODE") == libraries for node in cluster.nodes)
            repository.create(cluster)
            with Cluster(1, other) as target:
                repository.restore(target, "--yes")
                client = connect(target.nodes[0])
                assert client(*LIST, "WITHCODE") == libraries and client("FCALL", "f", 1, "account", "to0") == 2


def test_each_command_needs_its_right():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        admin = connect(node)
        admin(*load(library("return redis.call('get', args[1])", flags="'no-writes'")))
        requests = {"fcall": ["FCALL", "f", 1, "a", "a"], "fcall_ro": ["FCALL_RO", "f", 1, "a", "a"],
                    "eval": ["EVAL", "return 1", 0], "function|list": LIST, "function|stats": STATS,
                    "function|dump": ["FUNCTION", "DUMP"], "function|kill": ["FUNCTION", "KILL"],
                    "function|load": ["FUNCTION", "LOAD", "x"], "function|delete": ["FUNCTION", "DELETE", "x"],
                    "function|restore": ["FUNCTION", "RESTORE", "x"], "function|flush": FLUSH}
        for granted in requests:
            admin("ACL", "SETUSER", granted, "on", ">x", "~a", "+get", f"+{granted}")
            for server in node, gateway:
                client = connect(server, username=granted, password="x")
                allowed = [right for right, words in requests.items() if "NoPermission" not in error_of(client, *words)]
                assert allowed == [granted], (granted, allowed)
                if granted.startswith("fcall"):
                    assert client(*requests[granted]) is None
                    assert "NoPermission" in error_of(client, granted, "f", 1, "b", "a")
                    assert "can't access" in error_of(client, granted, "f", 1, "a", "b")
        assert admin(*LIST) == []


def test_limits_of_time_size_and_memory():
    with Cluster(1) as cluster, concurrent.futures.ThreadPoolExecutor(1) as thread:
        node = cluster.nodes[0]
        client = connect(node)
        for top_level, error in (("while true do end", "FUNCTION LOAD timeout"),
                                 ("local s = ('x'):rep(2^30)", "not enough memory"),
                                 ("for i = 1, 1e9 do R('f' .. i, F) end", "may have 10000 functions"),
                                 (" " * (2 << 20), "at most 2097152 bytes")):
            assert error in error_of(client, *load(ALIASES + top_level))
        large = [library(" " * 1_500_000, name, name) for name in "abc"]
        assert [client(*load(code)) for code in large[:2]] == [b"a", b"b"]
        assert "all libraries may have" in error_of(client, *load(large[2])) and len(client(*LIST)) == 2
        client("MULTI")
        client(*load(ALIASES + "while true do end"))
        assert "load them before MULTI" in error_of(client, "FCALL", "a", 0) and "discarded" in error_of(client, "EXEC")

        client(*load(library("redis.call('set', 'k', 1) while true do end", "endless", "endless")))
        call = thread.submit(error_of, connect(node), "FCALL", "endless", 1, "k")
        call_when_served(node, "FUNCTION", "KILL")
        assert "killed" in call.result() and client("GET", "k") is None

        client(*load(library(SET)))
        client(*load(library("return 1", "ro", "reads", "'no-writes'")))
        client(*load(library(SET, "oom", "insists", "'allow-oom'")))
        client("CONFIG", "SET", "maxmemory", 1)
        wait_for("the limit", lambda: "OOM" in error_of(client, "SET", "k", 1))
        assert "OOM" in error_of(client, "FCALL", "f", 1, "k", 2) and "OOM" in error_of(client, *load(large[2]))
        assert client("FCALL", "reads", 0) == 1 and client("FCALL", "insists", 1, "k", 3) == b"OK"
        assert client(*FLUSH) == b"OK" and client("GET", "k") == b"3"


def test_libraries_wait_for_the_end_of_an_upgrade():
    cluster, _ = open_fixture("1053ce1/memory-snapshots")
    with cluster:
        cluster.start()
        with Gateway(cluster) as gateway:
            clients = [connect(cluster.nodes[0]), connect(gateway)]
            for client in clients:
                assert "version" in error_of(client, *load(library("return 1")))
                assert client(*FLUSH) == b"OK" and client(*LIST) == []
                assert "Function not found" in error_of(client, "FCALL", "f", 0)
            cluster.finalize()
            assert clients[0](*load(library("return 1"))) == b"lib"
            assert call_when_served(gateway, "FCALL", "f", 0) == 1
