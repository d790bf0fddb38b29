"""Goal: a node whose RocksDB takes no more layers stays responsive and within its memory, and loses nothing."""
import os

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
