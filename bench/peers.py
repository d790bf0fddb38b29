"""Compares FluxKV with Valkey, Redis and Kvrocks, which sync each write, too. Needs micromamba.

Prints FluxKV's throughput divided by the peer's, as the median of interleaved rounds, and the processor time of all
servers for an operation.
"""
import argparse
import collections
import dataclasses
import hashlib
import importlib
import pathlib
import shutil
import statistics
import sys
from collections.abc import Callable
from typing import Any

import peer_systems

# These modules have no type annotations.
bench = importlib.import_module("bench")
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")

CONNECTIONS = 50
KEYS, FEW_KEYS, MANY_KEYS = 100_000, 10_000, 800_000
CACHE_MIB, SMALL_CACHE_MIB = 256, 32  # MANY_KEYS have 3.5 times the small one
LIMITER = """
local count = redis.call('incr', KEYS[1])
if count == 1 then redis.call('expire', KEYS[1], ARGV[1]) end
return count
"""
LONG_LIMITER = LIMITER + "-- a script that comes with its library\n" * 400


def command(text: str, *flags: str) -> list[str]:
    return ["--command", text, *flags]


def script(text: str) -> list[str]:
    return command(f"EVALSHA {hashlib.sha1(text.encode()).hexdigest()} 1 l:{{key}} 600", "--key-space", str(FEW_KEYS))


HASHES = ("--key-space", str(FEW_KEYS), "--value-size", "16")
LOADS = {
    "GET": command("GET {key}"),
    "SET": command("SET {key} {value}"),
    "INCR": command("INCR c:{key}"),
    # Kvrocks writes nothing if the value stays the same.
    "HSET": command("HSET h:{key} f{digit} " + "{digit}" * 4 + "{value}", *HASHES[:-1], "12"),
    "HGET": command("HGET h:{key} f{digit}", *HASHES),
    "MSET": command("MSET" + " {key} {value}" * 10),
    "MGET": command("MGET" + " {key}" * 10),
    "script": script(LIMITER),
    "script of 16 KB": script(LONG_LIMITER),
}
GET_AND_SET = ("GET", "SET")
OF_STRINGS = (*GET_AND_SET, "MSET", "MGET")


@dataclasses.dataclass
class Contender:
    make: Callable[[], Any]
    loads: tuple[str, ...] = tuple(LOADS)
    keys: int = KEYS
    through_follower: bool = False


def flux(nodes: int, groups: int = 1, cache_mib: int | None = None) -> Callable[[], Any]:
    """With a cache, the engine is RocksDB."""
    flags = ["--groups", str(groups), *(["--rocksdb-cache", f"{cache_mib}MiB"] if cache_mib else [])]
    return lambda: systems.Flux(nodes, flags, "rocksdb" if cache_mib else "memory")


CONTENDERS = {
    "fluxkv-1": Contender(flux(1)),
    "valkey": Contender(lambda: peer_systems.in_memory("valkey")),
    "redis": Contender(lambda: peer_systems.in_memory("redis")),
    "fluxkv-3": Contender(flux(3)),
    "valkey-3": Contender(lambda: peer_systems.in_memory("valkey", replicas=2)),
    "fluxkv-3-follower": Contender(flux(3), GET_AND_SET, through_follower=True),
    "fluxkv-3-groups": Contender(flux(3, groups=4), GET_AND_SET),
    "fluxkv-rocksdb": Contender(flux(1, cache_mib=CACHE_MIB)),
    "kvrocks": Contender(lambda: peer_systems.kvrocks(CACHE_MIB)),
    "fluxkv-rocksdb-small": Contender(flux(1, cache_mib=SMALL_CACHE_MIB), OF_STRINGS, MANY_KEYS),
    "kvrocks-small": Contender(lambda: peer_systems.kvrocks(SMALL_CACHE_MIB), OF_STRINGS, MANY_KEYS),
}
PAIRS = [("fluxkv-1", "valkey"), ("fluxkv-1", "redis"), ("fluxkv-3", "valkey-3"), ("fluxkv-3-follower", "fluxkv-3"),
         ("fluxkv-3-groups", "fluxkv-3"), ("fluxkv-rocksdb", "kvrocks"), ("fluxkv-rocksdb-small", "kvrocks-small")]

# The measurements of each round, by contender, load and pipeline.
Results = dict[tuple[str, str, int], list[dict[str, float]]]


def fill(system: Any, contender: Contender) -> None:
    shape = ["--load", "--connections", "16", "--pipeline", "64"]
    system.drive([*shape, "--key-space", str(contender.keys)])
    if "HGET" not in contender.loads:
        return
    system.drive([*shape, *command("HSET h:{key}" + "".join(f" f{i} {{value}}" for i in range(10)), *HASHES)])
    for text in (LIMITER, LONG_LIMITER):
        redis.Redis(port=system.port).script_load(text)


def run(name: str, contender: Contender, options: argparse.Namespace, results: Results) -> None:
    system = contender.make()
    for node in system.cluster.nodes if name.endswith("-other") else []:
        node.bin = options.other
    with system:
        if contender.through_follower:
            system.port = next(port for port in system.resp_ports if port != system.port)
        fill(system, contender)
        for load in filter(lambda each: each in options.loads, contender.loads):
            for pipeline in options.pipelines:
                keys = [] if "--key-space" in LOADS[load] else ["--key-space", str(contender.keys)]
                flags = [*LOADS[load], *keys, "--connections", str(CONNECTIONS), "--pipeline", str(pipeline),
                         "--seconds", str(options.seconds), "--warmup", str(options.seconds / 4)]
                taken = bench.measure(system, f"{name} {load}", flags, options.alone)
                results[name, load, pipeline].append(taken)
                print(f"  {name} {load} x{pipeline}: {taken['ops']:.0f} ops/s", file=sys.stderr, flush=True)
        system.verify(contender.keys)


def report(ours: str, theirs: str, options: argparse.Namespace, results: Results) -> None:
    print(f"\n{f'{ours} against {theirs}':48}{'ratio':>7}{'ops/s':>10}{'theirs':>10}{'CPU us':>8}{'theirs':>8}")
    for load in LOADS:
        for pipeline in options.pipelines:
            own, other = results[ours, load, pipeline], results[theirs, load, pipeline]
            if not own or not other:
                continue
            ratio = statistics.median(a["ops"] / b["ops"] for a, b in zip(own, other))
            rates, times = ([statistics.median(each[figure] for each in side) for side in (own, other)]
                            for figure in ("ops", "cpu_us"))
            print(f"{f'{load}, {pipeline} at a time':48}{ratio:7.2f}{rates[0]:10.0f}{rates[1]:10.0f}"
                  f"{times[0]:8.1f}{times[1]:8.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    names = sorted({ours for ours, _ in PAIRS})
    parser.add_argument("--systems", nargs="+", choices=names, default=names, help="only these, with their peers")
    parser.add_argument("--loads", nargs="+", choices=list(LOADS), default=list(LOADS))
    parser.add_argument("--pipelines", nargs="+", type=int, default=[1, 16])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--alone", action="store_true", help="repeat a measurement if other programs were busy")
    parser.add_argument("--other", type=pathlib.Path, metavar="DIR", help="compare with the fluxkv in DIR instead")
    options = parser.parse_args()
    if not options.other and not shutil.which("micromamba"):
        parser.error("the peers come from conda-forge by micromamba, which is not in PATH")
    pairs = ([(ours, f"{ours}-other") for ours in options.systems] if options.other else
             [pair for pair in PAIRS if pair[0] in options.systems])
    results: Results = collections.defaultdict(list)
    for number in range(1, options.rounds + 1):
        print(f"round {number} of {options.rounds}", file=sys.stderr)
        for name in dict.fromkeys(name for pair in pairs for name in pair):
            run(name, CONTENDERS[name.removesuffix("-other")], options, results)
    for ours, theirs in pairs:
        report(ours, theirs, options, results)


if __name__ == "__main__":
    main()
