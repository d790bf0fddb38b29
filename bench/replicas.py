"""Measures standbys, readers and long links against the goals in bench/results.md.

Every link between two nodes passes a relay that adds the round trip. Clients are next to their node. Each
figure is the median of --rounds rounds, in which the work and its peer follow each other.
"""
import argparse
import contextlib
import importlib
import json
import statistics
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

from sites import DistantNodes, relayed

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
clusters = importlib.import_module("cluster")
wait_for = clusters.wait_for

ELECTION_TIMEOUT = 0.3
VALUE_BYTES = 4096
MIB = 1 << 20


def show(what: str, ratios: Sequence[float], goal: str, more: str = "") -> None:
    spread = f"({min(ratios):.2f} to {max(ratios):.2f})"
    print(f"  {what:54} {statistics.median(ratios):5.2f}  {spread}  goal {goal:8} {more}", flush=True)


def quantile(values: Sequence[float], share: float) -> float:
    return sorted(values)[min(int(len(values) * share), len(values) - 1)]


class Sites(DistantNodes):
    def wait_copied(self, node: Any) -> None:
        def applied(of: Any) -> dict[int, int]:
            return {group["id"]: group["applied_index"] for group in (of.status() or {}).get("groups", [])}
        wanted = applied(self.first)
        wait_for("the copy", lambda: (has := applied(node)) and all(has.get(g, -1) >= wanted[g] for g in wanted), 300)

    def add_standby(self, mode: str = "async") -> Any:
        node = self.join("standby")
        self.wait_copied(node)
        wait_for("a ready standby", node.ready)
        self.ctl("replication", "mode", mode)
        return node

    def fill(self, mib: int) -> None:
        drive(self.first.resp, "--load", "--key-space", mib * MIB // VALUE_BYTES, "--value-size", VALUE_BYTES)


def drive(port: int, *flags: object) -> Any:
    command = [clusters.BIN / "fluxctl", "--resp", f"127.0.0.1:{port}", "-o", "json", "bench", "--quiet", *flags]
    return systems.run_driver(list(map(str, command)))[0]


def sets(port: int, seconds: float, *flags: object, connections: int = 64) -> Any:
    return drive(port, "--read-ratio", 0, "--seconds", seconds, "--warmup", 0, "--connections", connections, *flags)


def sets_per_cpu_second(node: Any, seconds: float) -> float:
    before = systems.cpu_seconds([node.process.pid])
    count = sets(node.resp, seconds)["writes"]["count"]
    return float(count / (systems.cpu_seconds([node.process.pid]) - before))


def lags_under_load(primary: Any, seconds: float) -> list[float]:
    load = threading.Thread(target=sets, args=(primary.resp, seconds, "--rate", 5000))
    load.start()
    client, lags = redis.Redis(port=primary.resp), []
    while load.is_alive():
        lags += [line["lag_seconds"] for name, line in client.info("replication").items() if "_copy" in name]
        time.sleep(0.005)
    return lags


def redis_sets(rtt: float, seconds: float) -> float:
    flags = ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"]
    with systems.Redis(flags) as primary, relayed(rtt, primary.port) as front:
        with systems.Redis([*flags, "--replicaof", "127.0.0.1", str(front)]):
            client = redis.Redis(port=primary.port)
            wait_for("the replica of Redis", lambda: client.set("k", "v") and client.wait(1, 1000) == 1)
            return float(sets(primary.port, seconds, "--wait", 1)["ops_per_second"])


def measure_modes(rtt: float, arguments: argparse.Namespace) -> None:
    rounds = []
    for _ in range(arguments.rounds):
        with Sites(0) as sites:
            alone = sets_per_cpu_second(sites.first, arguments.seconds)
            unit = rtt + sets(sites.first.resp, 1, connections=1)["writes"]["p50_us"] / 1e6
        with Sites(rtt) as sites:
            standby = sites.add_standby()
            cost = sets_per_cpu_second(sites.first, arguments.seconds) / alone
            sites.wait_copied(standby)
            lag = quantile(lags_under_load(sites.first, arguments.seconds), 0.99)
            sites.ctl("replication", "mode", "semi")
            rate = sets(sites.first.resp, arguments.seconds)["ops_per_second"]
            latency = sets(sites.first.resp, arguments.seconds, connections=1)["writes"]["p50_us"] / 1e6
        rounds.append((cost, rate / redis_sets(rtt, arguments.seconds), latency / unit, lag / unit, rate, unit))
    costs, rates, latencies, lags, absolute, units = zip(*rounds)
    show("async: SETs per CPU second, against no standby", costs, ">= 0.85")
    show("semi: SETs, against Redis with WAIT 1", rates, ">= 1", f"{statistics.median(absolute):.0f} SETs/s")
    show("semi: latency, in round trips and syncs", latencies, "<= 1.15",
         f"one is {statistics.median(units) * 1e3:.2f} ms")
    show("async: p99 of the lag, likewise", lags, "<= 2")


def measure_reads(rtt: float, arguments: argparse.Namespace) -> None:
    def gets(node: Any) -> float:
        flags = ["--read-ratio", 1, "--key-space", 1024, "--seconds", arguments.seconds, "--connections", 32]
        return float(drive(node.resp, *flags)["ops_per_second"])
    for level in ("session", "bounded=1000"):
        with Sites(rtt, flags=["--groups", "8", "--default-consistency", "stale"]) as sites:
            drive(sites.first.resp, "--load", "--key-space", 1024)
            sites.cluster.flags = []
            reader = sites.join("reader", "--default-consistency", level)
            sites.wait_copied(reader)
            show(f"{level} at a reader, against stale at the leader",
                 [gets(reader) / gets(sites.first) for _ in range(arguments.rounds)], ">= 0.9")


def seconds_of(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def copy_times(rtt: float, mib: int) -> tuple[float, float, float]:
    """Returns the seconds of a catch-up from the log, of a first snapshot, and of a move."""
    with Sites(rtt, flags=["--log-keep", f"{4 * mib}MiB"]) as sites:
        standby = sites.add_standby()
        standby.kill()
        sites.fill(mib)
        catch_up = seconds_of(lambda: sites.wait_copied(standby.start()))
    with Sites(rtt, flags=["--log-keep", "1MiB"]) as sites:
        sites.fill(mib)
        redis.Redis(port=sites.first.resp).save()
        snapshot = seconds_of(lambda: sites.wait_copied(sites.join("standby")))
    with Sites(rtt, 2, ["--groups", "2", "--shards", "2", "--replication", "1"]) as sites:
        sites.ctl("balance", "off")
        sites.fill(mib // 2)
        shards = json.loads(sites.ctl("-o", "json", "shard", "list"))
        other = next(each["group"] for each in shards if each["group"] != shards[0]["group"])
        move = seconds_of(lambda: sites.ctl("shard", "move", str(shards[0]["id"]), str(other), "--wait", seconds=600))
    return catch_up, snapshot, move


def measure_copies(rtt: float, arguments: argparse.Namespace) -> None:
    if rtt == 0:
        return
    rounds = [(copy_times(0, arguments.mib), copy_times(rtt, arguments.mib)) for _ in range(arguments.rounds)]
    for place, (name, goal, mib) in enumerate((("catch-up", 0.7, arguments.mib), ("snapshot", 0.7, arguments.mib),
                                               ("move", 0.3, arguments.mib / 4))):
        show(f"{name}: speed, against no delay", [near[place] / far[place] for near, far in rounds], f">= {goal}",
             f"{mib / statistics.median(far[place] for _, far in rounds):.1f} MiB/s")


def longest_pause(node: Any, work: Callable[[], object]) -> float:
    """Returns the longest time between two acknowledged writes through the node. Four clients write by turns."""
    answers, stop = [], threading.Event()

    def write() -> None:
        client = redis.Redis(port=node.resp)
        while not stop.wait(0.005):
            with contextlib.suppress(redis.ResponseError):
                client.set("probe", "x")
                answers.append(time.monotonic())
    writers = [threading.Thread(target=write) for _ in range(4)]
    for writer in writers:
        writer.start()
    try:
        wait_for("writes", lambda: len(answers) > 8)
        work()
        count = len(answers)
        wait_for("writes", lambda: len(answers) > count + 12, 60)
    finally:
        stop.set()
        for writer in writers:
            writer.join()
    answers.sort()
    return max(later - earlier for earlier, later in zip(answers, answers[1:]))


def measure_pauses(rtt: float, arguments: argparse.Namespace) -> None:
    kills, switches = [], []
    with Sites(rtt, 3) as sites:
        for _ in range(arguments.rounds * 3):
            leader = sites.cluster.leader()
            kills.append(longest_pause(sites.cluster.follower(), leader.kill))
            leader.start()
            sites.cluster.wait_ready()
    with Sites(rtt) as sites:
        names = [sites.add_standby().name, sites.first.name]
        for turn in range(arguments.rounds * 3):
            name = names[turn % 2]
            switches.append(longest_pause(sites.first, lambda: sites.ctl("promote", name, "--yes", "--wait")))
    for name, pauses in (("after SIGKILL", kills), ("in a switchover", switches)):
        show(f"p90 of the pause {name}, in RTT + 10 ms", [quantile(pauses, 0.9) / (rtt + 0.01)], "<= 8",
             f"median {statistics.median(pauses):.3f} s, worst {max(pauses):.3f} s")


def failover_seconds(rtt: float, mib: int) -> float:
    with Sites(rtt) as sites:
        standby = sites.add_standby()
        sites.fill(mib)
        sites.wait_copied(standby)
        sites.ctl("replication", "mode", "semi")
        sites.first.kill()
        time.sleep(2 * ELECTION_TIMEOUT + 4 * rtt)  # an operator is slower

        def promote() -> None:
            sites.ctl("promote", standby.name, "--force", "--yes")
            redis.Redis(port=standby.resp).set("probe", "x")
        seconds = seconds_of(promote)
    return seconds


def measure_failover(rtt: float, arguments: argparse.Namespace) -> None:
    for mib in (1, arguments.mib):
        show(f"failover with {mib} MiB, in election timeouts",
             [failover_seconds(rtt, mib) / ELECTION_TIMEOUT for _ in range(arguments.rounds)], "<= 5")


PARTS = {"modes": measure_modes, "reads": measure_reads, "copies": measure_copies, "pauses": measure_pauses,
         "failover": measure_failover}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--rtt", type=float, nargs="+", default=[0, 40, 150], help="round trips in milliseconds")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--mib", type=int, default=128, help="data that is copied")
    arguments = parser.parse_args()
    for rtt in arguments.rtt:
        print(f"Round trip {rtt:g} ms", flush=True)
        for part in arguments.parts:
            PARTS[part](rtt / 1000, arguments)


if __name__ == "__main__":
    main()
