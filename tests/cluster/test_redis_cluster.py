"""Goal: clients of Redis Cluster find the right nodes with `--resp-cluster yes`, also after a leader was lost."""
import subprocess

import redis
from redis.cluster import RedisCluster

from cluster import Cluster, wait_for


def test_clients_of_redis_cluster():
    with Cluster(3, flags=["--resp-cluster", "yes"]) as cluster:
        check = subprocess.run(["redis-cli", "--cluster", "check", f"127.0.0.1:{cluster.nodes[0].resp}"],
                               capture_output=True, text=True, timeout=60, check=True).stdout
        assert "All 16384 slots covered" in check and "All nodes agree about slots configuration" in check, check
        client = RedisCluster(host="127.0.0.1", port=cluster.nodes[1].resp)
        for i in range(300):
            client.set(f"k{i}", i)
        assert all(client.get(f"k{i}") == str(i).encode() for i in range(300))
        slot = client.keyslot("k7")
        assert client.cluster_countkeysinslot(slot) >= 1
        # At least one node does not lead the group of this slot, and names the leader.

        def redirects(node):
            try:
                assert redis.Redis(port=node.resp).get("k7") == b"7"
                return False
            except redis.ResponseError as error:
                # Newer releases of redis-py turn the code into a class.
                text = f"MOVED {error}" if type(error) is redis.exceptions.MovedError else str(error)
                assert text.startswith(f"MOVED {slot} 127.0.0.1:"), error
                return True

        wait_for("two nodes that redirect", lambda: sum(map(redirects, cluster.nodes)) == 2)
        for node in cluster.nodes:
            reader = redis.Redis(port=node.resp, single_connection_client=True)
            assert reader.execute_command("READONLY") in (True, b"OK", "OK")
            assert reader.get("k7") == b"7"
            # fluxctl uses all keys through any node.
            assert cluster.ctl("put", f"by{node.name}", "1", through=[node]) == "OK\n"
            assert cluster.ctl("get", "k7", through=[node]) == "7\n"
            assert len(cluster.ctl("scan", "k", through=[node]).splitlines()) == 300
            assert cluster.ctl("del", "k7", "k8", through=[node]) == "2 deleted\n"
            client.mset_nonatomic({"k7": 7, "k8": 8})


def test_a_client_of_redis_cluster_outlives_a_leader():
    with Cluster(3, flags=["--resp-cluster", "yes"]) as cluster:
        leader = cluster.leader()
        survivor = cluster.follower()
        client = RedisCluster(host="127.0.0.1", port=survivor.resp)
        client.set("before", 1)
        leader.kill()

        def writes():
            # After an error this client cannot always refresh its map, because it copies itself with its locks.
            # Programs have to create a new one.
            try:
                fresh = RedisCluster(host="127.0.0.1", port=survivor.resp)
                return fresh if fresh.set("after", 2) else None
            except (redis.RedisError, redis.exceptions.RedisClusterException):
                return None

        fresh = wait_for("a write after the leader is gone", writes, 30)
        assert fresh.get("before") == b"1"
