#!/usr/bin/python3
"""Measures three nodes with --listen-etcd against three members of etcd, over gRPC and in interleaved rounds."""
import argparse
import contextlib
import importlib
import pathlib
import re
import statistics
import subprocess
import threading
import time
from typing import Any, Callable, Iterator

# These have no type annotations.
systems = importlib.import_module("systems")
etcd_api = importlib.import_module("etcd_api")
grpc = importlib.import_module("grpc")

KEYS = 100_000
COMPACT_EVERY_SECONDS = 2.0
Figures = dict[str, float]


class Side:
    """Three servers. `ports` and `pids` begin with those of the leader."""

    def __init__(self, ports: list[int], pids: list[int], kill_leader: Callable[[], None], seconds: float) -> None:
        self.ports, self.pids, self.kill_leader, self.seconds = ports, pids, kill_leader, str(seconds)
        self.client = etcd_api.Client(ports[0], seconds=300)

    def drive(self, program: str, *flags: object) -> Any:
        """Returns the driver's result, with the servers' microseconds of CPU for each second."""
        place = "--endpoints" if program == "grpc_load" else "--endpoint"
        command = [systems.BIN / program, place, f"127.0.0.1:{self.ports[0]}", "--seconds", self.seconds, *flags]
        began, cpu = time.monotonic(), systems.cpu_seconds(self.pids)
        result, _ = systems.run_driver(list(map(str, command)))
        return {**result, "cpu_us": (systems.cpu_seconds(self.pids) - cpu) * 1e6 / (time.monotonic() - began)}

    def fill(self, value_size: int) -> None:
        self.drive("grpc_load", "--load", "--connections", 16, "--pipeline", 64, "--value-size", value_size)

    def memory(self) -> int:
        return int(re.findall(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{self.pids[0]}/status").read_text())[0]) * 1024


@contextlib.contextmanager
def etcd_side(seconds: float) -> Iterator[Side]:
    with systems.Etcd({"ETCD_QUOTA_BACKEND_BYTES": str(8 << 30)}) as etcd:
        order = sorted(range(3), key=lambda number: bool(number != etcd.leader))
        yield Side([etcd.client_ports[i] for i in order], [etcd.processes[i].pid for i in order],
                   etcd.processes[etcd.leader].kill, seconds)


@contextlib.contextmanager
def flux_side(seconds: float, engine: str) -> Iterator[Side]:
    with etcd_api.EtcdCluster(3, engine) as cluster:
        leader = cluster.store_leader()
        nodes = sorted(cluster.nodes, key=lambda node: node is not leader)
        yield Side([node.etcd for node in nodes], [node.process.pid for node in nodes], leader.kill, seconds)


@contextlib.contextmanager
def meanwhile(step: Callable[[], object], pause: float) -> Iterator[None]:
    ended = threading.Event()

    def repeat() -> None:
        while not ended.wait(pause):
            step()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def compacting(side: Side) -> contextlib.AbstractContextManager[None]:
    """Compacts at the revision of the time before, and waits until the space is free."""
    revisions = [0]

    def compact() -> None:
        revisions.append(side.client.revision())
        with contextlib.suppress(grpc.RpcError):  # nothing has changed
            side.client.compact(revision=revisions[-2], physical=True)
    return meanwhile(compact, COMPACT_EVERY_SECONDS)


def rate(name: str, result: Any, field: str = "ops_per_second") -> Figures:
    return {f"{name}, per s": result[field], f"{name}, CPU us": result["cpu_us"] / result[field]}


def measure_rates(side: Side) -> Figures:
    many = ("--connections", 64, "--pipeline", 16)
    with compacting(side):
        side.fill(128)
        return {
            **rate("puts", side.drive("grpc_load", *many, "--read-ratio", 0)),
            **rate("linearizable reads", side.drive("grpc_load", *many, "--read-ratio", 1)),
            **rate("pages of 500", side.drive("etcd_load", "--load", "page", "--requests", 8)),
            **rate("Kubernetes' txn", side.drive("etcd_load", "--load", "txn", "--requests", 1024)),
            "one client's put, p99 us":
                side.drive("grpc_load", "--connections", 1, "--read-ratio", 0)["writes"]["p99_us"],
            "put to event, p99 us": side.drive("etcd_load", "--load", "event", "--requests", 1, "--watchers", 1,
                                               "--value-size", 128)["p99_us"],
            **rate("events to 1,000 watchers", side.drive("etcd_load", "--load", "put", "--requests", 16, "--watchers",
                                                          1000, "--value-size", 128), "events_per_second")}


def added_memory(side: Side, work: Callable[[], object]) -> float:
    """The leader's highest memory during the work, above that before it, in MB."""
    samples = [side.memory()]
    with meanwhile(lambda: samples.append(side.memory()), 0.01):
        work()
    return (max(samples) - samples[0]) / 1e6


def measure_watchers(side: Side) -> Figures:
    flags = ("--load", "put", "--requests", 1, "--watchers", 10_000, "--stalled", 5000)
    return {"10,000 watchers, added MB": added_memory(side, lambda: side.drive("etcd_load", *flags))}


def measure_list(side: Side) -> Figures:
    side.fill(2048)
    time.sleep(5)  # for snapshots and compactions of the engines
    read = side.client.channel.unary_unary("/etcdserverpb.KV/Range", etcd_api.kv.RangeRequest.SerializeToString, len)
    times = []

    def list_all() -> None:
        began = time.monotonic()
        assert read(etcd_api.kv.RangeRequest(**etcd_api.ALL)) > KEYS * 2048
        times.append(time.monotonic() - began)
    memory = added_memory(side, list_all)
    with meanwhile(list_all, 0.3):
        puts = side.drive("grpc_load", "--connections", 1, "--read-ratio", 0, "--value-size", 2048)["writes"]
    return {"list of 200 MB, ms": times[0] * 1000, "list, added MB": memory,
            "longest put beside lists, ms": puts["max_us"] / 1000}


def measure_pause(side: Side) -> Figures:
    """A follower gets a put every 5 ms. The pause ends with the event of the first put that follows the kill."""
    client = etcd_api.Client(side.ports[1], seconds=30)
    values, puts = [b"before"], []
    with client.watch() as watch:
        watch.create(key=b"k")
        with meanwhile(lambda: puts.append(client.begin("put", key=b"k", value=values[-1])), 0.005):
            watch.events_through(client.revision() + 100)
            began = time.monotonic()
            side.kill_leader()
            values.append(b"after")
            while all(event.kv.value != b"after" for event in watch.next().events):
                pass
            return {"pause at the leader's death, ms": (time.monotonic() - began) * 1000}


MEASURES = {"rates": measure_rates, "watchers": measure_watchers, "list": measure_list, "pause": measure_pause}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--only", choices=MEASURES, action="append")
    parser.add_argument("--systems", default="etcd,memory,rocksdb", help="the first one is the base of the ratios")
    options = parser.parse_args()
    names = options.systems.split(",")
    results: dict[str, dict[str, list[float]]] = {}
    for number in range(options.rounds):
        for measure in options.only or MEASURES:
            for name in names:
                print(f"round {number + 1}: {measure} of {name}", flush=True)
                with etcd_side(options.seconds) if name == "etcd" else flux_side(options.seconds, name) as side:
                    for figure, value in MEASURES[measure](side).items():
                        results.setdefault(figure, {}).setdefault(name, []).append(value)
    version = subprocess.run(["etcd", "--version"], capture_output=True, text=True, check=True).stdout.splitlines()[0]
    print(f"\n{version}; medians of {options.rounds} rounds\n{'':40}" + "".join(f"{name:>22}" for name in names))
    for figure, values in results.items():
        medians = [statistics.median(values[name]) for name in names]
        print(f"{figure:40}" + "".join(f"{each:>14,.1f} {each / max(medians[0], 1e-9):6.2f}x" for each in medians))


if __name__ == "__main__":
    main()
