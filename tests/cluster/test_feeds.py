"""Goal: whoever watches a keyspace gets every change, each key's in order, whatever happens to nodes and shards."""
import base64
import contextlib
import datetime
import json
import random
import re
import socket
import threading
import time

import redis

from cluster import Cluster, http, wait_for
from test_startup import preload


class Watcher(threading.Thread):
    """Follows the changes through one node after another, and goes on from the last id."""

    def __init__(self, cluster, query="", last_id=None):
        super().__init__(daemon=True)
        self.cluster, self.query = cluster, query
        self.changes, self.gaps, self.last_id = [], 0, last_id
        self.first = 0  # changes before the first resolved version
        self.ready, self.stopping = threading.Event(), False
        self.start()

    def run(self):
        while not self.stopping:
            with contextlib.suppress(OSError):
                self.follow(random.choice(self.cluster.nodes))
            time.sleep(0.05)  # a node that does not answer is tried again

    def follow(self, node):
        with socket.create_connection(("127.0.0.1", node.http), 5) as stream:
            headers = f"Last-Event-ID: {self.last_id}\r\n" if self.last_id else ""
            stream.sendall(f"GET /watch?{self.query} HTTP/1.0\r\n{headers}\r\n".encode())
            stream.settimeout(30)
            received = b""
            while not self.stopping:
                more = stream.recv(65536)
                if not more:
                    return
                received += more
                while (end := received.find(b"\n\n")) >= 0:
                    event = self.take(received[:end].decode())
                    received = received[end + 2:]
                    if event == "progress" and random.random() < 0.1:
                        return  # another node goes on in the midst of the keys

    def take(self, lines):
        event = dict(line.split(": ", 1) for line in lines.split("\n") if ": " in line and not line.startswith(":"))
        name = event.get("event")
        self.last_id = event.get("id", self.last_id)
        if name == "resolved":
            self.first = self.first or len(self.changes)
            self.ready.set()
        elif name == "gap":
            self.gaps += 1
        elif name not in (None, "progress", "complete"):
            self.changes.append(json.loads(event["data"]))
        return name

    def stop(self):
        self.stopping = True


def count_up(cluster, keys, stop, written):
    """Increments the keys until it is stopped. A number that was not acknowledged may have been written."""
    node = 0
    while not stop.is_set():
        key = random.choice(keys)
        try:
            client = redis.Redis(port=cluster.nodes[node].resp, socket_timeout=10)
            while not stop.is_set():
                written[key] = max(written[key], client.incr(key))
                key = random.choice(keys)
        except redis.RedisError:
            node = (node + 1) % len(cluster.nodes)


@contextlib.contextmanager
def counting_up(cluster, keys, threads):
    """Yields the highest acknowledged number of each key, while threads increment the keys."""
    written, stop = dict.fromkeys(keys, 0), threading.Event()
    writers = [threading.Thread(target=count_up, args=(cluster, keys, stop, written)) for _ in range(threads)]
    for writer in writers:
        writer.start()
    try:
        yield written
    finally:
        stop.set()
        for writer in writers:
            writer.join()


def test_a_watcher_misses_nothing_while_leaders_die_and_shards_move():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        watcher = Watcher(cluster)
        assert watcher.ready.wait(10)
        keys = [f"n{number}" for number in range(20)]
        with counting_up(cluster, keys, 3) as written:
            for _ in range(4):
                victim = random.choice(cluster.nodes)
                victim.kill()
                time.sleep(0.5)  # the others go on without it
                victim.start()
                cluster.wait_ready()
                shards = json.loads(cluster.ctl("-o", "json", "shard", "list"))
                shard = random.choice(shards)
                cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1))
        marks = {key: str(written[key] + 1000) for key in keys}
        for key, mark in marks.items():
            redis.Redis(port=cluster.nodes[0].resp).set(key, mark)

        def has_all():
            last = {change["key"]: change.get("value") for change in list(watcher.changes)}
            return all(last.get(key) == mark for key, mark in marks.items())
        wait_for("the last changes", has_all, 30)
        watcher.stop()
        assert watcher.gaps == 0
        newest, repeated = {}, 0
        for change in watcher.changes:
            before = newest.get(change["key"])
            if before and int(change["version"]) <= int(before["version"]):
                repeated += 1  # it was read again through another node
                continue
            assert change.get("prev") == (before["version"] if before else None), (before, change)
            if change["cause"] == "incrby":
                assert int(change["value"]) == int(before["value"] if before else 0) + 1, (before, change)
            newest[change["key"]] = change
        print(f"   {len(watcher.changes)} changes, {repeated} of them again")


def test_a_lock_that_is_taken_at_once_has_expired_first():
    def take_locks(times):
        client = redis.Redis(port=cluster.nodes[0].resp)
        for _ in range(times):
            while not client.set("lock", 1, nx=True, px=5):
                pass

    with Cluster(1) as cluster:
        watcher = Watcher(cluster, "prefix=lock")
        assert watcher.ready.wait(20)
        with counting_up(cluster, ["other"], 2):
            take_locks(200)
        wait_for("all events", lambda: sum(change["op"] == "set" for change in watcher.changes) == 200 and
                 watcher.changes[-1]["op"] == "expire")
        watcher.stop()
        assert [change["op"] for change in watcher.changes] == ["set", "expire"] * 200
        versions = [int(change["version"]) for change in watcher.changes]
        assert versions == sorted(set(versions))


def test_fluxctl_shows_changes_and_goes_back():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        cluster.ctl("keyspace", "feed", "default", "on", "--old-values")
        assert '"feed"' in cluster.ctl("-o", "json", "keyspace", "list")
        cluster.ctl("history", "k")  # ends when all groups have begun the feed
        start = datetime.datetime.now(datetime.timezone.utc).isoformat()
        for value in "ab":
            client.set("k", value)
        client.set("other", "x")
        client.delete("k")
        lines = cluster.ctl("watch", "k", "--from", start, "--count", "3", seconds=10).strip().split("\n")
        assert [line.split(None, 1)[1].split() for line in lines] == [
            ["set", "k", "=", "a"], ["set", "k", "=", "b"], ["del", "k"]], lines
        second = json.loads(cluster.ctl("-o", "json", "watch", "k", "--from", start, "--count", "2").split("\n")[1])
        assert second["old"] == "a", second
        # The keyspace is older than its feed, so the key may have changed before.
        history = cluster.ctl("history", "k", seconds=10).strip().split("\n")
        assert [line.split(None, 1)[1].split() for line in history[1:]] == [
            ["set", "k", "=", "a"], ["set", "k", "=", "b"], ["del", "k"]], history
        versions = [json.loads(line)["version"] for line in cluster.ctl("-o", "json", "history", "k").split("\n")[1:] if line]
        client.set("still", "there")
        now = datetime.datetime.now(datetime.timezone.utc).isoformat()
        for key, at, value in (("k", versions[0], "a"), ("k", versions[1], "b"), ("other", now, "x"), ("still", now, "there")):
            assert cluster.ctl("get", key, "--at", at).strip() == value, (key, at)
        for key, at, why in (("k", versions[2], "no such key at that time"), ("k", str(int(versions[0]) - 1), "no such key"),
                             ("k", "1", "do not reach back"), ("k", "then", "neither a version nor a time")):
            assert why in cluster.ctl("get", key, "--at", at, ok=False), (key, at)
        for wrong in (["--from", "yesterday"], ["--from", "2999-01-01T00:00:00Z"], ["--keyspace", "none"]):
            assert cluster.ctl("watch", *wrong, ok=False, seconds=10).startswith("fluxctl: "), wrong
        cluster.ctl("keyspace", "feed", "default", "off")


def test_a_history_tells_once_that_changes_are_missing():
    with Cluster(1, flags=["--groups", "4"]) as cluster:
        redis.Redis(port=cluster.nodes[0].resp).set("k", "1")
        for _ in range(5):  # the pages of the groups come together or apart
            assert cluster.ctl("history", "k", seconds=10).count("earlier changes are missing") == 1


def test_a_watcher_leaves_when_he_loses_the_right():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp, decode_responses=True)
        client.acl_setuser("eve", enabled=True, passwords=["+secret"], keys=["app:*"], commands=["+flux.watch"])
        login = base64.b64encode(b"eve:secret").decode()
        with socket.create_connection(("127.0.0.1", cluster.nodes[0].http), 5) as stream:
            stream.sendall(f"GET /watch?prefix=app: HTTP/1.0\r\nAuthorization: Basic {login}\r\n\r\n".encode())
            received = b""
            while b"resolved" not in received:
                received += stream.recv(65536)
            client.set("app:1", "seen")
            while b"seen" not in received:
                received += stream.recv(65536)
            client.acl_setuser("eve", enabled=True, keys=["other:*"], reset_keys=True)
            client.set("app:1", "hidden")
            stream.settimeout(10)
            while more := stream.recv(65536):
                received += more
            assert b"hidden" not in received, received


def test_an_idle_feed_goes_on_after_the_clock_was_set_back():
    cluster = Cluster(1, flags=["--groups", "1"])
    node = cluster.nodes[0]
    preload(node, "wrong_clock", CLOCK_AHEAD="3600")
    with cluster:
        cluster.ctl("history", "k")  # begins the feed
        node.kill()
        node.environment = {}
        node.start()
        cluster.wait_ready()
        newest = int(re.findall(r"^id: (\d+)", http("GET", node.http, "/watch?from=0&until=now")[1], re.M)[-1])
        assert "event: end" in http("GET", node.http, f"/watch?until={newest + 2}", timeout=10)[1]


def test_watchers_that_never_read_hold_nobody_up():
    with Cluster(1) as cluster, contextlib.ExitStack() as streams:
        for _ in range(10):
            stream = streams.enter_context(socket.create_connection(("127.0.0.1", cluster.nodes[0].http), 10))
            stream.sendall(b"GET /watch HTTP/1.0\r\n\r\n")
            assert stream.recv(1)
        watcher = Watcher(cluster, "prefix=n")
        assert watcher.ready.wait(10)
        client = redis.Redis(port=cluster.nodes[0].resp, socket_timeout=10)
        for _ in range(300):  # more than the sockets and the shared batches hold
            client.set("large", b"x" * 100_000)
            client.incr("n")
        wait_for("all changes", lambda: len({change["value"] for change in list(watcher.changes)}) == 300)
        watcher.stop()


def test_a_feed_leaves_the_memory_to_the_data():
    with Cluster(1, flags=["--max-memory", "150MiB"]) as cluster:
        watcher = Watcher(cluster)
        assert watcher.ready.wait(10)
        client = redis.Redis(port=cluster.nodes[0].resp)
        for _ in range(250):
            client.set("large", b"x" * 1_000_000)  # refused above --max-memory
        watcher.stop()
        assert "change feeds" not in cluster.ctl("status")
        for size, warns in ("76MiB", True), ("75MiB", False):
            cluster.ctl("keyspace", "feed", "default", "on", "--bytes", size)
            wait_for("the warning", lambda w=warns: w == ("change feeds may grow to" in cluster.ctl("status")))


def state_after(changes):
    """Returns the values that the events leave, and checks that no older value follows a newer one."""
    state, newest = {}, {}
    for change in changes:
        key, version = change["key"], int(change["version"])
        assert version > newest.get(key, 0) or change["op"] != "read", (newest[key], change)
        if version < newest.get(key, 0):
            continue  # it was sent again
        newest[key] = version
        state[key] = change.get("value")
    return {key: value for key, value in state.items() if value is not None}


def test_a_watcher_that_begins_with_the_keys_has_the_state():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp, decode_responses=True)
        client.mset({f"k{number}": number for number in range(20_000)})
        stop = threading.Event()

        def change_keys():
            own = redis.Redis(port=cluster.nodes[1].resp)
            while not stop.is_set():
                pipeline = own.pipeline(transaction=False)
                for _ in range(50):
                    key = f"k{random.randrange(20_000)}"
                    # Keys below k10000 are never deleted.
                    pipeline.delete(key) if len(key) == 6 and random.random() < 0.3 else pipeline.incr(key)
                pipeline.execute()
        writer = threading.Thread(target=change_keys)
        writer.start()
        watchers = []
        for shard in json.loads(cluster.ctl("-o", "json", "shard", "list"))[:4]:
            watchers += [Watcher(cluster, "snapshot=yes"), Watcher(cluster, "snapshot=yes&prefix=k12")]
            cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1))
        for watcher in watchers:
            assert watcher.ready.wait(20)
        stop.set()
        writer.join()
        keys = sorted(client.scan_iter(count=1000))
        expected = dict(zip(keys, client.mget(keys)))
        for watcher in watchers:
            wanted = {key: value for key, value in expected.items() if "prefix" not in watcher.query or key.startswith("k12")}
            wait_for("the state", lambda each=watcher, end=wanted: state_after(each.changes) == end, 20)
            assert watcher.gaps == 0
            known = {change["key"] for change in watcher.changes[:watcher.first]}
            assert all(key in known for key in wanted if len(key) < 6), "the first resolved version came too early"
            watcher.stop()


def test_a_watcher_gets_the_keys_again_after_a_gap():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp, decode_responses=True)
        cluster.ctl("keyspace", "feed", "default", "on", "--bytes", "1MiB")
        client.mset({"old": "1", "kept": "2"})
        before = Watcher(cluster, "snapshot=yes")
        assert before.ready.wait(10)
        before.stop()
        assert state_after(before.changes) == {"old": "1", "kept": "2"}
        client.delete("old")
        for _ in range(100):
            client.set("large", "x" * 50_000)
        after = Watcher(cluster, "snapshot=yes", before.last_id)
        assert after.ready.wait(10)
        assert after.gaps == 1 and state_after(after.changes) == {"kept": "2", "large": "x" * 50_000}
        after.stop()
        lines = cluster.ctl("watch", "k", "--snapshot", "--count", "1", seconds=10)
        assert lines.split(None, 1)[1].split() == ["read", "kept", "=", "2"], lines
