"""Starts FluxKV and its peer for a situation."""
import contextlib
import dataclasses
import importlib
import pathlib
import random
from collections.abc import Iterator
from typing import Any

import peer_systems
from slow_disk import SlowDisk

from .container import CONTAINER
from .data import Data, key
from .resp import Connection

systems = importlib.import_module("systems")  # it has no type annotations

SYNC_MICROS = 200  # in place of the machine's own syncs, whose cost is the kernel's and varies
NEIGHBOUR_KEYS = 100_000


@dataclasses.dataclass(frozen=True)
class Setup:
    peer: str
    nodes: int = 1
    groups: int = 1
    engine: str = "memory"
    feature: str = ""
    has_neighbour: bool = False

    def __str__(self) -> str:
        traits = [("three nodes", self.nodes > 1), ("three groups", self.groups > 1),
                  ("RocksDB", self.engine != "memory"), (f"a {self.feature}", self.feature),
                  ("a large neighbour", self.has_neighbour)]
        return ", ".join(text for text, has in traits if has) or "one group"


def draw_setup(rng: random.Random) -> Setup:
    peer, has_neighbour = rng.choice(("valkey", "valkey", "valkey", "redis")), rng.random() < 0.3
    if rng.random() < 0.45:
        return Setup(peer, has_neighbour=has_neighbour)
    return Setup(peer, rng.choice((1, 1, 1, 3)), rng.choice((1, 3, 3)), rng.choice(("memory", "memory", "rocksdb")),
                 rng.choice(("", "", "feed", "quota")), has_neighbour)


class Server:
    """A peer, or the nodes of FluxKV, with a connection to the one that leads."""

    def __init__(self, system: Any, disk: SlowDisk) -> None:
        self.port: int = system.port
        self.pids: list[int] = system.pids()
        self.cluster: Any = getattr(system, "cluster", None)  # only FluxKV has one
        self.disk = disk
        self.client = Connection(self.port)
        self.bystander = Connection(self.port)
        self.repository: Any = None

    def store(self, data: Data, keys: list[str], database: int = 0) -> None:
        self.client.call("SELECT", database)
        self.client.pipeline(data.commands(keys))
        self.client.call("SELECT", 0)
        self.client.raise_errors()

    def read(self, pid: int, name: str) -> str:
        return pathlib.Path(f"/proc/{pid}/{name}").read_text()


@contextlib.contextmanager
def started(setup: Setup, is_peer: bool) -> Iterator[Server]:
    disk = SlowDisk(SYNC_MICROS)
    if is_peer:
        system = peer_systems.in_memory(setup.peer, flags=["--auto-aof-rewrite-percentage", "0",
                                                           "--enable-debug-command", "local"])
        system.environment = disk.environment
    else:
        system = systems.Flux(setup.nodes, ["--groups", str(setup.groups)], setup.engine)
        system.cluster.environment = dict(disk.environment)
        CONTAINER.enclose(system.cluster)
    with system:
        server = Server(system, disk)
        if server.cluster and setup.feature == "feed":
            server.cluster.ctl("keyspace", "feed", "default", "on")
        if server.cluster and setup.feature == "quota":
            server.cluster.ctl("quota", "set", "default", "--bytes", "100GiB")
        if setup.has_neighbour:
            server.store(Data("string", 100, "short", True), [key(n) for n in range(NEIGHBOUR_KEYS)], database=1)
        with server.client.socket, server.bystander.socket:
            yield server
        CONTAINER.note_peaks(server.cluster)
