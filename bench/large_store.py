"""Takes one node with RocksDB and two groups through the life of a large store: load, read, restart, move, backup and
restore. Prints the time and the memory of each step for each number of keys, as a table in Markdown."""
import argparse
import contextlib
import dataclasses
import importlib
import json
import pathlib
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from options import above_zero, end_as_on_ctrl_c
from timing import timed

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
backups = importlib.import_module("backups")

READS = 500_000
PROBE_SECONDS = 0.02
SECONDS_MAX = 7_200  # of a step


@dataclasses.dataclass
class Cost:
    seconds: float = 0
    node_mib: float = 0  # the peak of resident memory
    tool_mib: float = 0
    longest_wait: float = 0  # of a client that reads another key meanwhile
    refusals: int = 0  # of that client's reads

    def __str__(self) -> str:
        parts = [f"{self.seconds:,.1f} s", f"{self.node_mib:,.0f} MiB"]
        parts += [f"the tool {self.tool_mib:,.0f} MiB"] * bool(self.tool_mib)
        parts += [f"wait {self.longest_wait * 1000:,.0f} ms"] * bool(self.longest_wait)
        return "; ".join(parts + [f"{self.refusals} reads refused"] * bool(self.refusals))


@contextlib.contextmanager
def bystander(port: int, cost: Cost) -> Iterator[None]:
    stops, client = threading.Event(), redis.Redis(port=port)

    def read() -> None:
        while not stops.wait(PROBE_SECONDS):
            began = time.monotonic()
            try:
                client.get("bystander")
            except redis.RedisError:
                cost.refusals += 1
            cost.longest_wait = max(cost.longest_wait, time.monotonic() - began)
    thread = threading.Thread(target=read)
    thread.start()
    try:
        yield
    finally:
        stops.set()
        thread.join()


class Store:
    """Each step returns the peak of its tool's memory in MiB, or None."""

    def __init__(self, system: Any, keys: int, repository: Any) -> None:
        self.system, self.cluster, self.node = system, system.cluster, system.cluster.nodes[0]
        self.keys = keys
        self.repository = repository

    def drive(self, *flags: str) -> None:
        command = [systems.BIN / "fluxctl", "--resp", f"127.0.0.1:{self.node.resp}", "-o", "json", "bench", "--quiet",
                   "--connections", "64", "--pipeline", "16", "--key-space", str(self.keys), *flags]
        result = json.loads(subprocess.check_output(command, timeout=SECONDS_MAX))
        if result["errors"]:
            sys.exit(f"{result['errors']} requests have failed: {result['first_error']}")

    def load(self) -> None:
        self.drive("--load")

    def read(self) -> None:
        self.drive("--read-ratio", "1", "--warmup", "0", "--requests", str(READS))

    def restart(self) -> None:
        self.node.kill()
        self.node.start()
        self.cluster.wait_ready(SECONDS_MAX)

    def move(self) -> None:
        shards = json.loads(self.cluster.ctl("-o", "json", "shard", "list", "--keyspace", "default", "--group", "1"))
        self.cluster.ctl("shard", "move", str(shards[0]["id"]), "2", "--wait", seconds=SECONDS_MAX)

    def tool(self, words: list[str], *flags: object) -> float:
        connect = ["--connect", backups.endpoints(self.cluster)]
        return timed(systems.BIN / "fluxkv", *words, *self.repository.flags, *connect, *flags)[2]

    def backup(self) -> float:
        return self.tool(["backup", "create"])

    def restore(self) -> float:
        return self.tool(["restore"], "--scratch", self.repository.dir, "--yes")

    def measure(self, step: Callable[[], float | None]) -> Cost:
        """A node refuses clients while it restarts or is restored, so these steps have no bystander."""
        cost = Cost()
        pathlib.Path(f"/proc/{self.node.process.pid}/clear_refs").write_text("5")  # the peak becomes the present size
        with contextlib.nullcontext() if step in (self.restart, self.restore) else bystander(self.node.resp, cost):
            began = time.monotonic()
            cost.tool_mib = step() or 0
            cost.seconds = time.monotonic() - began
        status = pathlib.Path(f"/proc/{self.node.process.pid}/status").read_text()
        cost.node_mib = int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024
        self.verify()
        print(f"{self.keys:,} keys, {step.__name__}: {cost}", file=sys.stderr, flush=True)
        return cost

    def verify(self) -> None:
        """The count of keys is an estimate while the source of a move erases its copy."""
        client = redis.Redis(port=self.node.resp)
        systems.wait_for(f"{self.keys} keys", lambda: client.dbsize() == self.keys, SECONDS_MAX)
        self.system.verify(self.keys, 2_000)


@contextlib.contextmanager
def started(keys: int, repository: Any) -> Iterator[Store]:
    with systems.Flux(1, ["--groups", "2"], "rocksdb") as system:
        system.cluster.ctl("balance", "off")
        yield Store(system, keys, repository)


def life_of(keys: int) -> dict[str, Cost]:
    with backups.Repository() as repository:
        with started(keys, repository) as store:
            steps: dict[str, Callable[[], float | None]] = {
                "Load": store.load, f"Read {READS:,} random keys": store.read, "Restart after SIGKILL": store.restart,
                "Move a shard": store.move, "Back up": store.backup}
            costs = {title: store.measure(step) for title, step in steps.items()}
        with started(keys, repository) as store:
            return costs | {"Restore into a new node": store.measure(store.restore)}


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x bench large", description=__doc__)
    parser.add_argument("--keys", type=above_zero(int), nargs="+", default=[5_000_000, 50_000_000], metavar="N",
                        help="default: 5000000 50000000")
    options = parser.parse_args()
    end_as_on_ctrl_c()
    lives = [life_of(keys) for keys in options.keys]
    print(f"| Step | {' | '.join(f'{keys:,} keys' for keys in options.keys)} |\n|---|{'--:|' * len(lives)}")
    for title in lives[0]:
        print(f"| {title} | {' | '.join(str(life[title]) for life in lives)} |")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
