"""Goal: the source never relies on an import as on a replica, and a source that allows no replica is followed, too."""
import contextlib
import itertools
import re
import threading

import redis

from cluster import Cluster, wait_for
from test_import import refusal_of
from test_import_live import Load
from transfers import (Follow, Source, assert_same, check_commands_are_followed, check_is_no_replica, contents, fill,
                       random_commands, raw_client, without)

MANAGED = without("PSYNC", "SYNC", "REPLCONF", "CONFIG")


def test_wait_failover_and_shutdown_do_not_count_the_import():
    with Cluster(1) as cluster:
        check_is_no_replica(cluster, "redis-server")


def test_the_import_does_not_stand_in_for_a_replica_that_writes_need():
    def takes_writes():
        try:
            return source.run("INCR n")
        except redis.ResponseError:
            return False

    with Source("--min-replicas-to-write", "1") as source, Source() as replica, Cluster(1) as cluster:
        replica.run(f"REPLICAOF 127.0.0.1 {source.port}")
        wait_for("the replica", takes_writes)
        with Follow(cluster, source.address) as follow:
            follow.wait_applied(source)
            replica.run("REPLICAOF NO ONE")
            wait_for("the refusal of writes", lambda: not takes_writes(), 5)
            replica.run(f"REPLICAOF 127.0.0.1 {source.port}")
            wait_for("the replica", takes_writes)
            follow.wait_applied(source)
            assert "SCAN" not in follow.output() and "anew" not in follow.output()
            replica.run("REPLICAOF NO ONE")
            wait_for("the refusal of writes", lambda: not takes_writes(), 5)
            follow.cut_over()
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_a_sentinel_does_not_list_the_import():
    with Source() as source, Source() as replica, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        replica.run(f"REPLICAOF 127.0.0.1 {source.port}")
        wait_for("the replica", lambda: source.count("connected_slaves") == 2)
        sentinel = Source("--sentinel")
        (sentinel.dir / "conf").write_text(f"sentinel monitor main 127.0.0.1 {source.port} 1\n")
        sentinel.command[1:] = [sentinel.dir / "conf", "--sentinel", "--port", str(sentinel.port),
                                "--bind", "127.0.0.1"]
        with sentinel:
            listed = wait_for("the replicas", lambda: sentinel.run("SENTINEL REPLICAS main"))
        assert [each[1].decode() for each in listed] == [replica.address]


def test_a_managed_source_is_followed_under_load_while_the_import_and_its_connections_die():
    with Source(*MANAGED) as source, Cluster(1, flags=["--groups", "2"]) as cluster:
        fill(source.port)
        source.run("SET gone 1")
        work = ["--work-dir", str(cluster.dir / "work")]
        assert re.search(r"5 +5 +1\n", cluster.ctl("import", "--follow", source.address, *work, "--dry-run"))
        with Follow(cluster, source.address) as follow:
            with Load(source.client, raw_client(source.port, db=1)) as load:
                follow.wait_caught_up()
                assert "SCAN" in follow.output() and source.count("connected_slaves") == 0
                follow.kill()
                source.run("DEL gone")
                follow.start().wait_caught_up()
                source.run("CLIENT KILL TYPE pubsub", "DEL list3")
                load.go_on()
                follow.wait_applied(source)
            # No event tells of these.
            source.run("XACK stream3 g 1-1", "XGROUP CREATE new g 0 MKSTREAM")
            assert "--leave-source" in cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
            follow.cut_over("--leave-source")
        for database in (0, 1, 5):
            assert_same(contents(source.port, database), contents(cluster.nodes[0].resp, database))
        assert raw_client(cluster.nodes[0].resp).execute_command("FCALL", "hello", 0) == b"hi"


def test_the_commands_of_all_types_are_followed_by_notifications():
    flags = [*without("PSYNC", "CLIENT"), "--notify-keyspace-events", "EA"]
    with Cluster(1) as cluster:
        check_commands_are_followed(cluster, "redis-server", map(random_commands, range(1, 30, 3)), flags)


def test_a_scan_is_cut_over_under_load_with_the_groups_of_its_streams():
    with Source() as source, Cluster(1) as cluster:
        source.client.xadd("large", {"f": "v" * (5 << 20)}, "1-1")
        source.run("XGROUP CREATE large g 0", "SELECT 2", "SET swapped 1", "SELECT 0")
        with Follow(cluster, source.address, "--scan") as follow:
            follow.wait_caught_up()
            source.run("XREADGROUP GROUP g ada STREAMS large >", "SWAPDB 2 3")
            with Load(source.client) as load:
                load.go_on()
                follow.cut_over()
        assert source.count("sync_full") == 0 and "NOREPLICAS" in refusal_of(lambda: source.run("SET k v"))
        for database in (0, 2, 3):
            assert_same(contents(source.port, database), contents(cluster.nodes[0].resp, database))


def test_a_source_without_events_is_copied_once_more_when_its_writers_have_stopped():
    with Source(*without("PSYNC", "CLIENT")) as source, Cluster(1) as cluster:
        source.client.mset({"large": "a" * (5 << 20), "gone": 1})
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            source.run("SETRANGE large 7 b", "DEL gone", "SET new 1")
            assert "--leave-source" in cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
            follow.cut_over("--leave-source")
            assert "notify-keyspace-events" in follow.output()
        assert source.run("CONFIG GET notify-keyspace-events")[1] == b""
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_a_scan_keeps_its_copy_when_the_source_comes_back_empty():
    with Source(*MANAGED) as source, Cluster(1) as cluster:
        source.run("MSET a 1 b 2 c 3")
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            source.process.kill()
            source.process.wait()
            source.__enter__()
            assert follow.process.wait(30) == 1 and "the copy is kept" in follow.output()
        assert raw_client(cluster.nodes[0].resp).dbsize() == 3


def test_the_stream_is_not_applied_to_keys_that_a_scan_has_copied():
    with Source() as source, Cluster(1) as cluster:
        for flags in ([], ["--scan"], []):
            source.run("INCR n")
            with Follow(cluster, source.address, *flags) as follow:
                follow.wait_applied(source)
        assert raw_client(cluster.nodes[0].resp).get("n") == b"3"


def test_a_scan_keeps_its_copy_when_a_replica_gets_an_empty_master():
    with Source() as source, Source() as empty, Cluster(1) as cluster:
        source.run("MSET a 1 b 2 c 3")
        with Follow(cluster, source.address, "--scan") as follow:
            follow.wait_caught_up()
            source.run(f"REPLICAOF 127.0.0.1 {empty.port}")
            assert follow.process.wait(10) == 1 and "the copy is kept" in follow.output()
        assert raw_client(cluster.nodes[0].resp).dbsize() == 3


def test_a_scan_is_cut_over_although_the_source_counts_keys_that_have_expired():
    def write():
        with contextlib.suppress(redis.RedisError):
            for number in itertools.count():
                source.client.set(number, 1, px=2)

    with Source("--hz", "1") as source, Cluster(1) as cluster, Follow(cluster, source.address, "--scan") as follow:
        follow.wait_caught_up()
        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        follow.cut_over()
        writer.join()
        assert source.count("expired_keys") > 0
