"""Goal: a full cache takes every write, loses the keys that its policy names, and loses nothing else."""
import json

import redis

from backups import Repository
from cluster import Cluster, wait_for
from gateway import Gateway
from test_as_of import begin_feed
from test_redis import Raw, RedisServer
from upgrade.fixtures import open_fixture

MIB = 2**20
VALUE = b"v" * 10_000
LIMIT = ["--max-memory", "64MiB"]
TWICE_THE_LIMIT = 13_000  # values


def connect(server, db=0, **options):
    return redis.Redis(port=server.resp, db=db, socket_timeout=20, **options)


def names(prefix, count):
    return [f"{prefix}:{number:06}" for number in range(count)]


def fill(client, keys, between=lambda: None, **options):
    """A write that is refused raises an error."""
    for first in range(0, len(keys), 100):
        pipeline = client.pipeline(transaction=False)
        for key in keys[first:first + 100]:
            pipeline.set(key, VALUE, **options)
        pipeline.execute()
        between()


def kept(client, keys):
    return client.exists(*keys) / len(keys)


def policy_of(client):
    return client.config_get("maxmemory-policy").get("maxmemory-policy")


def refused(client, why, *command):
    try:
        client.execute_command(*command)
    except redis.RedisError as error:
        assert why in str(error), (command, error)
    else:
        raise AssertionError(f"{command} was not refused")


def set_policy(cluster, keyspace, policy):
    cluster.ctl("keyspace", "eviction", keyspace, policy)
    for node in cluster.running():
        wait_for("the policy", lambda n=node: policy in cluster.ctl("keyspace", "eviction", keyspace, through=[n]))


def test_the_policy_is_set_as_in_redis():
    with RedisServer() as server, Cluster(1, flags=["--workers", "2"]) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        policies = ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "ALLKEYS-LFU",
                    "allkeys-random", "noeviction"]
        for ours in Raw(node.resp), Raw(gateway.resp):
            theirs = Raw(server.port)
            for policy in policies:
                for line in f"CONFIG SET maxmemory-policy {policy}", "CONFIG GET maxmemory-pol*":
                    assert ours.send(line) == theirs.send(line), line
                assert f"maxmemory_policy:{policy.lower()}\r\n".encode() in ours.send("INFO memory")

        client = connect(node)
        refused(client, "one of the following", "CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "lru")
        assert client.config_get("maxmemory") == {"maxmemory": "0"}
        client.execute_command("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "volatile-ttl")
        assert client.config_get("maxmemory*") == {"maxmemory": str(2**30), "maxmemory-policy": "volatile-ttl"}

        connect(gateway, db=1).config_set("maxmemory-policy", "allkeys-lru")
        assert cluster.ctl("keyspace", "eviction", "1") == "allkeys-lru\n" and policy_of(client) == "volatile-ttl"
        assert "no keyspace" in cluster.ctl("keyspace", "eviction", "other", "allkeys-lru", ok=False)
        client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@admin")
        for server_of_app in node, gateway:
            app = connect(server_of_app, username="app", password="secret")
            refused(app, "permission", "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
            assert app.info("memory")["maxmemory_policy"] == "volatile-ttl"

        with Repository() as repository, Cluster(1) as restored:
            repository.create(cluster)
            repository.restore(restored, "--yes")
            assert restored.ctl("keyspace", "eviction", "1") == "allkeys-lru\n"
        node.kill()
        node.start()
        cluster.wait_ready()
        assert policy_of(connect(node, db=1)) == "allkeys-lru"
        cluster.ctl("keyspace", "drop", "1", "--yes")
        assert policy_of(connect(node, db=1)) == "noeviction"


def test_rocksdb_and_cluster_version_1_refuse_a_policy():
    with Cluster(1, "rocksdb") as cluster:
        client = connect(cluster.nodes[0])
        refused(client, "needs --engine memory", "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        assert "needs --engine memory" in cluster.ctl("keyspace", "eviction", "default", "volatile-lru", ok=False)
        assert client.config_set("maxmemory-policy", "noeviction")
    cluster, _ = open_fixture("1053ce1/memory-log")
    with cluster:
        cluster.start()
        client = cluster.client()
        refused(client, "needs cluster version 2", "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        refused(client, "needs cluster version 2", "CLIENT", "TRACKING", "ON")
        assert client.config_set("maxmemory-policy", "noeviction")


def test_a_volatile_policy_evicts_only_keys_with_a_deadline():
    with Cluster(1, flags=LIMIT) as cluster:
        client = connect(cluster.nodes[0])
        lasting, late, soon = names("lasting", 500), names("late", 500), names("soon", 6000)
        client.config_set("maxmemory-policy", "volatile-ttl")
        fill(client, lasting)
        fill(client, late, ex=2000)
        fill(client, soon, ex=1000)
        wait_for("eviction", lambda: client.dbsize() < 6000)
        assert kept(client, lasting + late) == 1 and kept(client, soon[:500]) == 0 and kept(client, soon[-500:]) == 1

        # With no key left that has a deadline, the node is full like any other.
        client.execute_command("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "volatile-lfu")
        wait_for("the end of eviction", lambda: cluster.metric_sum("fluxkv_memory_can_evict") == 0)
        assert client.dbsize() == len(lasting) and kept(client, lasting) == 1
        client.config_set("maxmemory", len(lasting) * len(VALUE))
        refused(client, "OOM", "SET", "more", "1")


def test_the_fullest_voter_sets_the_pace_and_its_reads_count():
    with Cluster(flags=["--groups", "1"]) as cluster:
        set_policy(cluster, "default", "allkeys-lru")
        leader, follower = cluster.leader(), cluster.follower()
        writer, reader, sessions = connect(leader), connect(follower), connect(leader, db=1)
        reader.config_set("maxmemory", 64 * MIB)
        fill(sessions, names("session", 200))
        read, scripted, unused = names("read", 100), names("scripted", 100), names("unused", 100)
        fill(writer, read + scripted + unused)

        def use():
            reader.mget(read)
            reader.eval("for _, key in ipairs(KEYS) do redis.call('strlen', key) end", len(scripted), *scripted)
        fill(writer, names("cold", TWICE_THE_LIMIT), between=use)
        wait_for("room at the follower", lambda: reader.info("memory")["used_memory"] < 64 * MIB)
        assert min(kept(writer, read), kept(writer, scripted)) > 0.9 and kept(writer, unused) < 0.2
        assert sessions.dbsize() == 200 and writer.dbsize() > 1500
        written = TWICE_THE_LIMIT + 300
        wait_for("the count", lambda: cluster.metric_sum("fluxkv_evicted_keys_total") == written - writer.dbsize() ==
                 sum(connect(node).info("stats")["evicted_keys"] for node in cluster.nodes))


def test_a_cache_goes_on_through_moves_elections_and_snapshots():
    with Cluster(flags=[*LIMIT, "--groups", "2", "--workers", "2", "--snapshot-log-bytes", "8MiB"]) as cluster:
        cluster.ctl("balance", "off")
        set_policy(cluster, "default", "allkeys-lru")
        away = cluster.leader()
        stays = next(node for node in cluster.nodes if node is not away)
        client, keys = connect(stays), names("key", TWICE_THE_LIMIT)
        fill(client, keys[:6000])
        assert away.terminate() == 0
        shard = json.loads(cluster.ctl("-o", "json", "shard", "list"))[0]
        cluster.ctl("shard", "move", str(shard["id"]), str(3 - shard["group"]))
        fill(client, keys[6000:10_000])
        away.start()
        fill(client, keys[10_000:])
        cluster.wait_ready()

        def is_settled():
            groups = [[(group["applied_index"], group["keys"]) for group in node.status()["groups"] if group["id"] != 0]
                      for node in cluster.nodes]
            has_room = all(connect(node).info("memory")["used_memory"] < 64 * MIB for node in cluster.nodes)
            return has_room and groups[0] == groups[1] == groups[2] and client.dbsize() < 6000
        wait_for("equal replicas within their limit", is_settled)
        assert client.dbsize() > 1500 and kept(client, keys[-500:]) > 0.9 and kept(client, keys[:500]) < 0.2


def test_feeds_events_and_indexes_learn_of_evictions():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0], decode_responses=True)
        client.config_set("notify-keyspace-events", "EA")
        client.execute_command("FT.CREATE", "by_n", "ON", "HASH", "PREFIX", 1, "doc:", "SCHEMA", "n", "NUMERIC")
        documents = names("doc", 50)
        for key in documents:
            client.hset(key, mapping={"n": 1, **{f"field{i}": "x" * 100 for i in range(200)}})
        client.rpush("list", *range(5000))
        begin_feed(cluster, "default")
        events = client.pubsub()
        events.psubscribe("__keyevent@0__:*")
        assert events.get_message(timeout=10)["type"] == "psubscribe"
        client.execute_command("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", 1)
        heard = [events.get_message(timeout=10) for _ in range(51)]
        assert sorted((each["channel"], each["data"]) for each in heard) == [
            ("__keyevent@0__:evicted", key) for key in documents + ["list"]]
        client.config_set("maxmemory", 0)
        assert client.dbsize() == 0 and client.execute_command("FT.SEARCH", "by_n", "@n:[1 1]") == [0]
        last = json.loads(cluster.ctl("-o", "json", "history", "list").splitlines()[-1])
        assert (last["op"], last["cause"]) == ("del", "evicted"), last


def test_scripts_transactions_and_backups_stay_whole_while_keys_are_evicted():
    """A follower has no room at all, so each key is chosen at the next chance, also while a slow script has it."""
    slow = """redis.call('set', KEYS[2], redis.call('append', KEYS[1], 'x'))
              for i = 1, 20000000 do end"""
    with Cluster(flags=["--groups", "2"]) as cluster, Repository() as repository:
        to_lead = {each["name"]: each["leaders"] for each in json.loads(cluster.ctl("-o", "json", "node", "list"))}
        full = next(node for node in cluster.nodes if to_lead[node.name] == 0)
        wait_for("the leaders", lambda: all(g["role"] == "follower" for g in full.status()["groups"] if g["id"] != 0))
        node = next(node for node in cluster.nodes if node is not full)
        client = connect(node)
        fill(connect(node, db=1), names("lasting", 100))
        client.execute_command(*"FT.CREATE users ON HASH PREFIX 1 user: SCHEMA mail TAG UNIQUE".split())
        with repository.agent(cluster):
            connect(full).execute_command("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-random")
            for round_ in range(8):
                pipeline = client.pipeline(transaction=False).set("{a}text", "abc")
                text, size = pipeline.eval(slow, 2, "{a}text", "{a}size").mget("{a}text", "{a}size").execute()[-1]
                assert text is None or size is None or len(text) == int(size), (text, size)
                for number in range(20):
                    both = client.pipeline().set("a", number).set("b", number).mget("a", "b").execute()[-1]
                    assert both == [b"%d" % number] * 2, both
                client.hset(f"user:{round_}", "mail", "the same")
                wait_for("eviction", lambda: client.dbsize() == 0)
        repository.create(cluster)
        repository.backup("verify")
        with Cluster(1) as restored:
            repository.restore(restored, "--yes")
            assert connect(restored.nodes[0]).dbsize() == 0 and connect(restored.nodes[0], db=1).dbsize() == 100


def test_every_node_shows_how_often_and_when_a_key_was_used():
    with Cluster(flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        clients = [connect(server) for server in (*cluster.nodes, gateway)]
        clients[0].mset({"hot": 1, "cold": 1})
        refused(clients[0], "LFU", "OBJECT", "FREQ", "hot")
        set_policy(cluster, "default", "allkeys-lfu")
        wait_for("old keys", lambda: clients[0].object("idletime", "cold") >= 2)
        for client in clients:
            wait_for("uses", lambda c=client: c.get("hot") and c.object("freq", "hot") >= 2)
            pipeline = client.pipeline(transaction=False).object("freq", "cold").object("freq", "absent")
            cold, absent, hot_idle, cold_idle = pipeline.object("idletime", "hot").object("idletime", "cold").execute()
            assert (cold, absent) == (0, None) and hot_idle < cold_idle


def test_large_values_are_evicted_beside_many_small_keys_with_earlier_deadlines():
    with Cluster(1, flags=["--max-memory", "128MiB", "--groups", "1"]) as cluster:
        sessions, cache = connect(cluster.nodes[0]), connect(cluster.nodes[0], db=1)
        for number in range(20):
            sessions.eval("for i = 1, 10000 do redis.call('SET', ARGV[1] .. ':' .. i, 1, 'EX', 1000) end", 0, number)
        cache.config_set("maxmemory-policy", "volatile-ttl")
        for key in names("page", 200):
            cache.set(key, bytes(MIB), ex=2000)
        wait_for("the limit", lambda: cache.dbsize() < 128, 5)
        assert sessions.dbsize() == 200_000 and cache.exists("page:000199") and not cache.exists("page:000000")
