"""Goal: after most nodes are lost for good, `fluxctl recover` makes the others serve, and the cluster can grow back."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
from unittest import mock

import redis

from cluster import BIN, ROOT, Cluster, http, wait_for
from test_feeds import Watcher, state_after

KEYS = {f"k{i}".encode(): str(i).encode() for i in range(500)}


def lose(cluster, nodes):
    """Kills the nodes at one moment, at which all replicas have applied the same entries and hold no others."""
    def is_replicated(running):
        ends = {(g["id"], g[end]) for n in running for g in n.status()["groups"]
                for end in ("applied_index", "last_index")}
        return len(ends) == len(dict(ends))

    # Between two kills, the second node could win an election and leave an entry that nobody commits.
    def are_paused_in_step():
        if not is_replicated(cluster.running()):
            return False
        for node in nodes:
            node.pause()
        if is_replicated(node for node in cluster.running() if node not in nodes):
            return True
        for node in nodes:
            node.resume()
        return False
    wait_for("replication", are_paused_in_step)
    for node in nodes:
        node.kill()


def restart_all(cluster):
    nodes = cluster.running()
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    cluster.wait_ready()


def wait_voters(cluster, count):
    def has_all():
        groups = [g for n in cluster.running() for g in n.status()["groups"] if g["role"] == "leader"]
        view = json.loads(cluster.ctl("-o", "json", "group", "list"))
        return groups and all(len(g["voters"]) == count for g in groups + view)
    wait_for(f"{count} voters", has_all, 60)


def follow_advice(cluster, advice, lost):
    """Runs the commands that recover has printed."""
    commands = [line.split() for line in re.findall(r"^    fluxctl (.*)", advice, re.M)]
    assert len(commands) == len(lost) + 1, advice
    for command in commands[:-1]:
        cluster.ctl(*command)
    for node in lost:
        shutil.rmtree(node.data)
        node.start()
    cluster.wait_ready()
    cluster.ctl(*commands[-1])


def test_one_of_three_survives_and_the_cluster_grows_back():
    for engine in ("memory", "rocksdb"):
        with Cluster(3, engine, flags=["--groups", "3", "--workers", "2"]) as cluster:
            *lost, survivor = cluster.nodes
            redis.Redis(port=survivor.resp).mset(KEYS)
            assert "hears 'n1'" in cluster.ctl("recover", "--keep", "n3", "--yes", ok=False)
            lose(cluster, lost)
            assert "no node called 'n2' answers" in cluster.ctl("recover", "--keep", "n2,n3", "--yes", ok=False)
            assert "add --yes" in cluster.ctl("recover", "--keep", "n3", ok=False)
            assert not (survivor.data / "recovery").exists()

            advice = cluster.ctl("recover", "--keep", "n3", "--yes")
            assert redis.Redis(port=survivor.resp).mget(KEYS) == list(KEYS.values())
            assert "ended already" in cluster.ctl("recover", "--keep", "n3", "--yes")
            assert len(cluster.ctl("timeline", "list").splitlines()) == 5
            restart_all(cluster)
            follow_advice(cluster, advice, lost)
            wait_voters(cluster, 3)
            restart_all(cluster)
            survivor.kill()
            cluster.wait_ready()
            assert redis.Redis(port=lost[0].resp).mget(KEYS) == list(KEYS.values())


def test_two_of_five_survive_and_the_majority_returns():
    for engine in ("memory", "rocksdb"):
        with Cluster(5, engine, flags=["--groups", "2", "--replication", "5"]) as cluster:
            lost, survivors = cluster.nodes[:3], cluster.nodes[3:]
            client = redis.Redis(port=survivors[0].resp)
            client.mset(KEYS)
            lose(cluster, lost)
            report = json.loads(cluster.ctl("-o", "json", "recover", "--keep", "n4,n5", "--yes", through=survivors[:1]))
            assert [group["fate"] for group in report["groups"]] == ["forked"] * 3, report
            assert report["lost_nodes"] == ["n1", "n2", "n3"]
            wait_voters(cluster, 2)
            client.set("side", "new")

            for node in lost:
                node.start()
            for node in lost:
                wait_for("the notice", lambda n=node: f"serves timeline {report['timeline']}" in n.log.read_text())
                wait_for("the refusal", lambda n=node: "gone on without" in http("PUT", n.http, "/kv/side")[1])
                assert not node.ready()
            cluster.ctl("recover", "--keep", "n1,n2,n3,n4,n5", "--yes", ok=False)
            for node in survivors:
                assert redis.Redis(port=node.resp).mget([*KEYS, "side"]) == [*KEYS.values(), b"new"]


def test_a_restarted_survivor_wants_its_password():
    with tempfile.TemporaryDirectory() as folder:
        secret = pathlib.Path(folder) / "password"
        secret.write_text("secret\n")
        with Cluster(3, flags=["--password-file", str(secret)]) as cluster:
            *lost, survivor = cluster.nodes
            client = redis.Redis(port=survivor.resp, password="secret")
            client.execute_command("ACL", "SETUSER", "reader", "on", ">other", "~*", "+@read", "+info")
            client.mset(KEYS)
            for node in cluster.nodes:
                node.terminate() if node is survivor else node.kill()
            survivor.start()
            arguments = ("recover", "--keep", "n3", "--yes")
            wait_for("the demand", lambda: "password" in cluster.ctl(*arguments, ok=False))
            with mock.patch.dict(os.environ, FLUXCTL_USER="reader", FLUXCTL_PASSWORD="other"):
                cluster.ctl(*arguments, ok=False)
            assert not (survivor.data / "recovery").exists()
            with mock.patch.dict(os.environ, FLUXCTL_PASSWORD="secret"):
                cluster.ctl(*arguments)
            assert redis.Redis(port=survivor.resp, username="reader", password="other").get("k1") == b"1"


def test_a_reader_of_a_feed_is_told_of_a_gap():
    with Cluster(3) as cluster:
        survivor = cluster.follower()
        lost = [node for node in cluster.nodes if node is not survivor]
        client = redis.Redis(port=lost[0].resp)
        cluster.ctl("keyspace", "feed", "default", "on")
        client.set("kept", "1")
        lose(cluster, [survivor])
        client.set("lost", "2")
        before = Watcher(cluster, "snapshot=yes")
        assert before.ready.wait(20)
        before.stop()
        assert state_after(before.changes) == {"kept": "1", "lost": "2"}
        lose(cluster, lost)
        survivor.start()
        wait_for("the survivor", survivor.status)
        cluster.ctl("recover", "--keep", survivor.name, "--yes")
        after = Watcher(cluster, "snapshot=yes", before.last_id)
        assert after.ready.wait(20)
        after.stop()
        assert after.gaps == 1 and state_after(after.changes) == {"kept": "1"}


def test_the_drill_of_the_manual():
    """The commands of operations/recovery.md. Numbers in their output may differ."""
    def shape(text):
        return re.sub(r" +", " ", re.sub(r"\b[0-9a-f]{16}\b|\d+(\.\d+)*", "0", text)).strip()

    page = (ROOT / "docs/operations/recovery.md").read_text()
    steps = re.findall(r"^\$ fluxctl (.*)\n((?:(?!\$ |```).*\n)*)", page, re.M)
    assert len(steps) >= 3
    with Cluster(3) as cluster:
        *lost, survivor = cluster.nodes
        cluster.ctl("put", "color", "red")
        lose(cluster, lost)
        for command, shown in steps:
            done = subprocess.run([BIN / "fluxctl", "--endpoints", f"127.0.0.1:{survivor.http}", *command.split()],
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
            assert shape(done.stdout) == shape(shown), done.stdout
