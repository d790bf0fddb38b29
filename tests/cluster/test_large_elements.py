"""Goal: an element may be as large as a string, and survives all that a small one does. Redis is the judge."""
import json
import random

import redis

from backups import Repository
from cluster import Cluster
from gateway import Gateway
from test_as_of import begin_feed
from test_limits import MIB, PATIENT
from test_programs import error_of
from transfers import Follow, Source, assert_same, contents, raw_client

# The log takes the first one whole, and the second one only in pieces.
LARGE, LARGER = (random.Random(size).randbytes(size) for size in (17_000_000, 26_000_000))


def additions(value):
    return [("RPUSH", "list", "first", value, "last"), ("SADD", "set", "small", value), ("ZADD", "zset", 1, value),
            ("HSET", "hash", "small", 1, "large", value), ("XADD", "stream", f"{len(value)}-1", "f", value)]


def test_commands_on_large_elements_answer_as_in_redis():
    moves = "local e = redis.call('lindex', KEYS[1], 1) redis.call('hset', KEYS[2], 'f', e) return #e"
    commands = [*additions(LARGE), *additions(LARGER), ("LPOS", "list", LARGER), ("LMOVE", "list", "b", "LEFT", "LEFT"),
                ("LMOVE", "list", "b", "LEFT", "LEFT"), ("BRPOP", "b", 1), ("BRPOP", "b", 1),
                ("LREM", "list", 1, "last"),
                ("EVAL", moves, 2, "list", "a"), ("LSET", "list", 1, "short"), ("SMOVE", "set", "c", LARGER),
                ("SISMEMBER", "set", LARGE), ("ZINCRBY", "zset", 1, LARGER), ("ZPOPMIN", "zset"), ("HSTRLEN", "a", "f"),
                ("HSET", "a", "f", "short"), ("COPY", "hash", "d"),
                ("XDEL", "stream", f"{len(LARGE)}-1"), ("XREAD", "STREAMS", "stream", 0), ("HDEL", "d", "large")]
    with Source() as peer, Cluster(3, flags=["--groups", "2", *PATIENT]) as cluster, Gateway(cluster) as gateway:
        doors = [raw_client(door.resp) for door in (*cluster.nodes, gateway)]
        theirs = raw_client(peer.port)
        for number, command in enumerate(commands):
            answer = doors[number % len(doors)].execute_command(*command)
            assert answer == theirs.execute_command(*command), str(command)[:60]
        assert_same(contents(peer.port), contents(cluster.nodes[0].resp))
        assert dict(redis.Redis(port=gateway.resp).hscan_iter("hash", count=1)) == {b"small": b"1", b"large": LARGER}
        assert max(doors[0].execute_command("MEMORY", "USAGE", key) for key in ("list", "a", "d")) < MIB
        cluster.wait_converged()


def test_large_elements_are_imported_moved_saved_and_exported():
    with Source() as peer, Cluster(1, "rocksdb", ["--groups", "2", *PATIENT]) as cluster:
        theirs = raw_client(peer.port)
        *earlier, later = additions(LARGER)
        for command in earlier:
            theirs.execute_command(*command)
        with Follow(cluster, peer.address) as follow:
            follow.wait_caught_up()
            theirs.execute_command(*later)
            theirs.hset("lone", "f", LARGER)
            follow.cut_over()
        wanted = contents(peer.port)
        begin_feed(cluster, "default")
        read = json.loads(cluster.ctl("-o", "json", "watch", "zset", "--snapshot", "--count", "1").splitlines()[0])
        assert read["key"] == "zset" and "elements" not in read, str(read)[:200]
        cluster.ctl("group", "remove", "2", "--yes", "--wait", seconds=200)
        assert_same(wanted, contents(cluster.nodes[0].resp))
        with Repository() as repository, Cluster(1, flags=PATIENT) as target:
            repository.create(cluster)
            repository.restore(target, "--yes")
            assert_same(wanted, contents(target.nodes[0].resp))
            raw_client(target.nodes[0].resp).rpush("list", "newer")
            repository.restore(target, "-k", "default", "--yes")
            assert raw_client(target.nodes[0].resp).rpop("list") == b"newer"
            target.ctl("export", str(target.dir / "out.rdb"))
            with Source(file=str(target.dir / "out.rdb")) as back:
                assert_same(wanted, contents(back.port))


def test_the_limit_of_an_element_is_that_of_a_string():
    largest = bytes(128 * MIB)
    with Cluster(1, flags=PATIENT) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp, socket_timeout=120)
        assert client.hset("hash", "f", largest) and client.hexists("hash", "f")
        assert client.execute_command("HEXPIRE", "hash", 1000, "FIELDS", 1, "f") == [1]
        assert client.rpush("list", largest) and client.lpop("list") == client.hget("hash", "f") == largest
        assert client.zadd("zset", {largest: 1}) and client.delete("zset")
        assert "limit of 134217728" in error_of(client.rpush, "list", largest + b"!")
        assert "134217728" in error_of(client.xadd, "stream", {"a": largest, "b": bytes(MIB)})
        assert client.keys() == [b"hash"]
