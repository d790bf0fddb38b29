"""Goal: what fits a request fits a transaction over groups."""
import redis

from backups import Repository
from cluster import Cluster, wait_for
from gateway import Gateway
from test_as_of import begin_feed
from test_programs import error_of

# These tests are about sizes, and run beside others.
FLAGS = ["--groups", "3", "--request-timeout", "120s", "--election-timeout", "5s"]
REQUEST_BYTES = 24 << 20


def connect(server, **options):
    return redis.Redis(port=server.resp, socket_timeout=180, **options)


def pairs(count, value_bytes, key_bytes=12):
    return {b"%0*d" % (key_bytes, number): b"%0*d" % (value_bytes, number) for number in range(count)}


def assert_stored(client, expected):
    keys = list(expected)
    for first in range(0, len(keys), 5_000):
        some = keys[first:first + 5_000]
        assert client.mget(some) == [expected[key] for key in some]


def wait_unlocked(cluster):
    wait_for("the end of all locks", lambda: cluster.metric_sum("fluxkv_txn_locks") == 0)


def test_an_mset_near_the_limit_reaches_all_replicas_and_the_backup():
    with Cluster(3, flags=FLAGS) as cluster, Repository() as repository, Cluster(1) as restored:
        expected = pairs(60_000, 370)
        with repository.agent(cluster):
            assert connect(cluster.follower()).mset(expected)
        assert cluster.metric_sum("fluxkv_txn_committed_total") == 1
        assert_stored(connect(cluster.nodes[0]), expected)
        repository.restore(restored, "--yes")
        assert_stored(connect(restored.nodes[0]), expected)


def test_the_most_keys_the_longest_keys_and_the_largest_values():
    with Cluster(1, "rocksdb", FLAGS) as cluster, Gateway(cluster, "--timeout", "120s") as gateway:
        client = connect(cluster.nodes[0], db=1)
        for expected in (pairs(65_535, 350), pairs(383, 1, 65_536), pairs(4, REQUEST_BYTES // 4 - 50)):
            assert client.mset(expected)
            assert_stored(client, expected)
            assert client.delete(*expected) == len(expected)
        assert connect(gateway).mset(pairs(4, REQUEST_BYTES // 4 - 50))
        wait_unlocked(cluster)


def test_keys_that_are_nearly_all_in_one_group():
    with Cluster(1, flags=FLAGS) as cluster:
        client = connect(cluster.nodes[0])
        expected = {b"{one}" + key: value for key, value in pairs(382, 1, 65_531).items()} | pairs(10, 1)
        assert client.mset(expected)
        assert client.delete(*expected) == len(expected)


def test_collections_that_are_larger_than_their_request():
    with Cluster(1, flags=FLAGS) as cluster:
        begin_feed(cluster, "default")
        client = connect(cluster.nodes[0])
        members = {f"{number:01000}": number for number in range(4_000)}
        transaction = client.pipeline().flushdb()
        for number in range(5):
            transaction.zadd(f"z{number}", members)
        assert transaction.execute() == [True] + [len(members)] * 5
        for number in range(5):
            assert client.zrange(f"z{number}", 0, -1) == [member.encode() for member in members]
        for number in range(30):
            client.hset("large", number, "x" * (1 << 20))
        assert [client.copy("large", f"copy{number}") for number in range(4)] == [True] * 4
        assert [client.hstrlen(f"copy{number}", 29) for number in range(4)] == [1 << 20] * 4
        wait_unlocked(cluster)


def test_a_transaction_that_would_overflow_a_change_feed_is_refused():
    with Cluster(1, flags=FLAGS) as cluster:
        begin_feed(cluster, "default")
        client = connect(cluster.nodes[0])
        client.set("source", bytes(15 << 20))
        transaction = client.pipeline().mset(pairs(10, 1))
        for number in range(3):
            transaction.copy("source", f"{{one}}{number}")
        assert "change feeds; nothing was written" in error_of(transaction.execute)
        assert client.dbsize() == 1


def test_a_transaction_beyond_a_limit_is_refused_and_writes_nothing():
    with Cluster(1, flags=FLAGS) as cluster:
        client = connect(cluster.nodes[0])
        client.set("source", bytes(15 << 20))

        def copy_to(keys):
            transaction = client.pipeline().mset(pairs(10, 1))
            for key in keys:
                transaction.copy("source", key, replace=True)
            return transaction.execute()
        for keys in ("abcdefghijklmn", "a" * 18):  # 192 MiB of new values, and 256 MiB in all
            assert "large values too often; nothing was written" in error_of(lambda: copy_to(keys))
        assert client.dbsize() == 1
        assert all(copy_to("abcde")) and client.strlen("e") == 15 << 20
        wait_unlocked(cluster)
