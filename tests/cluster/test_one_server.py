"""Goal: behind a load balancer, what a client counts, lists or sets at one node or gateway holds for all."""
import contextlib
import json
import socket
import time

import redis

from cluster import Cluster, free_ports, wait_for
from gateway import Gateway
from test_programs import connect, error_of


class Wire:
    """One connection, whose replies and pushes come as they are on the wire. An error is returned."""

    def __init__(self, server, port=None):
        self.socket = socket.create_connection(("127.0.0.1", port or server.resp), timeout=20)
        self.stream = self.socket.makefile("rb")

    def send(self, *words):
        words = [str(word).encode() for word in words]
        self.socket.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))

    def read(self):
        line = self.stream.readline().decode()
        kind, text = line[:1], line[1:-2]
        if kind in ("$", "=") and text != "-1":
            return self.stream.read(int(text) + 2)[:-2].decode()
        if kind in ("*", ">", "~", "%") and text != "-1":
            return [self.read() for _ in range(int(text) * (2 if kind == "%" else 1))]
        return int(text) if kind == ":" else text if kind in ("+", "-", ",") else None if kind else "closed"

    def __call__(self, *words):
        self.send(*words)
        return self.read()

    def close(self):
        self.stream.close()
        self.socket.close()


def clients_of(wire, *words):
    lines = wire("CLIENT", "LIST", *words).splitlines()
    return [dict(field.split("=", 1) for field in line.split()) for line in lines]


def names_of(wire, *words):
    return sorted(client["name"] for client in clients_of(wire, *words) if client["name"])


def wait_until_linked(servers):
    """The links of a new cluster come up one after another."""
    wires = [Wire(server) for server in servers]
    for wire in wires:
        assert wire("CLIENT", "SETNAME", "probe") == "OK"
    for wire in wires:
        wait_for("all doors", lambda: len(clients_of(wire, "NAME", "probe")) == len(servers))
    assert wires[0]("CLIENT", "KILL", "NAME", "probe", "SKIPME", "no") == len(servers)


@contextlib.contextmanager
def all_doors(flags=()):
    with Cluster(flags=["--workers", "2", *flags]) as cluster, Gateway(cluster) as first, \
            Gateway(cluster, "--endpoints", f"127.0.0.1:{cluster.nodes[2].wire}") as second:
        servers = [*cluster.nodes, first, second]
        wait_until_linked(servers)
        yield cluster, servers


def stall_a_publisher(cluster, channel, messages_before):
    stalled = cluster.follower()
    publisher, subscriber = Wire(stalled), Wire(cluster.leader())
    for _ in range(messages_before):  # meanwhile it learns who listens
        publisher("PUBLISH", "other", "text")
        time.sleep(0.1)
    stalled.pause()
    assert [subscriber("SUBSCRIBE", name)[1] for name in (f"not {channel}", channel)] == [f"not {channel}", channel]
    publisher.send("PUBLISH", channel, "text")
    stalled.resume()
    assert subscriber.read() == ["message", channel, "text"]


def test_a_publisher_that_missed_a_subscription_does_not_skip_it():
    with Cluster() as cluster:
        wait_until_linked(cluster.nodes)
        stall_a_publisher(cluster, "few", 8)
        # A cluster of this size has no leases. The added nodes need not run.
        for number, port in enumerate(free_ports(15)):
            cluster.ctl("node", "add", f"absent{number}=127.0.0.1:{port}", "--role", "reader")
        stall_a_publisher(cluster, "just grown", 0)
        stall_a_publisher(cluster, "many", 35)


def test_subscribers_are_counted_at_every_door():
    with all_doors() as (cluster, servers):
        askers = [Wire(server) for server in servers]
        subscribers = []
        for count, server in enumerate(servers * 3, 1):
            subscribers.append(Wire(server))
            assert subscribers[-1]("SUBSCRIBE", "room") == ["subscribe", "room", 1]
            assert [ask("PUBSUB", "NUMSUB", "room", "other") for ask in askers] == [["room", count, "other", 0]] * 5
        pattern, shard = Wire(servers[1]), Wire(servers[3])
        assert pattern("PSUBSCRIBE", "ro*m") and shard("SSUBSCRIBE", "room")
        for ask in askers:
            assert [ask("PUBLISH", name, "x") for name in ("room", "roam", "r")] == [16, 1, 0]
            assert ask("SPUBLISH", "room", "x") == 1 and ask("PUBSUB", "SHARDNUMSUB", "room") == ["room", 1]
            assert ask("PUBSUB", "CHANNELS") == ask("PUBSUB", "SHARDCHANNELS", "r*") == ["room"]
            assert ask("PUBSUB", "NUMPAT") == 1
            assert ask("EVAL", "return redis.call('publish', 'room', 'x')", 0) == 16
        for left, subscriber in reversed(list(enumerate(subscribers))[5:]):
            subscriber.send("UNSUBSCRIBE")
            while subscriber.read()[0] != "unsubscribe":
                pass
            assert [ask("PUBSUB", "NUMSUB", "room")[1] for ask in askers] == [left] * 5
        for ask in (askers[2], askers[4]):
            assert ask("CLIENT", "SCOPE", "NODE") == "OK" and ask("PUBSUB", "NUMPAT") == 0
        assert askers[4]("PUBLISH", "room", "x") == 1
        for subscriber in subscribers:
            subscriber.close()
        wait_for("the end of the subscribers", lambda: askers[0]("PUBSUB", "CHANNELS") == [])
        cluster.nodes[1].kill()
        wait_for("the end of a dead node's subscribers", lambda: askers[0]("PUBSUB", "NUMPAT") == 0)
        last = Wire(servers[2])
        assert last("SUBSCRIBE", "late")
        restarted = cluster.nodes[1].start()
        cluster.wait_ready()
        wait_for("the counts at a new node", lambda: connect(restarted).publish("late", "x") == 1)


def test_clients_are_listed_closed_and_unblocked_at_every_door():
    with all_doors() as (cluster, servers):
        askers = [Wire(server) for server in servers]
        assert askers[0]("ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all", "-@admin") == "OK"
        for ask in askers:
            workers = [Wire(server) for server in servers]
            for number, worker in enumerate(workers):
                wait_for("the login", lambda: worker("AUTH", "worker", "secret") == "OK")
                assert worker("CLIENT", "SETNAME", f"w{number}") == "OK"
            assert workers[3]("CLIENT", "LIST").startswith("NOPERM")
            ids = [worker("CLIENT", "ID") for worker in workers]
            assert len(set(ids)) == 5 and max(ids) < 2 ** 53
            wait_for("all workers", lambda: names_of(ask, "USER", "worker") == ["w0", "w1", "w2", "w3", "w4"])
            assert names_of(ask, "ID", ids[1], ids[4]) == ["w1", "w4"]
            assert names_of(ask, "NOT-ID", ids[0], ids[3], "NOT-NAME", "w2", "IP", "127.0.0.1") == ["w1", "w4"]
            for worker, number in zip(workers, ids):
                worker.send("BLPOP", "queue", 0)
                wait_for("the wait", lambda: ask("CLIENT", "UNBLOCK", number, "ERROR") == 1)
                assert worker.read().startswith("UNBLOCKED") and ask("CLIENT", "UNBLOCK", number) == 0
            assert ask("CLIENT", "KILL", "USER", "worker", "MAXAGE", 1000) == 0
            assert ask("CLIENT", "KILL", "USER", "worker") == 5
            assert [worker.read() for worker in workers] == ["closed"] * 5
        for ask, server in zip(askers, servers):
            assert ask("CLIENT", "SCOPE", "NODE") == "OK"
            assert {client["laddr"] for client in clients_of(ask)} == {f"127.0.0.1:{server.resp}"}
        for words, error in ((["ID", 0], "Invalid client ID"), (["FLAGS", "?"], "Unknown flags"), (["NAME"], "syntax"),
                             (["NOT-IDLE", 1], "syntax"), (["MAXAGE", "x"], "not an integer")):
            assert error in askers[0]("CLIENT", "LIST", *words)


def test_a_silent_node_is_left_out():
    with Cluster() as cluster:
        wait_until_linked(cluster.nodes)
        ask, other, silent = wires = [Wire(node) for node in cluster.nodes]
        for wire, name in zip(wires, "abc"):
            assert wire("CLIENT", "SETNAME", name) == "OK"
        cluster.nodes[2].pause()
        # Each of these would wait half a second, and the connection's own timeout would end the test.
        ask.socket.sendall(b"CLIENT LIST ID 99999\r\n" * 200 + b"PING\r\n")
        began = time.monotonic()
        while ask.read() != "PONG":
            assert time.monotonic() - began < 20
        assert names_of(ask) == ["a", "b"]
        assert other("SUBSCRIBE", "room") and ask("PUBLISH", "room", "x") == 1
        cluster.nodes[2].resume()
        wait_for("its return", lambda: names_of(ask) == ["a", "b", "c"] and silent("PUBLISH", "room", "x") == 1)


def test_the_setting_for_events_holds_for_all_nodes():
    with all_doors() as (cluster, servers):
        for server, letters in zip(servers, ("K$", "E$", "Kg", "Eg", "AKE")):
            assert connect(server).config_set("notify-keyspace-events", letters)
            for each in servers:
                assert sorted(Wire(each)("CONFIG", "GET", "notify-keyspace-events")[1]) == sorted(letters)
        assert connect(servers[0]).config_set("maxmemory", "1gb")
        assert connect(servers[1]).config_get("maxmemory") != connect(servers[0]).config_get("maxmemory")
        node = cluster.nodes[1]
        node.kill()
        node.start()
        cluster.wait_ready()
        wait_for("the setting", lambda: Wire(node)("CONFIG", "GET", "notify-keyspace-events")[1] == "AKE")
        listener = Wire(node)
        assert listener("PSUBSCRIBE", "__keyspace@0__:route/*") and connect(servers[0]).set("route/1", "x")
        assert listener.read()[2:] == ["__keyspace@0__:route/1", "set"]


def test_all_sentinels_name_one_master():
    cluster = Cluster()
    ports = free_ports(3)
    for node, port in zip(cluster.nodes, ports):
        node.extra = ["--listen-sentinel", f"127.0.0.1:{port}"]
    with cluster:
        def masters(nodes):
            return {(Wire(node)("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") or [0, 0])[1] for node in nodes}

        first, second, third = cluster.nodes
        wait_for("one master", lambda: masters(cluster.nodes) == {str(first.resp)})
        sentinel = Wire(None, ports[2])
        assert "redis_mode:sentinel" in sentinel("INFO") and sentinel("ROLE") == ["sentinel", ["mymaster"]]
        assert "unknown command" in sentinel("SET", "a", 1) and "redis_mode:standalone" in Wire(third)("INFO")
        wait_for("the other sentinels", lambda: {
            each[5] for each in sentinel("SENTINEL", "SENTINELS", "mymaster")} == set(map(str, ports[:2])))
        assert redis.Sentinel([("127.0.0.1", port) for port in ports]).master_for("mymaster").set("a", 1)
        assert sentinel("SUBSCRIBE", "+switch-master")
        first.kill()
        assert str(first.resp) not in masters([second, third])
        assert sentinel.read()[2].startswith(f"mymaster 127.0.0.1 {first.resp} 127.0.0.1 ")
        wait_for("the next master", lambda: masters([second, third]) == {str(second.resp)})


def test_libraries_that_probe_for_a_cluster_see_one_server():
    with Cluster(1) as cluster:
        for library, is_hidden in (("rueidis", True), ("valkey", True), ("SE.Redis-app", True), ("valkey-py", False)):
            wire = Wire(cluster.nodes[0])
            assert wire("CLIENT", "SETINFO", "LIB-NAME", library) == "OK"
            assert (wire("CLUSTER", "SLOTS") == "ERR This instance has cluster support disabled") == is_hidden
    with Cluster(1, flags=["--resp-cluster", "never", "--redis-version", "7.0.15"]) as cluster:
        wire = Wire(cluster.nodes[0])
        assert "cluster support disabled" in wire("CLUSTER", "NODES") and "redis_version:7.0.15" in wire("INFO")


def test_the_category_connection_lets_a_library_name_itself():
    with Cluster(1) as cluster:
        client = Wire(cluster.nodes[0])
        assert client("ACL", "SETUSER", "app", "on", "nopass", "+@connection") == client("AUTH", "app", "any") == "OK"
        assert client("CLIENT", "SETINFO", "LIB-NAME", "rueidis") == client("CLIENT", "NO-TOUCH", "ON") == "OK"


def test_a_message_follows_the_invalidations_of_earlier_writes():
    with all_doors(["--groups", "3"]) as (cluster, servers):
        for server in servers[1:4]:
            reader, writer = Wire(server), Wire(servers[0])
            assert reader("HELLO", 3) and reader("CLIENT", "TRACKING", "ON") == "OK" and reader("SUBSCRIBE", "news")
            for number in range(60):
                key = f"page{server.resp}:{number}"
                assert reader("GET", key) is None and writer("SET", key, 1) == "OK"
                assert writer("PUBLISH", "news", key) == 1
                assert [reader.read(), reader.read()] == [["invalidate", [key]], ["message", "news", key]]
                keys = [f"{key}:{each}" for each in range(6)]
                assert reader("MGET", *keys) and writer("MSET", *[word for each in keys for word in (each, 1)]) == "OK"
                assert writer("PUBLISH", "news", "all") == 1
                dropped = [each for _, some in iter(reader.read, ["message", "news", "all"]) for each in some]
                assert sorted(dropped) == keys
            assert reader("UNSUBSCRIBE")


def test_a_held_message_leaves_before_the_protocol_changes():
    with Cluster(1) as cluster:
        client = Wire(cluster.nodes[0])
        assert client("HELLO", 3) and client("CLIENT", "TRACKING", "ON") == "OK" and client("SUBSCRIBE", "n")
        assert client("GET", "a") is None
        client.socket.sendall(b"PUBLISH n own\r\nHELLO 2\r\n")
        assert ["message", "n", "own"] in [client.read(), client.read()] and "proto" in client.read()


def test_a_broadcast_names_the_keys_of_an_own_write_together():
    with Cluster(1) as cluster:
        client = Wire(cluster.nodes[0])
        assert client("HELLO", 3) and client("CLIENT", "TRACKING", "ON", "BCAST") == "OK"
        assert client("MSET", "a", 1, "b", 2) == "OK" and client.read() == ["invalidate", ["a", "b"]]


def test_the_undeclared_keys_of_a_script_are_tracked():
    with all_doors(["--groups", "3"]) as (cluster, servers):
        for server in servers[2:4]:
            reader, writer = Wire(server), Wire(servers[0])
            assert reader("HELLO", 3) and reader("CLIENT", "TRACKING", "ON") == "OK"
            for number in range(10):
                key = f"page{server.resp}:{number}"
                assert reader("EVAL_RO", "return redis.call('exists', ARGV[1])", 0, key) == 0
                assert writer("SET", key, 1) == "OK" and reader.read() == ["invalidate", [key]]


def test_a_waiter_for_several_groups_is_served_as_by_one():
    with all_doors(["--groups", "3"]) as (cluster, servers):
        producer = connect(servers[0])
        for server in servers[1:4]:
            worker = Wire(server)
            for number in range(12):
                high, low = f"high{number}", f"low{number}"
                worker.send("BRPOP", high, low, 0)
                wait_for("the wait", lambda: producer.execute_command("CLIENT", "LIST", "FLAGS", "b"))
                producer.pipeline().lpush(low, "l").lpush(high, "h").execute()
                assert worker.read() == [high, "h"] and producer.delete(low) == 1
            streams = [f"stream{server.resp}:{number}" for number in range(6)]
            for name in streams:
                assert producer.xgroup_create(name, "g", mkstream=True) and producer.xadd(name, {"a": 1})
            for _ in range(30):
                producer.xadd(streams[0], {"a": 1})
            read = ["XREADGROUP", "GROUP", "g", "c", "COUNT", 10, "BLOCK", 5000, "STREAMS", *streams, *">" * 6]
            assert [(name, len(entries)) for name, entries in worker(*read)] == list(zip(streams, [10] + [1] * 5))
            assert [len(entries) for _, entries in worker(*read)] == [10]


def test_a_pop_that_begins_during_a_transaction_prefers_its_first_key():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        producer, workers = connect(cluster.nodes[0]), [Wire(node) for node in cluster.nodes]
        for number in range(400):
            worker, keys = workers[number % 3], [f"{name}{number % 13}" for name in ("high", "middle", "low")]
            worker.send("BRPOP", *keys, 0)
            producer.pipeline().lpush(keys[2], "l").lpush(keys[1], "m").lpush(keys[0], "h").execute()
            assert worker.read() == [keys[0], "h"]
            assert producer.delete(*keys) == 2


def test_a_consumer_that_waits_in_vain_is_seen():
    with Cluster(1, flags=["--groups", "3"]) as cluster:
        client, streams = connect(cluster.nodes[0]), dict.fromkeys("abcd", ">")
        for name in streams:
            assert client.xgroup_create(name, "g", mkstream=True)
        for consumer in "first", "second":
            assert not client.xreadgroup("g", consumer, streams, block=10)
        for name in streams:
            seen = [(each["name"], each["inactive"]) for each in client.xinfo_consumers(name, "g")]
            assert seen == [(b"first", -1), (b"second", -1)]


def test_databases_are_swapped():
    for groups in ("1", "3"):
        with Cluster(1, flags=["--groups", groups]) as cluster:
            node = cluster.nodes[0]
            zero, waiter = connect(node), Wire(node)
            assert zero.swapdb(3, 4) and zero.set("both", 0, ex=1000) and zero.set("swapdb", 0)
            one = connect(node, db=1)
            assert one.rpush("both", 1) and one.rpush("queue", "job") and one.hset("hash", "a", 1)
            waiter.send("BLPOP", "queue", 0)
            assert zero.swapdb(0, 1) and waiter.read() == ["queue", "job"]
            assert sorted(zero.keys()) == [b"both", b"hash"] and zero.lrange("both", 0, -1) == [b"1"]
            assert sorted(one.keys()) == [b"both", b"swapdb"] and one.ttl("both") > 0
            assert zero.pipeline().swapdb(1, 0).get("both").execute() == [True, b"0"]
            for words, error in ((["a", 1], "invalid first"), ([1, "a"], "invalid second"), ([0, 99], "out of range")):
                assert error in error_of(zero.swapdb, *words)
            zero.execute_command("ACL", "SETUSER", "part", "on", ">x", "~b*", "+@all")
            assert "SWAPDB needs" in error_of(connect(node, username="part", password="x").swapdb, 0, 1)
            zero.execute_command("ACL", "SETUSER", "part", "~*", "-select", "+select|1")
            assert "SWAPDB needs" in error_of(connect(node, username="part", password="x").swapdb, 0, 1)
            assert zero.get("both") == b"0"


def test_a_script_that_runs_its_arguments_finds_a_database_that_nobody_has_used():
    def keyspaces():
        return [each["name"] for each in json.loads(cluster.ctl("-o", "json", "keyspace", "list"))]

    body = "return redis.call(unpack(ARGV))"
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        assert client.mset({"a": 1, "b": 2, "c": 3})
        client.execute_command("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('move', "
                               "function(keys, words) return redis.call(words[1], keys[1], words[2]) end)")
        assert client.eval("return redis.call('echo', ARGV[1])", 0, "move", "rook", 7) == b"move"
        assert "7" not in keyspaces()
        assert client.eval(body, 0, "MOVE", "a", 2) == 1
        assert "2" in keyspaces()
        assert client.evalsha(client.script_load(body), 0, "copy", "b", "b", "db", 13, "replace") == 1
        assert client.execute_command("FCALL", "move", 1, "c", "move", 4) == 1
        assert client.eval(body, 0, "select", 5) == b"OK"
        assert [connect(cluster.nodes[0], db=number).keys() for number in (2, 13, 4)] == [[b"a"], [b"b"], [b"c"]]


def test_a_node_of_redis_cluster_swaps_no_databases():
    with Cluster(1, flags=["--resp-cluster", "yes"]) as cluster:
        ask = Wire(cluster.nodes[0])
        assert ask("SET", "a", 1) == "OK"
        assert ask("SWAPDB", 0, 1) == "ERR SWAPDB is not allowed in cluster mode" and ask("GET", "a") == "1"


def test_newer_commands_about_the_server_answer():
    with Cluster(1) as cluster:
        ask = Wire(cluster.nodes[0])
        assert ask("SCRIPT", "SHOW", ask("SCRIPT", "LOAD", "return 1")) == "return 1"
        assert ask("SCRIPT", "SHOW", "0" * 40).startswith("NOSCRIPT") and ask("MODULE", "LIST") == []
        assert ask("SET", "a", 1) and ask("MEMORY", "STATS")[4:6] == ["keys.count", 1]
        assert ask("COMMAND", "GETKEYSANDFLAGS", "GET", "a") == [["a", ["RO", "access"]]]
        assert ask("COMMAND", "GETKEYSANDFLAGS", "SET", "a", 1) == [["a", ["OW", "update"]]]
        assert ask("COMMAND", "GETKEYSANDFLAGS", "LMOVE", "a", "b", "LEFT", "LEFT") == [
            ["a", ["RW", "access", "delete"]], ["b", ["RW", "insert"]]]
        assert ask("GET", "a") and ask("CONFIG", "RESETSTAT") == "OK" and ask("GET", "a")
        assert "cmdstat_get:calls=1," in ask("INFO", "commandstats") and "keyspace_hits:1\r" in ask("INFO", "stats")
        assert ask("COMMANDLOG", "GET", 1, "large-reply") == [] and ask("COMMANDLOG", "RESET", "slow") == "OK"
        assert ask("CLUSTER", "REPLICAS", ask("CLUSTER", "MYSHARDID")) == []
        assert ask("REPLICAOF", "NO", "ONE").startswith("ERR REPLICAOF is not supported: Raft")
        assert ask("MODULE", "LOAD", "x").startswith("ERR MODULE LOAD is not supported")
        assert ask("CONFIG", "SET", "maxmemory", 1) == "OK"
        wait_for("the refusal", lambda: "maxmemory-policy" in ask("SET", "b", 1))
        ask.send("CLIENT", "REPLY", "OFF")
        assert ask("SUBSCRIBE", "room") == ["subscribe", "room", 1]
        assert connect(cluster.nodes[0]).publish("room", "x") == 1 and ask.read() == ["message", "room", "x"]
