"""Measures transactions over three groups against the same load in one group, or against requests that are split.

The results are medians of interleaved rounds, with the processor time of all servers for a request.
"""
import argparse
import csv
import importlib
import statistics
import subprocess
from typing import Any, Callable

# These modules have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")
Flux, cpu_seconds = systems.Flux, systems.cpu_seconds

TRANSFER = "redis.call('decr', KEYS[1]) return redis.call('incr', KEYS[2])"
RANDOM_KEY = "k:__rand_int__"
KEYS = 100_000
CLIENTS = 48

# Requests per second, and microseconds of processor time for each.
Rate = tuple[float, float]
Load = Callable[[Any], Rate]


def multi(commands: int, connections: int, seconds: float) -> Load:
    def run(system: Any) -> Rate:
        before = cpu_seconds(system.pids())
        result, _ = system.drive(["--read-ratio", "0", "--connections", str(connections), "--multi", str(commands),
                                  "--key-space", str(KEYS), "--seconds", str(seconds), "--warmup", "0"])
        return result["ops_per_second"], (cpu_seconds(system.pids()) - before) / result["writes"]["count"] * 1e6
    return run


def command(words: list[str], requests: int, keys: int = KEYS, pipeline: int = 1, clients: int = CLIENTS) -> Load:
    def run(system: Any) -> Rate:
        before = cpu_seconds(system.pids())
        done = subprocess.run(["redis-benchmark", "-p", str(system.port), "-n", str(requests), "-c", str(clients), "-r",
                               str(keys), "-P", str(pipeline), "--csv", *words],
                              check=True, capture_output=True, text=True, timeout=300)
        used = cpu_seconds(system.pids()) - before
        return float(list(csv.reader(done.stdout.splitlines()))[-1][1]), used / requests * 1e6
    return run


def compare(name: str, rounds: int, load: Load, system: Any, base: Any) -> None:
    pairs = [(load(system), load(base)) for _ in range(rounds)]
    rate, cost, base_rate, base_cost = (statistics.median(pair[side][field] for pair in pairs)
                                        for side in (0, 1) for field in (0, 1))
    ratio = statistics.median(ours[0] / theirs[0] for ours, theirs in pairs)
    print(f"{name:44}{rate:9.0f}{base_rate:9.0f}{ratio:7.2f}{cost:8.1f}{base_cost:8.1f}", flush=True)


def keys_in_two_groups(system: Any) -> list[str]:
    """Only a request over groups counts as a transaction."""
    client = redis.Redis(port=system.port)
    for number in range(100):
        client.mset({"hot": 0, f"hot{number}": 0})
        if system.cluster.metric_sum("fluxkv_txn_committed_total") > 0:
            return ["hot", f"hot{number}"]
    raise SystemExit("all keys are in one group")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    options = parser.parse_args()
    rounds, seconds, requests = options.rounds, options.seconds, int(10_000 * options.seconds)
    print(f"{'A against B':44}{'A/s':>9}{'B/s':>9}{'ratio':>7}{'A us':>8}{'B us':>8}")
    with Flux(3, ["--groups", "3"]) as spread:
        hot = keys_in_two_groups(spread)
        with Flux(3, ["--groups", "1"]) as single:
            print("three groups against one")
            transfer = ["eval", TRANSFER, "2"]
            for name, load in (("a lone transfer", command(transfer + hot, requests // 10, clients=1)),
                               ("a lone MULTI of ten SETs", multi(10, 1, seconds)),
                               ("MULTI of two random keys", multi(2, CLIENTS, seconds)),
                               ("transfers between two hot keys", command(transfer + hot, requests)),
                               ("transfers among 16 keys", command(transfer + [RANDOM_KEY] * 2, requests, keys=16))):
                compare(f"  {name}", rounds, load, spread, single)
        with Flux(3, ["--groups", "3", "--cross-group", "split"]) as split:
            print("atomic against split")
            compare("  MSET of ten", rounds, command(["mset"] + [RANDOM_KEY, "value"] * 10, requests), spread, split)
            compare("  MGET of ten", rounds, command(["mget"] + [RANDOM_KEY] * 10, 2 * requests), spread, split)
        with Flux(3, ["--groups", "3", "--cross-group", "ordered"]) as ordered:
            print("ordered against atomic")
            sets = command(["set", RANDOM_KEY, "value"], 8 * requests, pipeline=16)
            compare("  pipelines of 16 SETs", rounds, sets, ordered, spread)


if __name__ == "__main__":
    main()
