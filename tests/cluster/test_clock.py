"""Goal: after the clocks of all nodes were a year ahead, `fluxctl clock repair` makes expiry right again."""
import json
import urllib.request

import redis

from cluster import Cluster, wait_for
from test_shards import add_group
from test_startup import preload

YEAR = 365 * 86_400
# With the seconds that they live beyond 1,000. One step of a repair cannot move all; some stay after the wrong time.
FIELDS = {f"f{number}": number % 2 * 2 * YEAR for number in range(2_500)}


def restart(cluster, ahead):
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        preload(node, "wrong_clock", CLOCK_AHEAD=str(ahead))
        node.start()
    cluster.wait_ready()
    return redis.Redis(port=cluster.nodes[0].resp, socket_timeout=10)


def repaired(cluster, node):
    answer = json.loads(cluster.ctl("-o", "json", "clock", "repair", through=[node]))
    return [group["repaired"] for group in answer["groups"]]


def version_of(cluster, key):
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.nodes[0].http}/kv/{key}", timeout=10) as answer:
        return int(answer.headers["ETag"].strip('"'))


def check_expiry(client):
    keys = [f"short{number}" for number in range(20)]
    for key in keys:
        client.set(key, 1, px=200)
    assert client.eval("redis.call('SET', KEYS[1], 1, 'PX', 200) return redis.call('PTTL', KEYS[1])", 1, "lua") == 200
    wait_for("the expiry", lambda: client.exists("lua", *keys) == 0)
    assert 2 * YEAR - 300 < client.ttl("before") <= 2 * YEAR
    pipeline = client.pipeline(transaction=False)
    for key in ["hash", *(f"during{number}" for number in range(5_000))]:
        pipeline.ttl(key)
    assert all(700 < seconds <= 1_000 for seconds in pipeline.execute())
    left = client.execute_command("HTTL", "fields", "FIELDS", len(FIELDS), *FIELDS)
    assert all(700 < seconds - extra <= 1_000 for seconds, extra in zip(left, FIELDS.values())), left[:5]
    assert 700 < client.ttl("fields") - 3 * YEAR <= 1_000
    assert 2 * YEAR - 300 < client.execute_command("HTTL", "old fields", "FIELDS", 1, "f")[0] <= 2 * YEAR
    assert client.ttl("lasting") == -1 and client.hlen("hash") == 500 and not client.exists("gone")


def check_repair(cluster):
    client = redis.Redis(port=cluster.nodes[0].resp)
    client.set("before", 1, ex=2 * YEAR)
    client.set("gone", 1, ex=1_000)
    client.execute_command("HSETEX", "old fields", "EX", 2 * YEAR, "FIELDS", 1, "f", 1)
    assert repaired(cluster, cluster.nodes[0]) == [False]
    restart(cluster, YEAR).set("lasting", 1)
    client = restart(cluster, 0)
    pipeline = client.pipeline(transaction=False)
    for number in range(5_000):
        pipeline.set(f"during{number}", 1, ex=1_000)
    for field, extra in FIELDS.items():
        pipeline.execute_command("HSETEX", "fields", "EX", 1_000 + extra, "FIELDS", 1, field, 1)
    pipeline.expire("fields", 1_000 + 3 * YEAR)
    pipeline.hset("hash", mapping={f"f{number}": 1 for number in range(500)}).expire("hash", 1_000).execute()
    wrong = version_of(cluster, "during0")
    follower = next((node for node in cluster.nodes if not node.leads()), cluster.nodes[0])
    assert repaired(cluster, follower) == [True]
    assert repaired(cluster, follower) == [False]
    check_expiry(client)
    client.set("lasting", 2)
    assert version_of(cluster, "lasting") > wrong
    # A key with a deadline is not taken for expired when it is written again.
    cluster.ctl("keyspace", "feed", "default", "on")
    cluster.ctl("history", "lock")
    client.set("lock", 1, ex=1_000)
    client.set("lock", 2, ex=1_000)
    assert "expire" not in cluster.ctl("history", "lock").replace("expires", "")
    # A group that gets shards takes over their versions, but not the time of those.
    add_group(cluster)
    check_expiry(client)
    for node in cluster.nodes:
        assert redis.Redis(port=node.resp).save()
    check_expiry(restart(cluster, 0))


def test_a_repair_makes_expiry_right_again():
    for nodes, engine in ((3, "memory"), (1, "rocksdb")):
        with Cluster(nodes, engine, flags=["--groups", "1"]) as cluster:
            check_repair(cluster)


def test_feeds_of_several_groups_go_on_after_a_repair():
    with Cluster(1, flags=["--groups", "3", "--notify-keyspace-events", "E$"]) as cluster:
        restart(cluster, YEAR).set("a", 1)
        client = restart(cluster, 0)
        assert True in repaired(cluster, cluster.nodes[0])
        subscriber = client.pubsub()
        subscriber.subscribe("__keyevent@0__:set")
        assert subscriber.get_message(timeout=20)["type"] == "subscribe"
        for key in [b"a"] * 5 + [b"k%d" % number for number in range(10)]:
            client.set(key, 1, ex=1_000)
            assert subscriber.get_message(timeout=20)["data"] == key
            assert 900 < client.ttl(key) <= 1_000


def test_a_second_repair_keeps_the_deadlines_from_between_the_jumps():
    with Cluster(1) as cluster:
        for number, ahead in enumerate((3_600, 1_800, 5_400)):
            restart(cluster, ahead).set("wrong", 1)
            client = restart(cluster, 0)
            assert repaired(cluster, cluster.nodes[0]) == [True]
            client.set(f"healthy{number}", 1, ex=7_200)
        assert all(client.ttl(f"healthy{number}") > 7_000 for number in range(3))
