"""Goal: a tool that runs for long goes on when the one node that it was given is gone."""
import contextlib
import os
import subprocess
import time
import types

import redis

from backups import Repository
from cluster import BIN, Cluster, wait_for


def await_addresses(node):
    wait_for("all addresses", lambda: all(each["http_address"] for each in node.status()["nodes"]))
    return node


def test_the_agent_outlives_its_node_with_no_other_right_than_to_back_up():
    with Cluster(3) as cluster, Repository() as repository:
        given, other = await_addresses(cluster.follower()), cluster.leader()
        client = redis.Redis(port=other.resp)
        client.execute_command("ACL SETUSER agent on >secret +flux.backup")
        wait_for("the user", lambda: all("agent" in redis.Redis(port=n.resp).acl_users() for n in cluster.nodes))
        environment = {**os.environ, "FLUXKV_BACKUP_PASSWORD": "secret"}
        with repository.agent(types.SimpleNamespace(nodes=[given]), "--user", "agent", env=environment):
            time.sleep(0.3)  # nothing shows that a tool has learned the nodes
            given.kill()
            before = repository.list()["spans"][0]["newest_cut"]
            cluster.ctl("put", "key", "written without the node")
            wait_for("a cut", lambda: repository.list()["spans"][0]["newest_cut"] > before)
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert redis.Redis(port=other.resp, db="copy").get("key") == b"written without the node"


@contextlib.contextmanager
def running(output, *words):
    with open(output, "ab") as out:
        process = subprocess.Popen(words, stdout=out, stderr=subprocess.DEVNULL, cwd=output.parent)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def test_a_stream_and_a_watch_outlive_their_node():
    with Cluster(3) as cluster:
        given, archive, watched = await_addresses(cluster.follower()), cluster.dir / "archive", cluster.dir / "watched"
        address, client = f"127.0.0.1:{given.http}", redis.Redis(port=cluster.leader().resp)
        cluster.ctl("keyspace", "feed", "default", "on")
        with running(cluster.dir / "cdc", BIN / "fluxkv", "cdc", "--connect", address, "--to", f"file:{archive}"), \
                running(watched, BIN / "fluxctl", "--endpoints", address, "watch"):
            def have_come(key):
                client.set(key, 1)
                return all(path.exists() and key in path.read_text() for path in (archive, watched))
            wait_for("the first change", lambda: have_come("before"))
            time.sleep(0.3)
            given.kill()
            cluster.ctl("put", "elected", "1")
            wait_for("a later change", lambda: have_come("afterwards"))
            assert "elected" in archive.read_text() and "elected" in watched.read_text()
