"""Goal: lists, sets, sorted sets and streams reach watchers element by element, and survive DUMP and RESTORE."""
import json

import redis

from cluster import Cluster, http
from test_as_of import begin_feed, connect

ADDED = {
    "list": [{"op": "insert", "index": 0, "value": "a"}, {"op": "insert", "index": 1, "value": "b"}],
    "set": [{"op": "add", "member": "m"}],
    "zset": [{"op": "add", "member": "m", "score": "1.5"}],
    "stream": [{"op": "add", "id": "1-1", "pairs": [{"name": "f", "value": "v"}]}],
}


def changes(cluster, *command):
    return [line for line in map(json.loads, cluster.ctl("-o", "json", *command).splitlines()) if "key" in line]


def test_collections_reach_watchers_and_come_back_from_dumps():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        begin_feed(cluster, "default")
        client, binary = connect(node), redis.Redis(port=node.resp)
        client.rpush("list", "a", "b")
        client.sadd("set", "m")
        client.zadd("zset", {"m": 1.5})
        client.xadd("stream", {"f": "v"}, id="1-1")
        for key, elements in ADDED.items():
            binary.restore(f"copy:{key}", 0, binary.dump(key))
            [made] = changes(cluster, "history", key)
            [read] = changes(cluster, "watch", f"copy:{key}", "--snapshot", "--count", "1")
            for change in made, read:
                assert change["type"] == key and change["whole"] and change["elements"] == elements, change
                assert "fields" not in change and "value" not in change, change
            assert http("GET", node.http, f"/type/{key}")[0] == 200
            assert http("GET", node.http, f"/kv/{key}")[0] == http("GET", node.http, f"/fields/{key}")[0] == 409

        client.lpop("list")
        popped = changes(cluster, "history", "list")[-1]
        assert popped["cause"] == "lpop" and popped["elements"] == [{"op": "remove", "index": 0, "value": "a"}], popped
        assert "list (list) remove 0 a" in cluster.ctl("history", "list")


def test_a_pipeline_tells_the_same_edits_as_single_commands():
    commands = [line.format(n=n, m=n % 7).split() for n in range(40) for line in (
        "RPUSH list {n} " + "v" * 300, "LSET list 0 {n}", "LPOP list", "SADD set {n} {m}", "SREM set {m}",
        "ZADD zset {n} {m}", "ZINCRBY zset 1 {n}", "ZPOPMIN zset")]
    with Cluster(1) as cluster:
        begin_feed(cluster, "default")
        client = connect(cluster.nodes[0])
        pipeline = client.pipeline(transaction=False)
        for name, key, *rest in commands:
            client.execute_command(name, f"single:{key}", *rest)
            pipeline.execute_command(name, f"piped:{key}", *rest)
        pipeline.execute()
        for key in "list", "set", "zset":
            single, piped = ([(change["cause"], change.get("elements"))
                              for change in changes(cluster, "history", f"{way}:{key}")] for way in ("single", "piped"))
            assert piped == single and len(piped) >= 80, key


def test_a_swap_lists_the_fields_of_the_large_hashes_that_it_brings():
    fields = {f"f{number}" for number in range(600)}
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        begin_feed(cluster, "default")
        zero, one = (redis.Redis(port=node.resp, db=number) for number in (0, 1))
        one.hset("hash", mapping=dict.fromkeys(fields, 1))
        zero.hset("hash", "old", 0)
        for order in (0, 1), (1, 0):
            assert zero.swapdb(*order)
            assert {each["name"] for each in changes(cluster, "history", "hash")[-1].get("fields", ())} == fields, order
            assert zero.swapdb(*order)
