"""Goal: on a slow disk, other threads read the data of requests, and no loop waits for it. A preloaded library counts
the reads of RocksDB's tables, and tells those of threads that run a loop."""
import concurrent.futures
import random
import struct
import subprocess

import redis

from cluster import ROOT, Cluster, wait_for

KEYS = 40
FIRST_KEYS = 16  # from their reads a node learns that the disk is slow
READ_MICROS, READS = 16, 32  # places in the dials of bench/slow_disk.cc
NOISE = random.Random(1).randbytes(1 << 16)
TEXTS = [NOISE[at:at + 100] for at in range(0, 40_000, 100)]
FILLS = {"string": ("SET", NOISE[:5_000]),
         "bitmap": ("SETRANGE", 0, NOISE[:40_000]),
         "hash": ("HSET", *(word for pair in enumerate(TEXTS[:200]) for word in pair)),
         "list": ("RPUSH", *TEXTS),
         "set": ("SADD", *TEXTS[:200]),
         "sorted set": ("ZADD", *(word for pair in enumerate(TEXTS[:200]) for word in pair)),
         "stream": ("XADD", "1-1", "f", NOISE[:10_000])}
USES = [("string", "GET"), ("string", "SET", "v"), ("string", "EXPIRE", 1000), ("string", "GETDEL"),
        ("bitmap", "GETBIT", 100_000), ("bitmap", "SETBIT", 100_000, 1), ("bitmap", "BITCOUNT"),
        ("hash", "HGET", 7), ("hash", "HSET", 7, "v"), ("hash", "HGETALL"), ("hash", "DEL"),
        ("list", "LINDEX", 100), ("list", "LPOP"), ("list", "RPUSH", "v"),
        ("set", "SISMEMBER", "v"), ("set", "SADD", "v"),
        ("sorted set", "ZSCORE", TEXTS[50]), ("sorted set", "ZADD", 50, "v"), ("sorted set", "ZPOPMIN"),
        ("stream", "XRANGE", "-", "+"), ("stream", "XDEL", "1-1")]
DECLARED = "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"
UNDECLARED = "return redis.call(unpack(ARGV))"
BOTH = "return {redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2)), redis.call(ARGV[1], KEYS[2], unpack(ARGV, 2))}"
# A form makes a request of a command and two keys.
FORMS = {"alone": lambda name, rest, key, _: (name, key, *rest),
         "declared": lambda name, rest, key, _: ("EVAL", DECLARED, 1, key, name, *rest),
         "undeclared": lambda name, rest, key, _: ("EVAL", UNDECLARED, 0, name, key, *rest),
         "two keys": lambda name, rest, key, other: (name, key, other, *rest),
         "both in a script": lambda name, rest, key, other: ("EVAL", BOTH, 2, key, other, name, *rest)}


def restart_on_slow_disks(cluster):
    """Returns a client of the nodes, whose caches are empty then."""
    cluster.wait_converged()
    for node in cluster.nodes:
        node.terminate()
    library = cluster.dir / "slow_disk.so"
    subprocess.run(["c++", "-std=c++23", "-shared", "-fPIC", "-o", library, ROOT / "bench/slow_disk.cc", "-ldl"],
                   check=True, timeout=120)
    for node in cluster.nodes:
        dials = cluster.dir / f"{node.name}.dials"
        dials.write_bytes(bytes(READ_MICROS) + struct.pack("4q", 1000, 0, 0, 0))
        node.environment = {"LD_PRELOAD": str(library), "SLOW_DISK": str(dials)}
        node.start()
    cluster.wait_ready()
    client = redis.Redis(port=cluster.leader().resp, socket_timeout=60)
    client.response_callbacks.clear()
    return client


def counts(cluster):
    """Returns all reads of the nodes, and those on loops."""
    cluster.wait_converged()
    dials = [(cluster.dir / f"{node.name}.dials").read_bytes() for node in cluster.nodes]
    each = [struct.unpack_from("2q", of_node, READS) for of_node in dials]
    return [sum(column) for column in zip(*each)]


def reads_of(cluster, client, requests):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda each: client.execute_command(*each), requests[:FIRST_KEYS]))
        before = counts(cluster)
        list(pool.map(lambda each: client.execute_command(*each), requests[FIRST_KEYS:]))
    return [now - then for now, then in zip(counts(cluster), before)]


def expect_few_on_loops(counted):
    many = {case: (reads, on_loops) for case, (reads, on_loops) in counted.items() if on_loops > KEYS // 2}
    assert not many, many
    assert sum(reads for reads, _ in counted.values()) >= KEYS * len(counted), counted
    assert sum(on_loops for _, on_loops in counted.values()) <= max(KEYS * len(counted) // 10, KEYS // 2), counted


def try_cases(cases, nodes, *flags):
    with Cluster(nodes, "rocksdb", ["--election-timeout", "3s", *flags]) as cluster:
        client = redis.Redis(port=cluster.leader().resp)
        requests = {}
        for number, ((kind, name, *rest), form) in enumerate(cases):
            fill, *contents = FILLS[kind]
            pairs = [(f"{number}:{each}", f"other {number}:{each}") for each in range(FIRST_KEYS + KEYS)]
            requests[name, form] = [FORMS[form](name, rest, *pair) for pair in pairs]
            pipeline = client.pipeline(False)
            for pair, request in zip(pairs, requests[name, form]):
                for key in (each for each in pair if each in request):
                    pipeline.execute_command(fill, key, *contents)
            pipeline.execute()
        client = restart_on_slow_disks(cluster)
        expect_few_on_loops({case: reads_of(cluster, client, each) for case, each in requests.items()})


def test_no_loop_reads_the_data_of_requests():
    joint = [(("set", "SINTER"), "two keys"), (("set", "SDIFF"), "two keys")]
    try_cases([*((use, form) for use in USES for form in ("alone", "declared", "undeclared")), *joint], 3,
              "--groups", "1")


def test_no_loop_reads_for_a_transaction_over_groups():
    uses = [("string", "APPEND", "v"), ("hash", "HSET", 7, "v"), ("list", "LSET", 100, "v"), ("set", "SADD", "v")]
    try_cases([(use, "both in a script") for use in uses], 3, "--groups", "3")


def test_no_loop_reads_for_a_command_that_names_many_elements():
    names = [NOISE[at:at + 100] for at in range(20_000)]
    pairs = [word for pair in enumerate(names) for word in pair]
    drawn = random.Random(3).sample(range(len(names)), 500)
    members = [names[number] for number in drawn]
    fills = {"HSET": pairs, "SADD": names, "ZADD": pairs}
    uses = [("HSET", "HDEL", *drawn), ("HSET", "HSET", *drawn * 2), ("HSET", "HMGET", *drawn),
            ("HSET", "HEXPIRE", 1000, "FIELDS", len(drawn), *drawn), ("SADD", "SREM", *members),
            ("SADD", "SADD", *drawn), ("SADD", "SMISMEMBER", *members), ("ZADD", "ZREM", *members),
            ("ZADD", "ZADD", *drawn * 2), ("ZADD", "ZMSCORE", *members)]
    with Cluster(1, "rocksdb") as cluster:
        client = redis.Redis(port=cluster.leader().resp)
        client.hset("first", mapping=dict(enumerate(names)))
        for fill, name, *_ in uses:
            client.execute_command(fill, name, *fills[fill])
        client = restart_on_slow_disks(cluster)
        counted = {}
        for number, (_, name, *rest) in enumerate(uses):
            for field in range(number * FIRST_KEYS, (number + 1) * FIRST_KEYS):
                client.execute_command("HGET", "first", field)
            before = counts(cluster)
            client.execute_command(name, name, *rest)
            counted[name] = [now - then for now, then in zip(counts(cluster), before)]
        expect_few_on_loops(counted)


def test_no_loop_reads_for_scans_and_indexes():
    chance = random.Random(2)
    count = 20_000
    with Cluster(1, "rocksdb") as cluster:
        client = redis.Redis(port=cluster.leader().resp)
        client.execute_command("FT.CREATE", "i", "SCHEMA", "n", "NUMERIC", "t", "TAG")
        pipeline = client.pipeline(False)
        for number in range(count):
            pipeline.hset(number, mapping={"n": number, "t": chance.randbytes(100).hex()})
        pipeline.execute()
        client = restart_on_slow_disks(cluster)
        wait_for("the index", lambda: client.execute_command("FT.SEARCH", "i", "@n:[1 1]")[0] == 1)

        def drawn():
            return chance.sample(range(count), FIRST_KEYS + KEYS)

        counted = {"search": reads_of(cluster, client, [("FT.SEARCH", "i", f"@n:[{n} {n + 5}]") for n in drawn()]),
                   "write": reads_of(cluster, client, [("HSET", n, "n", 0) for n in drawn()])}
        client = restart_on_slow_disks(cluster)
        before = counts(cluster)
        assert len(client.execute_command("KEYS", "*")) == count
        counted["keys"] = [now - then for now, then in zip(counts(cluster), before)]
        client = restart_on_slow_disks(cluster)
        counted["random"] = reads_of(cluster, client, [("RANDOMKEY",)] * (FIRST_KEYS + KEYS))
        expect_few_on_loops(counted)
