"""Goal: a node stays near its limits of memory and quotas, and loses nothing to a full link. The kernel judges the
memory, and the clients' own counts the rest."""
import concurrent.futures
import contextlib
import itertools
import os
import socket

import redis

from cluster import Cluster, wait_for
from gateway import Gateway
from test_memory import resident_most
from test_one_server import Wire, wait_until_linked
from test_programs import connect, error_of
from test_quotas import wait_use
from test_resp_door import bulk

MIB = 1 << 20


def subscribers_at(servers, channel="c"):
    subscribers = [redis.Redis(port=server.resp, socket_timeout=60).pubsub() for server in servers]
    for subscriber in subscribers:
        subscriber.subscribe(channel)
        assert subscriber.get_message(timeout=30)["type"] == "subscribe"
    return subscribers


def heard_until_end(subscriber):
    """Returns the first bytes of each message."""
    heard = []
    while (data := subscriber.get_message(timeout=30)["data"]) != b"end":
        heard.append(data[:8])
    return heard


def test_large_writes_displace_no_message():
    with Cluster(3) as cluster, concurrent.futures.ThreadPoolExecutor(2) as pool:
        wait_until_linked(cluster.nodes)
        follower = cluster.follower()
        subscribers = subscribers_at(cluster.nodes)
        writer, publisher = connect(follower), connect(follower)
        writes = pool.submit(lambda: [writer.set("k", bytes(64 * MIB)) for _ in range(3)])
        sent = []
        while not writes.done() and len(sent) < 50_000:
            sent.append(b"%d" % len(sent))
            publisher.publish("c", sent[-1])
        assert all(writes.result()) and publisher.publish("c", "end") == 3
        assert [heard_until_end(subscriber) == sent for subscriber in subscribers] == [True] * 3


def publish_at_once(publisher, door, receiver, in_transaction):
    channels = [f"c{number}" for number in range(4)]
    subscribers = [subscribers_at([receiver], channel)[0] for channel in channels]
    names = [b"%08d" % number for number in range(16)]
    with contextlib.ExitStack() as stack:
        clients = []
        for channel, name in itertools.product(channels, names):
            clients.append(stack.enter_context(socket.create_connection(("127.0.0.1", door.resp), 60)))
            request = bulk("PUBLISH", channel, name + bytes(MIB))
            clients[-1].sendall((bulk("MULTI") + request + bulk("EXEC") if in_transaction else request)[:-1])
        # The node finds all requests complete in one turn.
        publisher.pause()
        for client in clients:
            client.sendall(b"\n")
        publisher.resume()
        expected = b"+OK\r\n+QUEUED\r\n*1\r\n:1\r\n" if in_transaction else b":1\r\n"
        assert all(client.makefile("rb").read(len(expected)) == expected for client in clients)
    for channel, subscriber in zip(channels, subscribers):
        connect(door).publish(channel, "end")
        assert sorted(heard_until_end(subscriber)) == names
        subscriber.unsubscribe()
        assert subscriber.get_message(timeout=30)["type"] == "unsubscribe"
    wait_for("no subscribers", lambda: not connect(door).pubsub_channels())


def test_many_large_messages_wait_for_the_link():
    """Together they are too many for the link, while each subscriber has room for its own."""
    with Cluster(2) as cluster:
        wait_until_linked(cluster.nodes)
        # A gateway chooses the first one.
        publisher, receiver = sorted(cluster.nodes, key=lambda node: str(node.wire))
        with Gateway(cluster) as gateway:
            for door, in_transaction in itertools.product((publisher, gateway), (False, True)):
                publish_at_once(publisher, door, receiver, in_transaction)


def test_a_message_may_be_larger_than_an_element():
    with Cluster(2) as cluster, Gateway(cluster) as gateway:
        wait_until_linked(cluster.nodes)
        doors = [*cluster.nodes, gateway]
        subscribers = subscribers_at(doors)
        for door in doors:
            message = os.urandom(17_000_000)
            assert connect(door).publish("c", message) == 3
            assert all(subscriber.get_message(timeout=30)["data"] == message for subscriber in subscribers)


def test_a_gateway_does_not_publish_to_a_node_that_was_removed_while_it_was_away():
    with Cluster(3) as cluster:
        # The gateway would choose this one.
        removed = min(cluster.nodes, key=lambda node: str(node.wire))
        removed.kill()
        cluster.join("n4")
        cluster.ctl("node", "replace", removed.name, "n4", "--yes", "--wait")
        others = cluster.running()
        removed.start()
        wait_for("its port", removed.status)
        endpoints = ",".join(f"127.0.0.1:{node.wire}" for node in [removed, *others])
        with Gateway(cluster, "--endpoints", endpoints, "--workers", 1) as gateway:
            subscriber, = subscribers_at(others[:1])
            publisher = Wire(gateway)
            wait_for("a receiver", lambda: publisher("PUBLISH", "c", "end") == 1)
            assert heard_until_end(subscriber) == []


def test_slow_readers_share_one_large_value():
    with Cluster(1) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        values = [os.urandom(30 * MIB) for _ in range(2)]
        readers = []
        for value in values:
            assert connect(node).set("k", value)
            before = resident_most(node)
            for _ in range(20):
                readers.append(stack.enter_context(socket.create_connection(("127.0.0.1", node.resp), 60)))
                readers[-1].sendall(bulk("GET", "k"))
                assert readers[-1].recv(1, socket.MSG_PEEK) == b"$"
            assert resident_most(node) - before < 200, "the readers asked for 600 MiB"
        assert connect(node).set("other", bytes(8 * MIB))
        readers[0].close()
        for reader, value in ((readers[1], values[0]), (readers[-1], values[1])):
            expected = b"$%d\r\n%s\r\n" % (len(value), value)
            assert reader.makefile("rb").read(len(expected)) == expected


def test_one_client_that_pipelines_more_than_the_queues_hold_gets_no_error():
    value = bytes(4 * MIB)
    requests = [bulk("SET", "a", value), bulk("MSET", "a", value, "b", 1, "c", 2),
                bulk("EVAL", "return redis.call('set', ARGV[1], ARGV[2])", 0, "a", value)]
    with Cluster(3, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        for door, request in itertools.product((cluster.follower(), gateway), requests):
            with socket.create_connection(("127.0.0.1", door.resp), 120) as client:
                for _ in range(40):
                    client.sendall(request)
                replies = client.makefile("rb")
                assert [replies.readline() for _ in range(40)] == [b"+OK\r\n"] * 40


def test_sparse_bitmaps_do_not_let_a_cache_grow():
    with Cluster(1, flags=["--max-memory", "32MiB"]) as cluster:
        client = connect(cluster.nodes[0])
        client.config_set("maxmemory-policy", "allkeys-lru")
        for batch in range(40):
            pipeline = client.pipeline(False)
            pipeline.mset({f"{batch}:{number}": "v" * 1000 for number in range(1900)})
            for number in range(100):
                pipeline.setbit(f"bits {batch}:{number}", 100_000_000, 1)
            pipeline.execute()
        wait_for("evictions", lambda: client.dbsize() < 32_000, 5)


def test_a_pipeline_stays_near_a_quota():
    for engine in ("memory", "rocksdb"):
        with Cluster(3, engine) as cluster, Gateway(cluster) as gateway:
            client = connect(cluster.leader())
            for door in (cluster.leader(), cluster.follower(), gateway):
                cluster.ctl("quota", "set", "default", "--keys", "100", "--bytes", "0")
                for form in ("SET {0} v", "SET {0} v|GET {0}", "EVAL redis.call('set',KEYS[1],1) 1 {0}",
                             "EVAL redis.call('del',ARGV[1]);redis.call('hset',ARGV[1],1,1) 0 {0}"):
                    client.flushall()
                    wait_use(cluster, keys=0, keys_max=100)
                    pipeline = connect(door).pipeline(False)
                    for words in (each for number in range(2000) for each in form.format(number).split("|")):
                        pipeline.execute_command(*words.split())
                    errors = [str(each) for each in pipeline.execute(False) if isinstance(each, Exception)]
                    assert all("quota" in each for each in errors), errors[0]
                    assert 100 <= client.dbsize() <= 130, (form, client.dbsize())
                client.flushall()
                cluster.ctl("quota", "set", "default", "--keys", "0", "--bytes", "2MiB")
                wait_use(cluster, keys=0, keys_max=0, full=False)
                for number in range(1000):
                    pipeline.set(number, bytes(20_000))
                pipeline.execute(False)
                assert 100 <= client.dbsize() <= 160, (engine, client.dbsize())
                client.flushall()
                wait_use(cluster, keys=0, full=False)
                client.set("source", bytes(20_000))
                for number in range(1000):
                    pipeline.copy("source", number)
                pipeline.execute(False)
                assert 100 <= client.dbsize() <= 160, (engine, client.dbsize())


def test_a_pipeline_stays_near_the_quota_of_another_database():
    forms = "COPY {0} {0} DB 1", "MULTI|SET own 1|SELECT 1|SET {0} {1}|SELECT 0|EXEC", "MOVE {0} 1"
    with Cluster(1) as cluster:
        client, other = connect(cluster.nodes[0]), connect(cluster.nodes[0], db=1)
        assert other.set("first", 1)
        cluster.ctl("quota", "set", "default", "--keys", "5000")
        for (keys, size), form in itertools.product(((100, 0), (0, 205_000)), forms):
            assert other.flushdb() and client.mset(dict.fromkeys(range(1000), "v" * 2000))
            cluster.ctl("quota", "set", "1", "--keys", str(keys), "--bytes", str(size))
            wait_use(cluster, keys=0, keys_max=keys, full=False)
            pipeline = client.pipeline(False)
            for words in (each for number in range(1000) for each in form.format(number, "v" * 2000).split("|")):
                pipeline.execute_command(*words.split())
            pipeline.execute(False)
            assert 90 <= other.dbsize() <= 130, (keys, form, other.dbsize())


def test_a_pipeline_that_stays_below_a_quota_is_not_refused():
    with Cluster(1) as cluster:
        cluster.ctl("quota", "set", "default", "--keys", "100", "--bytes", "100000")
        wait_use(cluster, keys=0)
        pipeline = connect(cluster.nodes[0]).pipeline(False)
        for number in range(2000):
            pipeline.set(number, bytes(1000)).delete(number).set("same", bytes(1000))
        assert all(pipeline.execute())


def test_a_cache_refuses_any_value_above_its_quota():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        client.config_set("maxmemory-policy", "allkeys-lru")
        client.set("kept", 1)
        cluster.ctl("quota", "set", "default", "--bytes", "2MiB")
        wait_use(cluster, evicts=True)
        script = "EVAL redis.call('hset',KEYS[1],1,ARGV[1]) 1 k"
        for words in ("HSET k f", "RPUSH k", "SADD k", "ZADD k 1", "XADD k * f", "APPEND k", "SETRANGE k 0", script):
            assert "larger than the quota" in error_of(client.execute_command, *words.split(), "v" * 3 * MIB), words
        assert client.keys() == [b"kept"]


def test_the_scripts_of_workers_drain_a_full_queue():
    add = "local id = redis.call('incr', 'id') redis.call('hset', id, 'data', ARGV[1]) redis.call('lpush', 'wait', id)"
    take = "local id = redis.call('rpoplpush', 'wait', 'active') redis.call('set', 'lock', id) return id"
    finish = "redis.call('del', 'lock') redis.call('zadd', 'done', 0, ARGV[1]) redis.call('del', ARGV[1], 'active')"
    for groups, limit in (("1", "--keys=100"), ("2", "--bytes=100000")):
        with Cluster(1, flags=["--groups", groups]) as cluster:
            client = connect(cluster.nodes[0])
            for _ in range(200):
                client.eval(add, 0, "v" * 1000)
            cluster.ctl("quota", "set", "default", limit)
            wait_use(cluster, full=True)
            assert "quota" in error_of(client.eval, add, 0, "v")
            for _ in range(200):
                client.eval(finish, 0, client.eval(take, 0))
            assert client.zcard("done") == 200


def is_closed(wire):
    with contextlib.suppress(BlockingIOError):
        return wire.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT) == b""
    return False


def test_idle_clients_are_closed_and_waiting_ones_stay():
    with Cluster(1) as cluster, Gateway(cluster, "--resp-idle-timeout", "1s") as gateway:
        node = cluster.nodes[0]
        client = connect(node)
        for bad in ("-1", "1.5s", "soon", "99999999999"):
            assert "must be between" in error_of(client.config_set, "timeout", bad)
        assert client.config_get("timeout") == {"timeout": "0"} and client.config_set("timeout", 1)
        for door in (node, gateway):
            with contextlib.ExitStack() as stack:
                def opened(*words):
                    wire = stack.enter_context(socket.create_connection(("127.0.0.1", door.resp)))
                    wire.sendall(bulk(*words))
                    return wire

                blocked, subscriber, busy = opened("BLPOP", "q", 0), opened("SUBSCRIBE", "c"), Wire(door)
                assert subscriber.recv(100)
                for _ in range(2):
                    idle = opened("PING")
                    assert idle.recv(100) == b"+PONG\r\n"
                    wait_for("the end of the connection", lambda: busy("PING") and is_closed(idle))
                assert not is_closed(subscriber) and busy("RPUSH", "q", "e") == 1
                assert blocked.recv(100).endswith(b"e\r\n")
        assert connect(node).config_rewrite() and "resp-idle-timeout" in cluster.ctl("setting", "list")


def test_info_has_the_memory_of_the_machine_and_the_present_rate():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        assert client.info()["total_system_memory"] == os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE")

        def rate_after(count):
            for _ in range(count):
                client.ping()
            return client.info("stats")["instantaneous_ops_per_sec"]

        wait_for("a high rate", lambda: rate_after(200) > 200)
        wait_for("a low rate", lambda: rate_after(0) < 100)
