"""Measures `fluxctl import` and `fluxctl export` against the goals in bench/results.md.

The peer of an import is `redis-cli --pipe`, which sends the same data as commands to the same kind of cluster. Each
figure is the median of --rounds rounds, in which the two follow each other.
"""
import argparse
import contextlib
import importlib
import pathlib
import random
import statistics
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator, Sequence

from timing import timed

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
transfers = importlib.import_module("transfers")
BIN, Cluster, Source = systems.BIN, systems.Cluster, transfers.Source

PARTS = ("strings", "collections", "large", "cut-over")
Command = Sequence[bytes]


def strings(keys: int) -> Iterator[Command]:
    rng = random.Random(1)
    return ((b"SET", b"key:%012d" % number, rng.randbytes(128)) for number in range(keys))


def collections(keys: int) -> Iterator[Command]:
    """Hashes, lists, sets and sorted sets in turn, of ten elements each."""
    rng = random.Random(1)
    for number in range(keys):
        name = (b"HSET", b"RPUSH", b"SADD", b"ZADD")[number % 4]
        pairs = [(b"%d" % rng.getrandbits(30), rng.randbytes(16)) for _ in range(10)]
        yield (name, b"key:%012d" % number, *(word for pair in pairs for word in pair[number % 4 in (1, 2):]))


def large_hash(mebibytes: int) -> Iterator[Command]:
    rng = random.Random(1)
    for number in range(mebibytes * 16):
        yield (b"HSET", b"large", *(word for field in range(64) for word in (b"%d.%d" % (number, field),
                                                                             rng.randbytes(1024))))


def pipe(commands: pathlib.Path, port: int) -> float:
    with open(commands, "rb") as file:
        return timed("redis-cli", "-p", port, "--pipe", "--pipe-timeout", 600, stdin=file)[0]


def measure_file(what: str, data: Iterable[Command], arguments: argparse.Namespace) -> None:
    with Source() as source:
        commands = source.dir / "commands"
        with open(commands, "wb") as file:
            for words in data:
                file.write(b"*%d\r\n%s" % (len(words), b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)))
        pipe(commands, source.port)
        keys = source.client.dbsize()
        redis.Redis(port=source.port).save()
        source.run("FLUSHALL ASYNC")
        rounds = []
        for _ in range(arguments.rounds):
            with Cluster(arguments.nodes, arguments.engine) as cluster:
                piped = pipe(commands, cluster.leader().resp)
            with Cluster(arguments.nodes, arguments.engine) as cluster:
                fluxctl = BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.leader().http}"
                imported = timed(*fluxctl, "import", source.file)
                assert redis.Redis(port=cluster.leader().resp).dbsize() == keys
                rounds.append((piped / imported[0], *imported, *timed(*fluxctl, "export", cluster.dir / "out.rdb")))
    ratio, seconds, cpu, _, export_seconds, _, _ = (statistics.median(column) for column in zip(*rounds))
    ratios = [each[0] for each in rounds]
    print(f"{what}: {ratio:.2f} times the speed of --pipe ({min(ratios):.2f} to {max(ratios):.2f}; goal 1), "
          f"{seconds:.1f} s, {cpu:.1f} s of CPU, at most {max(each[3] for each in rounds):.0f} MiB (goal 256); "
          f"export {export_seconds:.1f} s, at most {max(each[6] for each in rounds):.0f} MiB", flush=True)


def longest_stop(ports: Sequence[int], is_done: threading.Event, stops: list[float]) -> None:
    """Writes to whichever server takes it, and notes the time between two writes."""
    clients, last = [redis.Redis(port=port) for port in ports], time.monotonic()
    while not is_done.wait(0.001):
        for client in clients:
            with contextlib.suppress(redis.ResponseError):
                client.incr("probe")
                stops.append(time.monotonic() - last)
                last = time.monotonic()
                break


def measure_cut_over(arguments: argparse.Namespace) -> None:
    rounds = []
    for _ in range(arguments.rounds):
        with Source("--enable-debug-command", "yes") as source, Cluster(arguments.nodes, arguments.engine) as cluster:
            keys, port = min(arguments.keys, 1_000_000), cluster.leader().resp
            source.run(f"DEBUG POPULATE {keys} key 128")
            is_done = threading.Event()
            stops: list[float] = []
            load = subprocess.Popen(f"redis-benchmark -p {source.port} -t set -r {keys} -d 128 -c 8 -l".split(),
                                    stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            probe = threading.Thread(target=longest_stop, args=[(source.port, port), is_done, stops])
            try:
                with transfers.Follow(cluster, source.address) as follow:
                    follow.wait_caught_up()
                    began, before = time.monotonic(), source.count("total_commands_processed")
                    time.sleep(2)
                    rate = (source.count("total_commands_processed") - before) / (time.monotonic() - began)
                    probe.start()
                    follow.cut_over()
                time.sleep(0.2)
            finally:
                is_done.set()
                load.kill()
                load.wait()
            probe.join()
            assert int(redis.Redis(port=port).get("probe")) == len(stops), "a write was lost or repeated"
            rounds.append((max(stops) * 1000, rate))
    print(f"cut-over: writes stop for {statistics.median(each[0] for each in rounds):.0f} ms "
          f"(at most {max(rounds)[0]:.0f}; goal 1000), under {statistics.median(each[1] for each in rounds):,.0f} "
          "writes a second")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; default: all")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--mebibytes", type=int, default=1024, help="of the large hash")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--engine", default="memory")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    if not set(arguments.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    files = {"strings": (f"{arguments.keys:,} strings of 128 B", strings(arguments.keys)),
             "collections": (f"{arguments.keys // 4:,} small collections", collections(arguments.keys // 4)),
             "large": (f"one hash of {arguments.mebibytes} MiB", large_hash(arguments.mebibytes))}
    for part in arguments.parts or PARTS:
        measure_cut_over(arguments) if part == "cut-over" else measure_file(*files[part], arguments)


main()
