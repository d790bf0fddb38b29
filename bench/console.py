"""Measures the console in Chromium: its size, its first view, what it costs a node, and how it answers with large data.

The browser's part is tests/console/measure.js, beside the packages that it needs.
"""
import argparse
import importlib
import json
import os
import subprocess
from typing import Any

# These modules have no type annotations.
redis = importlib.import_module("redis")
importlib.import_module("systems")
clusters = importlib.import_module("cluster")


def in_browser(part: str, cluster: Any) -> None:
    nodes = [{"name": node.name, "http": node.http, "resp": node.resp, "pid": node.process.pid}
             for node in cluster.nodes]
    subprocess.run(["node", str(clusters.ROOT / "tests/console/measure.js"), part], check=True, timeout=1800,
                   env={**os.environ, "NODES": json.dumps(nodes)})


def measure_cluster(_: argparse.Namespace) -> None:
    print("Three nodes with 16,384 shards in four groups", flush=True)
    with clusters.Cluster(3, flags=["--groups", "4", "--shards", "16384"]) as cluster:
        in_browser("cluster", cluster)


def measure_keys(arguments: argparse.Namespace) -> None:
    print(f"One node with {arguments.keys:,} keys, a value of 16 MiB and a hash of a million fields", flush=True)
    with clusters.Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        for first in range(0, arguments.keys, 10_000):
            client.execute_command("mset", *[word for number in range(first, first + 10_000)
                                             for word in (b"user:%d" % number, b"v")])
        for first in range(0, 1_000_000, 10_000):
            client.hset("hash", mapping={f"f{number}": "v" for number in range(first, first + 10_000)})
        client.set("large", os.urandom(16 << 20))
        in_browser("keys", cluster)


PARTS = {"cluster": measure_cluster, "keys": measure_keys}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--keys", type=int, default=10_000_000)
    arguments = parser.parse_args()
    subprocess.run([clusters.ROOT / "scripts/install-node-packages", "tests/console"], check=True)
    for part in arguments.parts:
        PARTS[part](arguments)


if __name__ == "__main__":
    main()
