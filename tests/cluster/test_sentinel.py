"""Goal: unmodified clients of Redis Sentinel find a node that serves, and leave one that does not."""
import contextlib
import os
import select
import socket
import subprocess
import sys

import redis
from redis.sentinel import Sentinel

from cluster import ROOT, Cluster, wait_for
from gateway import Gateway
from pages import run_examples
from test_programs import connect, error_of

FOLDER = ROOT / "tests/applications"
LIBRARIES = {"redis-py": (sys.executable, "sentinel.py"), "redis-rb": ("ruby", "sentinel.rb"),
             **dict.fromkeys(("ioredis", "redis-5", "redis"), ("node", "sentinel.js"))}


@contextlib.contextmanager
def application(library, cluster, environment):
    interpreter, program = LIBRARIES[library]
    log = cluster.dir / f"{library}.log"
    with open(log, "wb") as errors, subprocess.Popen(
            [interpreter, FOLDER / program, library, *(str(node.resp) for node in cluster.nodes)], bufsize=0,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, env={**os.environ, **environment}) as process:
        try:
            yield process
        except BaseException:
            print("\n".join(f"   {library}| {line[:200]}" for line in log.read_text().splitlines()[-8:]))
            raise
        finally:
            process.kill()


def ports_after_storing(word, processes):
    """Lets each application store a word. Returns the ports of the nodes that they have used."""
    for process in processes.values():
        process.stdin.write(word + b"\n")
    for library, process in processes.items():
        assert select.select([process.stdout], [], [], 30)[0], f"{library} does not go on"
    return {int(process.stdout.readline()) for process in processes.values()}


def outlive_their_nodes(cluster, environment):
    assert (FOLDER / "node_modules").exists(), "run scripts/install-node-packages first"
    first, second, third = cluster.nodes
    with contextlib.ExitStack() as stack:
        processes = {each: stack.enter_context(application(each, cluster, environment)) for each in LIBRARIES}
        assert ports_after_storing(b"before", processes) == {first.resp}
        first.kill()
        assert ports_after_storing(b"killed", processes) <= {second.resp, third.resp}
        first.start()
        cluster.wait_ready()
        assert second.terminate() == 0
        assert ports_after_storing(b"stopped", processes) <= {first.resp, third.resp}
    client = connect(third, password=environment.get("REDIS_PASSWORD"))
    for library in LIBRARIES:
        assert client.smembers(library) == {b"before", b"killed", b"stopped"}, library


def ask(server, *words, **login):
    """Returns the reply as it is on the wire."""
    with contextlib.closing(connect(server, **login)) as client:
        client.response_callbacks.clear()
        return client.execute_command(*words)


def wait_until_all_are_known(cluster):
    for node in cluster.nodes:
        wait_for("all addresses", lambda: len(ask(node, "CLUSTER", "NODES").splitlines()) == len(cluster.nodes))


def test_clients_outlive_their_nodes():
    with Cluster() as cluster:
        wait_until_all_are_known(cluster)
        outlive_their_nodes(cluster, {"MASTER_NAME": "mymaster"})


def test_clients_with_a_password_outlive_their_nodes():
    with Cluster(3, "rocksdb", ["--sentinel-name", "shop", "--workers", "2"]) as cluster:
        wait_until_all_are_known(cluster)
        ask(cluster.nodes[0], "ACL", "SETUSER", "default", ">secret")
        for node in cluster.nodes:
            wait_for("the password", lambda: "Authentication" in error_of(ask, node, "SENTINEL", "MASTERS"))
        outlive_their_nodes(cluster, {"MASTER_NAME": "shop", "REDIS_PASSWORD": "secret"})


def listen(node):
    """Returns a socket that has subscribed to the messages of Sentinel."""
    listener = socket.create_connection(("127.0.0.1", node.resp), timeout=20)
    listener.sendall(b"PSUBSCRIBE +s*\r\n")
    assert b"psubscribe" in listener.recv(1000)
    return listener


def last_messages(listener):
    """Reads until the node closes the connection. Returns the payloads by their channels."""
    with listener, listener.makefile("r") as stream:
        lines = stream.read().splitlines()
    return dict(zip(lines[6::9], lines[8::9]))


def test_a_node_that_cannot_serve_sends_its_clients_away():
    with Cluster(flags=["--workers", "2"]) as cluster:
        wait_until_all_are_known(cluster)
        node, *others = cluster.nodes
        address = [b"127.0.0.1", b"%d" % node.resp]
        successors = [f"mymaster 127.0.0.1 {node.resp} 127.0.0.1 {other.resp}" for other in others]
        client = connect(node)
        assert client.sentinel_get_master_addr_by_name("mymaster") == (b"127.0.0.1", node.resp)
        master = client.sentinel_master("mymaster")
        assert (master["port"], master["flags"], master["num-other-sentinels"]) == (node.resp, "master", 2)
        assert {each["port"] for each in client.sentinel_sentinels("mymaster")} == {other.resp for other in others}
        assert ask(node, "SENTINEL", "REPLICAS", "mymaster") == [] and ask(node, "ROLE")[0] == b"master"
        assert ask(node, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "other") is None
        for words in (["MASTER", "other"], ["SENTINELS", "other"], ["SLAVES", "other"]):
            assert "No such master" in error_of(ask, node, "SENTINEL", *words)
        assert "unknown subcommand" in error_of(ask, node, "SENTINEL", "FAILOVER", "mymaster")

        listeners = [listen(node) for _ in range(4)]
        for other in others:
            other.pause()
        for listener in listeners:
            messages = last_messages(listener)
            assert messages["+switch-master"] in successors
            assert messages["+sdown"] == f"master mymaster 127.0.0.1 {node.resp}"
        assert ask(node, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") is None
        assert connect(node).sentinel_masters()["mymaster"]["is_sdown"]
        assert "not ready" in error_of(ask, node, "SENTINEL", "MASTER", "mymaster")

        for other in others:
            other.resume()
        wait_for("the return", lambda: ask(node, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") == address)
        listener, unconcerned = listen(node), listen(others[0])
        assert node.terminate() == 0 and last_messages(listener)["+switch-master"] in successors
        assert others[0].terminate() == 0 and last_messages(unconcerned) == {}, "no client of Sentinel has asked it"


def test_a_dead_node_is_no_successor():
    with Cluster() as cluster:
        wait_until_all_are_known(cluster)
        node, dead, alive = cluster.nodes
        dead.kill()
        client = connect(node)
        wait_for("the silence", lambda: [
            each["port"] for each in client.sentinel_sentinels("mymaster") if each["is_sdown"]] == [dead.resp])
        wait_for("the master", lambda: ask(node, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"))
        listener = listen(node)
        assert node.terminate() == 0 and last_messages(listener)["+switch-master"].endswith(f" {alive.resp}")


def test_gateways_name_themselves():
    with Cluster(1) as cluster, Gateway(cluster, "--sentinel-name", "shop") as spare:
        with Gateway(cluster, "--sentinel-name", "shop") as first:
            master = Sentinel([("127.0.0.1", each.resp) for each in (first, spare)]).master_for("shop")
            assert master.set("a", 1) and master.info("server")["tcp_port"] == first.resp
        with contextlib.suppress(redis.ConnectionError):
            master.ping()
        assert master.get("a") == b"1" and master.info("server")["tcp_port"] == spare.resp
        node = cluster.nodes[0]
        page = (ROOT / "docs/guides/sentinel.md").read_text().replace("6379", str(node.resp))
        assert run_examples(page, node, {}) == 1


def test_a_node_that_redirects_is_no_master():
    with Cluster(1, flags=["--resp-cluster", "yes"]) as cluster:
        assert "cluster mode" in error_of(ask, cluster.nodes[0], "SENTINEL", "MASTERS")
