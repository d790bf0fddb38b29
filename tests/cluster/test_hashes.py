"""Goal: hashes outlive moves and restarts, reach watchers field by field, and no door shows one as a string."""
import json

import redis

from cluster import Cluster, http
from test_as_of import as_of, begin_feed, connect, mark


def refusal(client, *command):
    try:
        return f"no error: {client.execute_command(*command)}"
    except redis.ResponseError as error:
        return str(error)


def test_hashes_move_restart_and_are_no_strings():
    with Cluster(3, flags=["--groups", "2"]) as cluster:
        node = cluster.nodes[0]
        cluster.ctl("balance", "off")
        cluster.ctl("keyspace", "create", "1", "--shards", "1")
        begin_feed(cluster, "1", "--old-values")
        client, large = connect(node, db=1), {f"field{i}": str(i) * (i % 40) for i in range(2_000)}
        client.hset("large", mapping=large)
        client.set("small", "a string")
        as_string = mark(node, "1")
        client.pipeline().delete("small").hset("small", "z", 1).hset("small", "a", 2).execute()
        client.pipeline().hincrby("small", "n", 5).hdel("small", "a").expire("small", 1_000).execute()
        as_hash = mark(node, "1")
        script = "redis.call('hset', KEYS[1], 'new', 'v'); return #redis.call('hkeys', KEYS[1])"
        assert client.eval(script, 1, "large") == len(large) + 1
        large["new"] = "v"

        shard = next(s for s in json.loads(cluster.ctl("-o", "json", "shard", "list")) if s["keyspace"] == "1")
        cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 2 + 1))
        node.kill()
        node.start()
        cluster.wait_ready()
        client = connect(node, db=1)
        assert client.hgetall("large") == dict(client.hscan_iter("large", count=300)) == large
        assert list(client.hgetall("small").items()) == [("z", "1"), ("n", "5")] and client.ttl("small") > 0
        assert sorted(client.scan_iter(_type="hash")) == ["large", "small"]
        assert len({client.hrandfield("large") for _ in range(600)}) > 300, "a sample comes from one corner of the hash"
        client.hset("packed", mapping=dict.fromkeys(range(500, 0, -1), 1))
        assert client.hkeys("packed") == [str(number) for number in range(500, 0, -1)]
        assert len({client.hrandfield("packed") for _ in range(600)}) > 200 and client.delete("packed")
        assert "out of range" in refusal(client, "HRANDFIELD", "small", -10**15)

        assert refusal(client, "GET", "small").startswith("WRONGTYPE") and client.mget("small") == [None]
        assert http("GET", node.http, "/kv/small?keyspace=1")[0] == 409
        assert cluster.ctl("scan", "-k", "1", "small", "--values").strip() == "small"
        assert as_of(client, "small", as_string) == "a string"
        listener = client.pubsub()
        client.config_set("notify-keyspace-events", "Khg")
        listener.subscribe("__keyspace@1__:small")
        assert listener.get_message(timeout=10)["type"] == "subscribe"
        client.hdel("small", "z", "n")
        assert [listener.get_message(timeout=10)["data"] for _ in range(2)] == ["hdel", "del"]
        assert as_of(client, "small", as_hash).startswith("WRONGTYPE")

        lines = cluster.ctl("-o", "json", "history", "-k", "1", "small").splitlines()
        _, made, edited, gone = (change for change in map(json.loads, lines) if "key" in change)
        assert made["whole"] and made["fields"] == [{"name": "z", "value": "1"}, {"name": "a", "value": "2"}], made
        assert edited["type"] == "hash" and edited["fields"] == [{"name": "n", "value": "5"}, {"name": "a"}], edited
        assert not {"value", "value_base64", "old", "old_base64", "whole"} & {*edited, *gone}
        assert "small (hash) n=5 -a" in cluster.ctl("history", "-k", "1", "small")
        cluster.wait_converged()
