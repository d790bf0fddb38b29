"""Goal: blocking commands serve their waiters in order and lose no element, and collections outlive failures."""
import collections
import contextlib
import json
import resource
import socket
import time

import redis

from backups import Repository
from cluster import Cluster, wait_for
from gateway import Gateway
from test_redis import RedisServer
from test_resp_door import bulk

# The command that waits, the write that ends the wait, and the command that counts the elements.
WAITS = [("BLPOP {key} 0", "RPUSH {key} {element}", "LLEN"), ("BRPOP {key} 0", "LPUSH {key} {element}", "LLEN"),
         ("BLMOVE {key} taken LEFT RIGHT 0", "RPUSH {key} {element}", "LLEN"),
         ("BRPOPLPUSH {key} taken 0", "RPUSH {key} {element}", "LLEN"),
         ("BLMPOP 0 1 {key} LEFT", "RPUSH {key} {element}", "LLEN"),
         ("BZPOPMIN {key} 0", "ZADD {key} 1 {element}", "ZCARD"),
         ("BZPOPMAX {key} 0", "ZADD {key} 1 {element}", "ZCARD"),
         ("BZMPOP 0 1 {key} MIN", "ZADD {key} 1 {element}", "ZCARD"),
         ("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS {key} >", "XADD {key} * f {element}", None)]

# A way to call each command on the keys a and b.
CALLS = """LPUSH a x, RPUSH a x, LPUSHX a x, RPUSHX a x, LPOP a, RPOP a, LLEN a, LINDEX a 0, LSET a 0 x, LRANGE a 0 1,
LTRIM a 0 1, LINSERT a BEFORE x y, LREM a 0 x, LPOS a x, LMOVE a b LEFT LEFT, RPOPLPUSH a b, LMPOP 2 a b LEFT,
BLPOP a b 0.001, BRPOP a b 0.001, BLMOVE a b LEFT LEFT 0.001, BRPOPLPUSH a b 0.001, BLMPOP 0.001 2 a b LEFT,
SADD a x, SREM a x, SCARD a, SMEMBERS a, SISMEMBER a x, SMISMEMBER a x, SMOVE a b x, SPOP a, SRANDMEMBER a, SSCAN a 0,
SINTER a b, SUNION a b, SDIFF a b, SINTERSTORE a b, SUNIONSTORE a b, SDIFFSTORE a b, SINTERCARD 2 a b,
ZADD a 1 x, ZINCRBY a 1 x, ZREM a x, ZCARD a, ZSCORE a x, ZMSCORE a x, ZRANK a x, ZREVRANK a x, ZCOUNT a 0 1,
ZLEXCOUNT a - +, ZRANGE a 0 1, ZREVRANGE a 0 1, ZRANGEBYSCORE a 0 1, ZREVRANGEBYSCORE a 1 0, ZRANGEBYLEX a - +,
ZREVRANGEBYLEX a + -, ZRANGESTORE a b 0 1, ZREMRANGEBYRANK a 0 1, ZREMRANGEBYSCORE a 0 1, ZREMRANGEBYLEX a - +,
ZPOPMIN a, ZPOPMAX a, ZMPOP 2 a b MIN, BZPOPMIN a b 0.001, BZPOPMAX a b 0.001, BZMPOP 0.001 2 a b MIN, ZRANDMEMBER a,
ZSCAN a 0, ZUNION 2 a b, ZINTER 2 a b, ZDIFF 2 a b, ZINTERCARD 2 a b, ZUNIONSTORE a 1 b, ZINTERSTORE a 1 b,
ZDIFFSTORE a 1 b, XADD a * f v, XLEN a, XRANGE a - +, XREVRANGE a + -, XDEL a 1, XTRIM a MAXLEN 0, XSETID a 1,
XREAD STREAMS a b 0 0, XREAD BLOCK 1 STREAMS a b $ $, XGROUP CREATE a g 0, XGROUP DESTROY a g,
XREADGROUP GROUP g c STREAMS a b > >, XACK a g 1, XPENDING a g, XCLAIM a g c 0 1, XAUTOCLAIM a g c 0 0,
XINFO STREAM a, XINFO GROUPS a, PFADD a x, PFCOUNT a b, PFMERGE a b, GEOADD a 1 1 x, GEOPOS a x, GEOHASH a x,
GEODIST a x y, GEOSEARCH a FROMMEMBER x BYRADIUS 1 m, GEOSEARCHSTORE a b FROMMEMBER x BYRADIUS 1 m,
GEORADIUS a 1 1 1 m, GEORADIUS a 1 1 1 m STORE b, GEORADIUS_RO a 1 1 1 m, GEORADIUSBYMEMBER a x 1 m STOREDIST b,
SORT a, SORT a STORE b, SORT_RO a BY nosort""".split(",")

# Writes with all events of keys, and writes that change nothing and so have none.
WRITES = """RPUSH l a b c d e f, LPUSH l z, LPUSHX l y, RPUSHX none x, LPOP l, RPOP l 2, LSET l 0 x,
LINSERT l AFTER x w, LINSERT l AFTER none w, LREM l 0 w, LREM l 0 none, LMOVE l l2 LEFT RIGHT, BRPOPLPUSH l l2 1,
BLPOP l2 1, LMPOP 1 l2 RIGHT, LTRIM l 0 0, LTRIM l 1 0, SADD s a b c, SADD s a, SREM s a, SREM s none, SMOVE s s2 b,
SUNIONSTORE s3 s s2, SDIFFSTORE s3 s s2, SINTERSTORE s3 s s2, SPOP s, ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g, ZADD z 1 a,
ZINCRBY z 0.5 a, ZADD z INCR 0.25 a, ZUNIONSTORE z2 1 z, ZINTERSTORE z2 1 z, ZDIFFSTORE z2 1 z, ZRANGESTORE z2 z 0 0,
ZREMRANGEBYLEX z2 - +, ZREM z a, ZPOPMIN z, BZPOPMAX z 1, ZREMRANGEBYRANK z 0 0, ZREMRANGEBYSCORE z 4 4,
ZMPOP 1 z MIN COUNT 9, XADD x 1 f v, XADD x 2 f v, XADD x MAXLEN 2 3 f v, XGROUP CREATE x g 0,
XREADGROUP GROUP g c STREAMS x >, XACK x g 2, XGROUP CREATECONSUMER x g d, XGROUP DELCONSUMER x g d, XGROUP SETID x g 0,
XGROUP DESTROY x g, XDEL x 2, XDEL x 2, XTRIM x MAXLEN 0, XSETID x 9, RENAME x x2, DEL x2,
PFADD p a, PFADD p a, PFMERGE p2 p, GEOADD g 1 1 a, GEORADIUS g 1 1 9 km STORE g2, SORT g ALPHA STORE l,
GEOSEARCHSTORE g2 g FROMMEMBER a BYBOX 1 1 m, GEORADIUS g 9 9 1 m STORE g2, SORT none STORE l, SETBIT b 999999 1,
APPEND b x, SET end 1""".split(",")


class Client:
    """One connection, which returns replies as they come, and errors as text."""

    def __init__(self, port, **options):
        self.connection = redis.Connection(port=port, socket_timeout=20, decode_responses=True, **options)

    def send(self, *words):
        """A single word is split at its spaces."""
        self.connection.send_command(*(words[0].split() if len(words) == 1 else words))
        return self

    def reply(self):
        try:
            return self.connection.read_response()
        except (redis.ResponseError, redis.AuthenticationError) as error:
            return f"{type(error).__name__}: {error}"

    def __call__(self, *words):
        return self.send(*words).reply()

    def close(self):
        self.connection.disconnect()


def blocked_clients(server):
    with redis.Redis(port=server.resp, socket_timeout=20) as client:
        return client.info("clients")["blocked_clients"]


def wait_until_blocked(server, count):
    wait_for(f"{count} blocked clients", lambda: blocked_clients(server) == count)


def waiter(server, command, **options):
    """Returns a client that is blocked in the command. Its `id` is that of CLIENT ID."""
    before = blocked_clients(server)
    client = Client(server.resp, **options)
    client.id = client("CLIENT ID")
    client.send(command)
    wait_until_blocked(server, before + 1)
    return client


def last_word(reply):
    """Returns the element that a blocking command has delivered. It is the last word but for a score."""
    if isinstance(reply, list):
        return last_word(reply[-2] if reply[-1] == "1" else reply[-1])
    return reply


def prepare(client, key, wait):
    if wait.startswith("XREADGROUP"):
        assert client(f"XGROUP CREATE {key} g $ MKSTREAM") == "OK"
    return wait.format(key=key)


def create_keyspace_of_one_shard(cluster):
    """Creates database 1."""
    cluster.ctl("balance", "off")
    cluster.ctl("keyspace", "create", "1", "--shards", "1")
    for node in cluster.nodes:
        wait_for("the keyspace", lambda n=node: shard_of_database(cluster, "1", [n]))


def shard_of_database(cluster, name, through=None):
    shards = json.loads(cluster.ctl("-o", "json", "shard", "list", through=through))
    return next((shard for shard in shards if shard["keyspace"] == name), None)


def move_shard(cluster):
    """Moves database 1 to the other one of two groups."""
    shard = shard_of_database(cluster, "1")
    cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 2 + 1))


def leader_of(cluster, group):
    def leads(node):
        return any(each["id"] == group and each["role"] == "leader" for each in node.status()["groups"])
    return wait_for("leader", lambda: next(filter(leads, cluster.running()), None))


def test_waiters_are_served_in_order_of_arrival():
    with Cluster() as cluster, Gateway(cluster) as gateway:
        servers = [cluster.nodes[2], gateway, cluster.nodes[0], cluster.nodes[1]] * 2
        writer = Client(cluster.nodes[1].resp)
        for number, (wait, write, _) in enumerate(WAITS):
            key, waiters = f"queue{number}", []
            command = prepare(writer, key, wait)
            for server in servers:
                waiters.append(waiter(server, command))
                # The wait of another client takes the same way, and makes the next time of arrival a later one.
                assert Client(server.resp)("BLPOP other 0.005") is None
            for place, client in enumerate(waiters):
                writer(write.format(key=key, element=f"job{place}"))
                assert last_word(client.reply()) == f"job{place}", (command, place)
        assert writer("LLEN taken") == 2 * len(servers)

        readers = [waiter(server, "XREAD BLOCK 0 STREAMS news 0") for server in servers]
        writer("XADD news 1-1 f v")
        assert [reader.reply() for reader in readers] == [[["news", [["1-1", ["f", "v"]]]]]] * len(servers)


def test_waiters_come_before_the_commands_behind_a_push():
    with Cluster() as cluster, Gateway(cluster) as gateway:
        servers = [gateway, *cluster.nodes]
        for server in servers:
            for wait, push, rob in (("BLPOP q 0", "RPUSH q a b c d", "LPOP q"),
                                    ("BRPOP q 0", "LPUSH q a b c d", "DEL q"),
                                    ("BZPOPMIN q 0", "ZADD q 1 a 1 b 1 c 1 d", "ZPOPMIN q")):
                waiters = []
                for each in servers:
                    waiters.append(waiter(each, wait))
                    assert Client(each.resp)("BLPOP other 0.005") is None
                writer = Client(server.resp)
                writer.connection.send_packed_command([f"{push}\r\n{rob}\r\n".encode()])
                assert writer.reply() == 4 and not writer.reply(), (wait, rob)
                assert [last_word(each.reply()) for each in waiters] == list("abcd"), wait


def test_a_waiter_with_a_count_is_not_overtaken():
    with Cluster() as cluster:
        first = waiter(cluster.follower(), "BLMPOP 0 1 queue LEFT COUNT 3")
        second = waiter(cluster.leader(), "BLMPOP 0 1 queue LEFT COUNT 3")
        writer = Client(cluster.leader().resp)
        writer("RPUSH queue a b c")
        assert first.reply() == ["queue", ["a", "b", "c"]]
        writer("RPUSH queue d")
        assert second.reply() == ["queue", ["d"]]


def test_every_kind_of_write_wakes_a_waiter():
    with Cluster() as cluster:
        node, writer = cluster.follower(), Client(cluster.leader().resp)
        for writes in (["RPUSH other job", "RENAME other queue"], ["RPUSH source job", "COPY source queue"],
                       ["LMOVE source queue LEFT LEFT"], ["MULTI", "RPUSH queue job", "EXEC"],
                       ["EVAL redis.call('rpush','queue','job') 0"],
                       ["MULTI", "RPUSH queue early", "DEL queue", "EXEC", "SET queue text", "DEL queue",
                        "RPUSH queue job"]):
            client = waiter(node, "BLPOP queue 0").send("PING")
            for write in writes:
                writer(write)
            assert [client.reply(), client.reply()] == [["queue", "job"], "PONG"], writes

        first, second = waiter(node, "BLMOVE a b LEFT LEFT 0"), waiter(node, "BLPOP b 0")
        writer("RPUSH a job")
        assert [first.reply(), second.reply()] == ["job", ["b", "job"]]

        for keys in ("high low", "low high"):
            client = waiter(node, f"BLPOP {keys} 0")
            for write in ("MULTI", "DEL high low", "RPUSH high job", "RPUSH low job", "EXEC"):
                writer(write)
            assert client.reply() == [keys.split()[0], "job"]
            writer("DEL high low")

        for write, error in (("XGROUP DESTROY stream g", "NOGROUP"), ("DEL stream", "NOGROUP"),
                             ("SET stream v", "WRONGTYPE")):
            client = waiter(node, prepare(writer, "stream", WAITS[-1][0]))
            writer(write)
            assert error in client.reply(), write


def test_waits_end_without_taking_anything():
    with Cluster() as cluster, Gateway(cluster) as gateway:
        for place, server in enumerate((cluster.leader(), cluster.follower(), gateway)):
            other = Client(server.resp)
            began = time.monotonic()
            assert other("BLPOP empty 0.2") is None and other("XREAD BLOCK 100 STREAMS empty $") is None
            assert time.monotonic() - began >= 0.29

            for number, (wait, write, count) in enumerate(WAITS):
                key = f"queue{place}.{number}"
                command = prepare(other, key, wait)
                assert other("EVAL", "return redis.call(unpack(ARGV))", 0, *command.split()) is None
                assert [other("MULTI"), other(command), other("EXEC")] == ["OK", "QUEUED", [None]]
                gone, timed_out, failed = (waiter(server, command) for _ in range(3))
                gone.close()
                assert other(f"CLIENT UNBLOCK {timed_out.id}") == 1 and timed_out.reply() is None
                assert other(f"CLIENT UNBLOCK {failed.id} ERROR") == 1 and "UNBLOCKED" in failed.reply()
                assert other(f"CLIENT UNBLOCK {failed.id}") == 0 and failed("PING") == "PONG"
                wait_until_blocked(server, 0)
                with socket.create_connection(("127.0.0.1", server.resp), timeout=20) as half_closed:
                    half_closed.sendall(bulk(*command.split()))
                    wait_until_blocked(server, 1)
                    half_closed.shutdown(socket.SHUT_WR)
                    wait_until_blocked(server, 0)
                other(write.format(key=key, element="job"))
                assert count is None or other(count, key) == 1, command
                assert last_word(other(command)) == "job", command


def test_a_client_waits_for_keys_of_several_groups():
    with Cluster(flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        writer, keys = Client(cluster.nodes[0].resp), [f"queue{i}" for i in range(12)]
        for key in keys[1:]:
            client = waiter(cluster.nodes[1], f"BLMOVE {keys[0]} {key} LEFT LEFT 0")
            writer("LPUSH", keys[0], "job")
            assert client.reply() == "job" and writer("EXISTS", keys[0]) == 0 and writer("LPOP", key) == "job"
        command = f"BRPOP {' '.join(keys)} 0"
        for server in (cluster.nodes[1], gateway):
            for key in keys:
                client = waiter(server, command)
                writer("LPUSH", key, "job")
                assert client.reply() == [key, "job"]
            for key in reversed(keys):
                writer("LPUSH", key, "job")
            assert [client(command)[0] for _ in keys] == keys

            client = waiter(server, command)
            for key in keys:
                writer.send("LPUSH", key, "job")
            assert [writer.reply() for _ in keys] == [1] * len(keys) and client.reply()[1] == "job"
            assert writer("DEL", *keys) == len(keys) - 1, "one wait takes one element"


def test_a_wait_for_many_keys_of_one_group_takes_few_requests():
    with Cluster(1, flags=["--groups", "1"]) as cluster, Gateway(cluster) as gateway:
        client, keys = Client(gateway.resp), [f"queue{number}" for number in range(200)]
        before = cluster.metric_sum("fluxkv_wire_requests_total")
        assert client("BLPOP", *keys, 0.05) is None
        assert 0 < cluster.metric_sum("fluxkv_wire_requests_total") - before < len(keys)


def test_waiters_outlive_a_shard_move_and_a_leader():
    with Cluster(flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        create_keyspace_of_one_shard(cluster)
        group = shard_of_database(cluster, "1")["group"]
        doomed = leader_of(cluster, group % 2 + 1)
        servers = [node for node in cluster.nodes if node is not doomed] + [gateway]
        writer = Client(servers[0].resp, db=1)
        for name, disturb in (("move", lambda: move_shard(cluster)), ("death", doomed.kill)):
            waiters = {}
            for number, (wait, write, _) in enumerate(WAITS):
                key = f"{name}{number}"
                command = prepare(writer, key, wait)
                waiters[key, write] = [waiter(server, command, db=1) for server in servers]
            reader = waiter(servers[1], f"XREAD BLOCK 0 STREAMS {name} 0", db=1)
            disturb()
            wait_for("a write", lambda: Client(gateway.resp, db=1)("SET probe 1") == "OK")
            jobs = [f"job{i}" for i in range(len(servers))]
            for (key, write), clients in waiters.items():
                for job in jobs:
                    writer(write.format(key=key, element=job))
                assert sorted(last_word(client.reply()) for client in clients) == jobs, (key, write)
            writer(f"XADD {name} * f job")
            assert last_word(reader.reply()) == "job"


def test_idle_waiters_add_no_log_entry():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    count = min(10_000, hard - 1_000) // 3 * 3
    with contextlib.ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, count + 1_000), hard))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        cluster = stack.enter_context(Cluster(flags=["--election-timeout", "2s"]))
        leader = cluster.leader()
        writer = Client(leader.resp)
        assert writer("SET first 1") == "OK"
        before = leader.group()
        connections = []
        for number in range(count):
            address = ("127.0.0.1", cluster.nodes[number % 3].resp)
            connections.append(stack.enter_context(socket.create_connection(address, timeout=30)))
            connections[-1].sendall(bulk("BLPOP", f"queue{number % 100}", 0))
        for node in cluster.nodes:
            wait_until_blocked(node, count // 3)
        assert writer("BLPOP empty 2") is None
        # The controller may hand the group to another leader at any time, whose term begins with one entry.
        after = leader.group()
        assert after["commit_index"] - before["commit_index"] <= after["term"] - before["term"], (before, after)

        jobs = [f"{number:05}" for number in range(count)]
        for number in range(100):
            writer("RPUSH", f"queue{number}", *jobs[number::100])
        delivered = []
        for connection in connections:
            with connection.makefile() as lines:
                delivered.append([lines.readline() for _ in range(5)][-1].strip())
        assert sorted(delivered) == jobs and writer("DBSIZE") == 1


def test_access_rules_are_those_of_redis():
    users = {"reads_a": "%R~a %W~b +@all", "writes_a": "%W~a %R~b +@all", "owns_a": "~a +@all", "reads": "%R~* +@all",
             "writes": "%W~* +@all", "reader": "~* +@read", "lists": "~* +@list", "hasty": "~* +@all -@blocking",
             "patient": "~* +@blocking"}

    def refused_calls(port, name):
        client = Client(port, username=name, password="secret")
        return {call.strip() for call in CALLS if str(client(call)).startswith("NoPermissionError")}

    with RedisServer() as oracle, Cluster(1) as cluster:
        node = cluster.nodes[0]
        admin = Client(node.resp)
        Client(oracle.port)("CONFIG SET hz 500")  # Redis notices the timeouts of blocked clients this often
        for client in (admin, Client(oracle.port)):
            for name, rules in {**users, "worker": "~queue +blpop +client"}.items():
                assert client(f"ACL SETUSER {name} on >secret {rules}") == "OK"
        with Gateway(cluster) as gateway:
            for name in users:
                expected = refused_calls(oracle.port, name)
                for server in (node, gateway):
                    differences = refused_calls(server.resp, name) ^ expected
                    assert not differences, (name, server, differences)

            login = {"username": "worker", "password": "secret"}
            for server in (node, gateway):
                client = waiter(server, "BLPOP queue 0", **login)
                admin("RPUSH queue job")
                assert client.reply() == ["queue", "job"] and client("LPOP queue").startswith("NoPermissionError")
            clients = [waiter(server, "BLPOP queue 0", **login) for server in (node, gateway)]
            admin("ACL SETUSER worker resetkeys")
            wait_for("the new rules", lambda: Client(gateway.resp, **login)("BLPOP queue 0.001"))
            admin("RPUSH queue job")
            assert all(str(client.reply()).startswith("NoPermissionError") for client in clients)
            assert admin("LLEN queue") == 1


def fill(client, size):
    """Writes a collection of each type, with some elements that are too large for a page."""
    elements = [f"{i}" + "x" * (400 if i % 50 == 0 else i % 20) for i in range(size)]
    assert client("RPUSH", "list", *elements) == client("SADD", "set", *elements) == size
    assert client("ZADD", "zset", *(word for i, each in enumerate(elements)
                                    for word in (i * 7 % 1000 / 4, each))) == size
    for first in range(0, size, 500):
        for i in range(first, first + 500):
            client.send("XADD", "stream", f"{i + 1}-1", "job", elements[i])
        assert [client.reply() for _ in range(500)][-1] == f"{first + 500}-1"
    client("XGROUP CREATE stream g 0")
    client(f"XREADGROUP GROUP g c COUNT {size // 2} STREAMS stream >")
    assert client("HSETEX", "hash", "EXAT", 4_000_000_000, "FIELDS", size, *(w for each in elements for w in (each, 1)))
    assert client("HPERSIST", "hash", "FIELDS", 1, elements[1]) == [1]
    assert client("SETRANGE text 50000 middle") and client("SETRANGE huge 20000000 end") == 20_000_003
    return elements


def test_a_full_node_drains_its_queues():
    with Cluster(1) as cluster:
        client = Client(cluster.nodes[0].resp)
        elements = fill(client, 2_000)
        assert client("CONFIG SET maxmemory 1") == "OK"
        wait_for("a refusal", lambda: "OOM" in str(client("SET probe 1")))
        for write in ("RPUSH list x", "SADD set x", "ZADD zset 1 x", "XADD stream * f v", "SUNIONSTORE copy set"):
            assert "OOM" in str(client(write)), write
        for write in ("LPOP list", "RPOP list 10", "BLPOP list 0", "BLMPOP 0 1 list LEFT",
                      f"LREM list 0 {elements[99]}",
                      "LTRIM list 0 99", "LMPOP 1 list LEFT COUNT 100", f"SREM set {elements[1]}", "SPOP set",
                      "SPOP set 2000", f"ZREM zset {elements[1]}", "ZPOPMIN zset", "BZPOPMAX zset 0",
                      "ZREMRANGEBYSCORE zset 0 10", "ZREMRANGEBYRANK zset 0 99", "ZMPOP 1 zset MIN COUNT 2000",
                      "XREADGROUP GROUP g c BLOCK 0 STREAMS stream >", "XAUTOCLAIM stream g c 0 0", "XACK stream g 1-1",
                      "XDEL stream 1-1", "XTRIM stream MAXLEN 0"):
            reply = client(write)
            assert reply and "OOM" not in str(reply), (write, reply)
        assert client("EXISTS list set zset") == 0 and client("XLEN stream") == 0


def test_a_full_node_runs_transactions_that_only_read_and_remove():
    def transaction(*commands):
        return [client(command) for command in ("MULTI", *commands, "EXEC")][1:]

    with Cluster(1, flags=["--groups", "3"]) as cluster:
        client = Client(cluster.nodes[0].resp)
        assert client("ZADD unacked_index 1 a 2 b") == client("HSET unacked a 1 b 2") == 2
        assert client("MSET x 1 y 2 z 3") == client("CONFIG SET maxmemory 1") == "OK"
        wait_for("a refusal", lambda: "OOM" in str(client("SET probe 1")))
        assert transaction("ZREM unacked_index a", "HDEL unacked a")[-1] == [1, 1]  # as Celery acknowledges
        replies = transaction("PING", "HLEN unacked", "EXPIRE x 100", "PERSIST x", "GETDEL x", "UNLINK y z")
        assert replies[-1][1:4] == [1] * 3
        assert transaction("ZREM unacked_index b", "ZCARD unacked_index")[-1] == [1, 0]
        _, refused, aborted = transaction("HDEL unacked b", "SET more 1")
        assert "OOM" in str(refused) and "discarded" in aborted and client("HLEN unacked") == 1
        assert "denyoom" not in str(client("COMMAND INFO del hdel expire"))
        assert "denyoom" in str(client("COMMAND INFO set"))


def test_events_of_keys_are_those_of_redis():
    def events(port):
        listener, writer, by_key = Client(port), Client(port), collections.defaultdict(list)
        assert listener("CONFIG SET notify-keyspace-events KA") == "OK"
        listener("PSUBSCRIBE __keyspace@0__:*")
        for write in WRITES:
            assert "Error" not in str(writer(write)), write
        while "end" not in by_key:
            _, _, channel, event = listener.reply()
            by_key[channel.partition(":")[2]].append(event)
        return by_key

    with RedisServer() as oracle, Cluster(1) as cluster:
        theirs, ours = events(oracle.port), events(cluster.nodes[0].resp)
        differences = {key: (theirs[key], ours[key]) for key in {*theirs, *ours} if theirs[key] != ours[key]}
        assert not differences, differences


def contents(node, *settings):
    client = Client(node.resp, db=1)
    assert all(client(setting) == "OK" for setting in settings)
    stream = client("XINFO STREAM stream FULL COUNT 0")
    return {"list": client("LRANGE list 0 -1"), "set": sorted(client("SMEMBERS set")),
            "zset": client("ZRANGE zset 0 -1 WITHSCORES"), "middle": client("ZRANGE zset 3000 3001"),
            "stream": dict(zip(stream[::2], stream[1::2])), "expiry": client("PEXPIRETIME list"),
            "hash": client("HEXPIRETIME", "hash", "FIELDS", 10_000, *sorted(client("HKEYS hash"))),
            "text": client("GET text"), "huge": [client("GETRANGE huge -9 -1"), client("BITPOS huge 1")]}


def check_large_collections(engine, other_engine):
    def expect(node, expected, when):
        found = contents(node)
        differences = [name for name in expected if found[name] != expected[name]]
        assert not differences, (when, differences)

    with Cluster(1, engine, ["--groups", "2"]) as cluster, Repository() as repository:
        node = cluster.nodes[0]
        create_keyspace_of_one_shard(cluster)
        client = Client(node.resp, db=1)
        elements = fill(client, 10_000)
        client("EXPIRE list 10000")
        expected = contents(node)
        assert expected["list"] == elements and expected["set"] == sorted(elements)
        assert len(expected["zset"]) == 2 * len(elements) == 2 * len(expected["stream"]["entries"])
        move_shard(cluster)
        expect(node, expected, "after the move")

        # A restart reads the first writes from a snapshot, and these from the log.
        assert client("SAVE") == "OK"
        for write in ("LPOP list 700", f"LINSERT list BEFORE {elements[5_000]} new", "SPOP set 700",
                      "XACK stream g 900-1",
                      "ZREMRANGEBYRANK zset 2000 2700", "XTRIM stream MAXLEN 9300", "XADD stream * job new",
                      "XAUTOCLAIM stream g d 0 0"):
            assert "Error" not in str(client(write)), write
        expected = contents(node)
        node.kill()
        node.start()
        cluster.wait_ready()
        expect(node, expected, "after the restart")

        repository.create(cluster)
        with Cluster(1, other_engine) as restored:
            repository.restore(restored, "--yes")
            expect(restored.nodes[0], expected, "after the restore")
            client = Client(restored.nodes[0].resp, db=1)
            assert client("RPUSH", "list", *elements) and client("LPOP list 20000") == expected["list"] + elements


def test_a_replica_catches_up_with_collections_from_a_snapshot():
    for engine in "memory", "rocksdb":
        with Cluster(1, engine, ["--groups", "2", "--snapshot-log-bytes", "1MiB"]) as cluster:
            create_keyspace_of_one_shard(cluster)
            fill(Client(cluster.nodes[0].resp, db=1), 10_000)
            expected = contents(cluster.nodes[0])
            assert Client(cluster.nodes[0].resp)("SAVE") == "OK"
            late = cluster.join("late")
            cluster.ctl("keyspace", "replication", "1", "2", "--wait")
            assert contents(late, "CLIENT CONSISTENCY stale") == expected
            assert "snapshot" in late.log.read_text()


def test_large_collections_in_memory_move_restart_and_are_restored():
    check_large_collections("memory", "rocksdb")


def test_large_collections_in_rocksdb_move_restart_and_are_restored():
    check_large_collections("rocksdb", "memory")
