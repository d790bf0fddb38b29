#!/usr/bin/python3
"""Measures the latency of one keyspace on three nodes, while the client of another sends ten times its rate."""
import argparse
import contextlib
import importlib
import multiprocessing
import os
import socket
import statistics
import time
from typing import Any

# These have no type annotations.
redis = importlib.import_module("redis")
systems = importlib.import_module("systems")

TICK_SECONDS = 0.005
MOVE_MAX = 1.2
PAIR = b"INCRBY count 2\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000\r\n" + os.urandom(1000) + b"\r\n"


def send_writes(port: int, rate: int) -> None:
    """Sends at this rate to database 1, as far as the connection takes it."""
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setblocking(False)
    unsent, due = b"SELECT 1\r\n", time.monotonic()
    while True:
        unsent = unsent or PAIR * round(rate * TICK_SECONDS / 2)
        with contextlib.suppress(BlockingIOError):
            unsent = unsent[connection.send(unsent):]
        with contextlib.suppress(BlockingIOError):
            connection.recv(1 << 20)
        due += TICK_SECONDS
        time.sleep(max(0.0, due - time.monotonic()))


def measure(flux: Any, quota: int, offered: int, seconds: float) -> tuple[float, float]:
    """Returns the p99 of the quiet keyspace's writes in ms, and the rate that the other one has got."""
    counter = redis.Redis(port=flux.port, db=1)
    counter.set("count", 0)
    flux.cluster.ctl("quota", "set", "1", "--rate", str(quota))
    neighbour = multiprocessing.Process(target=send_writes, args=(flux.port, offered), daemon=True)
    began = time.monotonic()
    neighbour.start()
    # With few connections, requests would wait for one of them, and not for the cluster.
    result, _ = flux.drive(["--connections", "256", "--rate", "4000", "--seconds", str(seconds)])
    served = int(counter.get("count")) / (time.monotonic() - began)
    neighbour.kill()
    counter.client_kill_filter(_type="normal")  # its connection still has requests
    return result["writes"]["p99_us"] / 1000, served


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=int, default=10_000, help="the quota of the noisy keyspace")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=3)
    options = parser.parse_args()
    rate = options.rate
    cases = {"idle": (rate, 0), "at its rate": (rate, rate), "at ten times": (rate, 10 * rate)}
    with systems.Flux(3) as flux:
        rounds = [{name: measure(flux, *case, options.seconds) for name, case in cases.items()}
                  for _ in range(options.rounds)]
        # This comes last, because the disk needs long to recover from it.
        unlimited = measure(flux, 0, 10 * rate, options.seconds)
    print("neighbour without a quota  p99 {:6.2f} ms; it gets {:.0f} requests a second".format(*unlimited))
    for name in cases:
        p99s = [each[name][0] for each in rounds]
        print(f"neighbour {name:16} p99 {statistics.median(p99s):6.2f} ms ({min(p99s):.2f} to {max(p99s):.2f}); "
              f"it gets {statistics.median(each[name][1] for each in rounds):.0f} requests a second")
    for base in ("idle", "at its rate"):
        ratio = statistics.median(each["at ten times"][0] / each[base][0] for each in rounds)
        print(f"at ten times, against {base}: {ratio:.2f} ({'ok' if ratio <= MOVE_MAX else 'MISSED'})")


if __name__ == "__main__":
    main()
