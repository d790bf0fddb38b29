"""Measures transactions and scripts: a MULTI of ten SETs against one SET, and a rate limiter on one key against Redis.

The results are medians of interleaved rounds, with the processor time of all servers for an operation.
"""
import argparse
import csv
import statistics
import subprocess

import redis

from systems import Flux, Redis, cpu_seconds

LIMITER = """
local count = redis.call('incr', KEYS[1])
if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
return {count, redis.call('pttl', KEYS[1])}
"""


def sets(system, connections, per_transaction, seconds):
    """Returns operations per second, and microseconds of processor time for each."""
    before = cpu_seconds(system.pids())
    result, _ = system.drive(["--read-ratio", "0", "--connections", str(connections), "--multi", str(per_transaction),
                              "--seconds", str(seconds), "--warmup", "0"])
    return result["ops_per_second"], (cpu_seconds(system.pids()) - before) / result["writes"]["count"] * 1e6


def limiter(system, connections, requests):
    client = redis.Redis(port=system.port)
    client.delete("hot")
    command = ["redis-benchmark", "-p", str(system.port), "-n", str(requests), "-c", str(connections), "--csv",
               "evalsha", client.script_load(LIMITER), "1", "hot", "600000"]
    before = cpu_seconds(system.pids())
    output = subprocess.run(command, check=True, capture_output=True, text=True, timeout=300).stdout
    used = cpu_seconds(system.pids()) - before
    assert int(client.get("hot")) == requests
    return float(list(csv.reader(output.splitlines()))[-1][1]), used / requests * 1e6


def compare(name, rounds, first, second):
    pairs = [(first(), second()) for _ in range(rounds)]

    def median(value):
        return statistics.median(value(*pair) for pair in pairs)
    print(f"{name:52}{median(lambda a, b: a[0]):9.0f}{median(lambda a, b: b[0]):9.0f}"
          f"{median(lambda a, b: a[0] / b[0]):7.2f}{median(lambda a, b: a[1]):8.1f}{median(lambda a, b: b[1]):8.1f}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    options = parser.parse_args()
    print(f"{'A against B':52}{'A/s':>9}{'B/s':>9}{'ratio':>7}{'A us':>8}{'B us':>8}")
    with Flux(3, ["--groups", "1"]) as flux, Redis(["--appendonly", "yes", "--appendfsync", "always"]) as peer:
        for count in (1, 16, 100):
            compare(f"SET against MULTI of ten, {count} connections", options.rounds,
                    lambda: sets(flux, count, 0, options.seconds), lambda: sets(flux, count, 10, options.seconds))
        for count, rate in ((1, 1500), (16, 15_000), (100, 40_000)):
            requests = int(rate * options.seconds)
            compare(f"limiter, fluxkv-3 against redis, {count} connections", options.rounds,
                    lambda: limiter(flux, count, requests), lambda: limiter(peer, count, requests))


if __name__ == "__main__":
    main()
