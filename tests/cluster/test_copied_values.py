"""Goal: a value that COPY, RENAME, MOVE or SWAPDB has carried is whole, and shares nothing with its source. Redis gives
the right answers."""
import random

import redis

from cluster import Cluster, wait_for
from test_programs import RedisServer
from test_transaction_cost import connect, run

# For each type: the command that adds an element, and the one that reads all of them.
TYPES = {"hash": (lambda n, text: ("HSET", f"f{n}", text), ("HGETALL",)),
         "list": (lambda n, text: ("RPUSH", text), ("LRANGE", 0, -1)),
         "set": (lambda n, text: ("SADD", text), ("SMEMBERS",)),
         "zset": (lambda n, text: ("ZADD", n % 7, text), ("ZRANGE", 0, -1, "WITHSCORES")),
         "stream": (lambda n, text: ("XADD", f"{n + 1}-0", "f", text), ("XRANGE", "-", "+"))}
# SWAPDB makes the name under which a key waits from its hashtag.
NAMES = ["a", "{a}swapdb", "{a}swapdb+", "{a}b", "a}b", "{}a", "{{a}}", "", "swapdb", "l" * 2_000, *"bcdefgh"]


def contents(client, database):
    found = {}
    client.execute_command("SELECT", database)
    for key in client.execute_command("KEYS", "*"):
        kind = client.execute_command("TYPE", key).decode()
        name, *words = TYPES[kind][1]
        value = client.execute_command(name, key, *words)
        value = dict(zip(value[::2], value[1::2])) if kind == "hash" else set(value) if kind == "set" else value
        found[key] = kind, value, client.execute_command("PEXPIRETIME", key)
    return found


def draw_step(chance, numbers):
    key, other, database = chance.choice(NAMES), chance.choice(NAMES), chance.randrange(2)
    if chance.random() < 0.5:
        return [chance.choice((("COPY", key, other, "REPLACE"), ("COPY", key, other, "DB", database, "REPLACE"),
                               ("RENAME", key, other), ("MOVE", key, database), ("SWAPDB", 0, 1), ("DEL", key),
                               ("SELECT", database), ("PEXPIREAT", key, 4 * 10**12 + next(numbers))))]
    add, padding = TYPES[chance.choice(list(TYPES))][0], chance.choice(("", "", "x" * 20, "x" * 300))
    added = [add(number, f"{number}{padding}") for number, _ in zip(numbers, range(chance.choice((1, 3, 40, 700))))]
    return [(name, key, *words) for name, *words in added]


def test_copies_of_every_type_and_size_are_those_of_redis():
    for seed, (engine, groups) in enumerate((("memory", "1"), ("memory", "3"), ("rocksdb", "1"))):
        chance, numbers = random.Random(seed), iter(range(10**9))
        with RedisServer() as peer, Cluster(1, engine, ["--groups", groups]) as cluster:
            clients = [connect(port, single_connection_client=True) for port in (cluster.nodes[0].resp, peer.port)]
            for _ in range(6):
                commands = [("SELECT", 0), *(each for _ in range(60) for each in draw_step(chance, numbers))]
                for client in clients:
                    pipeline = client.pipeline(False)
                    for command in commands:
                        pipeline.execute_command(*command)
                    pipeline.execute(raise_on_error=False)
                for database in range(2):
                    assert contents(clients[0], database) == contents(clients[1], database), (seed, database)


def test_the_fields_of_a_copy_expire_on_their_own():
    fields = [f"f{number}" for number in range(300)]
    late = 4 * 10**12
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0].resp)
        run(client, [("HSET", "source", *(word for field in fields for word in (field, "v"))),
                     *(("HPEXPIREAT", "source", late + at, "FIELDS", 1, fields[at]) for at in range(200)),
                     ("COPY", "source", "copy"), ("RENAME", "copy", "renamed"),
                     ("HPERSIST", "source", "FIELDS", 1, "f0"),
                     ("HPEXPIRE", "renamed", 1, "FIELDS", 99, *fields[1:100])])
        wait_for("the expiry", lambda: client.execute_command("HLEN", "renamed") == 201)
        source, renamed = run(client, [("HPEXPIRETIME", key, "FIELDS", 300, *fields) for key in ("source", "renamed")])
        assert source == [-1, *range(late + 1, late + 200), *[-1] * 100]
        assert renamed == [late, *[-2] * 99, *range(late + 100, late + 200), *[-1] * 100]


def test_a_copy_is_refused_before_the_keys_of_its_parts_get_too_long():
    """In a range keyspace, a zero of a key takes two bytes in the keys of its parts."""
    items = [b"%0100d" % number for number in range(400)]
    with Cluster(1, flags=["--groups", "2"]) as cluster:
        cluster.ctl("keyspace", "create", "sorted", "--kind", "range", "--split-at", "m")
        client = connect(cluster.nodes[0].resp, db="sorted")
        client.rpush("a", *items)
        refused = 0
        # The copy goes to another group, which takes no part with too long a key.
        for key in (b"z" + bytes(zeros) for zeros in range(32_765, 32_785)):
            try:
                client.copy("a", key)
            except redis.ResponseError as error:
                assert "the key is too long for a collection" in str(error), (len(key), error)
                refused += 1
            else:
                assert client.lrange(key, 0, -1) == items, len(key)
        assert 0 < refused < 20
