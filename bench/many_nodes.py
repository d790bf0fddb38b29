"""Runs clusters of many real nodes on loopback, in three zones, with a group for each node.

Prints what an idle node costs, the bytes between nodes for a published message with one subscriber, and how soon all
keys take writes again after the nodes of a zone are killed. Packets and bytes are those of the whole loopback device.
"""
import argparse
import importlib
import pathlib
import time
from typing import Any

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
clusters = importlib.import_module("cluster")

ZONES = 3
SETTLE_SECONDS, IDLE_SECONDS = 20, 10  # unused links close after 15 s
MESSAGES, MESSAGE_BYTES = 500, 10_000


def loopback(counter: str) -> int:
    return int(pathlib.Path("/sys/class/net/lo/statistics", counter).read_text())


def grow(cluster: Any, size: int) -> None:
    cluster.ctl("balance", "off")
    for number in range(ZONES, size):
        cluster.join(f"n{number + 1}", flags=["--zone", f"z{number % ZONES}"])
    cluster.wait_ready(120)
    for _ in range(size - 1):
        cluster.ctl("group", "add")
    cluster.ctl("keyspace", "create", "wide", "--shards", str(size))


def writes_all(client: Any, keys: int) -> bool:
    pipeline = client.pipeline(transaction=False).execute_command("SELECT", "wide")
    for key in range(keys):
        pipeline.set(key, "v")
    return not any(isinstance(reply, Exception) for reply in pipeline.execute(raise_on_error=False))


def copies_of_a_message(cluster: Any) -> float:
    """Without the two that clients send and receive."""
    publisher, subscriber = (redis.Redis(port=node.resp) for node in cluster.nodes[-2:])
    with subscriber.pubsub() as messages:
        messages.subscribe("news")
        messages.get_message(timeout=10)
        publisher.publish("other", "")  # the node asks who listens
        time.sleep(1)
        before = loopback("tx_bytes")
        for _ in range(MESSAGES):
            publisher.publish("news", b"m" * MESSAGE_BYTES)
            assert messages.get_message(timeout=10), "a message was lost"
        return (loopback("tx_bytes") - before) / MESSAGES / MESSAGE_BYTES - 2


def measure(size: int) -> None:
    cluster = clusters.Cluster(ZONES)
    for number, node in enumerate(cluster.nodes):
        node.extra = ["--zone", f"z{number}"]
    with cluster:
        grow(cluster, size)
        client = redis.Redis(port=cluster.nodes[1].resp)
        clusters.wait_for("writes", lambda: writes_all(client, 10 * size), 60)
        time.sleep(SETTLE_SECONDS)
        pids = [node.process.pid for node in cluster.nodes]
        packets, cpu = loopback("tx_packets"), systems.cpu_seconds(pids)
        time.sleep(IDLE_SECONDS)
        packets, cpu = loopback("tx_packets") - packets, systems.cpu_seconds(pids) - cpu
        copies = copies_of_a_message(cluster)
        began = time.monotonic()
        for node in cluster.nodes[::ZONES]:
            node.kill()
        clusters.wait_for("writes without a zone", lambda: writes_all(client, 10 * size), 60)
        print(f"{size:6}{packets / size / IDLE_SECONDS:16.0f}{cpu * 1000 / size / IDLE_SECONDS:15.1f}{copies:21.1f}"
              f"{time.monotonic() - began:16.1f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--sizes", nargs="+", type=int, default=[3, 16, 64])
    sizes = parser.parse_args().sizes
    print(f"{'nodes':>6}{'idle packets/s':>16}{'idle CPU ms/s':>15}{'copies of a message':>21}{'zone lost, s':>16}")
    for size in sizes:
        measure(size)


if __name__ == "__main__":
    main()
