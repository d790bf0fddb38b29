"""Goal: transactions and scripts behave as in Redis, are atomic, and do no harm whatever they ask for."""
import concurrent.futures
import hashlib
import json
import socket
import sys

import redis

from cluster import ROOT, Cluster, wait_for
from gateway import Gateway
from test_as_of import begin_feed

sys.path.insert(0, str(ROOT / "tests/differential"))
from resp_differential import Door, RedisServer  # noqa: E402

SLOW = "for i = 1, 5e6 do end "


def connect(server, **options):
    return redis.Redis(port=server.resp, single_connection_client=True, socket_timeout=30, **options)


def error_of(call, *arguments):
    try:
        return f"no error, but {call(*arguments)!r:.100}"
    except redis.RedisError as error:
        return f"{type(error).__name__}: {error}"


def talk(port, lines):
    """Empties the server, and sends the lines at once."""
    return Door(port).answers([{"inline": line + "\r\n"} for line in lines], 20)


DIALOGUES = """
MULTI|SET a 1|GET a|INCR a|APPEND a x|INCR a|MGET a b|TTL a|PING|ECHO x|EXEC|GET a
MULTI|MULTI|WATCH a|SET a 1|EXEC|EXEC|DISCARD
MULTI|SET a 1|NOSUCH|SET b 1|EXEC|EXISTS a b|MULTI|GET|EXEC
MULTI|SET a 1|EXEC x|EXEC|GET a|EXEC x
MULTI|SET a 1|SAVE|EXEC|GET a
MULTI|SET a 1 NOSUCH|SET b 1|EXEC|MULTI|EXEC
WATCH a|SET a 1|MULTI|EXEC|MULTI|EXEC
WATCH a|SET a 1|MULTI|NOSUCH|EXEC
WATCH a|SET a 1|MULTI|UNWATCH|SET b 1|EXEC|GET b
WATCH a|SET a 1|WATCH a|MULTI|EXEC
WATCH a|SET a 1|UNWATCH|MULTI|GET a|EXEC
WATCH a|SET a 1|MULTI|DISCARD|MULTI|GET a|EXEC
WATCH a|SET a 1|MULTI|RESET|MULTI|GET a|EXEC
SET a 1|WATCH a b|SETNX a 2|DEL b|PERSIST a|TOUCH a|SETRANGE a 0 ""|MULTI|GET a|EXEC
SET a 1|WATCH a|SET a 1|MULTI|EXEC|WATCH a|APPEND a ""|MULTI|EXEC|WATCH a|EXPIRE a 99|MULTI|EXEC
SET a 1|WATCH a|FLUSHALL|MULTI|EXEC|HSET h f 1|WATCH h|HSET h f 2|MULTI|EXEC
SET b 1|MULTI|MSETNX a 1 b 2 c 3|MSETNX a 1 a 2|MGET a b c|EXEC
SET a 1|MULTI|FLUSHDB|SET b 1|EXEC|MGET a b
MULTI|SET a 1|PUBLISH c m|GET a|DBSIZE|CLIENT SETNAME n|KEYS *|PING|EXEC|CLIENT GETNAME
SELECT 1|SELECT 0|MULTI|SELECT 1|SET a 1|EXEC|GET a|SELECT 0|GET a
MULTI|SET a 1|EVAL "return redis.call('incr', 'a')" 0|GET a|EVALSHA ffff 0|EVAL x -1|EXEC
WATCH a|SET a 1|MULTI|EVAL "return redis.call('incr', 'a')" 1 a|EXEC|GET a
MULTI|SCRIPT LOAD "return 1"|EVALSHA E0E1F9FABFC9D4800C877A703B823AC0578FF8DB 0|EXEC
EVAL "redis.call('set', 'a', 'x') redis.call('incr', 'a')" 0|GET a
EVAL "return {KEYS[1], ARGV[1], 3.9, true, false}" 1 k v|EVAL x 2 a|EVAL x y|EVAL "(" 0
EVAL_RO "return redis.call('set', 'a', 1)" 0|EVAL "return redis.call('multi')" 0|EVAL "return redis.call('get')" 0
SET ab 1|EVAL "redis.call('set', 'b', 1) return {redis.call('keys', 'a*'), redis.call('dbsize')}" 0
SET a 1|EVAL "for i = 1, 5e6 do end return redis.call('incr', 'a')" 0|SET a 7|GET a
EVAL "for i = 1, 3000 do redis.call('hset', 'h', i, i) end redis.call('rename', 'h', 'g')" 0|HLEN g|HGET g 77
HSET h f 1|EXPIREAT h 9999999999|COPY h g|EXPIRETIME g
EVAL "for i = 1, 200 do redis.call('hset', 'h', i, i) end" 0|EXPIREAT h 9999999999|COPY h g|EXPIRETIME g
MULTI|SET b 1|EVAL "for i = 1, 5e6 do end return redis.call('incr', 'a')" 0|EXEC|SET a 7|GET a
EVAL "#!lua flags=no-writes\\nreturn redis.pcall('set', 'a', 1)" 0|EVAL_RO "#!lua\\nreturn 1" 0|GET a
SCRIPT KILL|SCRIPT FLUSH x|SCRIPT LOAD|SCRIPT LOAD (|SCRIPT FLUSH|SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db
"""


def test_dialogues_are_those_of_redis():
    with RedisServer() as peer, Cluster(3, flags=["--groups", "1"]) as cluster, Gateway(cluster) as gateway:
        for line in DIALOGUES.strip().split("\n"):
            expected = talk(peer.port, line.split("|"))
            for node in (cluster.leader(), cluster.follower(), gateway):
                assert (got := talk(node.resp, line.split("|"))) == expected, (line, expected, got)
        in_resp3 = ["HELLO 3", 'EVAL "return {map = {a = {double = 1.5}}}" 0']
        assert b"%1\r\n$1\r\na\r\n,1.5\r\n" in talk(node.resp, in_resp3)


test_dialogues_are_those_of_redis.quick = True


def test_watches_and_loaded_scripts_outlive_a_leader_and_a_move():
    with Cluster(3, flags=["--groups", "2", "--shards", "2"]) as cluster:
        leader, stays = cluster.leader(), cluster.follower()
        plain = connect(stays)
        sha = connect(leader).script_load("return redis.call('incr', KEYS[1])")
        cluster.ctl("balance", "off")
        watchers = {}
        for key in ("{a}same", "{a}changed", "{b}same", "{b}changed", "{b}expires"):
            plain.set(key, 1, px=1500 if key == "{b}expires" else None)
            watchers[key] = plain.pipeline()
            watchers[key].watch(key)
        for shard in json.loads(cluster.ctl("-o", "json", "shard", "list")):
            cluster.ctl("shard", "move", str(shard["id"]), str(3 - shard["group"]), "--wait")
        leader.kill()
        plain.mset({"{a}changed": 1, "{b}changed": 1})
        wait_for("expiry", lambda: not plain.exists("{b}expires"))
        for key, watcher in watchers.items():
            watcher.multi()
            outcome = error_of(watcher.evalsha(sha, 1, key).execute)
            assert outcome.startswith("no error, but [2]" if key.endswith("same") else "WatchError"), (key, outcome)
        leader.start()
        cluster.wait_ready()
        again = connect(leader)
        assert again.script_exists(sha, "0" * 40) == [True, False] and again.evalsha(sha, 1, "{a}same") == 3
        plain.script_flush()
        wait_for("the flush on another node", lambda: again.script_exists(sha) == [False])


def test_a_flush_removes_the_script_of_an_eval_before_it_in_the_pipeline():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        for number in range(10):
            text = f"return {number}"
            assert client.pipeline(transaction=False).eval(text, 0).script_flush().execute() == [number, True]
            client.script_load("return 'a later write to the catalog'")
            assert client.script_exists(hashlib.sha1(text.encode()).hexdigest()) == [False]


def test_bad_scripts_write_nothing_and_hold_up_nobody_else():
    with Cluster(3, "rocksdb", ["--groups", "1"]) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        bad, good = connect(cluster.follower()), connect(cluster.leader())
        endless = "redis.call('set', 'k', 1) while true do pcall(function() while true do end end) end"
        running = pool.submit(error_of, bad.eval, endless, 1, "k")
        wait_for("the kill", lambda: "NOTBUSY" not in error_of(good.script_kill))
        assert "killed by user" in running.result()
        running = pool.submit(error_of, bad.eval, endless, 1, "k")
        while not running.done():
            served = good.eval("return redis.call('incr', KEYS[1])", 1, "other")
        assert "did not end in time" in running.result() and served > 20
        for rest, error in (("local s = 'x' while true do s = s .. s end", "bytes of memory"),
                            ("redis.call('setbit', 's', 2^31 + 8, 1) redis.call('bitop', 'not', 'n', 's')", "at most")):
            assert error in (got := error_of(bad.eval, "redis.call('set', 'k', 1) " + rest, 1, "k")), got
        assert "attempt to call field 'exit'" in error_of(bad.eval, "os.exit()", 0)
        assert "not allowed" in error_of(bad.eval, "redis.call('shutdown')", 0)
        assert "out of range" in error_of(bad.eval, "redis.call('select', 99) redis.call('set', 'k', 1)", 0)
        assert "over the limit" in error_of(bad.eval, "redis.call('get', ('k'):rep(70000))", 0)
        assert good.keys() == [b"other"]
        assert bad.evalsha(good.script_load("local n = 0\n" + "n = n + 1 -- a b\n" * 65536 + "return n"), 0) == 65536
        assert "at most" in error_of(bad.eval, " " * (3 << 20), 0)


def test_limits_of_size_and_memory():
    with Cluster(1, flags=["--groups", "1"]) as cluster:
        node = cluster.nodes[0]
        client = connect(node)
        answers = talk(node.resp, ["MULTI"] + ["INCR n"] * 1_048_577 + ["EXEC"])
        assert b"at most 1048576 commands" in answers and b"-EXECABORT" in answers and client.dbsize() == 0
        begin_feed(cluster, "default")
        bits = ["SETBIT bits 80000000 1"] + [f"SETBIT bits {i} 1" for i in range(40)]
        assert b"*42\r\n:0\r\n" in talk(node.resp, ["MULTI", *bits, "DEL bits", "EXEC"])
        bits = bits[:1] + ["BITOP NOT inverse bits"] * 40
        for queued, error in ((bits, b"too often"), (["COMMAND"] * 101, b"without keys"),
                              (["CLIENT REPLY OFF"], b"not allowed")):
            assert error in talk(node.resp, ["MULTI", "SET a 1", *queued, "EXEC"]) and client.dbsize() == 0, error
        talk(node.resp, ["MULTI"] + ["INCR n"] * 65_535 + ["EXEC"])
        assert client.get("n") == b"65535"
        client.set("large", "x" * (8 << 20))
        with socket.create_connection(("127.0.0.1", node.resp)) as deaf:
            deaf.sendall(b"EVAL \"return redis.call('get', KEYS[1])\" 1 large\r\n" * 40)
            wait_for("the end of a client that never reads", lambda: "does not read" in node.log.read_text())
        client.config_set("maxmemory", 1)
        wait_for("the limit", lambda: "memory" in error_of(client.set, "a", 1))
        assert "memory" in error_of(client.eval, "redis.call('set', 'b', 1)", 0)
        assert "memory" in error_of(client.eval, "redis.call('get', 'n') redis.call('set', 'b', 1)", 0)
        assert "memory" in error_of(client.pipeline().set("b", 1).execute) and not client.exists("b")
        assert client.eval("return redis.call('get', 'n') and redis.call('del', 'n')", 0) == 1


def test_rights_hold_inside_programs_and_through_a_gateway():
    with Cluster(3, flags=["--groups", "1"]) as cluster, Gateway(cluster) as gateway:
        admin = connect(cluster.leader())
        admin.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~app:*", "&news", "+@all", "-del")
        for node in cluster.nodes:
            wait_for("the user", lambda: "app" in connect(node).acl_users())
        admin.set("other", 1)
        for door in (gateway, cluster.follower()):
            app = connect(door, username="app", password="secret")
            assert app.pipeline().set("app:n", 1).eval("return redis.call('incr', 'app:n')", 0).execute() == [True, 2]
            assert app.evalsha(app.script_load("return 5"), 0) == 5
            assert "no permissions" in error_of(app.eval, "return 1", 1, "other")
            assert "can't access" in error_of(app.eval, SLOW + "redis.call('get', 'other')", 0)
            assert app.eval("return redis.call('keys', '*')", 0) == [b"app:n"]
            assert "can't run" in error_of(app.eval, "redis.call('del', 'app:n')", 0)
            assert "can't publish" in error_of(app.eval, "redis.call('publish', 'other', 1)", 0)
        listener = admin.pubsub()
        listener.subscribe("news")
        assert listener.get_message(timeout=10)["type"] == "subscribe"
        app.eval("redis.call('publish', 'news', 'once') " + SLOW, 0)
        app.pipeline().set("app:n", 1).publish("news", "next").execute()
        assert [listener.get_message(timeout=10)["data"] for _ in range(2)] == [b"once", b"next"]
        app.execute_command("MULTI")
        app.execute_command("APPEND", "app:n", "x")
        connect(door).execute_command("ACL", "SETUSER", "app", "-append")
        assert "rules changed" in str(app.execute_command("EXEC")[0]) and app.get("app:n") == b"1"


test_bad_scripts_write_nothing_and_hold_up_nobody_else.alone = True
