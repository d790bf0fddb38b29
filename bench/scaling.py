"""Measures how much time the workers and the log's thread need for a request, with 1, 2 and 4 workers a node, and predicts
what larger machines can do. docs/design/0013-large-machines.md explains the model."""
import argparse
import concurrent.futures
import os
import pathlib
import statistics
import sys
import tempfile
import time

from systems import Flux

LOADS = {"SET": "0", "GET": "1"}
WORKERS = (1, 2, 4)
BUSY = 0.9  # the part of a processor that may be used before queues get long


def thread_us(pids):
    """Returns the processor time of the workers and of the log's threads, in microseconds."""
    used = {"worker": 0, "log": 0, "other": 0}
    for pid in pids:
        for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
            name = (task / "comm").read_text().strip().removeprefix("flux-").split("-")[0]
            used[name if name in used else "other"] += int((task / "schedstat").read_text().split()[0]) / 1000
    return used


def measure(nodes, workers, options):
    """Returns the microseconds that a request needs on each kind of thread, all nodes together."""
    found = {}
    with Flux(nodes, ["--workers", str(workers), "--groups", str(workers)]) as system:
        system.drive(["--load", "--connections", "16", "--pipeline", "16", "--key-space", "100000"])
        for name, reads in LOADS.items():
            before = thread_us(system.pids())
            system.drive(["--connections", str(64 * workers), "--pipeline", "16", "--read-ratio", reads, "--warmup", "0",
                          "--requests", str(options.requests)])
            after = thread_us(system.pids())
            found[name] = {kind: (after[kind] - before[kind]) / options.requests for kind in after}
    return found


def disk_rate(writers: int) -> float:
    """Returns the MB a second with which threads overwrite and sync a file each, as so many logs would."""
    batch, batches = os.urandom(4 << 20), 64 // writers

    def write(path: str) -> None:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT), "wb", buffering=0) as file:
            for _ in range(batches):
                file.write(batch)
                os.fdatasync(file)

    with tempfile.TemporaryDirectory() as folder, concurrent.futures.ThreadPoolExecutor(writers) as pool:
        for _ in ("allocate", "overwrite"):
            began = time.monotonic()
            list(pool.map(write, [f"{folder}/{number}" for number in range(writers)]))
        return writers * batches * len(batch) / (time.monotonic() - began) / 1e6


def log_rates() -> tuple[float, float, float]:
    """Returns the MB that the log takes in a second of its threads' processor time, and in one of its cycles, and the
    part of these in which it waits for a sync. Large values make batches of the size that many workers would."""
    with Flux(1, []) as system:
        seen = []
        for requests in 40_000, 20_000:  # the first of these create segments, whose zeros take half of the disk
            system.drive(["--connections", "16", "--pipeline", "8", "--read-ratio", "0", "--value-size", "65536",
                          "--key-space", "100", "--warmup", "0", "--requests", str(requests)])
            sums = (system.cluster.metric_sum(f"fluxkv_wal_{name}")
                    for name in ("written_bytes_total", "write_seconds_sum", "sync_seconds_sum"))
            seen.append([thread_us(system.pids())["log"], *sums])
    used, written, writing, syncing = (after - before for before, after in zip(*seen))
    return written / used, written / (writing + syncing) / 1e6, syncing / (writing + syncing)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=400_000, help="requests of each measurement")
    options = parser.parse_args()
    rounds = []
    for number in range(options.rounds):
        rounds.append({shape: measure(*shape, options) for shape in (*((1, workers) for workers in WORKERS), (3, 1))})
        print(f"round {number + 1}/{options.rounds}", file=sys.stderr, flush=True)

    def middle(nodes, workers, load, kind="worker"):
        return statistics.median(r[nodes, workers][load][kind] for r in rounds)

    # A request comes from another worker than its group's with a probability of 1 - 1/N.
    hops = {load: 2 * (middle(1, 2, load) - middle(1, 1, load)) for load in LOADS}
    print(f"{'us of the workers for a request':<34}{'SET':>8}{'GET':>8}")
    for workers in WORKERS:
        print(f"{f'one node, workers: {workers}':<34}" + "".join(f"{middle(1, workers, load):>8.2f}" for load in LOADS))
    print(f"{'  the model for 4':<34}" + "".join(f"{middle(1, 1, load) + hops[load] * 3 / 4:>8.2f}" for load in LOADS))
    print(f"{'three nodes, workers: 1':<34}" + "".join(f"{middle(3, 1, load):>8.2f}" for load in LOADS))
    print(f"{'  and their log threads':<34}" + "".join(f"{middle(3, 1, load, 'log'):>8.2f}" for load in LOADS))
    rates = [(*log_rates(), disk_rate(1), disk_rate(4)) for _ in rounds]
    print("\nMB a second with large batches: for the log's CPU time {:.0f}, for its cycles {:.0f} ({:.0%} syncs); "
          "the disk with one file {:.0f}, with four {:.0f}".format(*map(statistics.median, zip(*rates))))
    print("\nmillion requests a second, three machines: what the workers and the log threads can do")
    for cores in (4, 16, 64):
        # One core is for the log. Each machine does a third of the work.
        most = {load: BUSY * 3 * (cores - 1) / (middle(3, 1, load) + hops[load] * (1 - 1 / cores)) for load in LOADS}
        print(f"{cores:>3} cores each: SET {most['SET']:5.1f}, log {BUSY * 3 / middle(3, 1, 'SET', 'log'):.1f}; "
              f"GET {most['GET']:5.1f}")


if __name__ == "__main__":
    main()
