"""Each type on RocksDB, with ten times as much data as the cache holds: one node beside Kvrocks."""
import argparse
import dataclasses
import hashlib
import importlib
import itertools
import statistics
from typing import Any

import peer_systems
from peers import settle
from slow_disk import SlowDisk

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")

CACHE_MIB = 16
DATA_BYTES = 10 * CACHE_MIB << 20
ELEMENTS, ELEMENT_BYTES = 10, 100
CALM_RATE = 200  # every system keeps up with it
SEEDS = itertools.count(2, 1_000)  # no run may find the keys of the last one in a cache
SCRIPT = "return redis.call('get', KEYS[1])"


@dataclasses.dataclass
class Type:
    fill: str
    loads: dict[str, str]
    value_bytes: int = ELEMENT_BYTES
    key_bytes: int = ELEMENTS * ELEMENT_BYTES


def elements(pattern: str, between: str = " ") -> str:
    return between.join(pattern.replace("#", str(number)) for number in range(ELEMENTS))


# A cache holds blocks without their compression, so it does not matter that the elements of a key are alike.
TYPES = {
    "strings": Type("SET {key} {value}", {
        "GET": "GET {key}", "SET, overwriting": "SET {key} {digit}{digit}{value}",
        "a script that reads": f"EVALSHA {hashlib.sha1(SCRIPT.encode()).hexdigest()} 1 {{key}}"}, 1000),
    "hashes": Type("HSET {key} " + elements("f# {value}"),
                   {"HGETALL": "HGETALL {key}", "HSET": "HSET {key} f{digit} {digit}{digit}{value}"}),
    "large-hashes": Type("HSET {key} " + " ".join(f"f{number:02} {{value}}" for number in range(100)),
                         {"HGET of 100 fields": "HGET {key} f{digit}{digit}",
                          "HSET of 100 fields": "HSET {key} f{digit}{digit} new"}, key_bytes=100 * ELEMENT_BYTES),
    "lists": Type("RPUSH {key} " + elements("#{value}"), {"LRANGE": "LRANGE {key} 0 -1", "RPUSH": "RPUSH {key} new"}),
    "sets": Type("SADD {key} " + elements("#{value}"),
                 {"SMEMBERS": "SMEMBERS {key}", "SADD": "SADD {key} {digit}{digit}{digit}"}),
    "sorted-sets": Type("ZADD {key} " + elements("# #{value}"),
                        {"ZRANGE": "ZRANGE {key} 0 -1", "ZADD": "ZADD {key} {digit}{digit}{digit} new"}),
    "streams": Type("XADD {key} * " + elements("f# {value}"),
                    {"XRANGE": "XRANGE {key} - + COUNT 1", "XADD": "XADD {key} * f new"})}


def fill(system: Any, kind: Type, shape: list[str]) -> None:
    system.drive(["--load", "--pipeline", "16", "--command", kind.fill, *shape])
    client = redis.Redis(port=system.port)
    client.script_load(SCRIPT)
    if isinstance(system, peer_systems.Peer):  # Kvrocks's write buffers lie beside its cache
        client.execute_command("FLUSHMEMTABLE")
    settle(system)


def measure(system: Any, disk: SlowDisk, flags: list[str], seconds: float) -> tuple[float, float, float, float]:
    """Returns the highest rate, the disk's reads for an operation, their share on a loop, and the calm median wait."""
    reads, on_loops = disk.dials.reads, disk.dials.reads_on_loops
    flags = [*flags, "--seconds", str(seconds), "--warmup", "0"]
    rate = system.drive([*flags, "--seed", str(next(SEEDS))])[0]["ops_per_second"]
    reads, on_loops = disk.dials.reads - reads, disk.dials.reads_on_loops - on_loops
    calm = system.drive([*flags, "--seed", str(next(SEEDS)), "--rate", str(CALM_RATE), "--arrivals", "random"])[0]
    return rate, reads / (rate * seconds), on_loops / max(reads, 1), calm["writes"]["p50_us"] / 1000


def report_type(kind: Type, options: argparse.Namespace) -> None:
    disks = SlowDisk(0), SlowDisk(0)
    flux = systems.Flux(1, ["--groups", "1", "--rocksdb-cache", f"{CACHE_MIB}MiB"], "rocksdb")
    kvrocks = peer_systems.kvrocks(CACHE_MIB)
    flux.cluster.environment, kvrocks.environment = (disk.environment for disk in disks)
    shape = ["--key-space", str(DATA_BYTES // kind.key_bytes), "--value-size", str(kind.value_bytes)]
    with flux, kvrocks:
        for system, disk in zip((flux, kvrocks), disks):
            fill(system, kind, shape)
            disk.dials.sync_micros = disk.dials.read_micros = options.delay
        for title, command in kind.loads.items():
            rounds = [[measure(system, disk, ["--command", command, *shape], options.seconds / 2)
                       for system, disk in zip((flux, kvrocks), disks)] for _ in range(options.rounds)]
            ours, theirs = ([float(statistics.median(each)) for each in zip(*of_server)]
                            for of_server in zip(*rounds))
            print(f"| {title} | {ours[0]:,.0f} / {theirs[0]:,.0f} | {ours[0] / theirs[0]:.2f} | {ours[3]:.1f} / "
                  f"{theirs[3]:.1f} | {ours[1]:.1f} / {theirs[1]:.1f} | {ours[2] * 100:.0f} % |", flush=True)


def report(names: list[str], options: argparse.Namespace) -> None:
    print(f"| FluxKV / Kvrocks | Operations a second | Ratio | Median wait in ms at {CALM_RATE} a second | Reads of "
          "the disk for one | FluxKV's reads on a loop |\n|---|--:|--:|--:|--:|--:|")
    for name in names:
        report_type(TYPES[name], options)
