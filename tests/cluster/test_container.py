"""Goal: large requests and replies keep a node within its container. They wait, or are refused by the limit's name.
The kernel judges the memory; `./x bench container` draws further cases."""
import concurrent.futures
import contextlib
import random
import re
import socket

import redis

from cluster import Cluster, wait_for
from test_memory import resident_most
from test_resp_door import bulk
from test_startup import preload

MIB = 1 << 20
PATIENT = ["--request-timeout", "60s", "--election-timeout", "3s"]  # other tests share the processors
NOISE = random.Random(1).randbytes(128 * MIB)


def in_containers(mib, size=1, engine="memory", flags=()):
    cluster = Cluster(size, engine, [*PATIENT, *flags])
    (cluster.dir / "limit").write_text(str(mib * MIB))
    preload(cluster.nodes[0], "container", CONTAINER_LIMIT=str(cluster.dir / "limit"))
    cluster.environment |= cluster.nodes[0].environment
    return cluster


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
    """Returns whether the commands were served. Only a full memory or a full queue may refuse them."""
    pipeline = connect(node).pipeline(len(commands) > 1)
    for command in commands:
        pipeline.execute_command(*command)
    try:
        pipeline.execute()
    except redis.ResponseError as error:
        assert re.search("(^|error: |because of: )(OOM|BUSY too many) ", str(error)), str(error)[-300:]
        return False
    return True


def test_a_large_string_needs_three_times_its_size():
    with in_containers(512, 3) as cluster:
        before = [resident_most(node) for node in cluster.nodes]
        assert outcome(cluster.leader(), ("SET", "k", NOISE[:100 * MIB]))
        cluster.wait_converged()
        assert all(resident_most(node) - idle <= 300 for node, idle in zip(cluster.nodes, before))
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
        # unread reply and twice the next one then take 480 MiB, and replies may fill the memory to 464.
        fill_to(cluster, 180)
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
