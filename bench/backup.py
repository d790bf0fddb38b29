"""Measures backups and restores against the goals in bench/results.md.

Three nodes with two groups have --keys keys of 128 bytes that do not compress. Each figure is the median of --rounds
rounds, in which the work and its peer follow each other.
"""
import argparse
import contextlib
import datetime
import hashlib
import importlib
import os
import pathlib
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from timing import timed

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
sys.path.insert(0, str(systems.ROOT / "tests/interop"))
backups = importlib.import_module("backups")
servers = importlib.import_module("servers")
BIN, Cluster, Repository, endpoints = systems.BIN, systems.Cluster, backups.Repository, backups.endpoints

FLAGS = ["--groups", "2"]
PARTS = ("writers", "base", "restore", "minio")


def show(what: str, ratios: Sequence[float], goal: str, more: str = "") -> None:
    print(f"{what:52} {statistics.median(ratios):5.2f}  ({min(ratios):.2f} to {max(ratios):.2f})  goal {goal:7} {more}",
          flush=True)


def median_of(rounds: Sequence[Sequence[float]], place: int) -> float:
    return statistics.median(each[place] for each in rounds)


def drive(cluster: Any, keys: int, seconds: float, *more: str) -> Any:
    nodes = ",".join(f"127.0.0.1:{node.resp}" for node in cluster.nodes)
    load = ["--connections", "32", "--read-ratio", "0", "--key-space", str(keys), "--seconds", str(seconds), *more]
    return systems.run_driver([str(BIN / "fluxctl"), "--resp", nodes, "-o", "json", "bench", "--quiet", *load])[0]


def create(repository: Any, cluster: Any) -> tuple[float, float, float]:
    return timed(BIN / "fluxkv", "backup", "create", *repository.flags, "--connect", endpoints(cluster))


@contextlib.contextmanager
def repeating(work: Callable[[], object]) -> Iterator[None]:
    stop = threading.Event()

    def repeat() -> None:
        while not stop.is_set():
            work()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def ages_of_cuts(repository: Any, since: float) -> list[float]:
    """Returns the age that each cut had when the next one was stored."""
    stored = sorted(path.stat().st_mtime for path in repository.objects.glob("log/*/*"))
    cut_of: dict[float, float] = {}
    for moment in (each for each in stored if each > since):
        at = datetime.datetime.fromtimestamp(moment, datetime.timezone.utc).isoformat()
        said = subprocess.run([BIN / "fluxkv", "restore", *repository.flags, "--connect", repository.connect,
                               "--all-keyspaces", "--at", at], capture_output=True, text=True).stdout
        cut_of.setdefault(datetime.datetime.fromisoformat(said.split()[5].rstrip(",")).timestamp(), moment)
    cuts = sorted(cut_of)
    return [cut_of[newer] - older for older, newer in zip(cuts, cuts[1:])]


def measure_writers(cluster: Any, arguments: argparse.Namespace) -> None:
    rounds: dict[str, list[tuple[Any, Any]]] = {"backup run": [], "bases, one after another": [], "scrubs": []}
    ages, agent_seconds = [], []

    def beside(name: str) -> None:
        rounds[name].append((alone, drive(cluster, arguments.keys, arguments.seconds)))

    def scrub() -> None:
        cluster.ctl("scrub", "now")
        time.sleep(0.5)
    for _ in range(arguments.rounds):
        alone = drive(cluster, arguments.keys, arguments.seconds)
        with Repository() as repository:
            with repository.process(["backup", "run"], cluster) as agent:
                systems.wait_for("a first cut", lambda: "following" in repository.log.read_text(), 600)
                began, used = time.time(), systems.cpu_seconds([agent.pid])
                beside("backup run")
                writes = rounds["backup run"][-1][1]["ops_per_second"] * arguments.seconds
                agent_seconds.append((systems.cpu_seconds([agent.pid]) - used) / writes)
            repository.connect = endpoints(cluster)
            ages += ages_of_cuts(repository, began + 1)
        cluster.ctl("backup", "forget")
        alone = drive(cluster, arguments.keys, arguments.seconds)
        with Repository() as repository, repeating(lambda: create(repository, cluster)):
            beside("bases, one after another")
        with repeating(scrub):
            beside("scrubs")
    for (name, pairs), (rate, p99) in zip(rounds.items(), ((0.93, 1.2), (0.8, 2), (0.8, 2))):
        show(f"SETs during {name}", [b["ops_per_second"] / a["ops_per_second"] for a, b in pairs], f">= {rate}",
             f"{statistics.median(a['ops_per_second'] for a, _ in pairs):.0f} SETs/s without")
        show("  their p99", [b["writes"]["p99_us"] / a["writes"]["p99_us"] for a, b in pairs], f"<= {p99}")
    show(f"Age of the newest cut, the highest of {len(ages)}, in intervals", [max(ages)], "<= 2",
         f"the agent takes {statistics.median(agent_seconds) * 1e6:.2f} us of CPU for a SET")


def size_of(paths: Iterable[pathlib.Path]) -> int:
    return sum(path.stat().st_size for path in paths if path.is_file())


def measure_base(cluster: Any, arguments: argparse.Namespace) -> None:
    for node in cluster.nodes[:1]:
        redis.Redis(port=node.resp, socket_timeout=600).save()
    files = [max(folder.glob("*.snap")) for folder in (cluster.nodes[0].data / "snapshots").iterdir()]
    copies = [cluster.dir / f"{number}.snap" for number in range(len(files))]
    for file, copy in zip(files, copies):
        os.link(file, copy)
    rounds = []
    for _ in range(arguments.rounds):
        with Repository() as repository:
            packed = repository.dir / "packed"
            peer = timed("sh", "-c", 'out=$1; shift; zstd -1 -c "$@" >"$out" && sync "$out"', "sh", packed, *copies)
            ours = create(repository, cluster)
            rounds.append((peer[0] / ours[0], size_of(repository.objects.rglob("*")) / size_of([packed]), *ours))
    show("Base to a directory, speed against zstd -1", [each[0] for each in rounds], ">= 0.6",
         f"{median_of(rounds, 2):.2f} s, {median_of(rounds, 3):.2f} s of CPU, "
         f"{max(each[4] for each in rounds):.0f} MiB")
    show("  its size", [each[1] for each in rounds], "<= 1.05")


def measure_minio(cluster: Any, arguments: argparse.Namespace) -> None:
    rounds = []
    for _ in range(arguments.rounds):
        with servers.MinIo() as minio, Repository() as local, Repository(minio.repository()) as remote:
            to_directory = create(local, cluster)[0]
            uploads = []
            for number, path in enumerate(path for path in local.objects.rglob("*") if path.is_file()):
                digest = hashlib.sha256(path.read_bytes()).hexdigest()
                uploads += ["--next", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user",
                            f"{minio.KEY}:{minio.SECRET}", "--header", f"x-amz-content-sha256: {digest}",
                            "--upload-file", path, f"{minio.endpoint}/{minio.BUCKET}/curl/{number}"]
            peer, ours = timed("curl", *uploads[1:])[0], create(remote, cluster)
            rounds.append((peer / ours[0], ours[0], to_directory, ours[2]))
    show("Backup to MinIO, against curl with finished objects", [each[0] for each in rounds], ">= 0.8",
         f"{median_of(rounds, 1):.2f} s, and {median_of(rounds, 2):.2f} s to a directory; "
         f"{median_of(rounds, 3):.0f} MiB")


def measure_restore(repository: Any, arguments: argparse.Namespace) -> None:
    commands = repository.dir / "commands"
    with open(commands, "wb") as out:
        for rank in range(arguments.keys):
            out.write(b"*3\r\n$3\r\nSET\r\n$16\r\n%b\r\n$128\r\n%b\r\n" % (systems.key(rank), systems.value(rank)))
    flags = ["--scratch", repository.dir, "--memory", arguments.memory, "--yes"]
    rounds = []
    for _ in range(arguments.rounds):
        with Cluster(arguments.nodes, arguments.engine, FLAGS) as target, open(commands, "rb") as pipe:
            peer = timed("redis-cli", "-p", target.nodes[0].resp, "--pipe", stdin=pipe)
        with Cluster(arguments.nodes, arguments.engine, FLAGS) as target:
            ours = timed(BIN / "fluxkv", "restore", *repository.flags, "--connect", endpoints(target), *flags)
            assert redis.Redis(port=target.nodes[0].resp).dbsize() == arguments.keys
        rounds.append((peer[0] / ours[0], *ours))
    show("Whole restore, against redis-cli --pipe", [each[0] for each in rounds], ">= 1.5",
         f"{median_of(rounds, 1):.2f} s, {median_of(rounds, 2):.2f} s of CPU, "
         f"{max(each[3] for each in rounds):.0f} MiB")


def measure_replay(arguments: argparse.Namespace) -> None:
    """A node with an empty snapshot and a long log, and a backup with the same."""
    keys = min(arguments.keys, 1_000_000)
    with Cluster(1, flags=["--snapshot-log-bytes", "4GiB"]) as cluster, Repository() as repository:
        with repository.agent(cluster, interval="1s"):
            drive(cluster, keys // 3, 0.1, "--load", "--pipeline", "32")
        node, rounds = cluster.nodes[0], []
        for _ in range(arguments.rounds):
            node.kill()
            began = time.monotonic()
            node.start()
            cluster.wait_ready(600)
            peer = time.monotonic() - began
            # A prefix that no key has leaves only the replay.
            ours = timed(BIN / "fluxkv", "restore", *repository.flags, "--connect", endpoints(cluster), "--prefix", "-",
                         "--memory", "4GiB", "--yes")[0]
            rounds.append((peer / ours, ours))
    show(f"Replay of {keys // 3} SETs, against a node's restart", [each[0] for each in rounds], ">= 0.8",
         f"{median_of(rounds, 1):.2f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", default=PARTS + ("replay",), help=", ".join(PARTS + ("replay",)))
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--engine", default="memory")
    parser.add_argument("--memory", default="256MiB", help="of fluxkv restore")
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    if set(arguments.parts) & set(PARTS):
        with Repository() as repository:
            with Cluster(arguments.nodes, arguments.engine, FLAGS) as cluster:
                cluster.ctl("balance", "off")
                drive(cluster, arguments.keys, 1, "--load", "--pipeline", "32")
                create(repository, cluster)
                for name, measure in (("writers", measure_writers), ("base", measure_base), ("minio", measure_minio)):
                    if name in arguments.parts:
                        measure(cluster, arguments)
            if "restore" in arguments.parts:
                measure_restore(repository, arguments)
    if "replay" in arguments.parts:
        measure_replay(arguments)


main()
