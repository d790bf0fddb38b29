"""Compares FluxKV with Valkey, Redis and Kvrocks, which sync each write, too. Needs micromamba.

Prints FluxKV's throughput divided by the peer's, as the median of interleaved rounds, and the processor time of all
servers, and of the driver, for an operation. With perf(1) it also counts their syncs.
"""
import argparse
import collections
import contextlib
import dataclasses
import importlib
import itertools
import pathlib
import shutil
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

import peer_plot
import peer_systems
from peer_loads import FILLS, LOADS, SCRIPTS

# These modules have no type annotations.
bench = importlib.import_module("bench")
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")

CONNECTIONS = 50
KEYS, MANY_KEYS = 100_000, 800_000
CACHE_MIB, SMALL_CACHE_MIB = 256, 32  # MANY_KEYS have 3.5 times the small one
MILLION = 1_000_000
AGEING_SECONDS = 3
RETURN_SECONDS = 20  # until an allocator has given its free pages back
GET_AND_SET = ("GET", "SET", "GET then SET")
OF_STRINGS = (*GET_AND_SET, "MSET", "MGET")


@dataclasses.dataclass
class Contender:
    make: Callable[[], Any]
    loads: tuple[str, ...] = tuple(LOADS)
    keys: int = KEYS
    through_follower: bool = False
    time_factor: int = 1  # a longer measurement includes the compactions that its writes cause


def flux(nodes: int, groups: int = 1, cache_mib: int | None = None, level: str = "atomic") -> Callable[[], Any]:
    """With a cache, the engine is RocksDB."""
    flags = ["--groups", str(groups), "--cross-group", level,
             *(["--rocksdb-cache", f"{cache_mib}MiB"] if cache_mib else [])]
    return lambda: systems.Flux(nodes, flags, "rocksdb" if cache_mib else "memory")


CONTENDERS = {
    "fluxkv-1": Contender(flux(1)),
    "valkey": Contender(lambda: peer_systems.in_memory("valkey")),
    "redis": Contender(lambda: peer_systems.in_memory("redis")),
    "fluxkv-3": Contender(flux(3)),
    "valkey-3": Contender(lambda: peer_systems.in_memory("valkey", replicas=2)),
    "fluxkv-3-follower": Contender(flux(3), GET_AND_SET, through_follower=True),
    "fluxkv-3-groups": Contender(flux(3, groups=4), GET_AND_SET),
    "fluxkv-3-ordered": Contender(flux(3, groups=4, level="ordered"), GET_AND_SET),
    "fluxkv-rocksdb": Contender(flux(1, cache_mib=CACHE_MIB)),
    "kvrocks": Contender(lambda: peer_systems.kvrocks(CACHE_MIB)),
    "fluxkv-rocksdb-small": Contender(flux(1, cache_mib=SMALL_CACHE_MIB),
                                      OF_STRINGS, MANY_KEYS, time_factor=4),
    "kvrocks-small": Contender(lambda: peer_systems.kvrocks(SMALL_CACHE_MIB), OF_STRINGS, MANY_KEYS, time_factor=4),
}
PEERS = {"fluxkv-1": ["valkey", "redis"], "fluxkv-3": ["valkey-3"], "fluxkv-3-follower": ["fluxkv-3"],
         "fluxkv-3-groups": ["fluxkv-3"], "fluxkv-3-ordered": ["fluxkv-3-groups"],
         "fluxkv-rocksdb": ["kvrocks"], "fluxkv-rocksdb-small": ["kvrocks-small"]}
PLOTTED = {("fluxkv-1", "valkey"): "one node / Valkey",
           ("fluxkv-3", "valkey-3"): "three nodes / Valkey with two replicas",
           ("fluxkv-rocksdb", "kvrocks"): "RocksDB / Kvrocks"}

# The measurements of each round, by contender, load and pipeline.
Results = dict[tuple[str, str, int], list[dict[str, float]]]


def fill(system: Any, contender: Contender) -> None:
    shape = ["--load", "--connections", "16", "--pipeline", "64"]
    keys = ["--key-space", str(contender.keys)]
    system.drive([*shape, *keys])
    # A new server creates the files that it reuses later.
    system.drive([*LOADS["SET"], *keys, *shape[1:], "--seconds", str(AGEING_SECONDS), "--warmup", "0"])
    if "HGET" not in contender.loads:
        return
    for flags in FILLS:
        system.drive([*shape, *flags])
    for text in SCRIPTS:
        redis.Redis(port=system.port).script_load(text)


def settle(system: Any) -> None:
    """Waits for the end of compactions and rewrites, which belong to the load before."""
    for _ in range(200):
        watch = bench.Watch(system)
        time.sleep(0.1)
        watch.stop(0)
        if watch.server_seconds < watch.seconds / 4:
            return


def start(name: str, options: argparse.Namespace, running: contextlib.ExitStack) -> Any:
    contender = CONTENDERS[name.removesuffix("-other")]
    system = contender.make()
    for node in system.cluster.nodes if name.endswith("-other") else []:
        node.bin = options.other
    running.enter_context(system)
    if contender.through_follower:
        system.port = next(port for port in system.resp_ports if port != system.port)
    fill(system, contender)
    settle(system)
    return system


def compare(ours: str, theirs: list[str], options: argparse.Namespace) -> Results:
    """All servers run at once and take turns, because the speed of a machine drifts within seconds."""
    contender = CONTENDERS[ours]
    seconds = options.seconds * contender.time_factor
    results: Results = collections.defaultdict(list)
    with contextlib.ExitStack() as running:
        servers = {name: start(name, options, running) for name in (ours, *theirs)}
        for load, pipeline in itertools.product(contender.loads, options.pipelines):
            flags = list(LOADS[load])
            for flag, value in (("--key-space", contender.keys), ("--connections", CONNECTIONS),
                                ("--pipeline", pipeline)):
                flags += [] if flag in flags else [flag, str(value)]
            timed = [*flags, "--seconds", str(seconds), "--warmup", str(seconds / 4)]
            for name, system in list(servers.items()) * (options.rounds if load in options.loads else 0):
                taken = bench.measure(system, f"{name} {load}", timed, options.alone)
                if not results[name, load, pipeline]:
                    taken |= bench.count_calls(system, flags)
                results[name, load, pipeline].append(taken)
                print(f"  {name} {load} x{pipeline}: {taken['ops']:.0f} ops/s", file=sys.stderr, flush=True)
                settle(system)
        for system in servers.values():
            system.verify(contender.keys)
    return results


def report(ours: str, theirs: str, options: argparse.Namespace, results: Results,
           loads: list[str]) -> dict[str, float]:
    """Returns the ratio of each load with the last pipeline."""
    ratios = {}
    print(f"\n{f'{ours} against {theirs}':48}{'ratio':>7}{'ops/s':>10}{'theirs':>10}{'CPU us':>8}{'theirs':>8}"
          f"{'per CPU':>8}{'syncs':>8}{'theirs':>8}{'driver':>8}{'steal':>7}")
    for load in loads:
        for pipeline in options.pipelines:
            own, other = results[ours, load, pipeline], results[theirs, load, pipeline]
            if not own or not other:
                continue
            ratio = ratios[load] = statistics.median(a["ops"] / b["ops"] for a, b in zip(own, other))
            rates, times = ([statistics.median(each[figure] for each in side) for side in (own, other)]
                            for figure in ("ops", "cpu_us"))
            per_cpu = statistics.median(b["cpu_us"] / a["cpu_us"] for a, b in zip(own, other))
            syncs = "".join(f"{side[0]['syncs']:8.4f}" if "syncs" in side[0] else f"{'-':>8}" for side in (own, other))
            driver = statistics.median(each["client_us"] for each in own)
            steal = statistics.median(each["steal"] for each in own + other)
            print(f"{f'{load}, {pipeline} at a time':48}{ratio:7.2f}{rates[0]:10.0f}{rates[1]:10.0f}"
                  f"{times[0]:8.1f}{times[1]:8.1f}{per_cpu:8.2f}{syncs}{driver:8.1f}{steal:7.0%}", flush=True)
    return ratios


def report_memory() -> None:
    print(f"\n{'bytes for each of a million keys':48}{'resident':>10}{'in use':>10}")
    for name in ("fluxkv-1", *PEERS["fluxkv-1"]):
        with CONTENDERS[name].make() as system:
            client = redis.Redis(port=system.port)
            empty = client.info("memory")
            system.drive(["--load", "--connections", "16", "--pipeline", "64", "--key-space", str(MILLION)])
            time.sleep(RETURN_SECONDS)
            full = client.info("memory")
        sizes = ((full[figure] - empty[figure]) / MILLION for figure in ("used_memory_rss", "used_memory"))
        print(f"{name:48}" + "".join(f"{size:10.0f}" for size in sizes), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    names = [*PEERS, "memory"]
    parser.add_argument("--systems", nargs="+", choices=names, default=names, help="only these, with their peers")
    parser.add_argument("--loads", nargs="+", choices=list(LOADS), default=list(LOADS))
    parser.add_argument("--pipelines", nargs="+", type=int, default=[1, 16])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0.5)
    parser.add_argument("--alone", action="store_true", help="repeat a measurement if other programs were busy")
    parser.add_argument("--steal-max", type=float, default=bench.STEAL_MAX, metavar="SHARE",
                        help="repeat a measurement if the host took more of the processors")
    parser.add_argument("--other", type=pathlib.Path, metavar="DIR", help="compare with the fluxkv in DIR instead")
    parser.add_argument("--plot", type=pathlib.Path, metavar="FILE", help="draw the last pipeline's ratios as SVG")
    options = parser.parse_args()
    if not options.other and not shutil.which("micromamba"):
        parser.error("the peers come from conda-forge by micromamba, which is not in PATH")
    setattr(bench, "STEAL_MAX", options.steal_max)
    panels: peer_plot.Panels = {}
    for ours in filter(PEERS.__contains__, options.systems):
        theirs = [f"{ours}-other"] if options.other else PEERS[ours]
        results = compare(ours, theirs, options)
        for name in theirs:
            ratios = report(ours, name, options, results, list(LOADS))
            if ratios and (ours, name) in PLOTTED:
                panels[PLOTTED[ours, name]] = ratios
    if "memory" in options.systems and not options.other:
        report_memory()
    if options.plot and panels:
        caption = (f"FluxKV's throughput divided by the peer's. {CONNECTIONS} clients with {options.pipelines[-1]} "
                   "requests each; all systems sync every write.")
        options.plot.write_text(peer_plot.draw(caption, panels))


if __name__ == "__main__":
    main()
