"""Applications with real libraries, on one Valkey and on three nodes with one group and with three."""
import argparse
import contextlib
import dataclasses
import importlib
import json
import pathlib
import statistics
import subprocess
import sys

import peer_systems
from sites import DistantNodes
from slow_disk import SlowDisk

systems = importlib.import_module("systems")  # it has no type annotations

NODE = ["node", str(pathlib.Path(__file__).with_name("applications.js"))]
PYTHON = [sys.executable, str(pathlib.Path(__file__).with_name("applications.py"))]


@dataclasses.dataclass
class Load:
    title: str
    command: list[str]
    rate: int
    floods: bool = False  # more arrives than any system serves, and the application turns the rest away


LOADS = {"sessions": Load("connect-redis", NODE, 2000),
         "limiter": Load("rate-limit-redis and connect-redis", NODE, 2000),
         "bullmq": Load("BullMQ", NODE, 20_000, floods=True),
         "celery": Load("Celery, from a task to its result", PYTHON, 30),
         "django": Load("Django's sessions", PYTHON, 200)}


def start_servers(running: contextlib.ExitStack, disk: SlowDisk, delay_micros: int) -> list[int]:
    """Returns the ports of Valkey and of both leaders. An application is next to its server."""
    valkey = peer_systems.in_memory("valkey")
    valkey.environment = disk.environment
    ports = [running.enter_context(valkey).port]
    for groups in "1", "3":
        nodes = DistantNodes(delay_micros / 1e6, 3, ["--groups", groups])
        nodes.cluster.environment = disk.environment
        ports.append(running.enter_context(nodes).cluster.leader().resp)
    return ports


def measure(name: str, port: int, seconds: float) -> tuple[float, float, float]:
    """Returns the rate, and the median and the 99th percentile of the waits."""
    load = LOADS[name]
    subprocess.run(["redis-cli", "-p", str(port), "flushall"], check=True, stdout=subprocess.DEVNULL)
    command = [*load.command, name, str(port), str(load.rate), str(seconds)]
    result = json.loads(subprocess.check_output(command, timeout=seconds + 300))
    return result["rate"], statistics.median(result["waits"]), statistics.quantiles(result["waits"], n=100)[-1]


def report(names: list[str], options: argparse.Namespace) -> None:
    subprocess.run([systems.ROOT / "scripts/install-node-packages", "tests/applications"], check=True,
                   stdout=sys.stderr)
    print("| Load | One Valkey | Three nodes | With three groups |\n|---|--:|--:|--:|")
    disk = SlowDisk(options.delay)
    with contextlib.ExitStack() as running:
        ports = start_servers(running, disk, options.delay)
        for name in names:
            rounds = [[measure(name, port, options.seconds) for port in ports] for _ in range(options.rounds)]
            medians = [list(map(statistics.median, zip(*of_server))) for of_server in zip(*rounds)]
            load = LOADS[name]
            what = "jobs a second" if load.floods else f"{load.rate:,} a second: median wait (p99) in ms"
            cells = (f"{rate:,.0f}" if load.floods else f"{median:,.1f} ({p99:,.0f})" for rate, median, p99 in medians)
            print(f"| {load.title}, {what} | {' | '.join(cells)} |", flush=True)
    print()
