"""Goal: on a slow disk, other threads read the data of requests, and no loop waits for it. A preloaded library counts
the reads of RocksDB's tables, and tells those of threads that run a loop."""
import concurrent.futures
import random
import struct
import subprocess

import redis

from cluster import ROOT, Cluster

KEYS = 40
FIRST_KEYS = 16  # from their reads a node learns that the disk is slow
READ_MICROS, READS = 16, 32  # places in the dials of bench/slow_disk.cc
NOISE = random.Random(1).randbytes(1 << 16)
TEXTS = [NOISE[at:at + 100] for at in range(0, 20_000, 100)]
FILLS = {"string": ("SET", NOISE[:5_000]),
         "bitmap": ("SETRANGE", 0, NOISE[:40_000]),
         "hash": ("HSET", *(word for pair in enumerate(TEXTS) for word in pair)),
         "list": ("RPUSH", *TEXTS),
         "set": ("SADD", *TEXTS),
         "sorted set": ("ZADD", *(word for pair in enumerate(TEXTS) for word in pair)),
         "stream": ("XADD", "1-1", "f", NOISE[:10_000])}
# The keys that a script declares are fetched before it runs, if they have at most 32 KiB.
FILLS_FOR_SCRIPTS = {**FILLS, "bitmap": ("SETRANGE", 0, NOISE[:24_000]),
                     "sorted set": ("ZADD", *(word for pair in enumerate(TEXTS[:100]) for word in pair))}
USES = [("string", "GET"), ("string", "SET", "v"), ("string", "EXPIRE", 1000), ("string", "GETDEL"),
        ("bitmap", "GETBIT", 100_000), ("bitmap", "SETBIT", 100_000, 1), ("bitmap", "BITCOUNT"),
        ("hash", "HGET", 7), ("hash", "HSET", 7, "v"), ("hash", "HGETALL"), ("hash", "DEL"),
        ("list", "LINDEX", 100), ("list", "LPOP"), ("list", "RPUSH", "v"),
        ("set", "SISMEMBER", "v"), ("set", "SADD", "v"),
        ("sorted set", "ZSCORE", TEXTS[50]), ("sorted set", "ZADD", 50, "v"), ("sorted set", "ZPOPMIN"),
        ("stream", "XRANGE", "-", "+"), ("stream", "XDEL", "1-1")]
SCRIPT = "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"


def load_slow_disk(cluster):
    library = cluster.dir / "slow_disk.so"
    subprocess.run(["c++", "-std=c++20", "-shared", "-fPIC", "-o", library, ROOT / "bench/slow_disk.cc", "-ldl"],
                   check=True, timeout=120)
    for node in cluster.nodes:
        dials = cluster.dir / f"{node.name}.dials"
        dials.write_bytes(bytes(READ_MICROS) + struct.pack("4q", 1000, 0, 0, 0))
        node.environment = {"LD_PRELOAD": str(library), "SLOW_DISK": str(dials)}


def counts(cluster):
    """Returns all reads of the nodes, and those on loops."""
    dials = [(cluster.dir / f"{node.name}.dials").read_bytes() for node in cluster.nodes]
    each = [struct.unpack_from("2q", of_node, READS) for of_node in dials]
    return [sum(column) for column in zip(*each)]


def test_no_loop_reads_the_data_of_requests():
    cases = [(use, in_script) for use in USES for in_script in (False, True)]
    with Cluster(3, "rocksdb", ["--election-timeout", "3s"]) as cluster:
        client = redis.Redis(port=cluster.leader().resp)
        for number, ((kind, *_), in_script) in enumerate(cases):
            command, *rest = (FILLS_FOR_SCRIPTS if in_script else FILLS)[kind]
            pipeline = client.pipeline(False)
            for key in range(FIRST_KEYS + KEYS):
                pipeline.execute_command(command, f"{number}:{key}", *rest)
            pipeline.execute()
        cluster.wait_converged()
        for node in cluster.nodes:
            node.terminate()
        load_slow_disk(cluster)
        for node in cluster.nodes:
            node.start()
        cluster.wait_ready()
        client = redis.Redis(port=cluster.leader().resp, socket_timeout=60)
        client.response_callbacks.clear()
        counted = {}
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            for number, ((_, command, *rest), in_script) in enumerate(cases):
                words = [("EVAL", SCRIPT, 1, key, command, *rest) if in_script else (command, key, *rest)
                         for key in (f"{number}:{each}" for each in range(FIRST_KEYS + KEYS))]
                list(pool.map(lambda each: client.execute_command(*each), words[:FIRST_KEYS]))
                cluster.wait_converged()
                before = counts(cluster)
                list(pool.map(lambda each: client.execute_command(*each), words[FIRST_KEYS:]))
                cluster.wait_converged()
                counted[command, in_script] = [now - then for now, then in zip(counts(cluster), before)]
        assert all(on_loops <= KEYS // 2 for _, on_loops in counted.values()), counted
        assert sum(reads for reads, _ in counted.values()) >= KEYS * len(cases), counted
        assert sum(on_loops for _, on_loops in counted.values()) <= KEYS * len(cases) // 10, counted
