"""Goal: a transaction costs what it changes, however large its values are and however it finds its keys. The kernel
counts the bytes and the processor time, and Redis gives the right answers."""
import json
import random
import threading

import redis

from cluster import PATIENCE, Cluster, http, wait_for
from test_programs import RedisServer

SPREAD = ["--groups", "3"]
KEYS = [f"key{i}" for i in range(6)]


def connect(port, **options):
    client = redis.Redis(port=port, socket_timeout=60, **options)
    client.response_callbacks.clear()
    return client


def run(client, commands, is_atomic=False):
    pipeline = client.pipeline(is_atomic)
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute()


def logged_bytes(cluster):
    """The segments of a log are made in advance, so this counts their bytes that are not zero."""
    files = [file for file in (cluster.nodes[0].data / "wal").rglob("*") if file.is_file()]
    return sum(len(data) - data.count(0) for data in (file.read_bytes() for file in files))


def test_the_log_has_only_the_changes():
    chance = random.Random(1)

    def text(size):
        return chance.randbytes(size // 2).hex()

    fills = [("SET", "large", text(100_000)),
             ("HSET", "hash", *(word for i in range(400) for word in (i, text(40)))),
             *(("ZADD", f"z{key}", *(word for i in range(2_000) for word in (i, text(12)))) for key in KEYS)]
    counters = [("INCR", key) for key in KEYS]
    # The sums over all groups. A change is in the log of its coordinator, and again in that of its group.
    limits = {"a reply": (500, lambda: [("GET", "large"), ("EXPIRE", "large", 1_000)]),
              "a deadline": (3_000, lambda: [("EXPIRE", "large", 1_000), *counters]),
              "fields": (3_000, lambda: [*(("HINCRBY", "hash", f"n{i}", 1) for i in range(3)), *counters]),
              "scores": (9_000, lambda: [("ZINCRBY", f"z{key}", chance.randrange(900), "member") for key in KEYS])}
    reads = [("GET", "large"), ("HGETALL", "hash"), *(("ZRANGE", f"z{key}", 0, -1, "WITHSCORES") for key in KEYS)]
    with RedisServer() as peer, Cluster(1, flags=SPREAD) as cluster:
        clients = connect(cluster.nodes[0].resp), connect(peer.port)
        for client in clients:
            run(client, fills)
        for name, (limit, draw) in limits.items():
            before = logged_bytes(cluster)
            for commands in [draw() for _ in range(20)]:
                assert run(clients[0], commands, True) == run(clients[1], commands, True), commands
            assert 20 < (each := (logged_bytes(cluster) - before) // 20) <= limit, (name, each)
        expected = run(clients[1], reads)
        assert run(clients[0], reads) == expected
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        cluster.wait_ready()
        assert run(connect(cluster.nodes[0].resp), reads) == expected


def test_scripts_that_work_on_many_undeclared_keys_need_few_runs():
    count = 3_000
    fills = [command for i in range(count) for command in (
        ("SET", f"item:{i}", json.dumps({"price": i})), ("SET", f"item:{i}:count", i % 7),
        ("HSET", f"user:{i}", "name", f"n{i}", "age", i, "text", "t" * 300, "n" * 65, "spreads the hash"))]
    scripts = [f"local sum = 0 for i = 0, {count - 1} do {body} end return sum" for body in (
        "sum = sum + cjson.decode(redis.call('get', 'item:' .. i)).price * redis.call('get', 'item:' .. i .. ':count')",
        "sum = sum + #redis.call('hget', 'user:' .. i, 'name') + redis.call('hget', 'user:' .. i, 'age')",
        "if redis.call('exists', 'user:' .. i) == 0 then break end "
        "sum = sum + redis.call('hincrby', 'user:' .. i, 'age', 1)")]
    scripts.append("local i = 0 while redis.call('get', 'item:' .. i) do i = i + 1 end return i")
    # The guess for the last key is far too large.
    scripts.append("local n = 0 for i = 0, 2000 do n = redis.call('get', 'item:' .. i .. ':count') + 1 end "
                   "n = redis.call('get', 'time:' .. n) for i = 1, redis.call('get', 'time:' .. n) or 0 do "
                   "redis.call('del', 'none' .. i) end return n")
    fills += [("SET", f"time:{i}", 10**12) for i in range(8)]
    commands = [*(("EVAL", script, 0) for script in scripts), ("SWAPDB", 0, 1), ("HGET", "user:7", "age"), ("DBSIZE",)]
    with RedisServer() as peer, Cluster(1, flags=[*SPREAD, "--request-timeout", "30s"]) as cluster:
        node = cluster.nodes[0]
        for port in (node.resp, peer.port):
            run(connect(port), fills)
            run(connect(port, db=1), [("HSET", f"user:{i}", "age", -i, "text", "u" * 300) for i in range(1_000)])
        for command in commands:
            before = json.loads(http("GET", node.http, "/status")[1])["groups"]
            assert connect(node.resp).execute_command(*command) == connect(peer.port).execute_command(*command), command
            after = json.loads(http("GET", node.http, "/status")[1])["groups"]
            # Each run that lacks keys has a Lock in a log.
            entries = sum(now["last_index"] - then["last_index"] for now, then in zip(after, before))
            assert entries <= 100, (command, entries)
        # A run that only lacks parts has none. With a run for each key, these commands take 13 s, and else 0.5.
        assert node.processor_seconds() < 6 * PATIENCE


def test_a_swap_of_much_data_needs_few_runs():
    chance = random.Random(2)
    with Cluster(1, flags=["--request-timeout", "30s"]) as cluster:
        node = cluster.nodes[0]
        clients = [connect(node.resp, db=number) for number in (0, 1)]
        members = [[chance.randbytes(8_000) for _ in range(1_500)] for _ in clients]
        for client, of_client in zip(clients, members):
            run(client, [("SADD", key, member) for key, member in enumerate(of_client)])
        assert clients[0].execute_command("SWAPDB", 0, 1) == b"OK"
        for client, of_other in zip(clients, reversed(members)):
            assert run(client, [("SMEMBERS", key) for key in range(1_500)]) == [[each] for each in of_other]
        # With a run for each key beyond 16 MiB, the swap takes over a minute.
        assert node.processor_seconds() < 8 * PATIENCE


def test_a_long_queue_of_transactions_with_large_values_shares_its_batches():
    count = 200
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client, other = connect(node.resp), connect(node.resp, db=1)
        for key in range(count):
            client.set(key, b"v" * 500_000)
        assert other.dbsize() == 0
        loading = node.processor_seconds()
        assert run(client, [("MOVE", key, 1) for key in range(count)]) == [1] * count
        # Batches that fetch all they can, and commit a few requests, take ten times as long as the load.
        assert node.processor_seconds() - loading < 5 * loading, loading


def test_a_script_does_not_fetch_the_values_that_it_only_declares():
    keys = [f"key{number}" for number in range(300)]
    with Cluster(1, "rocksdb", SPREAD) as cluster:
        client = connect(cluster.nodes[0].resp)
        for key in keys:
            client.set(key, b"v" * 1_000_000)
        count = "local n = 0 for _, key in ipairs(KEYS) do n = n + redis.call('del', key) end return n"
        assert client.eval(count, len(keys), *keys) == len(keys)


def crossing_findings(node, headers=None):
    findings = json.loads(http("GET", node.http, "/cluster/findings", headers=headers)[1])["findings"]
    return [each for each in findings if each["kind"] == "crossing_prefix"]


def test_the_doctor_names_a_prefix_that_keeps_crossing_groups_and_its_remedy_works():
    def work(port, prefix):
        script = "return redis.call('hincrby', ARGV[1] .. redis.call('incr', KEYS[1]) % 50, 'runs', 1)"
        keys = [prefix + name for name in ("id", "wait", "active", "events", "meta")]
        run(connect(port), [("EVAL", script, len(keys), *keys, prefix)] * 600)

    def work_at_all_nodes(prefix):
        threads = [threading.Thread(target=work, args=(node.resp, prefix)) for node in cluster.nodes]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    with Cluster(3, flags=SPREAD) as cluster:
        cluster.ctl("balance", "off")
        work_at_all_nodes("{jobs:mail}:")
        assert connect(cluster.nodes[0].resp).get("{jobs:mail}:id") == b"1800"
        assert cluster.metric_sum("fluxkv_txn_committed_total") == 0 and not crossing_findings(cluster.nodes[0])
        work_at_all_nodes("jobs:mail:")
        for node in cluster.nodes:
            (finding,) = crossing_findings(node)
            assert "'jobs:mail:'" in finding["title"] and "'{jobs:mail}:'" in finding["cause"], finding
        admin = connect(cluster.nodes[0].resp)
        admin.execute_command("ACL", "SETUSER", "monitor", "on", ">secret", "+info")
        assert not crossing_findings(cluster.nodes[0], {"Authorization": "Basic bW9uaXRvcjpzZWNyZXQ="})


def test_the_doctor_names_only_prefixes_that_have_all_keys_of_their_requests():
    script = "redis.call('incr', KEYS[1]) return redis.call('incr', 'total' .. ARGV[1])"
    with Cluster(1, flags=SPREAD) as cluster:
        client = connect(cluster.nodes[0].resp)
        run(client, [("EVAL", script, 1, f"visitor:{n}", n % 9) for n in range(3_000)])
        run(client, [("COPY", f"user:{n}:profile", f"user:{n}:log") for n in range(4_000)])
        (finding,) = wait_for("a finding", lambda: crossing_findings(cluster.nodes[0]))
        assert "visitor" not in finding["title"] and "'user:{*}:'" in finding["cause"], finding


def test_a_small_change_of_a_large_sorted_set_over_groups_does_not_fetch_it():
    chance, members = random.Random(3), [b"player:%029d" % n for n in range(150_000)]
    with Cluster(1, flags=SPREAD) as cluster:
        node, client = cluster.nodes[0], connect(cluster.nodes[0].resp)
        for first in range(0, len(members), 5_000):
            client.zadd("board", {member: chance.randrange(10**7) for member in members[first:first + 5_000]})
        loading = node.processor_seconds()
        for member in chance.sample(members, 100):
            run(client, [*(("INCR", key) for key in KEYS), ("ZADD", "board", chance.randrange(10**7), member)], True)
        assert client.zcard("board") == len(members)
        # With the whole set for each request, they take four times as long as the load.
        assert node.processor_seconds() - loading < loading, loading


def test_a_difference_with_many_small_sets_walks_them():
    chance = random.Random(4)
    names = [f"small{n}" for n in range(1_000)]
    with Cluster(1) as cluster, RedisServer() as peer:
        node, ours, theirs = cluster.nodes[0], connect(cluster.nodes[0].resp), connect(peer.port)
        fills = [("SADD", "all", *range(first, first + 5_000)) for first in range(0, 60_000, 5_000)]
        fills += [("SADD", name, *chance.sample(range(70_000), chance.choice((1, 3, 40)))) for name in names]
        fills += [("SADD", "larger", *range(50_000, 120_000))]
        assert run(ours, fills) == run(theirs, fills)
        loading = node.processor_seconds()
        differences = [("SDIFFSTORE", "d", "all", *names, "larger"), ("SORT", "d"),
                       ("ZDIFFSTORE", "z", 1_002, "all", "larger", *names), ("ZRANGE", "z", 0, -1)]
        assert run(ours, differences) == run(theirs, differences)
        # A question to each set for each member takes twenty times as long as the load.
        assert node.processor_seconds() - loading < 5 * loading, loading
