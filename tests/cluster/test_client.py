"""Goal: programs that use the C++ client see one copy of the data, and every write takes effect once, while nodes die
and shards move."""
import json
import random
import subprocess
import threading

import redis

from cluster import BIN, Cluster, wait_for
from test_feeds import count_up
from test_shards import running_plans, spread


def test_a_load_through_the_client_sees_one_copy_while_nodes_die():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        stop = threading.Event()

        def kill_one_after_the_other():
            rng = random.Random(1)
            while not stop.is_set():
                node = rng.choice(cluster.nodes)
                node.kill()
                stop.wait(0.2)
                node.start()
                wait_for(f"readiness of {node.name}", lambda: node.ready() or cluster.died(node), 30)
                wait_for("readiness of all", lambda: all(n.ready() for n in cluster.nodes), 30)

        endpoints = ",".join(f"127.0.0.1:{n.http}" for n in cluster.nodes)
        load = subprocess.Popen([str(BIN / "fluxctl"), "--endpoints", endpoints, "-o", "json", "--timeout", "20",
                                 "verify", "--wire", "--seconds", "12", "--quiet"], stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True)
        killer = threading.Thread(target=kill_one_after_the_other, daemon=True)
        killer.start()
        try:
            out, complaints = load.communicate(timeout=90)
        finally:
            stop.set()
            killer.join(60)
            load.kill()
        assert load.returncode == 0, complaints
        verdict = json.loads(out)
        print(f"   {verdict['ok']} operations, {verdict['failed']} failed, {verdict['unknown']} unknown")
        assert verdict["verdict"] == "linearizable"
        assert verdict["ok"] > 500
        # Each request has one key, so none fails as long as a quorum comes back in time.
        assert verdict["failed"] == verdict["unknown"] == 0, out


def test_the_client_follows_shards_to_nodes_that_it_was_not_told_of():
    with Cluster(3, flags=["--groups", "1"]) as cluster:
        told = list(cluster.nodes)
        for name in ("n4", "n5", "n6"):
            cluster.join(name)
        cluster.wait_ready()
        endpoints = f"127.0.0.1:{told[0].http}"
        load = subprocess.Popen([str(BIN / "fluxctl"), "--endpoints", endpoints, "-o", "json", "--timeout", "20",
                                 "verify", "--wire", "--seconds", "10", "--quiet"], stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True)
        cluster.ctl("group", "add", "--voters", "n4", "n5", "n6")
        wait_for("a shard in the new group", lambda: spread(cluster).get(2), 20)
        wait_for("the end of the moves", lambda: not running_plans(cluster), 60)
        out, complaints = load.communicate(timeout=90)
        assert load.returncode == 0, complaints
        verdict = json.loads(out)
        print(f"   {verdict['ok']} operations, {verdict['failed']} failed, {verdict['unknown']} unknown")
        assert verdict["failed"] == verdict["unknown"] == 0, out


def test_the_example_does_what_it_says():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        for run, node in enumerate(cluster.nodes, start=1):
            done = subprocess.run([str(BIN / "hello_fluxkv"), f"127.0.0.1:{node.wire}"], capture_output=True, text=True,
                                  timeout=60)
            greeting = f"hello world, run {run}{', the first' if run == 1 else ''}\n"
            assert (done.returncode, done.stdout) == (0, greeting), done.stdout + done.stderr
        for wrong, complaint in (("nowhere", "HOST:PORT"), (f"127.0.0.1:{cluster.nodes[0].peer}", "--listen-wire"),
                                 (f"127.0.0.1:{cluster.nodes[0].resp}", "--listen-wire")):
            done = subprocess.run([str(BIN / "hello_fluxkv"), wrong], capture_output=True, text=True, timeout=60)
            assert done.returncode == 1 and complaint in done.stderr, done.stderr
        assert all(n.process.poll() is None for n in cluster.nodes)


class WatchProgram:
    """Runs watch_fluxkv, and keeps its lines."""

    def __init__(self, node, *version):
        self.process = subprocess.Popen([str(BIN / "watch_fluxkv"), f"127.0.0.1:{node.wire}", *version],
                                        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.changes, self.gaps, self.resolved = [], 0, None
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        for line in self.process.stdout:
            words = line.split()
            if words[0] == "resolved":
                self.resolved = words[1]
            elif words[0] == "gap":
                self.gaps += 1
            else:
                version, event, key, _, value = words
                self.changes.append((int(version), event, key, int(value)))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.thread.join()


def test_a_program_that_watches_sees_every_increment_while_nodes_die():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        keys = [f"n{number}" for number in range(10)]
        written, stop = dict.fromkeys(keys, 0), threading.Event()
        writers = [threading.Thread(target=count_up, args=(cluster, keys, stop, written)) for _ in range(2)]
        changes = []
        with WatchProgram(cluster.nodes[0]) as watch:
            wait_for("the place in the feed", lambda: watch.resolved, 20)
            for writer in writers:
                writer.start()
            for node in cluster.nodes:
                before = len(watch.changes)
                node.kill()
                wait_for("changes without the node", lambda: len(watch.changes) > before + 100, 30)
                node.start()
                cluster.wait_ready()
        changes += watch.changes
        # The next program goes on from the resolved version. It may get some changes again.
        with WatchProgram(cluster.nodes[1], watch.resolved) as again:
            wait_for("later changes", lambda: len(again.changes) > 1000, 30)
            stop.set()
            for writer in writers:
                writer.join()

            def has_all():
                last = {key: value for _, _, key, value in list(again.changes)}
                return all(last.get(key, 0) >= written[key] for key in keys)
            wait_for("the last changes", has_all, 30)
        changes += again.changes
        assert watch.gaps == again.gaps == 0
        newest, repeated = dict.fromkeys(keys, (0, 0)), 0
        for version, event, key, value in changes:
            if version <= newest[key][0]:
                repeated += 1
                continue
            assert (event, value) == ("incrby", newest[key][1] + 1), (key, newest[key], version, event, value)
            newest[key] = version, value
        print(f"   {len(changes)} changes, {repeated} of them again")


def test_a_watch_ends_when_the_user_loses_the_right():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        with WatchProgram(cluster.nodes[0]) as watch:
            wait_for("the place in the feed", lambda: watch.resolved, 20)
            client.set("k", "1")
            wait_for("the change", lambda: watch.changes, 10)
            client.execute_command("ACL", "SETUSER", "default", "-flux.watch")
            assert watch.process.wait(10) == 1
            complaint = watch.process.stderr.read()
            assert "this needs more rights" in complaint, complaint
