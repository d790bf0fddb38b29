"""Measures lists, sets, sorted sets and streams against Valkey and Kvrocks, which sync each write. Needs micromamba.

Prints throughput as `./x bench peers` does, the memory of an element, how the cost of a command grows,
and the cost of a job for blocked workers.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import importlib
import pathlib
import statistics
import subprocess
import sys
import threading
import time
from typing import Any

import peer_loads
import peers

# These modules have no type annotations.
bench = importlib.import_module("bench")
redis = importlib.import_module("redis")

MEMBERS = 100_000
SCORE = "{digit}" * 6
# Each round of LPOP follows one of LPUSH, and the list begins with enough elements for the difference.
# The driver sends the same members in each round, so SADD needs other keys to add any.
LOADS = {
    "LPUSH": "LPUSH list {value}",
    "LPOP": "LPOP list",
    "SADD": "SADD set{digit}{digit}:ROUND {key}",
    "SADD, known": "SADD known {key}",
    "ZADD": f"ZADD zset {SCORE} {{key}}",
    "ZRANGE": "ZRANGE zset 5000 5009",
    "XADD": "XADD stream * field {value}",
}
PAIRS = {"fluxkv-1": "valkey", "fluxkv-rocksdb": "kvrocks"}


def fill(system: Any, kind: str, name: str, count: int) -> None:
    text = {"list": "RPUSH NAME {key}", "set": "SADD NAME {key}", "zset": f"ZADD NAME {SCORE} {{key}}",
            "stream": "XADD NAME * field {key}"}[kind].replace("NAME", name)
    system.drive(["--load", "--connections", "4", "--pipeline", "64", "--key-space", str(count),
                  *peer_loads.command(text)])


def flags_of(text: str, members: int, pipeline: int, seconds: float) -> list[str]:
    return [*peer_loads.command(text), "--key-space", str(members), "--value-size", "16", "--pipeline", str(pipeline),
            "--connections", str(peers.CONNECTIONS), "--seconds", str(seconds), "--warmup", str(seconds / 4)]


def compare(ours: str, options: argparse.Namespace) -> None:
    results: peers.Results = collections.defaultdict(list)
    with contextlib.ExitStack() as running:
        servers = {name: running.enter_context(peers.CONTENDERS[name].make()) for name in (ours, PAIRS[ours])}
        for system in servers.values():
            client = redis.Redis(port=system.port)
            client.zadd("zset", {f"key:{number:012}": number * 7_919 % 10**6 for number in range(MEMBERS)})
            client.sadd("known", *(f"key:{number:012}" for number in range(MEMBERS)))
            for _ in range(100):
                client.rpush("list", *["v" * 16] * 10_000)
        for number, pipeline in enumerate(options.pipelines * options.rounds):
            for load, text in LOADS.items():
                for name, system in servers.items():
                    flags = flags_of(text.replace("ROUND", str(number)), MEMBERS, pipeline, options.seconds)
                    results[name, load, pipeline].append(bench.measure(system, f"{name} {load}", flags, False))
                    peers.settle(system)
        assert all(redis.Redis(port=system.port).llen("list") > 0 for system in servers.values()), "LPOP ran dry"
    peers.report(ours, PAIRS[ours], options, results, list(LOADS))


def steady_memory(client: Any) -> int:
    """Returns the bytes in use once they have stayed within a thousandth for a second."""
    sizes: list[int] = []
    while len(sizes) < 5 or max(sizes[-5:]) > 1.001 * min(sizes[-5:]):
        assert len(sizes) < 200, "the memory in use does not settle"
        sizes.append(client.info("memory")["used_memory"])
        time.sleep(0.25)
    return sizes[-1]


def report_memory() -> None:
    print(f"\n{'bytes in use for each of a million elements':48}{'ratio':>7}{'ours':>10}{'Valkey':>10}")
    for kind in ("list", "set", "zset", "stream"):
        sizes = []
        for name in ("fluxkv-1", "valkey"):
            with peers.CONTENDERS[name].make() as system:
                client = redis.Redis(port=system.port)
                fill(system, kind, "warm", peers.MILLION // 2)  # buffers and the tail of the log have their size then
                before = steady_memory(client)
                fill(system, kind, "key", peers.MILLION)
                sizes.append((steady_memory(client) - before) / peers.MILLION)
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


def report_writes(options: argparse.Namespace) -> None:
    """Counts the bytes that RocksDB's node writes: its log, its flushes and its compactions."""
    print(f"\n{'ZADD among a million members on RocksDB':48}{'ops/s':>7}{'bytes':>10}{'CPU us':>10}")
    for name, cache in (("fluxkv-rocksdb", "within the cache"), ("fluxkv-rocksdb-small", "beyond the cache")):
        with peers.CONTENDERS[name].make() as system:
            client = redis.Redis(port=system.port)
            counters = pathlib.Path(f"/proc/{client.info()['process_id']}/io")

            def totals() -> tuple[int, int]:
                peers.settle(system)
                written = int(counters.read_text().split("wchar:")[1].split()[0])
                return written, client.info("commandstats")["cmdstat_zadd"]["calls"]
            fill(system, "zset", "zset", peers.MILLION)
            before = totals()
            flags = flags_of(LOADS["ZADD"], peers.MILLION, 16, 20 * options.seconds)
            result = bench.measure(system, name, flags, False)
            written, calls = (now - then for now, then in zip(totals(), before))
            print(f"{cache:48}{result['ops']:7.0f}{written / calls:10.0f}{result['cpu_us']:10.1f}", flush=True)


def cost_of_job(system: Any, producers: int) -> float:
    """Returns the CPU milliseconds of all servers. Each producer waits until a job is done before it pushes another."""
    queues, workers, jobs = [f"queue{number}" for number in range(100)], 50, 2_000
    done = threading.Semaphore(0)

    def work(number: int) -> None:
        client = redis.Redis(port=system.resp_ports[number % len(system.resp_ports)])
        while client.brpop(queues, 0)[1] != b"end":
            done.release()

    def produce(first: int) -> None:
        client = redis.Redis(port=system.port)
        for number in range(first, jobs, producers):
            client.lpush(queues[number * 37 % len(queues)], "job")
            assert done.acquire(timeout=30), "no worker has got the job"

    with concurrent.futures.ThreadPoolExecutor(workers + producers) as pool:
        working = pool.map(work, range(workers))
        before = peers.systems.cpu_seconds(system.pids())
        try:
            list(pool.map(produce, range(producers)))
            used = peers.systems.cpu_seconds(system.pids()) - before
        finally:
            redis.Redis(port=system.port).lpush(queues[0], *["end"] * workers)
        list(working)
    return float(1_000 * used / jobs)


def report_waiters(options: argparse.Namespace) -> None:
    makers = {"1 node": peers.flux(1), "3 nodes": peers.flux(3), "3 groups": peers.flux(3, groups=3),
              "Valkey": peers.CONTENDERS["valkey"].make}
    print(f"\n{'50 workers on 100 queues: CPU ms for a job':48}" + "".join(f"{name:>10}" for name in makers))
    with contextlib.ExitStack() as running:
        servers = [running.enter_context(make()) for make in makers.values()]
        for producers in 1, 25:
            rounds = [[cost_of_job(system, producers) for system in servers] for _ in range(options.rounds)]
            costs = "".join(f"{statistics.median(each):10.2f}" for each in zip(*rounds))
            print(f"{f'{producers} at a time':48}{costs}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x bench types", description=__doc__.split("\n")[0])
    names = [*PAIRS, "memory", "growth", "writes", "jobs", "waiters"]
    parser.add_argument("--systems", nargs="+", choices=names, default=names)
    parser.add_argument("--pipelines", nargs="+", type=int, default=[1, 16])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0.5)
    parser.add_argument("--steal-max", type=float, default=bench.STEAL_MAX, metavar="SHARE",
                        help="repeat a measurement during which the host took more of the machine")
    options = parser.parse_args()
    setattr(bench, "STEAL_MAX", options.steal_max)
    for ours in filter(PAIRS.__contains__, options.systems):
        compare(ours, options)
    if "memory" in options.systems:
        report_memory()
    for name in PAIRS if "growth" in options.systems else ():
        report_growth(name, options)
    if "writes" in options.systems:
        report_writes(options)
    if "jobs" in options.systems:
        subprocess.run([sys.executable, "-m", "cloud", "bullmq"], cwd=pathlib.Path(__file__).parent, check=True)
    if "waiters" in options.systems:
        report_waiters(options)


if __name__ == "__main__":
    main()
