"""Draws large requests, sends them to nodes that believe to be in containers, and prints the peaks of resident memory
that the kernel has counted. It fails if one is above the container, or if an error does not name a limit."""
import argparse
import concurrent.futures
import importlib
import pathlib
import random
import sys
from collections.abc import Iterator
from typing import Any

from options import above_zero

importlib.import_module("systems")  # it puts the tests on the path
tests = importlib.import_module("test_container")  # it has no type annotations

MIB = 1 << 20
NOISE: bytes = tests.NOISE
STEPS = 10
Command = tuple[str | bytes | int, ...]


def draw_write(rng: random.Random, key: str, size: int) -> tuple[list[Command], list[Command]]:
    """Returns commands that store about so many bytes together, and some that use the value."""
    count = rng.choice((1, 1, 30, 3000, min(size // 60, 300_000)))
    values = [b"%d" % number + NOISE[number:number + size // count] for number in range(count)]
    pairs = [word for number, value in enumerate(values) for word in (b"%d" % number, value)]
    keys, made = [f"{key}:{number}".encode() for number in range(count)], f"{key}+"
    of_any: list[Command] = [("COPY", key, made), ("RENAME", key, made), ("DUMP", key), ("DEL", key)]
    cases: list[tuple[list[Command], list[Command]]] = [
        ([("SET", key, NOISE[:size])], [*of_any, ("GET", key), ("GETDEL", key), ("BITOP", "NOT", made, key),
                                        ("EVAL", "return #redis.call('get', KEYS[1])", 1, key)]),
        ([("MSET", *(word for pair in zip(keys, values) for word in pair))], [("MGET", *keys), ("DEL", *keys)]),
        ([("SET", name, value) for name, value in zip(keys[:3000], values)], [("KEYS", "*")]),
        ([("RPUSH", key, *values)],
         [*of_any, ("LRANGE", key, 0, -1), ("LPOP", key, count), ("SORT", key, "ALPHA", "STORE", made)]),
        ([("HSET", key, *pairs)], [*of_any, ("HGETALL", key)]),
        ([("SADD", key, *values)], [*of_any, ("SMEMBERS", key), ("SUNIONSTORE", made, key), ("SPOP", key, count)]),
        ([("ZADD", key, *pairs)], [*of_any, ("ZRANGE", key, 0, -1), ("ZUNIONSTORE", made, 1, key)]),
        ([("XADD", key, "*", *pairs)], [*of_any, ("XRANGE", key, "-", "+")]),
        ([("EVAL", "return redis.call('set', KEYS[1], ARGV[1])", 1, key, NOISE[:size])], [("STRLEN", key)])]
    return rng.choice(cases)


def steps(cluster: Any, rng: random.Random) -> Iterator[tuple[str, list[int]]]:
    """Yields what each step has done, and the peak of each node in MiB."""
    for _ in range(STEPS):
        size, clients, seed = rng.choice((3, 10, 20, 30, 60, 100)) * MIB, rng.choice((1, 1, 4)), rng.random()
        writes, uses = zip(*(draw_write(random.Random(seed), f"k{client}", size) for client in range(clients)))
        use = rng.randrange(len(uses[0]))
        for requests in list(writes), [[each[use]] for each in uses]:
            for node in cluster.nodes:
                pathlib.Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # the peak begins anew
            doors = [rng.choice(cluster.nodes) for _ in requests]
            with concurrent.futures.ThreadPoolExecutor(clients) as pool:
                served = list(pool.map(lambda door, commands: bool(tests.outcome(door, *commands)), doors, requests))
            first = requests[0][0]
            yield (f"{len(requests[0])} x {first[0]} of {len(first)} words on {size // MIB} MiB; "
                   f"{sum(served)} of {clients} served", [tests.resident_most(node) for node in cluster.nodes])
            if not all(served):
                break
        client = tests.connect(cluster.leader())
        doomed = client.keys("k*")
        for at in range(0, len(doomed), 10_000):
            client.delete(*doomed[at:at + 10_000])


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x bench container", description=__doc__)
    parser.add_argument("--mib", type=above_zero(int), default=512, help="the memory of each container (512)")
    parser.add_argument("--seeds", type=int, nargs="+", default=range(1, 9), help="each draws a cluster (1 to 8)")
    options = parser.parse_args()
    peaks: list[int] = []
    for seed in options.seeds:
        rng = random.Random(seed)
        nodes, groups, share = rng.choice((1, 3)), rng.choice("113"), rng.choice((0.1, 0.5, 0.8))
        print(f"Seed {seed}: nodes {nodes}, groups {groups}, data {share:.0%} of --max-memory", flush=True)
        with tests.in_containers(options.mib, nodes, flags=["--groups", groups]) as cluster:
            tests.fill_to(cluster, int(options.mib * 0.75 * share))
            for what, of_nodes in steps(cluster, rng):
                peaks.append(max(of_nodes))
                print(f"  {'ABOVE' if peaks[-1] > options.mib else '':5} {of_nodes!s:20} {what}", flush=True)
    above = sum(peak > options.mib for peak in peaks)
    print(f"{above} of {len(peaks)} steps were above {options.mib} MiB. The highest peak was {max(peaks)} MiB.")
    sys.exit(above > 0)


if __name__ == "__main__":
    main()
