"""Measures what `./x bench peers` leaves out, on one node: large values and fan-out against Valkey, and short scans
and other databases against a GET in database 0. Needs micromamba and redis-benchmark."""
import argparse
import contextlib
import importlib
import socket
import statistics
import subprocess
import time
from collections.abc import Callable
from typing import Any

import peer_systems

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")

KEYS = 1_000_000
SUBSCRIBERS = 100
HASH_DATABASE, RANGE_DATABASE = 1, 2
KEY = "key:__rand_int__"

# Sends requests to a system, and returns their number.
Load = Callable[[Any], int]


def values(command: str, size: int, pipeline: int) -> Load:
    def send(system: Any) -> int:
        requests = 400_000_000 // (size + 3_000)
        system.drive(["--command", command, "--value-size", str(size), "--key-space", "50", "--connections", "16",
                      "--pipeline", str(pipeline), "--requests", str(requests), "--warmup", "0"])
        return requests
    return send


def fan_out(pipeline: int) -> Load:
    """Each round of messages is read by all subscribers before the next is published."""
    def send(system: Any) -> int:
        rounds, message = 500, b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5\r\nhello\r\n"
        with contextlib.ExitStack() as stack:
            publisher, *subscribers = (stack.enter_context(socket.create_connection(("127.0.0.1", system.port)))
                                       for _ in range(SUBSCRIBERS + 1))
            for subscriber in subscribers:
                subscriber.sendall(b"SUBSCRIBE news\r\n")
                subscriber.recv(100)
            for _ in range(rounds):
                publisher.sendall(b"PUBLISH news hello\r\n" * pipeline)
                publisher.recv(len(f":{SUBSCRIBERS}\r\n") * pipeline, socket.MSG_WAITALL)
                for subscriber in subscribers:
                    assert subscriber.recv(len(message) * pipeline, socket.MSG_WAITALL) == message * pipeline
        return rounds * pipeline
    return send


def in_database(number: int, *words: str, requests: int = 200_000) -> Load:
    def send(system: Any) -> int:
        subprocess.run(["redis-benchmark", "-p", str(system.port), "--dbnum", str(number), "-r", str(KEYS), "-P", "16",
                        "-n", str(requests), *words], check=True, stdout=subprocess.DEVNULL)
        return requests
    return send


def cost(system: Any, load: Load) -> tuple[float, float]:
    """Returns the time and the server's processor time for a request."""
    began, used = time.monotonic(), systems.cpu_seconds(system.pids())
    requests = load(system)
    return (time.monotonic() - began) / requests, (systems.cpu_seconds(system.pids()) - used) / requests


def compare(name: str, ours: tuple[Any, Load], theirs: tuple[Any, Load], rounds: int) -> None:
    costs = [(cost(*ours), cost(*theirs)) for _ in range(rounds)]
    ratios = (statistics.median(other[kind] / own[kind] for own, other in costs) for kind in (0, 1))
    print(f"{name:48}" + "".join(f"{ratio:12.2f}" for ratio in ratios), flush=True)


def against_valkey(rounds: int) -> None:
    loads = {f"{command[:3]} of {size >> 10} KiB, {pipeline} at a time": values(command, size, pipeline)
             for size, pipeline in ((1 << 10, 16), (16 << 10, 16), (1 << 20, 1))
             for command in ("SET {key} {value}", "GET {key}")}
    loads |= {f"PUBLISH to {SUBSCRIBERS}, {pipeline} at a time": fan_out(pipeline) for pipeline in (1, 16)}
    with systems.Flux(1, []) as flux, peer_systems.in_memory("valkey") as valkey:
        for system in (flux, valkey) * 6:  # a new server creates the files that it reuses later
            loads["SET of 1024 KiB, 1 at a time"](system)
        for name, load in loads.items():
            compare(f"{name} / Valkey", (flux, load), (valkey, load), rounds)


def against_get(rounds: int) -> None:
    with systems.Flux(1, []) as flux:
        flux.cluster.ctl("keyspace", "create", str(RANGE_DATABASE), "--kind", "range")
        for number in 0, HASH_DATABASE, RANGE_DATABASE:
            client = redis.Redis(port=flux.port, db=number)
            for first in range(0, KEYS, 1000):
                client.mset({b"key:%012d" % rank: b"v" * 128 for rank in range(first, first + 1000)})
        loads = {f"GET in database {HASH_DATABASE}": in_database(HASH_DATABASE, "GET", KEY),
                 "FLUX.SCAN of ten": in_database(RANGE_DATABASE, "FLUX.SCAN", KEY, "z", "COUNT", "10", requests=50_000)}
        for name, load in loads.items():
            compare(f"{name} / GET", (flux, load), (flux, in_database(0, "GET", KEY)), rounds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    print(f"{'':48}{'throughput':>12}{'per CPU':>12}")
    against_valkey(rounds)
    against_get(rounds)


if __name__ == "__main__":
    main()
