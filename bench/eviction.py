"""Compares the hit rate of a full cache with that of redis-server, and floods the cache with writes.

The values of all keys have five times the memory of a node. A client reads keys by a Zipf law, through all three nodes
in turn, and writes those that it misses. Redis then gets the same requests, with the memory for as many keys as FluxKV
has kept. The requests come at a fixed rate, because Redis measures the time since a use in whole seconds. The first
half of them warms the cache up.
"""
import argparse
import collections
import importlib
import itertools
import os
import random
import socket
import statistics
import sys
import time
from typing import NamedTuple

# These have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")

BATCH = 200
ZIPF_EXPONENT = 0.99
POINTS_BEHIND_MAX = 3


class Outcome(NamedTuple):
    hit_percent: float
    keys: int
    refused: int


class Client:
    def __init__(self, port: int, value: bytes) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        self.value = value

    def missing(self, ranks: list[int]) -> list[int]:
        self.socket.sendall(b"".join(b"GET key:%012d\r\n" % rank for rank in ranks))
        missed = []
        for rank in ranks:
            if self.file.readline() == b"$-1\r\n":
                missed.append(rank)
            elif self.file.read(len(self.value) + 2)[:-2] != self.value:
                raise SystemExit("a key has a wrong value")
        return missed

    def store(self, ranks: list[int]) -> int:
        """Returns the number of writes that were refused."""
        form = b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n"
        self.socket.sendall(b"".join(form % (rank, len(self.value), self.value) for rank in ranks))
        return sum(self.file.readline() != b"+OK\r\n" for _ in ranks)


def zipf_batches(keys: int, requests: int) -> list[list[int]]:
    weights = list(itertools.accumulate((rank + 1) ** -ZIPF_EXPONENT for rank in range(keys)))
    chance = random.Random(1)
    return [chance.choices(range(keys), cum_weights=weights, k=BATCH) for _ in range(requests // BATCH)]


def use_as_cache(ports: list[int], batches: list[list[int]], value: bytes, rate: int) -> Outcome:
    clients, counter = [Client(port, value) for port in ports], redis.Redis(port=ports[0])
    began, misses, refused, sizes = time.monotonic(), [], 0, []
    for number, (ranks, client) in enumerate(zip(batches, itertools.cycle(clients))):
        time.sleep(max(0.0, began + number * BATCH / rate - time.monotonic()))
        missed = client.missing(ranks)
        refused += client.store(missed)
        if number >= len(batches) // 2:
            misses.append(len(missed))
            if number % 50 == 0:
                sizes.append(counter.dbsize())
    return Outcome(100 - 100 * statistics.mean(misses) / BATCH, round(statistics.mean(sizes)), refused)


def exact_lru(batches: list[list[int]], keys: int) -> float:
    cache: collections.OrderedDict[int, None] = collections.OrderedDict()
    misses = []
    for ranks in batches:
        misses.append(sum(rank not in cache for rank in ranks))
        for rank in ranks:
            cache[rank] = None
            cache.move_to_end(rank)
        while len(cache) > keys:
            cache.popitem(last=False)
    return 100 - 100 * statistics.mean(misses[len(batches) // 2:]) / BATCH


def limit_to_keys(port: int, keys: int, value: bytes, policy: str) -> None:
    """Gives Redis the memory that so many keys take there."""
    server, client = redis.Redis(port=port), Client(port, value)
    for first in range(0, keys, BATCH):
        client.store(list(range(first, min(first + BATCH, keys))))
    server.config_set("maxmemory", server.info("memory")["used_memory"])
    server.config_set("maxmemory-policy", policy)
    server.flushall()


def flood(options: argparse.Namespace) -> bool:
    """Writes new keys as fast as three nodes take them. Returns whether none was refused."""
    with systems.Flux(3, ["--max-memory", f"{options.memory_mib}MiB"]) as flux:
        leader = redis.Redis(port=flux.port)
        leader.config_set("maxmemory-policy", "allkeys-lru")
        result, _ = flux.drive(["--connections", "64", "--pipeline", "16", "--read-ratio", "0", "--key-space",
                                "100000000", "--seconds", "20"])
        nodes = [client.info("everything") for client in flux.clients()]
    refused: int = sum(node.get("errorstat_OOM", {"count": 0})["count"] for node in nodes)
    print(f"flood: {result['ops_per_second']:.0f} writes a second, {refused} refused, "
          f"{sum(node['evicted_keys'] for node in nodes)} keys evicted, "
          f"{max(node['used_memory_peak'] for node in nodes) / 2**20:.0f} MiB at most")
    return refused == 0


def compare(policy: str, batches: list[list[int]], options: argparse.Namespace) -> bool:
    """Returns whether FluxKV has refused nothing, and its hit rate is close to that of Redis."""
    value = os.urandom(options.value_bytes)
    with systems.Flux(3, ["--max-memory", f"{options.memory_mib}MiB"]) as flux:
        redis.Redis(port=flux.port).config_set("maxmemory-policy", policy)
        ours = use_as_cache(flux.resp_ports, batches, value, options.rate)
        used = max(client.info("memory")["used_memory"] for client in flux.clients())
    with systems.Redis(["--appendonly", "no"]) as server:
        limit_to_keys(server.port, ours.keys, value, policy)
        theirs = use_as_cache([server.port], batches, value, options.rate)
    print(f"{policy}: fluxkv {ours.hit_percent:.1f} % hits with {ours.keys} keys in {used / 2**20:.0f} MiB, "
          f"{ours.refused} writes refused; redis {theirs.hit_percent:.1f} % with {theirs.keys} keys; "
          f"exact LRU {exact_lru(batches, ours.keys):.1f} %", flush=True)
    return ours.refused == 0 and ours.hit_percent >= theirs.hit_percent - POINTS_BEHIND_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("policies", nargs="*", default=["allkeys-lru", "allkeys-lfu", "allkeys-random"])
    parser.add_argument("--memory-mib", type=int, default=128)
    parser.add_argument("--value-bytes", type=int, default=1000)
    parser.add_argument("--requests", type=int, default=2_000_000)
    parser.add_argument("--rate", type=int, default=40_000, help="reads a second")
    options = parser.parse_args()
    batches = zipf_batches(5 * options.memory_mib * 2**20 // options.value_bytes, options.requests)
    verdicts = [compare(policy, batches, options) for policy in options.policies] + [flood(options)]
    print("ok" if all(verdicts) else f"FAILED: a write was refused, or Redis is over {POINTS_BEHIND_MAX} points ahead")
    sys.exit(0 if all(verdicts) else 1)


main()
