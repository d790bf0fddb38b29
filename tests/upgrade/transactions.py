"""Two transactions over groups that are in flight when all nodes are killed.

The cluster has three nodes, each with the only replica of one group. So pausing a node stops one participant.

    transaction    coordinator         `other` node      `late` node     after a restart
    decided        has the decision    has finished      holds a lock    whole, because it was acknowledged
    undecided      holds a lock        holds a lock      knows nothing   absent, because nobody has decided it
"""
import re
import signal
import time

import redis

from cluster import http, wait_for

from .values import NO_DEADLINE, ask

FLAGS = ["--replication", "1", "--request-timeout", "30s"]


def metric(node, name):
    return float(re.search(rf"^fluxkv_txn_{name} (\S+)", http("GET", node.http, "/metrics")[1], re.M).group(1))


def held(node):
    """Returns the numbers of locks and of decisions in the node's replicas."""
    return [int(metric(node, name)) for name in ("locks", "decisions")]


def wait_idle(cluster):
    wait_for("the end of all transactions", lambda: all(held(node) == [0, 0] for node in cluster.running()), 60)


def prepare(work, name, coordinator):
    """Sets keys in all groups, and returns them. Tries other keys until the node is their coordinator."""
    client = work.cluster.client()
    for attempt in range(50):
        keys, before = [f"{name}:{attempt}:{number}" for number in range(30)], metric(coordinator, "committed_total")
        client.mset(dict.fromkeys(keys, "before"))
        if metric(coordinator, "committed_total") > before:
            work.model.keys["default"].update({key: ["before", NO_DEADLINE] for key in keys})
            return keys
        client.delete(*keys)
    raise AssertionError(f"{coordinator.name} coordinates no transaction")


def begin(node, keys):
    """Sends a transaction that appends to the keys, so that a repeated one would show. Returns its connection."""
    connection = redis.Connection("127.0.0.1", node.resp, socket_timeout=20)
    connection.send_packed_command(connection.pack_commands(
        [["MULTI"], *(["APPEND", key, ", after"] for key in keys), ["EXEC"]]))
    return connection


def kill_in_flight(work, is_saved):
    """Ends the cluster. The lock of the late node is in a snapshot; with `is_saved`, so is the rest."""
    cluster = work.cluster
    coordinator, other, late = cluster.nodes
    decided, undecided = (prepare(work, name, coordinator) for name in ("decided", "undecided"))
    wait_idle(cluster)
    other.pause()
    first = begin(coordinator, decided)
    wait_for("the lock at the late node", lambda: held(late) == [1, 0])
    ask(cluster.client(node=late), "SAVE")
    time.sleep(0.2)  # nothing shows that its answer has left; if it has not, the next read fails the recording
    late.pause()
    other.resume()
    assert [first.read_response() for _ in range(len(decided) + 2)][-1] == [len("before, after")] * len(decided)
    work.model.keys["default"].update({key: ["before, after", NO_DEADLINE] for key in decided})
    wait_for("the finish at the other node", lambda: held(other) == [0, 0])
    second = begin(coordinator, undecided)
    wait_for("the locks of the second transaction", lambda: [held(coordinator), held(other)] == [[1, 1], [1, 0]])
    for node in (coordinator, other) if is_saved else ():
        ask(cluster.client(node=node), "SAVE")
    cluster.stop(signal.SIGKILL)
    second.disconnect()
    work.model.locked = decided + undecided


def assert_in_flight(cluster):
    """Starts the participants of a stopped cluster without their coordinator. Each must find its lock again."""
    for node in cluster.nodes[1:]:
        node.start()
    for node in cluster.nodes[1:]:
        wait_for(f"the lock at {node.name}",
                 lambda: "fluxkv_txn_locks 1\n" in http("GET", node.http, "/metrics")[1] or cluster.died(node), 60)


def assert_unlocked(cluster, model):
    """Waits until no lock and no decision is left, and writes all keys of the transactions."""
    wait_idle(cluster)
    cluster.client().mset(dict.fromkeys(model.locked, "unlocked"))
    model.keys["default"].update({key: ["unlocked", NO_DEADLINE] for key in model.locked})
