"""Goal: programs are whole, connections keep their order, and load gets backpressure, at nodes and gateways."""
import base64
import concurrent.futures
import contextlib
import http.client
import os
import re
import socket
import time

import redis

from cluster import Cluster, wait_for
from gateway import Gateway


def connect(server, **options):
    return redis.Redis(port=server.resp, single_connection_client=True, socket_timeout=60, **options)


def error_of(call, *arguments):
    try:
        return f"no error, but {call(*arguments)!r:.100}"
    except redis.RedisError as error:
        return str(error)


def pipelined(client, commands, transaction=False):
    pipeline = client.pipeline(transaction=transaction)
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute()


@contextlib.contextmanager
def doors(*flags, size=1):
    with Cluster(size, flags=list(flags)) as cluster, Gateway(cluster) as gateway:
        yield cluster, cluster.nodes[-1], gateway


def test_an_error_that_redis_would_not_raise_discards_the_program():
    steps = ["for i = 1, 50 do redis.call('incr', 'account' .. i) end redis.pcall('swapdb', 0, 1)",
             "redis.pcall('mo' .. 've', '{a}l', 1)",
             "redis.call('setbit', '{a}s', 2^31 + 8, 1) redis.pcall('bitop', 'not', '{a}n', '{a}s')",
             "redis.pcall('hset', '{a}h', string.rep('n', 70000), 1)", "redis.pcall('sel' .. 'ect', 1)",
             "redis.pcall('flushall')", "redis.call('flushdb') redis.call('set', 'a', 1) redis.pcall('flushall')",
             "redis.pcall('co' .. 'py', KEYS[1], '{a}c', 'db', 1)",
             "redis.pcall('get', '{a}' .. string.rep('k', 70000))",
             "redis.call('set', '{a}s', string.rep('s', 12000)) redis.pcall('lcs', '{a}s', '{a}s')"]
    transactions = [[("HSET", "{a}h", "n" * 70000, 1)],
                    [("SETBIT", "{a}s", 2**31 + 8, 1), ("BITOP", "NOT", "{a}n", "{a}s")]]
    with doors("--groups", "2") as (_, *servers):
        for client in map(connect, servers):
            for step in steps:
                error = error_of(client.eval, f"redis.call('incr', KEYS[1]) {step}", 1, "a")
                assert "nothing was written" in error and client.get("a") is None, (step, error)
            for commands in transactions:
                error = error_of(pipelined, client, [("INCR", "a"), *commands], True)
                assert not error.startswith("no error") and client.get("a") is None, (commands[0][0], error)
            assert client.eval("redis.pcall('nosuch') redis.pcall('get') return redis.call('incr', KEYS[1])", 1, "a")
            client.delete("a")


def test_a_script_flushes_and_scans():
    purge = """local cursor, pages = '0', 0
               repeat
                 local page = redis.call('scan', cursor, 'match', 'k*', 'count', 1000, 'type', 'string')
                 cursor, pages = page[1], pages + 1
                 if #page[2] > 0 then redis.call('del', unpack(page[2])) end
               until cursor == '0'
               return pages"""
    with doors("--request-timeout", "30s") as (_, node, gateway):
        client = connect(node)
        client.mset({f"k{i}": i for i in range(40_000)})
        client.hset("kh", "f", 1)
        assert 35 <= client.eval(purge, 0) <= 45 and client.keys() == [b"kh"]
        assert client.eval("return redis.call('randomkey')", 0) == b"kh"
        for client in map(connect, (node, gateway)):
            for pause in ("", "for i = 1, 5e6 do end"):
                client.set("old", 1)
                script = f"{pause} redis.call('flushdb') redis.call('incr', 'old') return redis.call('keys', '*')"
                assert client.eval(script, 0) == [b"old"] and client.get("old") == b"1"
            assert pipelined(client, [("SET", "a", 1), ("FLUSHDB",), ("EVAL", "return redis.call('incr', 'a')", 0)],
                             True)[2] == 1
            assert client.flushdb() and client.dbsize() == 0


def test_a_transaction_with_flushdb_is_whole_at_the_limit_of_results():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        commands = [("FLUSHDB",), ("SET", "k", bytes(4000)), *[("GET", "k")] * 5000, ("GETSET", "credit", 1)]
        assert "nothing was written" in error_of(pipelined, client, commands, True) and client.dbsize() == 0


def test_watch_notices_a_key_that_came_and_went():
    with doors() as (_, node, gateway):
        other = connect(node)
        for client in map(connect, (node, gateway)):
            for key, runs in (("voucher", False), ("another", True)):
                with client.pipeline() as transaction:
                    transaction.watch("voucher")
                    assert other.set(key, 1) and other.delete(key)
                    transaction.multi()
                    assert error_of(transaction.incr("paid").execute).startswith("no error") == runs


def test_a_pipeline_keeps_its_order_behind_slow_programs():
    with doors("--workers", "2", size=3) as (cluster, _, gateway), concurrent.futures.ThreadPoolExecutor() as pool:
        for client in map(connect, (cluster.follower(), gateway)):
            client.delete("n", "ready")
            commands = [("MULTI",), *[("APPEND", "n", "x")] * 6000, ("EXEC",), ("SETNX", "ready", 1), ("STRLEN", "n")]
            assert pipelined(client, commands)[-1] == 6000
            script = "for i = 1, 2e7 do end return redis.call('exists', 'flag') + redis.call('incr', KEYS[1]) * 0"
            client.delete("flag")
            slow = pool.submit(connect(cluster.leader()).eval, script, 1, "data")
            time.sleep(0.05)
            reader = connect(cluster.leader())
            writes = pool.submit(pipelined, client, [("SET", "data", 100), ("SET", "flag", 1)])
            wait_for("flag", lambda: reader.get("flag"))
            assert int(reader.get("data")) >= 100
            slow.result(), writes.result()


def test_a_pipeline_through_a_gateway_keeps_its_order_while_shards_move():
    with doors("--groups", "2", "--shards", "2", size=3) as (cluster, _, gateway):
        client = connect(gateway)
        cluster.ctl("balance", "off")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            moves = pool.submit(lambda: [cluster.ctl("shard", "move", str(shard), str(group), "--wait")
                                         for shard, group in ((1, 2), (2, 1), (1, 1), (2, 2))])
            count = 0
            while not moves.done() or count == 0:
                answers = pipelined(client, [("INCR", "a"), ("INCR", "b")] * 100)
                assert answers == [count + i // 2 + 1 for i in range(200)]
                count += 100
            moves.result()


def test_a_program_that_only_reads_sees_no_later_write_of_its_pipeline():
    def write_and_read(server):
        client, key, number = connect(server), f"k{server.resp}", 0
        while not transfers.done():
            numbers = range(number, number := number + 50)
            reads = [[("EVAL", "return redis.call('get', KEYS[1])", 1, key)], [("MULTI",), ("GET", key), ("EXEC",)]]
            replies = pipelined(client, [each for n in numbers for each in (("SET", key, n), *reads[n % 2])])
            values = [each for each in replies if each not in (True, b"OK", b"QUEUED")]
            seen = [each[0] if isinstance(each, list) else each for each in values]
            assert seen == [b"%d" % n for n in numbers]

    def transfer():
        for node in cluster.nodes * 5:
            cluster.ctl("transfer-leader", "--group", "1", "--to", node.name)
            time.sleep(0.1)

    with Cluster(3) as cluster, concurrent.futures.ThreadPoolExecutor(4) as pool:
        transfers = pool.submit(transfer)
        list(pool.map(write_and_read, cluster.nodes))
        transfers.result()


def test_a_pipeline_may_take_longer_than_the_request_timeout():
    script = ("local function now() local t = redis.call('time') return t[1] + t[2] / 1e6 end "
              "local began = now() while now() < began + 0.02 do end return redis.call('incr', KEYS[1])")
    with Cluster(3, flags=["--request-timeout", "2s"]) as cluster:
        cluster.ctl("balance", "off")
        follower = cluster.follower()
        cluster.join("n4")  # has no replica
        cluster.wait_ready()
        for node in (follower, cluster.nodes[-1]):
            assert pipelined(connect(node), [("EVAL", script, 1, node.name)] * 150) == list(range(1, 151))


def test_more_workers_do_not_spread_the_keys():
    with Cluster(3, flags=["--workers", "4"]) as cluster:
        cluster.join("n4")
        cluster.wait_ready()
        client = connect(cluster.nodes[-1])
        assert len(pipelined(client, [("INCR", f"k{i}") for i in range(100)], True)) == 100
        assert len(cluster.nodes[0].status()["groups"]) == 2  # with the controller's


def test_small_commands_on_large_values_are_all_served():
    with Cluster(1, "rocksdb") as cluster:
        client = connect(cluster.nodes[0])
        assert pipelined(client, [("SETBIT", "bits", 10_000_000 - i, 1) for i in range(400)]) == [0] * 400
        value = b"v" * 100_000
        commands = [("SET", "k", value), *[("GETEX", "k", "EX", 100)] * 200, *[("GET", "k")] * 400]
        assert pipelined(client, commands)[1:] == [value] * 600


def test_a_client_may_write_its_whole_pipeline_before_it_reads():
    with Cluster(1) as cluster, socket.create_connection(("127.0.0.1", cluster.nodes[0].resp), 60) as connection:
        key = b"k" * 200
        connect(cluster.nodes[0]).set(key, b"v" * 500)
        connection.sendall((b"GET " + key + b"\r\n") * 100_000)
        connection.shutdown(socket.SHUT_WR)
        assert sum(map(len, iter(lambda: connection.recv(1 << 20), b""))) == 100_000 * 508


def test_old_scripts_make_room_for_new_ones():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        library = "#!lua name=old\nredis.register_function('f', function() return 7 end)"
        client.execute_command("FUNCTION", "LOAD", library)
        shas = [client.script_load(f"return {i} --" + "x" * 1_000_000) for i in range(45)]
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        cluster.wait_ready()
        client = connect(cluster.nodes[0])
        assert client.evalsha(shas[-1], 0) == 44 and 25 <= sum(client.script_exists(*shas)) <= 33
        assert client.execute_command("FCALL", "f", 0) == 7


def test_caches_leave_room_for_writes():
    # Without syncs, the writes come before the first tick of the new groups.
    for engine, flags, keys in (("rocksdb", [], 1500), ("memory", ["--groups", "8"], 10),
                                ("memory", ["--groups", "8", "--fsync", "no"], 10)):
        with Cluster(1, engine, flags=["--max-memory", "64MiB", *flags]) as cluster:
            client = connect(cluster.nodes[0])
            for i in range(1500):
                assert client.set(f"k{i % keys * 7 + i // keys % 7}", bytes(70_000))
            for key in client.scan_iter(count=1000):
                assert len(client.get(key)) == 70_000 and client.set("small", 1) and client.delete("small")


def test_rocksdb_frees_the_disk_after_flushall():
    with Cluster(1, "rocksdb", flags=["--max-memory", "64MiB"]) as cluster, open("/dev/urandom", "rb") as noise:
        def stored():
            with contextlib.suppress(FileNotFoundError):
                return sum(path.stat().st_size for path in cluster.dir.rglob("*.sst"))
            return 10**7

        client = connect(cluster.nodes[0])
        for i in range(300):
            client.set(f"k{i}", noise.read(100_000))
        wait_for("files", lambda: stored() > 10**7)
        client.flushall()
        wait_for("free space", lambda: stored() < 10**6)


def test_a_quiet_node_frees_its_log_and_snapshots_after_flushall():
    segment = 64 * 2**20

    def stored(cluster):
        with contextlib.suppress(FileNotFoundError):
            return sum(path.stat().st_size for path in cluster.dir.rglob("*") if path.is_file())
        return 100 * segment

    with Cluster(1) as memory, Cluster(1, "rocksdb") as rocksdb:
        for cluster in (memory, rocksdb):
            client = connect(cluster.nodes[0])
            for i in range(280):
                client.set(f"k{i}", os.urandom(2**20))
            assert stored(cluster) > 5 * segment
            client.flushall()
            client.set("later", 1)
        for cluster in (memory, rocksdb):
            wait_for("free space", lambda: stored(cluster) < 3.5 * segment, 60)
            cluster.nodes[0].kill()
            cluster.nodes[0].start()
            cluster.wait_ready()
            assert connect(cluster.nodes[0]).keys() == [b"later"]


def test_a_transaction_lists_the_keys_of_its_own_moment():
    with doors(size=3) as (_, node, gateway):
        for client in (connect(node), connect(gateway), connect(node, db=2)):
            assert client.flushdb() and client.set("old", 1)
            commands = [("KEYS", "*"), ("RANDOMKEY",), ("SCAN", 0), ("DBSIZE",), ("SET", "new", 1), ("DBSIZE",)]
            assert pipelined(client, commands, True) == [[b"old"], b"old", (0, [b"old"]), 1, True, 2]
            assert pipelined(client, [("DBSIZE",), ("FLUSHDB",), ("DBSIZE",)], True) == [2, True, 0]
            assert pipelined(client, [("RANDOMKEY",), ("SET", "k", 1), ("DBSIZE",), ("FLUSHALL",)], True) == [
                None, True, 1, True]
            assert client.dbsize() == 0


def test_a_transaction_lists_more_keys_than_a_script_can_return():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        for first in range(0, 2400, 100):
            client.mset({f"{number:010000}": "" for number in range(first, first + 100)})
        commands = [("MULTI",), ("KEYS", "0*"), ("INCR", "count"), ("EXEC",), ("GET", "count")]
        client.response_callbacks = {}
        *_, (keys, count), after = pipelined(client, commands, False)
        assert (len(keys), count, after) == (2400, 1, b"1")


def test_only_an_unknown_subcommand_discards_a_transaction():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        client.response_callbacks = {}
        for name in "ACL CLIENT CLUSTER COMMAND CONFIG FUNCTION LATENCY MEMORY OBJECT PUBSUB SCRIPT SLOWLOG".split():
            assert "unknown subcommand" in error_of(pipelined, client, [("SET", "k", 1), (name, "WRONG")], True)
            assert client.exists("k") == 0
            lines = client.execute_command(name, "HELP")[1:]
            client.execute_command("MULTI")
            for line in lines:
                if known := re.match(rb"[A-Z][A-Z-]+\b", line):
                    assert "unknown" not in error_of(client.execute_command, name, known[0]), (name, line)
            client.execute_command("DISCARD")


def test_flushall_empties_a_keyspace_of_users_that_is_named_streams():
    with Cluster(1) as cluster:
        cluster.ctl("keyspace", "create", "streams")
        client = connect(cluster.nodes[0], db="streams")
        assert client.set("video", 1) and client.flushall() and client.dbsize() == 0


def test_an_application_turns_on_events_of_keys_through_a_gateway():
    name = "notify-keyspace-events"
    with doors(size=3) as (cluster, _, gateway):
        client = connect(gateway)
        assert client.config_get(name) == {name: ""}
        assert "CONFIG SET failed" in error_of(client.config_set, name, "?")
        assert client.config_set(name, "Egx")
        for server in (gateway, *cluster.nodes):
            wait_for("the setting", lambda: connect(server).config_get("*")[name] == "gxE")
        subscriber = redis.Redis(port=gateway.resp).pubsub()
        subscriber.subscribe("__keyevent@0__:expired")
        assert subscriber.get_message(timeout=20)["type"] == "subscribe"
        client.set("session", 1, px=10)
        assert subscriber.get_message(timeout=20)["data"] == b"session"


def subscribed(server, *patterns, **options):
    subscriber = redis.Redis(port=server.resp, **options).pubsub()
    for pattern in patterns:
        subscriber.psubscribe(pattern)
        assert subscriber.get_message(timeout=20)["type"] == "psubscribe"
    return subscriber


def test_a_large_message_for_many_patterns_disconnects_nobody_at_a_gateway():
    with doors() as (_, node, gateway):
        subscribers = [subscribed(gateway, pattern) for pattern in ("a*", "*c", "a?c", "?b?", "ab*", "other")]
        payload = b"x" * 8_000_000
        connect(node).publish("abc", payload)
        connect(node).publish("other", "small")
        assert [each.get_message(timeout=20)["data"] for each in subscribers] == [payload] * 5 + [b"small"]


def test_a_subscriber_at_a_gateway_may_become_another_user():
    with doors() as (_, node, gateway), socket.create_connection(("127.0.0.1", gateway.resp), 20) as connection:
        def expect(text):
            seen = b""
            while text not in seen:
                seen += connection.recv(4096)
                assert b"NOPERM" not in seen, seen

        connect(node).execute_command("ACL", "SETUSER", "u1", "on", ">x", "&a", "+@all")
        connect(node).execute_command("ACL", "SETUSER", "u2", "on", ">x", "&a", "&b", "+@all")
        connection.sendall(b"HELLO 3 AUTH u1 x\r\nSUBSCRIBE a\r\nAUTH u2 x\r\nSUBSCRIBE b\r\n")
        expect(b"b\r\n:2\r\n")
        for channel in ("a", "b"):
            connect(node).publish(channel, f"for {channel}")
            expect(f"for {channel}".encode())


def test_only_refusals_of_a_gateway_are_logged_as_such():
    with doors() as (_, node, gateway):
        admin = connect(node)
        admin.execute_command("ACL", "SETUSER", "shop", "on", ">x", "~shop:*", "+@all")
        admin.mset({"shop:1": 1, "other": 2})
        assert connect(gateway, username="shop", password="x").keys() == [b"shop:1"]
        assert admin.acl_log() == []
        login = {"Authorization": "Basic " + base64.b64encode(b"shop:x").decode()}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=20)) as connection:
            connection.request("GET", "/kv/other", headers=login)
            assert connection.getresponse().status == 403
        assert [entry["client-info"]["cmd"] for entry in admin.acl_log()] == ["http"]


def test_a_gateway_passes_what_a_user_was_granted():
    commands = [("INCR", "n"), ("DECR", "n"), ("DECRBY", "n", 2), ("SETEX", "k", 99, "v"), ("SETNX", "k", 1),
                ("GETSET", "k", 2), ("MSET", "k", 1, "l", 2), ("MSETNX", "m", 1), ("PEXPIRE", "k", 99999),
                ("PERSIST", "k"), ("TTL", "k"), ("TYPE", "k"), ("GETRANGE", "k", 0, 1), ("SETBIT", "b", 1, 1),
                ("GETBIT", "b", 1), ("HMSET", "h", "f", 1), ("HGET", "h", "f"), ("HEXISTS", "h", "f"),
                ("LCS", "k", "l"), ("RENAMENX", "l", "l2"), ("UNLINK", "k"), ("FLUSHDB",)]
    with doors() as (_, node, gateway):
        admin = connect(node)
        for name, *_ in commands:
            admin.execute_command("ACL", "SETUSER", name, "on", "nopass", "~*", f"+{name}")
        for command in commands:
            client = connect(gateway, username=command[0], password="any")
            client.execute_command(*command)
            assert "no permissions" in error_of(client.get, "k")


def test_strlen_needs_no_other_right_at_a_gateway():
    with doors() as (_, node, gateway):
        connect(node).execute_command("ACL", "SETUSER", "measurer", "on", "nopass", "~*", "+strlen", "+select",
                                      "+multi", "+exec")
        for db in (0, 1):
            connect(node, db=db).mset({"empty": "", "long": "x" * 1_000})
            connect(node, db=db).hset("hash", "a", 1)
            client = connect(gateway, username="measurer", password="any")
            wait_for("the keyspace at the gateway", lambda c=client, d=db: "no error" in error_of(c.select, d))
            assert [client.strlen(key) for key in ("missing", "empty", "long")] == [0, 0, 1_000]
            assert pipelined(client, [("STRLEN", "long"), ("STRLEN", "missing")], True) == [1_000, 0]
            assert "WRONGTYPE" in error_of(client.strlen, "hash")
            assert "no permissions" in error_of(client.get, "long")


def test_a_gateway_finds_the_scripts_of_the_cluster_and_sees_their_writes():
    with Cluster(1) as cluster, Gateway(cluster, "--cache-bytes", "1MiB") as gateway:
        sha = connect(cluster.nodes[0]).script_load("return redis.call('incr', 'undeclared')")
        client = connect(gateway)
        assert client.script_exists(sha, "0" * 40) == [True, False]
        for count in (1, 2):
            assert client.evalsha(sha, 0) == count
            assert gateway.ask("GET", "/kv/undeclared", Cache_Control="max-age=600").body == str(count).encode()


def test_a_user_of_some_keys_lists_them_through_a_gateway():
    own = {b"shop:%d" % number for number in range(300)}
    with Cluster(1, flags=["--groups", "2"]) as cluster:
        node = cluster.nodes[0]
        cluster.ctl("keyspace", "create", "ordered", "--kind", "range")
        for rules in ("lister ~shop:* +@all", "scanner ~shop:* +scan +select"):
            connect(node).execute_command(f"ACL SETUSER {rules} on nopass")
        with Gateway(cluster) as gateway:
            for database in (0, "ordered"):
                others = (f"{name}:{number}" for name in ("bank", "zoo") for number in range(1200))
                connect(node, db=database).mset(dict.fromkeys([*own, *others], 1))
                lister, scanner = (connect(gateway, db=database, username=name, password="any")
                                   for name in ("lister", "scanner"))
                assert sorted(scanner.scan_iter(count=50)) == sorted(lister.keys()) == sorted(own)
                assert lister.randomkey() in own | ({None} if database else set())


def test_a_gateway_creates_numbered_databases():
    with doors() as (_, node, gateway):
        connect(node).execute_command("ACL SETUSER narrow on nopass ~* +@all -select +select|0")
        assert "no permissions" in error_of(connect(gateway, username="narrow", password="any").select, 2)
        assert connect(gateway, db=1).set("k", "in 1")
        assert connect(node, db=1).get("k") == b"in 1" and connect(node).get("k") is None


def test_scripts_are_loaded_and_flushed_through_a_gateway():
    with doors(size=3) as (cluster, node, gateway), Gateway(cluster) as other:
        sha = connect(gateway).script_load("return 7")
        assert [connect(door).evalsha(sha, 0) for door in (*cluster.nodes, other)] == [7] * 4
        connect(node).execute_command("ACL", "SETUSER", "loader", "on", "nopass", "+script|load")
        wait_for("the user at all nodes", lambda: all("loader" in connect(each).acl_users() for each in cluster.nodes))
        loader = connect(gateway, username="loader", password="any")
        assert connect(node).script_exists(loader.script_load("return 8")) == [True]
        assert "no permissions" in error_of(loader.script_flush)
        assert connect(gateway).script_flush()
        assert connect(gateway).script_exists(sha) == [False]
        wait_for("the flush", lambda: not any(connect(each).script_exists(sha)[0] for each in cluster.nodes))


def test_a_slow_script_does_not_open_the_breaker():
    script = ("local function now() local t = redis.call('time') return t[1] + t[2] / 1e6 end "
              "local began = now() while now() < began + 1.5 do end")
    for rights in ("+@all", "+incr"):  # the second user may not read the key
        with doors() as (_, node, gateway), concurrent.futures.ThreadPoolExecutor() as pool:
            connect(node).execute_command("ACL", "SETUSER", "writer", "on", "nopass", "~*", rights, "+eval", "+time")
            slow = pool.submit(connect(gateway, username="writer", password="any").eval, script, 1, "k")
            time.sleep(0.1)
            assert len(pipelined(connect(gateway, username="writer", password="any"), [("INCR", "k")] * 100)) == 100
            slow.result()
            assert "circuit breaker" not in gateway.log.read_text()
