"""Goal: a keyspace keeps to its quota at every door, and the other keyspaces do not pay for it."""
import concurrent.futures
import time

from backups import Repository
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_admin import get
from test_grpc import Stub, refusal
from test_programs import connect, error_of


def wait_use(cluster, **wanted):
    for node in cluster.running():
        wait_for(f"{wanted} at {node.name}", lambda node=node: any(
            {"complete": True, **wanted}.items() <= use.items() for use in get(node, "/cluster/quotas")["quotas"]), 30)


def test_a_full_keyspace_refuses_growth_at_every_door_and_loses_nothing():
    for engine in ("memory", "rocksdb"):
        with Cluster(3, engine, ["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
            node = cluster.nodes[0]
            client, other = connect(node), connect(node, db=1)
            keys = {f"key:{number}": "v" * 1000 for number in range(200)}
            client.mset(keys)
            client.rpush("list", *["e" * 1000] * 200)
            other.set("outside", "v")
            cluster.ctl("quota", "set", "default", "--bytes", "100000")
            wait_use(cluster, full=True, keys=201)
            wait_for("the size", lambda: 400_000 < get(node, "/cluster/quotas")["quotas"][0]["bytes"] < 500_000)
            for door in map(connect, [*cluster.nodes, gateway]):
                for words in ("SET new v", "APPEND key:1 v", "RPUSH list e", "MSET a 1 b 2 c 3 d 4", "COPY key:1 new",
                              "EVAL redis.call('set',KEYS[1],1) 1 new", "EVAL redis.call('mset','a',1,'b',2) 2 a b"):
                    error = error_of(door.execute_command, *words.split())
                    assert "quota of 100000 bytes" in error, (words, error)
                for atomic in (True, False):
                    assert "quota" in error_of(door.pipeline(atomic).get("key:1").set("new", "v").execute)
                assert door.pipeline(False).set("new", "v").strlen("key:1").execute(False)[1] == 1000
                assert door.lpop("list") and door.expire("key:1", 1000)
            assert "quota" in error_of(other.move, "outside", 0)
            assert "quota" in error_of(other.eval, "redis.call('select', 0) redis.call('set', KEYS[1], 1)", 1, "new")
            assert http("PUT", node.http, "/kv/new", 1)[0] == gateway.ask("PUT", "/kv/new", "v").status == 507
            assert refusal(lambda: Stub(node).kv("Put", key=b"new", value=b"v"))[1] == "OUT_OF_MEMORY"
            assert other.set("more", "v") and other.dbsize() == 2 and client.dbsize() == 201
            assert "reached their quotas: default" in cluster.ctl("doctor")
            assert http("GET", node.http, "/metrics")[1].count("# HELP fluxkv_quota_") == 3
            assert cluster.metric_sum('fluxkv_quota_refusing{keyspace="default"}') == 3

            assert client.eval("return redis.call('del', KEYS[1])", 1, "list") == 1
            assert client.delete(*keys) == 200
            wait_use(cluster, full=False)
            assert client.set("new", "v")


def test_the_count_of_keys_survives_a_move_a_restart_and_a_restore():
    with Cluster(3, flags=["--groups", "2"]) as cluster, Repository() as repository:
        cluster.ctl("quota", "set", "default", "--keys", "100")
        connect(cluster.nodes[0]).mset({f"key:{number}": 1 for number in range(100)})

        def check(of):
            wait_use(of, full=True, keys=100, keys_max=100)
            client = connect(of.nodes[0])
            assert "quota of 100 keys" in error_of(client.set, "new", "v")
            assert client.incr("key:1") > 1
            replies = client.pipeline(False).set("key:2", 2).set("{key:2}new", 1).set("key:2", 3).execute(False)
            assert [reply is True for reply in replies] == [True, False, True], replies

        check(cluster)
        cluster.ctl("group", "remove", "2", "--yes", "--wait")
        check(cluster)
        for node in cluster.nodes:
            node.kill()
            node.start()
        cluster.wait_ready()
        check(cluster)
        repository.create(cluster)
        with Cluster(1) as copy:
            repository.restore(copy, "--yes")
            check(copy)
        cluster.ctl("quota", "set", "default", "--keys", "0")
        wait_for("the end of the quota", lambda: "no error" in error_of(connect(cluster.nodes[0]).set, "new", "v"))
        for words, why in [(("none", "--keys", "1"), "none"), (("default",), "at least one"),
                           (("default", "--keys", "-1"), "negative"), (("default", "--bytes", "512"), "give a unit")]:
            assert why in cluster.ctl("quota", "set", *words, ok=False)


def test_moves_drain_a_queue_but_make_only_so_many_keys():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        client.rpush("queue", *range(100))
        client.mset({"a": 1, "b": 1})
        client.sadd("set", 1, 2)
        cluster.ctl("quota", "set", "default", "--keys", "4")
        wait_use(cluster, full=True)
        for number in range(4):
            assert client.lmove("queue", f"taken {number}")
        wait_use(cluster, keys=8)
        assert "quota of 4 keys" in error_of(client.lmove, "queue", "new")
        assert "quota of 4 keys" in error_of(client.smove, "set", "new", 1)
        assert client.lmove("queue", "taken 0") and client.execute_command("LMPOP", 2, "queue", "none", "LEFT")


def test_commands_that_drain_queues_add_only_so_many_bytes():
    name = "n" * 10_000
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        adding = ("LMOVE queue {} LEFT LEFT", "XREADGROUP GROUP g {} STREAMS s >", "RENAME {1} {0}")
        for number, words in enumerate(adding):
            cluster.ctl("quota", "set", "default", "--bytes", "0")
            client.flushall()
            client.rpush("queue", *range(1000))
            client.xgroup_create("s", "g", mkstream=True)
            client.mset({f"key{each}": "v" * 200 for each in range(1000)})
            cluster.ctl("quota", "set", "default", "--bytes", str(100_000 + number))
            wait_use(cluster, full=True, bytes_max=100_000 + number)
            errors = (error_of(client.execute_command, *words.format(f"{each}{name}", f"key{each}").split())
                      for each in range(1000))
            assert 5 < next(each for each, error in enumerate(errors) if "quota" in error) < 500, words
            assert client.lpop("queue")


def test_rocksdb_notices_large_values_among_many_small_ones():
    with Cluster(1, "rocksdb") as cluster:
        client = connect(cluster.nodes[0])
        for batch in range(20):
            client.mset({f"{batch}:{number}": 1 for number in range(5000)})
        cluster.ctl("quota", "set", "default", "--bytes", "20000000")
        wait_use(cluster, keys=100_000)
        errors = (error_of(client.set, number, "v" * 100_000) for number in range(2000))
        taken = next(number for number, error in enumerate(errors) if "quota" in error)
        assert 150 < taken < 1000
        client.delete(*range(taken))
        wait_use(cluster, full=False)


def test_the_use_is_incomplete_without_a_quorum():
    with Cluster(3) as cluster:
        cluster.ctl("quota", "set", "default", "--keys", "4")
        wait_use(cluster, keys=0)
        for node in cluster.nodes[1:]:
            node.kill()
        wait_use(cluster, complete=False)


def test_a_cache_evicts_only_its_own_keys():
    for limit in ("--keys=500", "--bytes=550000"):
        with Cluster(3, flags=["--groups", "2"]) as cluster:
            cache, other = connect(cluster.nodes[0]), connect(cluster.nodes[1], db=1)
            for client in (cache, other):
                client.config_set("maxmemory-policy", "allkeys-lru")
            other.mset({f"key:{number}": 1 for number in range(1000)})
            cluster.ctl("quota", "set", "default", limit)
            wait_use(cluster, evicts=True)
            for batch in range(30):
                cache.mset({f"key:{batch}:{number}": "v" * 1000 for number in range(100)})
            wait_for("evictions", lambda: cache.dbsize() <= 550, 60)
            assert cache.dbsize() > 350 and other.dbsize() == 1000, cache.dbsize()
            assert ("larger than the quota" in error_of(cache.set, "large", "v" * 600_000)) == ("bytes" in limit)


def test_requests_wait_for_their_rate_and_none_fails():
    """Only lower bounds of the time are checked, which hold on any machine."""
    with Cluster(3) as cluster, Gateway(cluster) as gateway:
        node = cluster.follower()
        cluster.ctl("quota", "set", "default", "--rate", "100")
        wait_use(cluster, rate_max=100)
        stub = Stub(node)

        def pipeline(door):
            batch = connect(door).pipeline(False)
            for _ in range(250):
                batch.incr(f"count {door.resp}")
            assert batch.execute() == list(range(1, 251))

        def reads():
            batch = connect(gateway).pipeline(False)
            for number in range(250):
                batch.get(f"none {number}")
            assert batch.execute() == [None] * 250

        def over_http():
            assert {http("GET", node.http, "/kv/none")[0] for _ in range(250)} == {404}

        for work in (lambda: pipeline(node), over_http,
                     lambda: [stub.kv("Put", key=b"k", value=b"v") for _ in range(250)],
                     lambda: pipeline(gateway), reads):
            began = time.monotonic()
            work()
            assert time.monotonic() - began > 1.4


def test_gateways_that_share_a_rate_let_their_clients_wait():
    with Cluster(1) as cluster, Gateway(cluster) as one, Gateway(cluster) as other:
        cluster.ctl("quota", "set", "default", "--rate", "10")
        wait_use(cluster, rate_max=10)
        clients = [connect(gateway) for gateway in (one, other) for _ in range(80)]
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            assert sorted(pool.map(lambda client: client.incr("count"), clients)) == list(range(1, 161))
