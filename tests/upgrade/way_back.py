"""The way back from this tree's RocksDB to that of an earlier release, after heavy flushes and moves."""
import hashlib
import random
import signal
import subprocess

from cluster import wait_for

from .mixed_cluster import MixedCluster
from .release import CURRENT

KEYSPACES = ["default", "second", "third"]
VALUE_BYTES, VALUES_A_STEP, STEPS = 20_000, 1_500, 8


def churn(cluster, expected, rng):
    """Erases ranges between tables while shards move."""
    for _ in range(STEPS):
        keyspace = rng.choice(KEYSPACES)
        pipeline = cluster.client(keyspace).pipeline(transaction=False)
        for _ in range(VALUES_A_STEP):
            key, value = b"k%d" % rng.randrange(20_000), rng.randbytes(VALUE_BYTES)
            pipeline.set(key, value)
            expected[keyspace][key] = hashlib.sha1(value).digest()
        pipeline.execute()
        if rng.random() < 0.3:
            keyspace = rng.choice(KEYSPACES)
            cluster.client(keyspace).flushdb()
            expected[keyspace].clear()
        shard = rng.choice(cluster.view()["shards"])
        cluster.change("shard/move", shard=shard["id"], to=shard["group"] % 3 + 1)
        cluster.wait_settled()


def compare(cluster, expected):
    for keyspace, digests in expected.items():
        client, keys = cluster.client(keyspace), list(digests)
        assert client.dbsize() == len(keys), keyspace
        for first in range(0, len(keys), 500):
            some = keys[first:first + 500]
            assert [hashlib.sha1(value).digest() for value in client.mget(some)] == [digests[key] for key in some]


def is_refused(node):
    """Starts a node. Returns whether it has ended instead of becoming ready."""
    node.start()
    wait_for("the start or the end", lambda: node.process.poll() is not None or node.ready(), 120)
    if node.process.poll() is None:
        return False
    assert "new-file4 entry" in node.log.read_text().splitlines()[-1]
    node.process = None
    return True


def downgrade(node):
    return [CURRENT.bin / "fluxkv", "downgrade", "--data-dir", node.data]


def run(old, seed, rounds=6):
    """The new binary ends by SIGKILL and SIGTERM in turn. Only a kill, or a warning, may call for the command."""
    print(f"== the way back to {old.name}, after heavy flushes and moves", flush=True)
    rng, expected, refused = random.Random(seed), {keyspace: {} for keyspace in KEYSPACES}, 0
    flags = ["--groups", "3", "--rocksdb-cache", "8MiB", "--request-timeout", "60s"]
    with MixedCluster(old, 1, "rocksdb", flags) as cluster:
        node = cluster.nodes[0]
        cluster.start()
        cluster.change("balance", mode="off")
        for keyspace in KEYSPACES[1:]:
            cluster.change("keyspace/create", name=keyspace, shards=6)
        for number in range(rounds):
            cluster.stop()
            cluster.use(CURRENT)
            cluster.start()
            churn(cluster, expected, rng)
            is_killed = number % 2 == 0
            node.end(signal.SIGKILL if is_killed else signal.SIGTERM, 120)
            has_warned = "fluxkv downgrade" in node.log.read_text().splitlines()[-1]
            cluster.use(old)
            if is_refused(node):
                assert is_killed or has_warned
                refused += 1
                subprocess.run(downgrade(node), check=True, timeout=600)
            cluster.start()
            compare(cluster, expected)
            print(f"   round {number + 1}: {sum(map(len, expected.values()))} keys compared", flush=True)
    print(f"ok: {rounds} ways back; {refused} needed 'fluxkv downgrade'")


def cure(old, seed):
    """With tables of the usual size a refusal is rare, so `cut_ranges` provokes one for each cure."""
    print(f"== the way back to {old.name}, after a refusal", flush=True)
    rng = random.Random(seed)

    def by_command(node):
        subprocess.run(downgrade(node), check=True, timeout=600, capture_output=True)

    def by_interrupted_command(node):
        with subprocess.Popen(downgrade(node), stderr=subprocess.PIPE, text=True) as process:
            next((line for line in process.stderr if "compacting" in line), None)
            process.kill()
        by_command(node)

    def by_stop(node):
        node.bin = CURRENT.bin
        node.start()
        wait_for("the start", node.ready, 120)
        assert node.terminate(60) == 0
        node.bin = old.bin

    for remedy in (by_command, by_interrupted_command, by_stop):
        with MixedCluster(old, 1, "rocksdb", ["--groups", "3"]) as cluster:
            node = cluster.nodes[0]
            cluster.start()
            values = {b"k%d" % number: rng.randbytes(100) for number in range(1_000)}
            cluster.client("default").mset(values)
            for _ in range(60):
                cluster.stop()
                subprocess.run([CURRENT.bin / "cut_ranges", node.data / "rocksdb", str(rng.randrange(10**9))],
                               check=True, timeout=600)
                if is_refused(node):
                    break
            else:
                raise AssertionError("the old release refuses nothing")
            remedy(node)
            cluster.start()
            compare(cluster, {"default": {key: hashlib.sha1(value).digest() for key, value in values.items()}})
        print(f"ok: {remedy.__name__.replace('_', ' ')}", flush=True)
