"""Goal: a node whose RocksDB waits for its disk stays responsive and within its memory, and loses nothing."""
import contextlib
import os
import pathlib
import time

import redis

from cluster import Cluster, wait_for
from test_startup import preload

VALUE = os.urandom(50_000)
FLAGS = ["--rocksdb-cache", "8MiB", "--groups", "1"]


def held_layers(node):
    """The node saves no layer while the returned file exists."""
    flag = node.cluster.dir / f"held-{node.name}"
    preload(node, "held_layers", HELD_LAYERS=str(flag))
    return flag


def value_of(number):
    return b"%d" % number + VALUE


def lacking(node, numbers):
    """Returns the keys that the node's own replica does not have."""
    client = redis.Redis(port=node.resp, socket_timeout=30)
    client.execute_command("CLIENT", "CONSISTENCY", "stale")
    return [number for number in numbers if client.get(f"k{number}") != value_of(number)]


def test_a_leader_whose_engine_hangs_gives_way_and_catches_up():
    cluster = Cluster(3, "rocksdb", [*FLAGS, "--max-memory", "256MiB", "--request-timeout", "20s"])
    flags = [held_layers(node) for node in cluster.nodes]
    with cluster:
        stuck = cluster.leader()
        flag = flags[cluster.nodes.index(stuck)]
        flag.touch()
        client = redis.Redis(port=next(node for node in cluster.nodes if node is not stuck).resp, socket_timeout=30)
        own = redis.Redis(port=stuck.resp, socket_timeout=30)
        numbers = range(3000)
        for number in numbers:
            assert client.set(f"k{number}", value_of(number))
        assert not stuck.leads() and "transferring leadership" in stuck.log.read_text()
        assert own.info("memory")["used_memory"] < len(numbers) * len(VALUE) * 2 // 3
        assert own.get(f"k{numbers[-1]}") == value_of(numbers[-1]), "its clients are served by the others"
        flag.unlink()
        applied = cluster.leader().group()["applied_index"]
        wait_for("the end of the log", lambda: stuck.group()["applied_index"] >= applied, 60)
        assert lacking(stuck, numbers) == []


def test_a_node_that_is_killed_while_layers_wait_loses_nothing():
    cluster = Cluster(1, "rocksdb", [*FLAGS, "--snapshot-log-bytes", "1MiB", "--request-timeout", "1s"])
    node = cluster.nodes[0]
    flag = held_layers(node)
    with cluster:
        client = redis.Redis(port=node.resp, socket_timeout=30)
        acknowledged = []
        try:
            for number in range(1000):
                if number == 100:
                    flag.touch()
                client.set(f"k{number}", value_of(number))
                acknowledged.append(number)
        except redis.ResponseError:
            pass
        assert 100 < len(acknowledged) < 1000, "writes pause once the layers are full"
        assert client.ping()
        node.kill()
        flag.unlink()
        node.start()
        cluster.wait_ready()
        assert redis.Redis(port=node.resp).dbsize() >= len(acknowledged)
        assert lacking(node, acknowledged) == []


def test_reads_during_the_installation_of_a_snapshot_leave_no_trace():
    with Cluster(3, "rocksdb", [*FLAGS, "--snapshot-log-bytes", "1MiB", "--request-timeout", "30s"]) as cluster:
        leader, late = cluster.leader(), cluster.follower()
        client = redis.Redis(port=leader.resp, socket_timeout=30)
        late.terminate()
        counters = [f"n{number}" for number in range(200)]
        client.mset(dict.fromkeys(counters, 1))
        for number in range(2400):
            client.set(f"k{number}", value_of(number))
        late.start()
        reader = redis.Connection(port=late.resp, socket_timeout=40)
        asked = []

        def asks_until_installed():
            with contextlib.suppress(redis.ConnectionError):
                reader.send_command("GET", counters[len(asked) % len(counters)])
                asked.append(None)
            return "installed snapshot" in late.log.read_text()

        wait_for("the installation", asks_until_installed, 60)
        for _ in asked:
            with contextlib.suppress(redis.ResponseError):  # the node may not serve yet
                assert reader.read_response() == b"1"
        for name in counters:
            client.incr(name)
        assert redis.Redis(port=late.resp, socket_timeout=30).mget(counters) == [b"2"] * len(counters)


def test_the_old_copy_of_a_moved_shard_is_erased_in_linear_time():
    count = 500_000
    with Cluster(1, "rocksdb", ["--groups", "2"]) as cluster:
        node = cluster.nodes[0]
        cluster.ctl("balance", "off")
        client = redis.Redis(port=node.resp, socket_timeout=60)
        for first in range(0, count, 10_000):
            client.mset({f"{{3560}}{number}": 1 for number in range(first, first + 10_000)})  # in slot 0
        loading = node.processor_seconds()
        cluster.ctl("shard", "move", "1", "2", "--wait")
        wait_for("the erasure", lambda: sum(group["keys"] for group in node.status()["groups"][1:]) == count, 120)
        # The move loads all keys once more, and erases them.
        assert node.processor_seconds() - loading < 4 * loading, loading
        assert client.dbsize() == count


def test_keys_that_share_a_deadline_expire_in_linear_time():
    count = 500_000
    with Cluster(1, "rocksdb", ["--groups", "1"]) as cluster:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp, socket_timeout=60)
        store = "for i = ARGV[1], ARGV[1] + 9999 do redis.call('set', i, 1, 'pxat', ARGV[2]) end"
        deadline = int((time.time() + 3600) * 1000)
        for first in range(0, count, 10_000):
            client.eval(store, 0, first, deadline)
        loading = node.processor_seconds()
        node.terminate()
        preload(node, "wrong_clock", CLOCK_AHEAD="7200")
        node.start()
        cluster.wait_ready()
        wait_for("the expiry", lambda: node.group()["keys"] == 0, 120)
        assert node.processor_seconds() < 4 * loading, loading


def fill_tables(node):
    """The first keys are in no layer and no cache afterwards."""
    pipeline = redis.Redis(port=node.resp, socket_timeout=30).pipeline(transaction=False)
    for number in range(600):
        pipeline.set(f"k{number}", value_of(number))
    assert all(pipeline.execute())


def test_reads_and_writes_that_wait_for_the_disk_leave_the_node_responsive():
    cluster = Cluster(1, "rocksdb", [*FLAGS, "--request-timeout", "30s"])
    node = cluster.nodes[0]
    flag = pathlib.Path(f"{held_layers(node)}.reads")
    with cluster:
        fill_tables(node)
        for request, reply in ((("GET", "k1"), value_of(1)), (("DEL", "k50"), 1)):
            flag.touch()
            waiting = redis.Connection(port=node.resp, socket_timeout=30)
            waiting.send_command(*request)
            assert not waiting.can_read(0.5), "the key is only on the disk"
            assert redis.Redis(port=node.resp, socket_timeout=10).ping()
            flag.unlink()
            assert waiting.read_response() == reply


def test_a_later_fetch_does_not_release_the_reads_of_an_earlier_one():
    cluster = Cluster(1, "rocksdb", [*FLAGS, "--request-timeout", "30s"])
    node = cluster.nodes[0]
    flag = pathlib.Path(f"{held_layers(node)}.reads")
    with cluster:
        fill_tables(node)
        flag.touch()
        waiting = {number: redis.Connection(port=node.resp, socket_timeout=30) for number in (1, 50)}
        for number, connection in waiting.items():
            connection.send_command("GET", f"k{number}")
            assert not connection.can_read(0.3), "the key is only on the disk"
        assert redis.Redis(port=node.resp, socket_timeout=10).ping()
        flag.unlink()
        for number, connection in waiting.items():
            assert connection.read_response() == value_of(number)


def test_a_leader_whose_reads_hang_lets_the_others_answer():
    cluster = Cluster(3, "rocksdb", [*FLAGS, "--request-timeout", "30s"])
    flags = [held_layers(node) for node in cluster.nodes]
    with cluster:
        stuck = cluster.leader()
        fill_tables(stuck)
        flag = pathlib.Path(f"{flags[cluster.nodes.index(stuck)]}.reads")
        flag.touch()
        assert redis.Redis(port=stuck.resp, socket_timeout=40).get("k1") == value_of(1)
        assert not stuck.leads()
        flag.unlink()
