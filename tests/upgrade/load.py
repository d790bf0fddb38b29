"""The load during a step of a rolling upgrade."""
import concurrent.futures
import contextlib
import json
import threading

from cluster import wait_for

from .values import NO_DEADLINE


class Counter:
    """Increments keys at one node and reads them at another, without retries. Any error fails the step."""

    def __init__(self, cluster, model, writes_at, reads_at):
        self.writer, self.reader = cluster.client(node=writes_at), cluster.client(node=reads_at)
        self.keys, self.name, self.requests = model.keys["default"], writes_at.name, 0

    def run(self, stop):
        while not stop.is_set():
            key = f"load:{self.name}:{self.requests % 101}"
            expected = int(self.keys.get(key, [0])[0]) + 1
            found = self.writer.incr(key), self.reader.get(key)
            assert found == (expected, b"%d" % expected), f"{key}: INCR and GET gave {found}, expected {expected}"
            self.keys[key] = [str(expected), NO_DEADLINE]
            self.requests += 2


def verify(cluster, stop):
    """Runs `fluxctl verify` at all nodes, again and again until `stop`. Returns the number of answered operations."""
    addresses, answered = ",".join(f"127.0.0.1:{node.resp}" for node in cluster.nodes), 0
    while not stop.is_set():
        result = json.loads(cluster.ctl("-o", "json", "--resp", addresses, "verify", "--seconds", "3", "--clients", "4",
                                        "--quiet"))
        assert result["verdict"] == "linearizable", result
        answered += result["ok"]
    return answered


@contextlib.contextmanager
def under_load(title, cluster, model, restarted=None):
    """Loads the cluster from before the block until after it. Only requests to the `restarted` node may fail."""
    print(f"== {title}", flush=True)
    nodes = [node for node in cluster.nodes if node is not restarted]
    counters = [Counter(cluster, model, node, nodes[i - 1]) for i, node in enumerate(nodes)]
    stop = threading.Event()

    def wait_for_requests():
        for counter, job in zip(counters, jobs):
            goal = counter.requests + 100
            wait_for(f"requests at {counter.name}", lambda: counter.requests >= goal or job.done(), 60)

    with concurrent.futures.ThreadPoolExecutor(len(nodes) + 1) as pool:
        verified = pool.submit(verify, cluster, stop)
        jobs = [pool.submit(counter.run, stop) for counter in counters]
        try:
            wait_for_requests()
            yield
            wait_for_requests()
        finally:
            stop.set()
    for job in jobs:
        job.result()
    print(f"   {sum(counter.requests for counter in counters)} requests, none failed; "
          f"{verified.result()} operations of fluxctl verify are linearizable", flush=True)
