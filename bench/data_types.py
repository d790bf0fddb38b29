"""Measures lists, sets, sorted sets and streams against Valkey and Kvrocks, which sync each write. Needs micromamba.

Prints throughput as `./x bench peers` does, the memory of an element, and how the cost of a command grows.
"""
import argparse
import collections
import contextlib
import importlib
import statistics
import time
from typing import Any

import peers

# These modules have no type annotations.
bench = importlib.import_module("bench")
redis = importlib.import_module("redis")

MEMBERS = 100_000
SCORE = "{digit}" * 6
# Each round of LPOP follows one of LPUSH, and the list begins with enough elements for the difference.
LOADS = {
    "LPUSH": "LPUSH list {value}",
    "LPOP": "LPOP list",
    "SADD": "SADD set{digit}{digit} {key}",
    "ZADD": f"ZADD zset {SCORE} {{key}}",
    "ZRANGE": "ZRANGE zset 5000 5009",
    "XADD": "XADD stream * field {value}",
}
PAIRS = {"fluxkv-1": "valkey", "fluxkv-rocksdb": "kvrocks"}


def fill(system: Any, kind: str, name: str, count: int) -> None:
    text = {"list": "RPUSH NAME {key}", "set": "SADD NAME {key}", "zset": f"ZADD NAME {SCORE} {{key}}",
            "stream": "XADD NAME * field {key}"}[kind].replace("NAME", name)
    system.drive(["--load", "--connections", "4", "--pipeline", "64", "--key-space", str(count), *peers.command(text)])


def flags_of(text: str, members: int, pipeline: int, seconds: float) -> list[str]:
    return [*peers.command(text), "--key-space", str(members), "--value-size", "16", "--pipeline", str(pipeline),
            "--connections", str(peers.CONNECTIONS), "--seconds", str(seconds), "--warmup", str(seconds / 4)]


def compare(ours: str, options: argparse.Namespace) -> None:
    results: peers.Results = collections.defaultdict(list)
    with contextlib.ExitStack() as running:
        servers = {name: running.enter_context(peers.CONTENDERS[name].make()) for name in (ours, PAIRS[ours])}
        for system in servers.values():
            fill(system, "zset", "zset", MEMBERS)
            client = redis.Redis(port=system.port)
            for _ in range(100):
                client.rpush("list", *["v" * 16] * 10_000)
        for pipeline in options.pipelines * options.rounds:
            for load, text in LOADS.items():
                for name, system in servers.items():
                    flags = flags_of(text, MEMBERS, pipeline, options.seconds)
                    results[name, load, pipeline].append(bench.measure(system, f"{name} {load}", flags, False))
                    peers.settle(system)
        assert all(redis.Redis(port=system.port).llen("list") > 0 for system in servers.values()), "LPOP ran dry"
    peers.report(ours, PAIRS[ours], options, results, list(LOADS))


def report_memory() -> None:
    print(f"\n{'bytes in use for each of a million elements':48}{'ratio':>7}{'ours':>10}{'Valkey':>10}")
    for kind in ("list", "set", "zset", "stream"):
        sizes = []
        for name in ("fluxkv-1", "valkey"):
            with peers.CONTENDERS[name].make() as system:
                client = redis.Redis(port=system.port)
                fill(system, kind, "warm", peers.MILLION // 2)  # buffers and the tail of the log have their size then
                before = client.info("memory")["used_memory"]
                fill(system, kind, "key", peers.MILLION)
                time.sleep(1)
                sizes.append((client.info("memory")["used_memory"] - before) / peers.MILLION)
        print(f"{kind:48}{sizes[0] / sizes[1]:7.2f}{sizes[0]:10.1f}{sizes[1]:10.1f}", flush=True)


def cost_of(system: Any, text: str, members: int, options: argparse.Namespace) -> float:
    flags = flags_of(text, members, 16, options.seconds)
    return float(statistics.median(bench.measure(system, text, flags, False)["cpu_us"] for _ in range(options.rounds)))


def report_growth(name: str, options: argparse.Namespace) -> None:
    print(f"\n{f'{name}: CPU us':48}{'ratio':>7}{'large':>10}{'small':>10}")

    def show(what: str, large: float, small: float) -> None:
        print(f"{what:48}{large / small:7.2f}{large:10.1f}{small:10.1f}", flush=True)

    with peers.CONTENDERS[name].make() as system:
        sizes = {"large": peers.MILLION, "small": MEMBERS}
        for kind, text in (("zset", "ZRANK NAME {key}"), ("zset", f"ZADD NAME {SCORE} {{key}}"),
                           ("set", "SISMEMBER NAME {key}"), ("list", "LINDEX NAME 5{digit}{digit}{digit}{digit}")):
            for size, count in sizes.items():
                if not redis.Redis(port=system.port).exists(kind + size):
                    fill(system, kind, kind + size, count)
            peers.settle(system)
            show(f"{text.split()[0]} among a million, and 100,000",
                 *(cost_of(system, text.replace("NAME", kind + size), count, options) for size, count in sizes.items()))
        client = redis.Redis(port=system.port)

        def pop_cost() -> float:
            for _ in range(200):
                client.rpush("queue", *["v" * 16] * 10_000)
            cost = cost_of(system, "LPOP queue", 1, options)
            assert client.ltrim("queue", -1000, -1) and client.llen("queue") == 1000
            return cost

        first = pop_cost()
        for _ in range(1_000):
            client.rpush("queue", *["v" * 16] * 10_000)
            client.ltrim("queue", 10_000, -1)
        show("LPOP after ten million elements, and at first", pop_cost(), first)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x bench types", description=__doc__.split("\n")[0])
    names = [*PAIRS, "memory", "growth"]
    parser.add_argument("--systems", nargs="+", choices=names, default=names)
    parser.add_argument("--pipelines", nargs="+", type=int, default=[1, 16])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0.5)
    options = parser.parse_args()
    for ours in filter(PAIRS.__contains__, options.systems):
        compare(ours, options)
    if "memory" in options.systems:
        report_memory()
    for name in PAIRS if "growth" in options.systems else ():
        report_growth(name, options)


if __name__ == "__main__":
    main()
