"""Goal: on a full disk, reads and deletions go on, and then writes do."""
import contextlib
import os
import socket

import redis

from cluster import Cluster, http, wait_for, within
from test_startup import preload

MIB = 1 << 20
JOB = 64 << 10


@contextlib.contextmanager
def small_disks(engine, *sizes, groups=1):
    """Yields a cluster whose nodes have disks of so many MiB, and a client."""
    cluster = Cluster(len(sizes), engine, flags=["--groups", str(groups)])
    for node, size in zip(cluster.nodes, sizes):
        preload(node, "full_disk", FULL_DISK_DIR=str(node.data), DISK_BYTES=str(size * MIB))
    with cluster:
        yield cluster, redis.Redis(port=cluster.nodes[0].resp, socket_timeout=30)


def refusal(client, *command):
    """Returns None if the write is taken. Any error but a definite one of a full disk fails the test."""
    try:
        client.execute_command(*command)
    except redis.ResponseError as error:
        assert "no space left" in str(error), error
        return str(error)
    return None


def fill(cluster, client):
    """Pushes jobs that cannot be compressed, until that is refused for good. Returns their number."""
    def is_refused():
        return refusal(client, "RPUSH", "queue", *(os.urandom(JOB) for _ in range(16)))

    for _ in range(2_000):
        if is_refused() and stays_refused(cluster, is_refused):
            return client.llen("queue")
    raise AssertionError("the disk never filled")


def files_of(cluster):
    """Returns the sizes of the nodes' tables, snapshots and segments, or None if one vanishes meanwhile."""
    with contextlib.suppress(FileNotFoundError):
        return {path: path.stat().st_size for node in cluster.nodes for path in node.data.rglob("*")
                if not path.name.startswith("LOG")}
    return None


def stays_refused(cluster, is_refused):
    """Whether the refusal outlasts the compactions and snapshots, which take room only while they run."""
    for _ in range(60):
        before = files_of(cluster)
        if within(1.5, lambda: not is_refused()):
            return False
        if before is not None and before == files_of(cluster):
            return is_refused()
    raise AssertionError("the files of a full node never stop changing")


def restart(cluster):
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.start()
    cluster.wait_ready()


def check_way_out(cluster, client):
    client.mset({"kept": 1, "unacked": 1})
    jobs = fill(cluster, client)
    assert jobs * JOB > 50 * MIB, jobs
    assert "disk" in cluster.ctl("doctor", ok=False) + cluster.ctl("status")
    assert any("fluxkv_wal_full 1" in http("GET", node.http, "/metrics")[1] for node in cluster.nodes)
    restart(cluster)
    wait_for("a refusal", lambda: refusal(client, "SET", "kept", 1))
    assert client.get("kept") == b"1" and client.llen("queue") == jobs
    assert client.pipeline().get("kept").delete("unacked").execute() == [b"1", 1]
    assert client.eval("return #redis.call('LPOP', KEYS[1])", 1, "queue") == JOB
    limiter = "redis.call('DEL', KEYS[1]) redis.pcall('RPUSH', KEYS[2], 'more') return 1"
    assert refusal(client, "EVAL", limiter, 2, "kept", "queue") and client.get("kept") == b"1"
    for _ in range(jobs // 2):
        assert len(client.lpop("queue")) == JOB
    wait_for("room after pops", lambda: not refusal(client, "SET", "after", 1), 30)
    # RocksDB frees the room of the popped jobs only in a later compaction.
    wait_for("the room of the popped jobs", lambda: fill(cluster, client) > jobs * 0.7, 60)
    assert client.flushall()
    wait_for("room after a flush", lambda: not refusal(client, "SET", "after", 2), 30)


def test_a_queue_fills_three_disks():
    with small_disks("memory", 300, 300, 300) as (cluster, client):
        check_way_out(cluster, client)


def test_a_queue_fills_the_disk_under_rocksdb():
    with small_disks("rocksdb", 300) as (cluster, client):
        check_way_out(cluster, client)


def test_more_groups_need_a_smaller_reserve():
    with small_disks("memory", 300, groups=4) as (cluster, client):
        def is_refused():
            return refusal(client, "MSET", *(word for _ in range(16) for word in (os.urandom(8), os.urandom(JOB))))

        assert any(is_refused() and stays_refused(cluster, is_refused) for _ in range(300))
        assert 100 * MIB < client.dbsize() * JOB < 140 * MIB
        keys = client.keys()[:2]
        assert refusal(client, "EVAL", "redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[2], 1)", 2, *keys)
        assert client.delete(*keys) == 2


def test_a_large_disk_does_not_overrun_a_quorum_of_small_ones():
    with small_disks("memory", 3_000, 250, 250) as (cluster, client):
        cluster.ctl("transfer-leader", "--group", "1", "--to", "n1")
        fill(cluster, client)
        assert client.delete("queue")
        wait_for("room", lambda: not refusal(client, "SET", "after", 1), 30)


def test_a_large_disk_does_not_overrun_the_standby_that_it_waits_for():
    with small_disks("memory", 3_000) as (cluster, client):
        standby = cluster.join("n2", "standby")
        cluster.ctl("replication", "status", "--wait")
        standby.kill()
        preload(standby, "full_disk", FULL_DISK_DIR=str(standby.data), DISK_BYTES=str(250 * MIB))
        standby.start()
        cluster.ctl("replication", "status", "--wait")
        cluster.ctl("replication", "mode", "semi")
        fill(cluster, client)
        assert client.delete("queue")
        wait_for("room", lambda: not refusal(client, "SET", "after", 1), 30)


def test_a_disk_below_the_reserve_is_named():
    with small_disks("memory", 140) as (cluster, client):
        fill(cluster, client)
        wait_for("the error", lambda: "smaller than the reserve" in cluster.nodes[0].log.read_text())


def test_one_small_disk_falls_behind_and_returns_after_deletions():
    with small_disks("memory", 200, 3_000, 3_000) as (cluster, client):
        for jobs in range(1, 200):
            # While one of the large disks is late, no quorum has space, and the write is refused.
            wait_for("a quorum with space", lambda: not refusal(client, "RPUSH", "queue", os.urandom(MIB)), 10)
            assert client.llen("queue") == jobs
        wait_for("unreadiness", lambda: not cluster.nodes[0].ready())
        assert "n1" in cluster.ctl("doctor", ok=False) + cluster.ctl("health")
        assert client.ltrim("queue", 0, 0)
        wait_for("readiness", cluster.nodes[0].ready, 60)
        cluster.nodes[1].kill()
        wait_for("a quorum", lambda: accepts_writes(client), 30)
        assert client.llen("queue") == 1


def accepts_writes(client):
    with contextlib.suppress(redis.ResponseError):
        return client.set("after", 1)
    return False


def test_the_feed_of_a_watcher_leaves_the_disk_to_the_data():
    with small_disks("memory", 300) as (cluster, client):
        with socket.create_connection(("127.0.0.1", cluster.nodes[0].http)) as watcher:
            watcher.sendall(b"GET /watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b" 200 " in watcher.recv(100)
        for _ in range(200):
            wait_for("room", lambda: not refusal(client, "SET", "key", os.urandom(MIB)), 15)


def take_the_last_block(node, size):
    """Ends the node, and starts it on a disk that a foreign file has filled."""
    node.kill()
    files = [path.stat() for path in node.data.rglob("*") if path.is_file()]
    with open(node.data / "foreign", "wb") as file:
        file.truncate(size * MIB - sum(max(each.st_size, 512 * each.st_blocks) for each in files))
    node.start()


def test_a_node_without_a_spare_segment_starts_on_a_full_disk():
    for engine in ("memory", "rocksdb"):
        with small_disks(engine, 400) as (cluster, client):
            for round in range(2):
                client.set(f"key{round}", "value")
                take_the_last_block(cluster.nodes[0], 400)
                cluster.wait_ready()
                assert client.get(f"key{round}") == b"value" and client.flushall()
                (cluster.nodes[0].data / "foreign").unlink()
                wait_for("room", lambda: not refusal(client, "SET", "after", 1), 30)
                restart(cluster)


def test_another_program_takes_the_last_block():
    for engine in ("memory", "rocksdb"):
        with small_disks(engine, 400) as (cluster, client):
            node = cluster.nodes[0]
            for _ in range(60):
                client.rpush("queue", os.urandom(MIB))
            # The data has not filled the second segment.
            wait_for("a spare segment", (node.data / "wal" / f"wal-{3:016x}.log").exists)
            take_the_last_block(node, 400)
            cluster.wait_ready()
            assert len(client.lpop("queue")) == MIB and client.flushall()
            wait_for("room", lambda: not refusal(client, "SET", "after", 1), 30)


def test_a_flush_frees_a_disk_that_copies_have_filled():
    """The copies take no room in the log, so they pass the reserve."""
    for copies, restarts in ((80, False), (120, False), (120, True)):
        with small_disks("rocksdb", 400) as (cluster, client):
            client.set("original", os.urandom(4 * MIB))
            pipeline = client.pipeline(transaction=False)
            for number in range(copies):
                pipeline.copy("original", f"copy{number}")
            assert all(each is True or "no space left" in str(each) for each in pipeline.execute(raise_on_error=False))
            wait_for("a refusal", lambda: refusal(client, "SET", "before", 1))
            assert client.flushall()
            if restarts:
                restart(cluster)
            wait_for("room", lambda: not refusal(client, "SET", "after", 1), 30)
            restart(cluster)
            assert client.keys() == [b"after"]
