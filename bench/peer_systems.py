"""Valkey, Redis and Kvrocks from conda-forge, set up to sync each write as FluxKV does."""
import importlib
import os
import pathlib
import subprocess
import sys
from collections.abc import Sequence

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
sys.path.insert(0, str(systems.ROOT / "tests/interop"))
conda_forge = importlib.import_module("conda_forge")

PROGRAMS = {"valkey": ("valkey-server", "9.1"), "redis": ("redis-server", "8.8"), "kvrocks": ("kvrocks", "2.14")}


def program(name: str) -> pathlib.Path:
    package, version = PROGRAMS[name]
    return pathlib.Path(conda_forge.install(package, version)) / "bin" / package


def answers(port: int) -> bool:
    try:
        return bool(redis.Redis(port=port).ping())
    except redis.RedisError:
        return False


class Peer(systems.RespSystem):  # type: ignore[name-defined,misc]
    """Runs one server for each list of flags. The first one is driven."""

    def __init__(self, name: str, *servers: list[str]) -> None:
        self.name, self.servers = name, servers
        self.environment: dict[str, str] = {}

    def start(self) -> None:
        self.ports = self.resp_ports = systems.free_ports(len(self.servers))
        self.port = self.ports[0]
        for port, flags in zip(self.ports, self.servers):
            folder = self.dir / str(port)
            folder.mkdir()
            command = [str(program(self.name)), "--port", str(port), "--bind", "127.0.0.1", "--dir", str(folder),
                       *[flag.format(first_port=self.port) for flag in flags]]
            self.processes.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, cwd=folder,
                                                   env=os.environ | self.environment))
            systems.wait_for(self.name, lambda: answers(port))
        for port in self.ports[1:]:
            replica = redis.Redis(port=port)
            systems.wait_for("a replica", lambda: replica.info("replication")["master_link_status"] == "up")


def in_memory(name: str, replicas: int = 0, flags: Sequence[str] = ()) -> Peer:
    """Nobody waits for the replicas, so the peer promises less than three nodes of FluxKV."""
    flags = ["--save", "", "--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0", *flags]
    return Peer(name, flags, *[[*flags, "--replicaof", "127.0.0.1", "{first_port}"]] * replicas)


def kvrocks(cache_mib: int) -> Peer:
    return Peer("kvrocks", ["--rocksdb.write_options.sync", "yes", "--rocksdb.compression", "lz4",
                            "--rocksdb.block_cache_size", str(cache_mib), "--log-dir", "stdout"])
