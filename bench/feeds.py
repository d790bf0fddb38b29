"""Measures what a change feed costs.

SETs on three nodes without a feed, with a new one, and with one at its limit; the writers' p99 with many watchers, of whom some
never read; the time from an acknowledged write to its event; and how fast one node passes on a long history.

In each round every load runs once in each state. The results are medians of the rounds.
"""
import argparse
import json
import re
import resource
import selectors
import socket
import statistics
import subprocess
import threading
import time

import redis
from systems import BIN, Cluster, cpu_seconds, http, wait_for

LOADS = {"SET, 128 clients": ["--connections", "128"], "SET, 64 clients, 16 at a time": ["--connections", "64", "--pipeline", "16"]}
STATES = ("off", "new", "full")
STALLED = 10  # watchers
EVENT = b"event: set\n"


def measure(cluster, flags, seconds, warmup=0.3):
    """Returns SETs per second, their p99 in microseconds, and the server time for each."""
    pids = [node.process.pid for node in cluster.nodes]
    before = cpu_seconds(pids)
    text = cluster.ctl("-o", "json", "bench", "--quiet", "--read-ratio", "0", "--warmup", str(warmup), "--seconds", str(seconds), *flags)
    result = json.loads(text)
    writes = result["writes"]
    return result["ops_per_second"], writes["p99_us"], (cpu_seconds(pids) - before) / writes["count"] * 1e6


def begin_feed(cluster, size):
    cluster.ctl("keyspace", "feed", "default", "on", "--bytes", size)
    cluster.ctl("history", "any")  # ends when all groups have begun the feed


def fill_feed(cluster):
    """Writes until every group has forgotten changes."""
    def begins():
        return set(re.findall(r'^fluxkv_group_feed_begin_seconds{group="[1-9].*', http("GET", cluster.nodes[0].http, "/metrics")[1], re.M))
    first = begins()
    while first & begins():
        measure(cluster, ["--connections", "64", "--pipeline", "16"], 0.5)


def measure_writes(options):
    results = {(load, state): [] for load in LOADS for state in STATES}
    for _ in range(options.rounds):
        with Cluster(3) as cluster:  # new processes, so that a new feed takes new memory
            measure(cluster, ["--load"], 0.3)
            for state in STATES:
                if state == "new":
                    begin_feed(cluster, options.feed_bytes)
                elif state == "full":
                    fill_feed(cluster)
                for load, flags in LOADS.items():
                    results[load, state].append(measure(cluster, flags, options.seconds))
    print(f"{'':32}{'feed':8}{'SETs/s':>10}{'ratio':>7}{'p99 us':>8}{'cpu us':>8}")
    for (load, state), rounds in results.items():
        ratio = statistics.median(a[0] / b[0] for a, b in zip(rounds, results[load, "off"]))
        speed, late, cpu = (statistics.median(values) for values in zip(*rounds))
        print(f"{load:32}{state:8}{speed:10.0f}{ratio:7.2f}{late:8.0f}{cpu:8.1f}")


class Watchers:
    """Counts events on many connections. The first STALLED watch all keys, and each of the others one key of the load."""

    def __init__(self, cluster, count, stalled):
        self.streams, self.selector, self.stopping = [], selectors.DefaultSelector(), False
        for number in range(count):
            stream = socket.create_connection(("127.0.0.1", cluster.nodes[number % len(cluster.nodes)].http))
            stream.sendall(b"GET /watch?prefix=%s HTTP/1.0\r\n\r\n" % (b"" if number < STALLED else b"key:%012d" % number))
            stream.recv(1)  # the watch has begun
            self.streams.append(stream)
        self.events = dict.fromkeys(self.streams[stalled:], 0)
        for stream in self.events:
            self.selector.register(stream, selectors.EVENT_READ, bytearray())
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        while not self.stopping:
            for ready, _ in self.selector.select(0.1):
                received = ready.data + ready.fileobj.recv(65536)
                self.events[ready.fileobj] += received.count(EVENT)
                ready.data[:] = received[1 - len(EVENT):]  # may be the start of an event

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stopping = True
        self.thread.join()
        for each in (self.selector, *self.streams):
            each.close()


def measure_watchers(options):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    results = {0: [], STALLED: []}
    with Cluster(3) as cluster:
        begin_feed(cluster, options.feed_bytes)
        times = delays(cluster, 1000)
        client = redis.Redis(port=cluster.nodes[0].resp)
        for _ in range(options.rounds):
            for stalled, rounds in results.items():
                with Watchers(cluster, options.watchers, stalled) as watchers:
                    for _ in range(80):  # fills the sockets that nobody reads
                        client.set("large", b"x" * 100_000)
                    wait_for("the large values", lambda w=watchers: all(w.events.get(s, 80) >= 80 for s in w.streams[:STALLED]))
                    flags = ["--rate", str(options.rate), "--key-space", str(options.watchers)]
                    # The warm-up leaves out a pause of writes that often follows the large values
                    # (bench/results.md).
                    speed, late, _ = measure(cluster, flags, options.seconds, warmup=2)
                rounds.append((speed, late, sum(watchers.events.values()), sum(map(bool, watchers.events.values()))))
    print(f"\n{f'{options.watchers} watchers':32}{'SETs/s':>10}{'p99 us':>8}{'ratio':>7}{'events':>9}{'got some':>10}")
    for stalled, rounds in results.items():
        ratio = statistics.median(a[1] / b[1] for a, b in zip(rounds, results[0]))
        speed, late, events, served = (statistics.median(values) for values in zip(*rounds))
        print(f"{f'{stalled} never read':32}{speed:10.0f}{late:8.0f}{ratio:7.2f}{events:9.0f}{served:10.0f}")
    print(f"\nfrom an acknowledged write to its event: p50 {times[500]:.2f} ms, p99 {times[990]:.2f} ms")


def delays(cluster, count):
    """Returns the milliseconds from each acknowledged write to its event on another node."""
    client = redis.Redis(port=cluster.nodes[0].resp)
    stream = socket.create_connection(("127.0.0.1", cluster.nodes[1].http))
    stream.sendall(b"GET /watch?prefix=delay HTTP/1.0\r\n\r\n")
    received = b""
    while b"resolved" not in received:
        received += stream.recv(65536)
    found = []
    for number in range(count):
        client.set("delay", number)
        written = time.perf_counter()
        while f'"value":"{number}"'.encode() not in received:
            received = received[-1000:] + stream.recv(65536)
        found.append((time.perf_counter() - written) * 1e3)
    return sorted(found)


def write_history(node, count):
    """Sets keys to values of 64 characters, many at a time."""
    with socket.create_connection(("127.0.0.1", node.resp)) as stream:
        for start in range(0, count, 1000):
            stream.sendall(b"".join(b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$64\r\n%064d\r\n" % (number, number)
                                    for number in range(start, min(start + 1000, count))))
            waiting = min(1000, count - start)
            while waiting:
                waiting -= stream.recv(65536).count(b"+OK")


def read_by_client(node):
    """Returns the changes that the C++ client got, and the seconds that it took."""
    done = subprocess.run([str(BIN / "read_history"), f"127.0.0.1:{node.wire}"], capture_output=True, text=True, check=True)
    result = json.loads(done.stdout)
    return result["changes"], result["seconds"]


def read_by_http(node):
    """The same for GET /watch."""
    started = time.perf_counter()
    with socket.create_connection(("127.0.0.1", node.http)) as stream:
        stream.sendall(b"GET /watch?from=0&until=now HTTP/1.0\r\n\r\n")
        changes, rest = 0, b""
        while received := stream.recv(1 << 20):
            rest += received
            whole = rest.rfind(b"\n") + 1
            changes += rest.count(EVENT, 0, whole)
            rest = rest[whole:]
    return changes, time.perf_counter() - started


def client_seconds():
    """Returns the processor time of this program, and of those that it has waited for."""
    return sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def measure_history(options):
    """Prints how many changes of a history a node passes on, and what each costs the node and the reader."""
    count = options.history
    readers = {"C++ client": read_by_client, "GET /watch": read_by_http}
    results = {name: [] for name in readers}
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        begin_feed(cluster, "4GiB")
        write_history(node, count)
        for _ in range(options.rounds):
            for name, read in readers.items():
                server, client = cpu_seconds([node.process.pid]), client_seconds()
                changes, seconds = read(node)
                if changes != count:
                    raise SystemExit(f"{name}: {changes} changes instead of {count}")
                server, client = cpu_seconds([node.process.pid]) - server, client_seconds() - client
                results[name].append((count / seconds, count / (server + client), server / count * 1e6, client / count * 1e6))
    print(f"\n{f'a history of {count} changes':32}{'changes/s':>10}{'per core':>10}{'server us':>11}{'reader us':>11}")
    for name, measured in results.items():
        speed, per_core, server, client = (statistics.median(values) for values in zip(*measured))
        print(f"{name:32}{speed:10.0f}{per_core:10.0f}{server:11.2f}{client:11.2f}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--watchers", type=int, default=1000)
    parser.add_argument("--history", type=int, default=1_000_000, help="changes of the history")
    parser.add_argument("--rate", type=int, default=500, help="SETs per second while there are watchers")
    parser.add_argument("--feed-bytes", default="256MiB", help="the limit of each group's feed")
    parts = {"writes": measure_writes, "watchers": measure_watchers, "history": measure_history}
    parser.add_argument("--only", choices=parts)
    options = parser.parse_args()
    for name in [options.only] if options.only else parts:
        parts[name](options)


if __name__ == "__main__":
    main()
