"""Measures the figures of the README in one run, and prints them as a table in Markdown. Needs micromamba."""
import argparse
import dataclasses
import importlib
import shutil
import statistics
from collections.abc import Iterator

import peers

# These modules have no type annotations.
bench = importlib.import_module("bench")
failover = importlib.import_module("failover")

PIPELINE = 16
# By contender of peers.py: the name of its peer, and the title of each load.
RATES = {
    "fluxkv-3": ("Valkey", {"SET": "Durable SET, three nodes",
                            "GET": "Linearizable GET, three nodes",
                            "GET and SET 9:1": "GET and SET mixed 9:1, three nodes",
                            "SADD of known members": "SADD of known members, three nodes"}),
    "fluxkv-rocksdb": ("Kvrocks", {"SET": "Durable SET on RocksDB, one node"}),
    "fluxkv-rocksdb-small": (
        "Kvrocks", {"GET": "GET on RocksDB with data of 3.5 times its cache, in files that the kernel has cached"}),
}


@dataclasses.dataclass
class Row:
    """`ours` and `theirs` have the figure of each round."""
    title: str
    peer: str
    form: str  # of a figure, with its unit
    ours: list[float]
    theirs: list[float]
    cpu_us: tuple[float, ...] = ()  # for an operation, on both sides

    def text(self) -> str:
        ours, theirs = statistics.median(self.ours), statistics.median(self.theirs)
        ratios = [a / b for a, b in zip(self.ours, self.theirs)]
        cells = [self.title, self.form.format(ours), f"{self.peer}: {self.form.format(theirs)}", f"{ours / theirs:.2f}",
                 f"{min(ratios):.2f} to {max(ratios):.2f}", " / ".join(f"{each:.1f}" for each in self.cpu_us)]
        return f"| {' | '.join(cells)} |"


def row_of(title: str, peer: str, form: str, figure: str, *sides: list[dict[str, float]]) -> Row:
    ours, theirs = ([each[figure] for each in side] for side in sides)
    return Row(title, peer, form, ours, theirs,
               tuple(statistics.median(each["cpu_us"] for each in side) for side in sides))


def rates(options: argparse.Namespace) -> Iterator[Row]:
    for ours, (peer, titles) in RATES.items():
        (theirs,) = peers.PEERS[ours]
        # The longer rounds of a contender are for writes that cause compactions.
        seconds = options.seconds / peers.CONTENDERS[ours].time_factor
        results = peers.compare(ours, [theirs], argparse.Namespace(
            seconds=seconds, rounds=options.rounds, alone=options.alone, loads=titles, pipelines=[PIPELINE]))
        for load, title in titles.items():
            yield row_of(title, peer, "{:,.0f}/s", "ops", results[ours, load, PIPELINE],
                         results[theirs, load, PIPELINE])


def lone_write(options: argparse.Namespace) -> Row:
    load, names = "set-c1-p1", ("fluxkv-3", "etcd-3")
    results = bench.run(argparse.Namespace(**vars(options), warmup=0.5, verbose=False, slow_disk=False,
                                           count_calls=False, wants=lambda each, name: each == load and name in names))
    return row_of("Median latency of one client's SET", "etcd", "{:,.0f} µs", "p50",
                  *(results[load, name] for name in names))


def pauses(options: argparse.Namespace) -> Iterator[Row]:
    for silent, fault in ((False, "is killed"), (True, "falls silent")):
        ours, theirs = ([1000 * each for each in side] for side in failover.measure(options.rounds, silent).values())
        yield Row(f"Pause of writes after the leader {fault}", "etcd", "{:,.0f} ms", ours, theirs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--alone", action="store_true", help="repeat a measurement if other programs were busy")
    parser.add_argument("--steal-max", type=float, default=bench.STEAL_MAX, metavar="SHARE",
                        help="repeat a measurement if the host took more of the processors")
    options = parser.parse_args()
    if not shutil.which("micromamba"):
        parser.error("the peers come from conda-forge by micromamba, which is not in PATH")
    setattr(bench, "STEAL_MAX", options.steal_max)
    rows = [*rates(options), lone_write(options), *pauses(options)]
    print("| Measure | FluxKV | Peer | Ratio | Ratios of the rounds | CPU µs, FluxKV / peer |")
    print("|---|--:|--:|--:|--:|--:|")
    print("\n".join(row.text() for row in rows))


if __name__ == "__main__":
    main()
