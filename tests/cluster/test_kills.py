"""Goal: whatever process is killed at any time, every acknowledged write survives, and no increment is lost or counted
twice."""
import random
import threading
import time

import redis

from cluster import Cluster, Node, wait_for

INDETERMINATE = "UNKNOWN"


class Counter(threading.Thread):
    """Increments one key through one node until it is stopped. Any error ends it."""

    def __init__(self, node, key):
        super().__init__(daemon=True)
        self.node, self.key = node, key
        self.count = 0
        self.longest = 0.0
        self.error = None
        self.stop = threading.Event()

    def run(self):
        client = redis.Redis(port=self.node.resp, socket_timeout=15, single_connection_client=True)
        try:
            while not self.stop.is_set():
                began = time.monotonic()
                client.incr(self.key)
                self.longest = max(self.longest, time.monotonic() - began)
                self.count += 1
        except (redis.RedisError, OSError) as error:
            self.error = error


class Writer(threading.Thread):
    """Writes through one node until it is stopped, and records what was acknowledged.

    Each writer has its own keys. If the outcome of a write is unknown (a lost connection, an UNKNOWN error), it records
    that the write may or may not have happened.
    """

    def __init__(self, number, node, keys=20, padding=""):
        super().__init__(daemon=True)
        self.number = number
        self.node = node
        self.padding = padding  # makes the values longer
        self.keys = [f"w{number}:{i}" for i in range(keys)]
        self.acknowledged = {}  # key -> newest acknowledged value
        self.possible = {}      # key -> later values that may have replaced it
        self.counter_low = 0    # acknowledged increments
        self.counter_high = 0   # these, and those that may have happened
        self.errors = []
        self.stop = threading.Event()
        self.writes = 0

    def run(self):
        rng = random.Random(self.number)
        connection = None
        step = 0
        while not self.stop.is_set():
            try:
                if connection is None:
                    connection = redis.Redis(port=self.node.resp, socket_timeout=15, socket_connect_timeout=2,
                                             single_connection_client=True)
                step += 1
                self.write_one(connection, rng.choice(self.keys), f"{self.number}.{step}{self.padding}")
                if step % 5 == 0:
                    self.increment(connection)
                if step % 7 == 0:
                    self.check_one(connection, rng.choice(self.keys))
            except (redis.ConnectionError, redis.TimeoutError, OSError):
                connection = None
                self.stop.wait(0.02)

    def write_one(self, connection, key, value):
        # Until there is an answer, the write may have happened.
        self.possible.setdefault(key, []).append(value)
        try:
            connection.set(key, value)
        except redis.ResponseError as error:
            if not str(error).startswith(INDETERMINATE):
                self.possible[key].remove(value)  # definitely refused
            return
        # Earlier writes of unknown outcome stay possible: one may still be on its way to a leader.
        self.acknowledged[key] = value
        self.possible[key].remove(value)
        self.writes += 1

    def increment(self, connection):
        self.counter_high += 1
        try:
            connection.incr(f"w{self.number}:counter")
        except redis.ResponseError as error:
            if not str(error).startswith(INDETERMINATE):
                self.counter_high -= 1
            return
        self.counter_low += 1

    def check_one(self, connection, key):
        try:
            self.check_value(key, connection.get(key))
        except redis.ResponseError:
            pass  # a refused read shows nothing

    def check_value(self, key, value):
        text = None if value is None else value.decode()
        allowed = [self.acknowledged.get(key)] + self.possible.get(key, [])
        if text not in allowed:
            self.errors.append(f"{key} is {text!r}, may be {allowed}")
        elif text != self.acknowledged.get(key):
            # This write did happen, and cannot happen again.
            self.acknowledged[key] = text
            self.possible[key].remove(text)

    def verify(self, connection):
        for key in self.keys:
            self.check_value(key, connection.get(key))
        counter = int(connection.get(f"w{self.number}:counter") or 0)
        if not self.counter_low <= counter <= self.counter_high:
            self.errors.append(f"counter {self.number} is {counter}, must be {self.counter_low} to {self.counter_high}")
        assert not self.errors, self.errors[:5]


def check_everywhere(cluster, writers):
    """Checks every value through every node."""
    for node in cluster.running():
        connection = redis.Redis(port=node.resp, socket_timeout=15)
        for writer in writers:
            writer.verify(connection)


def run_with_kills(engine, rounds, fault, flags=(), padding=""):
    with Cluster(3, engine, flags) as cluster:
        writers = [Writer(i, node, padding=padding) for i, node in enumerate(cluster.nodes * 2)]
        for writer in writers:
            writer.start()
        for number in range(rounds):
            before = sum(w.writes for w in writers)
            wait_for("writes before the fault", lambda: sum(w.writes for w in writers) > before + 200, 30)
            fault(cluster, number)
            cluster.wait_ready(30)
            before = sum(w.writes for w in writers)
            wait_for("writes after the fault", lambda: sum(w.writes for w in writers) > before + 50, 30)
        for writer in writers:
            writer.stop.set()
        for writer in writers:
            writer.join(30)
        cluster.wait_converged()
        check_everywhere(cluster, writers)
        print(f"   {sum(w.writes for w in writers)} acknowledged writes checked through every node")


def kill_leader(cluster, _):
    leader = cluster.leader()
    leader.kill()
    cluster.leader()
    leader.start()


def kill_follower(cluster, _):
    follower = cluster.follower()
    follower.kill()
    follower.start()


def kill_all(cluster, _):
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.start()


def pause_leader(cluster, _):
    leader = cluster.leader()
    leader.pause()
    others = [n for n in cluster.nodes if n is not leader]
    wait_for("a new leader", lambda: any(n.leads() for n in others))
    leader.resume()


def any_fault(cluster, number):
    [kill_leader, kill_all, kill_follower, pause_leader][number % 4](cluster, number)


def test_kill_the_leader_memory():
    run_with_kills("memory", 3, kill_leader)


test_kill_the_leader_memory.quick = True


def test_kill_everything_at_once_memory():
    run_with_kills("memory", 3, kill_all)


def test_kill_everything_at_once_rocksdb():
    run_with_kills("rocksdb", 3, kill_all)


def test_kill_everything_while_the_log_is_cut_rocksdb():
    """After a restart the log begins in the middle, and the engine must have all that was before."""
    def cut_then_kill_all(cluster, number):
        def first_index():
            return wait_for("the status of the first node", cluster.nodes[0].group)["first_index"]

        first = first_index()
        wait_for("a shorter log", lambda: first_index() > first, 60)
        kill_all(cluster, number)

    run_with_kills("rocksdb", 3, cut_then_kill_all, ["--snapshot-log-bytes", "1MiB"], "x" * 2000)


def test_kill_everything_while_layers_are_saved_rocksdb():
    run_with_kills("rocksdb", 3, kill_all, ["--rocksdb-cache", "1MiB"], "x" * 2000)


def test_all_kinds_of_faults_memory():
    run_with_kills("memory", 8, any_fault)


def test_all_kinds_of_faults_rocksdb():
    run_with_kills("rocksdb", 8, any_fault)


def test_a_leader_that_dies_is_hardly_noticed():
    """Clients of the two other nodes wait for the next leader, but get no error. Each increment counts once. The leader
    is killed first, which closes its connections. Then one is paused, and only its silence shows that it is gone."""
    with Cluster(3, flags=["--groups", "1"]) as cluster:
        for lose, bring_back in ((Node.kill, Node.start), (Node.pause, Node.resume)):
            leader = cluster.leader()
            others = [node for node in cluster.nodes if node is not leader]
            counter = f"counter {lose.__name__}"
            clients = [Counter(node, counter) for node in others for _ in range(8)]
            for client in clients:
                client.start()
            wait_for("increments", lambda: all(client.count > 20 for client in clients))
            lose(leader)
            wait_for("a new leader", lambda: any(node.leads() for node in others))
            before = [client.count for client in clients]
            wait_for("increments", lambda: all(c.count > n + 20 for c, n in zip(clients, before)))
            for client in clients:
                client.stop.set()
            for client in clients:
                client.join(20)
            assert not any(client.error for client in clients), [client.error for client in clients]
            value = int(redis.Redis(port=others[0].resp, socket_timeout=15).get(counter))
            assert value == sum(client.count for client in clients), value
            longest = max(client.longest for client in clients)
            print(f"   {lose.__name__}: the longest write took {longest:.2f} s")
            assert longest < 4, "it has waited for the request timeout"
            bring_back(leader)
            cluster.wait_ready()


test_a_leader_that_dies_is_hardly_noticed.quick = True
test_a_leader_that_dies_is_hardly_noticed.alone = True
