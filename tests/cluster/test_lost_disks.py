"""Goal: a node that has lost its disk founds no cluster, and returns under its name as a new member."""
import shutil

import redis

from cluster import Cluster, wait_for

KEYS = {f"k{i}".encode(): str(i).encode() for i in range(500)}


def lose_disk(node):
    node.kill()
    shutil.rmtree(node.data)


def refusal_of(node):
    """Starts a node that must end by itself, and returns its last words."""
    node.start()
    assert node.process.wait(30) == 1
    node.process = None
    return node.log.read_text().splitlines()[-1]


def is_met_by_all(cluster, node):
    return node.log.read_text().count(" is up") >= len(cluster.nodes) - 1


def renew(cluster, node):
    others = [each for each in cluster.nodes if each is not node]
    wait_for("silence", lambda: "silent" in cluster.ctl("node", "list", through=others))
    assert "--yes" in cluster.ctl("node", "replace", node.name, through=others, ok=False)
    assert "empty data directory" in cluster.ctl("node", "replace", node.name, "--yes", through=others)


def wait_replaced(cluster):
    cluster.wait_ready()
    wait_for("the end of the plan", lambda: "~" not in cluster.ctl("node", "list"), 60)
    cluster.wait_ready()


def test_wiped_nodes_found_no_cluster_beside_a_survivor():
    with Cluster(3) as cluster:
        survivor, *wiped = cluster.nodes
        redis.Redis(port=survivor.resp).mset(KEYS)
        wait_for("all links", lambda: is_met_by_all(cluster, survivor))
        for node in wiped:
            lose_disk(node)
        for node in wiped * 2:
            assert f"fluxctl node replace {node.name} --yes" in refusal_of(node)
            assert not (node.data / "identity").exists()


def test_each_node_returns_under_its_name():
    for engine in ("memory", "rocksdb"):
        with Cluster(3, engine, flags=["--groups", "2"]) as cluster:
            client = redis.Redis(port=cluster.nodes[0].resp)
            client.mset(KEYS)
            assert "still answers" in cluster.ctl("node", "replace", "n1", "--yes", ok=False)
            for node in cluster.nodes if engine == "memory" else [cluster.leader()]:
                lose_disk(node)
                assert "another data directory" in refusal_of(node)
                renew(cluster, node)
                node.start()
                wait_replaced(cluster)
                assert "was its data directory copied" not in node.log.read_text()
            for node in cluster.nodes:
                node.kill()
            for node in cluster.nodes:
                node.start()
            cluster.wait_ready()
            assert client.mget(KEYS) == list(KEYS.values())


def test_a_node_that_had_joined_returns_and_its_old_directory_does_not():
    with Cluster(3) as cluster:
        redis.Redis(port=cluster.nodes[0].resp).mset(KEYS)
        cluster.join("n4")
        cluster.wait_ready()
        node, kept = cluster.nodes[-1], cluster.dir / "kept"
        wait_for("all links", lambda: is_met_by_all(cluster, node))
        node.kill()
        node.data.rename(kept)
        assert "another data directory" in refusal_of(node)
        renew(cluster, node)

        kept.rename(node.data)
        node.start()
        wait_for("the refusal", lambda: "refuses this node" in node.log.read_text())
        lose_disk(node)
        node.start()
        wait_replaced(cluster)
        assert redis.Redis(port=node.resp).mget(KEYS) == list(KEYS.values())
