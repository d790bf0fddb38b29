"""Goal: large requests and replies keep a node within its container. They wait, or are refused by the limit's name.
The kernel judges the memory; `./x bench container` draws further cases."""
import concurrent.futures
import contextlib
import http.client
import random
import re
import select
import socket

import redis

from cluster import Cluster, wait_for
from gateway import Gateway
from test_memory import resident_most
from test_resp_door import bulk
from test_startup import preload

MIB = 1 << 20
PATIENT = ["--request-timeout", "60s", "--election-timeout", "3s"]  # other tests share the processors
CONTAINER_NAMES = "LD_PRELOAD", "CONTAINER_LIMIT"
NOISE = random.Random(1).randbytes(128 * MIB)


def enclose(cluster, mib):
    (cluster.dir / "limit").write_text(str(mib * MIB))
    first = cluster.nodes[0]
    preload(first, "container", CONTAINER_LIMIT=str(cluster.dir / "limit"))
    libraries = f"{cluster.environment.get('LD_PRELOAD', '')} {first.environment['LD_PRELOAD']}"
    cluster.environment = cluster.environment | first.environment | {"LD_PRELOAD": libraries.strip()}
    first.environment = {}


def in_containers(mib, size=1, engine="memory", flags=()):
    cluster = Cluster(size, engine, [*PATIENT, *flags])
    enclose(cluster, mib)
    return cluster


def gateway_before(cluster):
    return Gateway(cluster, "--workers", 1, environment={name: cluster.environment[name] for name in CONTAINER_NAMES})


def connect(node):
    client = redis.Redis(port=node.resp, socket_timeout=240)
    client.response_callbacks.clear()
    return client


def used_mib(node):
    return redis.Redis(port=node.resp).info("memory")["used_memory"] // MIB


def fill_to(cluster, mib):
    client = connect(cluster.leader())
    for number in range(mib - used_mib(cluster.leader())):
        client.set(f"ballast {number}", NOISE[:1_000_000])


def outcome(node, *commands):
    """Returns whether the commands were served. Only a full memory may refuse them."""
    pipeline = connect(node).pipeline(len(commands) > 1)
    for command in commands:
        pipeline.execute_command(*command)
    try:
        pipeline.execute()
    except redis.ResponseError as error:
        assert re.search("(^|error: |because of: )OOM ", str(error)), str(error)[-300:]
        return False
    return True


def test_a_large_string_needs_three_times_its_size():
    for door in Cluster.leader, Cluster.follower:
        with in_containers(512, 3) as cluster:
            before = [resident_most(node) for node in cluster.nodes]
            assert outcome(door(cluster), ("SET", "k", NOISE[:100 * MIB]))
            cluster.wait_converged()
            grown = [resident_most(node) - idle for node, idle in zip(cluster.nodes, before)]
            assert max(grown) <= 300, (door.__name__, grown)
            wait_for("free buffers", lambda: all(used_mib(node) < 160 for node in cluster.nodes))


def test_large_writes_wait_for_each_other_and_refuse_no_small_one():
    with in_containers(512) as cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
        node = cluster.nodes[0]
        fill_to(cluster, 150)
        writes = [pool.submit(outcome, node, ("SET", "k", NOISE[:40 * MIB])) for _ in range(8)]
        while not all(write.done() for write in writes):
            assert outcome(node, ("INCR", "small"))
        assert all(write.result() for write in writes)
        client = connect(node)
        for commands in [("SET", "k", NOISE)], [("SET", number, NOISE[:20 * MIB]) for number in range(6)]:
            assert not outcome(node, *commands)
        assert client.strlen("k") == 40 * MIB and not client.exists(0) and resident_most(node) <= 512


def test_a_large_write_that_waits_for_a_lock_lets_its_holder_finish():
    with Cluster(1, flags=PATIENT) as cluster, contextlib.ExitStack() as stack:
        address = "127.0.0.1", cluster.nodes[0].resp
        holder, waiter = (stack.enter_context(socket.create_connection(address, 60)) for _ in range(2))
        request = memoryview(bulk("SET", "k", NOISE))
        waiter.sendall(request[:-1])
        holder.sendall(request)
        wait_for("lock", lambda: cluster.metric_sum("fluxkv_txn_locks") or select.select([holder], [], [], 0)[0], 60)
        waiter.sendall(request[-1:])
        assert holder.recv(5) == waiter.recv(5) == b"+OK\r\n"


def all_served(door, clients, *command):
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        return all(pool.map(lambda _: outcome(door, command), range(clients)))


def test_many_clients_wait_for_each_other_at_every_door():
    with in_containers(512, 3) as cluster, gateway_before(cluster) as gateway:
        fill_to(cluster, 100)
        for door in cluster.leader(), cluster.follower(), gateway:
            for clients, size in (300, 900_000), (5, 30_000_000):
                assert all_served(door, clients, "SET", "k", memoryview(NOISE)[:size]), (door, size)
        assert max(map(resident_most, [*cluster.nodes, gateway])) <= 512


def put(door, value):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", door.http, timeout=120)) as connection:
        connection.request("PUT", "/kv/k", value)
        return connection.getresponse().status


def test_uploads_over_http_wait_for_each_other():
    with in_containers(512) as cluster, gateway_before(cluster) as gateway:
        for door in cluster.nodes[0], gateway:
            with concurrent.futures.ThreadPoolExecutor(150) as pool:
                assert set(pool.map(put, [door] * 150, [memoryview(NOISE)[:4_000_000]] * 150)) == {204}
        assert max(resident_most(cluster.nodes[0]), resident_most(gateway)) <= 512


def test_clients_that_read_nothing_do_not_fill_the_container():
    with in_containers(512) as cluster, gateway_before(cluster) as gateway:
        assert outcome(gateway, ("SET", "k", NOISE[:900_000]))
        for door in cluster.nodes[0], gateway:
            with contextlib.ExitStack() as stack:
                def opened(request, door=door, stack=stack):
                    client = stack.enter_context(socket.create_connection(("127.0.0.1", door.resp), 60))
                    client.sendall(request)
                    assert client.recv(1, socket.MSG_PEEK)

                for _ in range(60):
                    opened(bulk("GET", "k") * 20)
                assert outcome(door, ("SET", "small", 1)) and connect(door).get("k") == NOISE[:900_000]
            with contextlib.ExitStack() as stack:
                for _ in range(100):
                    opened(bulk("SUBSCRIBE", "c"), stack=stack)
                assert outcome(door, ("PUBLISH", "c", NOISE[:7_000_000])) and connect(door).ping()
            assert resident_most(door) <= 512


def test_a_large_message_reaches_many_subscribers():
    with in_containers(512) as cluster, gateway_before(cluster) as gateway:
        fill_to(cluster, 300)
        message = bulk("message", "c", NOISE[:3_000_000])
        for door in cluster.nodes[0], gateway:
            with contextlib.ExitStack() as stack:
                subscribers = []
                for _ in range(200):
                    client = stack.enter_context(socket.create_connection(("127.0.0.1", door.resp), 60))
                    client.sendall(bulk("SUBSCRIBE", "c"))
                    subscribers.append(stack.enter_context(client.makefile("rb")))
                    assert subscribers[-1].read(30).endswith(b":1\r\n")
                assert outcome(door, ("PUBLISH", "c", NOISE[:3_000_000]))
                assert all(each.read(len(message)) == message for each in subscribers)
            assert resident_most(door) <= 512


def test_a_write_through_a_gateway_is_refused_if_it_never_fits_into_the_node():
    with in_containers(512) as cluster, gateway_before(cluster) as gateway:
        fill_to(cluster, 320)
        assert not outcome(gateway, ("SET", "k", NOISE[:60 * MIB])) and resident_most(cluster.nodes[0]) <= 512
        assert outcome(gateway, ("SET", "k", NOISE[:MIB]))


def test_a_request_is_refused_if_small_writes_have_taken_its_memory_while_it_came():
    with in_containers(512) as cluster, socket.create_connection(("127.0.0.1", cluster.nodes[0].resp), 60) as slow:
        node = cluster.nodes[0]
        request = memoryview(bulk("SET", "k", NOISE[:100 * MIB]))
        slow.sendall(request[:-10])
        pipeline = connect(node).pipeline(False)
        for number in range(6000):
            pipeline.set(number, NOISE[:40_000])
            if len(pipeline) == 100:
                pipeline.execute()
        slow.sendall(request[-10:])
        assert slow.recv(4) == b"-OOM" and resident_most(node) <= 512


def test_a_node_above_its_ceiling_deletes_many_keys_at_once():
    with in_containers(128, flags=["--max-memory", "1GiB"]) as cluster:
        client = connect(cluster.nodes[0])
        keys = [f"key number {number}" for number in range(30_000)]
        assert client.mset(dict.fromkeys(keys, 1))
        fill_to(cluster, 100)
        client.config_set("maxmemory", "20mb")
        assert client.delete(*keys) == len(keys)


def test_a_lone_client_does_not_wait_for_itself():
    with in_containers(512) as cluster:
        node = cluster.nodes[0]
        assert outcome(node, ("SET", "k", NOISE[:90 * MIB]))
        for number in range(150):
            assert outcome(node, ("SET", number, NOISE[:1_000_000]))
        pipeline = redis.Redis(port=node.resp, socket_timeout=25).pipeline(False)  # a reply would wait for 30 seconds
        assert pipeline.get("k").set("k", NOISE[:900_000]).execute() == [NOISE[:90 * MIB], True]


def test_a_cache_evicts_for_a_large_write_only_if_that_helps():
    with in_containers(512) as cluster:
        node = cluster.nodes[0]
        connect(node).config_set("maxmemory-policy", "allkeys-lru")
        fill_to(cluster, 400)
        keys = connect(node).dbsize()
        assert not outcome(node, ("SET", "k", NOISE)) and connect(node).dbsize() > keys * 0.8
        assert outcome(node, ("SET", "k", NOISE[:80 * MIB])) and resident_most(node) <= 512


def test_slow_readers_of_different_values_wait_for_each_other():
    with in_containers(512) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        values = [NOISE[number:number + 10_000_000] for number in range(30)]
        readers = [stack.enter_context(socket.create_connection(("127.0.0.1", node.resp), 60)) for _ in values]
        for number, value in enumerate(values):
            assert outcome(node, ("SET", number, value))
        for number, reader in enumerate(readers):
            reader.sendall(bulk("GET", str(number)))
        wait_for("unread replies", lambda: used_mib(node) > 400)
        assert outcome(node, ("SET", "small", 1))
        with concurrent.futures.ThreadPoolExecutor(len(readers)) as pool:
            replies = pool.map(lambda reader: reader.makefile("rb").read(11 + 10_000_000)[11:], readers)
            assert list(replies) == values
        assert resident_most(node) <= 512


def test_a_reader_that_stalls_gives_way():
    with in_containers(512) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        # The ballast comes first, because the copies of a large write count as used memory for a while. The data, the
        # unread reply and three times the next one then take 500 MiB, and replies may fill the memory to 464.
        fill_to(cluster, 140)
        for key in "ab":
            assert outcome(node, ("SET", key, NOISE[:60 * MIB]))
        stalled = stack.enter_context(socket.create_connection(("127.0.0.1", node.resp), 60))
        stalled.sendall(bulk("GET", "a"))
        assert stalled.recv(1, socket.MSG_PEEK) == b"$"
        assert connect(node).get("b") == NOISE[:60 * MIB]
        assert len(stalled.makefile("rb").read()) < 60 * MIB and resident_most(node) <= 512


def test_what_a_request_makes_from_stored_data_is_refused_if_it_never_fits():
    with in_containers(512) as cluster:
        node = cluster.nodes[0]
        client = connect(node)
        for number in range(250):
            client.rpush("list", NOISE[number:number + 1_000_000])
        read = "local all = redis.call('lrange', KEYS[1], 0, -1) return #all"
        for command in ("LRANGE", "list", 0, -1), ("COPY", "list", "copy"), ("EVAL", read, 1, "list"):
            assert not outcome(node, command), command
        assert len(client.lrange("list", 0, 9)) == 10 and client.delete("list") and outcome(node, ("SET", "k", 1))


def test_a_copy_that_is_too_large_refuses_no_small_one():
    with in_containers(512) as cluster:
        client = connect(cluster.nodes[0])
        client.mset({"large": NOISE[:60 * MIB], "small": "v" * 100})
        fill_to(cluster, 340)
        large, small = client.pipeline(False).copy("large", "a").copy("small", "b").execute(raise_on_error=False)
        assert "OOM" in str(large) and small == 1, (large, small)
