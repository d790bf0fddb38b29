"""Goal: a read of the past returns what the key was then, or says why that is not known."""
import datetime
import json
import random
import re
import urllib.request

import redis

from cluster import Cluster, http, wait_for


def connect(node, **login):
    return redis.Redis(port=node.resp, decode_responses=True, socket_timeout=10, **login)


def as_of(client, key, at):
    """Returns the value, or the text of the error."""
    try:
        return client.execute_command("GET", key, "as", "OF", at)
    except redis.ResponseError as error:
        return str(error)


def mark(node, keyspace="default"):
    """Returns a version between the earlier and the later writes of a keyspace that is in one group."""
    request = urllib.request.Request(f"http://127.0.0.1:{node.http}/kv/mark?keyspace={keyspace}", data=b"", method="PUT")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as response:
        return int(response.headers["ETag"].strip('"'))


def begin_feed(cluster, keyspace, *flags):
    cluster.ctl("keyspace", "feed", keyspace, "on", *flags)
    cluster.ctl("history", "-k", keyspace, "any")  # ends when all groups have begun the feed


def test_every_past_state_is_found_after_moves():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        node, keys = cluster.nodes[0], ["k", "k1", "k2", "other"]
        cluster.ctl("balance", "off")
        for name, flags in (("1", []), ("2", ["--old-values"])):
            cluster.ctl("keyspace", "create", name, "--shards", "1")
            begin_feed(cluster, name, *flags)
            client, states, chance = connect(node, db=name), {}, random.Random(name)
            client.flushdb()  # so the feed knows all keys
            for step in range(60):
                key = chance.choice(keys)
                client.execute_command(*chance.choice(
                    [("SET", key, step), ("INCR", key), ("DEL", key), ("MSET", key, -1, key, step), ("EXPIRE", key, 1000)]))
                if step % 25 == 24:
                    client.flushdb()
                if step % 15 == 7:
                    wait_for("the end of the last move", lambda: "running" not in cluster.ctl("plan", "list"))
                    shard = next(s for s in json.loads(cluster.ctl("-o", "json", "shard", "list")) if s["keyspace"] == name)
                    cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1))
                states[mark(node, name)] = client.mget(keys)
            reader = connect(cluster.nodes[1], db=name)
            for version, values in states.items():
                assert [as_of(reader, key, version) for key in keys] == values, (name, version, values)


def test_a_key_is_there_until_its_deadline():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        begin_feed(cluster, "default", "--old-values")
        client.set("k", "short", px=50)
        wait_for("expiry", lambda: not client.exists("k"))
        expires = re.search(r'"expires":"(.*?)"', cluster.ctl("-o", "json", "history", "k"))[1]
        earlier = (datetime.datetime.fromisoformat(expires) - datetime.timedelta(milliseconds=1)).isoformat("T", "milliseconds")
        for _ in range(2):
            assert (as_of(client, "k", earlier), as_of(client, "k", expires)) == ("short", None)
            client.set("k", "again")
        as_in_sql = [text.replace("T", " ")[:23] for text in (earlier, expires)]
        assert [as_of(client, "k", at) for at in as_in_sql] == ["short", None]
        assert cluster.ctl("get", "k", "--at", as_in_sql[0]).strip() == "short"
        assert "no time zone" in as_of(client, "k", as_in_sql[0][:19])


def test_an_unknown_past_is_an_error():
    with Cluster(1, flags=["--groups", "1"]) as cluster:
        node = cluster.nodes[0]
        client = connect(node)
        client.mset({"still": "1", "k": "1"})
        first = mark(node)
        client.set("k", "2")
        assert as_of(client, "still", first) == "1" and "keeps no changes" in as_of(client, "k", first)
        begin_feed(cluster, "default")
        second = mark(node)
        client.set("k", "3")
        assert "do not reach back" in as_of(client, "k", first) and "--old-values" in as_of(client, "k", second)
        begin_feed(cluster, "default", "--old-values", "--bytes", "1MiB")
        wait_for("the new feed", lambda: "do not reach back" in as_of(client, "k", second))
        third = mark(node)
        client.delete("k")
        assert as_of(client, "k", third) == "3" and as_of(client, "never", third) is None
        assert http("GET", node.http, f"/kv/k?at={third}") == (200, "3")
        for query, code in ((f"never?at={third}", 404), (f"k?at={first}", 412), ("k?at=then", 400), ("k?at=2999-01-01T00:00:00Z", 400)):
            assert http("GET", node.http, f"/kv/{query}")[0] == code, query
        pipeline = client.pipeline(transaction=False).set("k", "4").execute_command("GET", "k", "AS", "OF", third)
        assert pipeline.incr("k").get("k").execute() == [True, "3", 5, "5"]
        for words in (["AS", "OF"], ["AS", "IF", third]):
            (error,) = client.pipeline(transaction=False).execute_command("GET", "k", *words).execute(raise_on_error=False)
            assert "wrong number of arguments for 'get'" in str(error)
        client.flushall()
        assert "was flushed" in as_of(client, "still", third)
        for _ in range(30):
            client.set("large", "x" * 50_000)
        assert "do not reach back" in as_of(client, "k", third)


def test_the_past_needs_the_right_to_watch():
    with Cluster(1, flags=["--groups", "1"]) as cluster:
        node = cluster.nodes[0]
        client = connect(node)
        client.mset({"own": "1", "other": "2"})
        at = mark(node)
        client.execute_command("ACL", "SETUSER", "eve", "on", ">secret", "~own", "+get")
        eve = connect(node, username="eve", password="secret")
        assert "flux.watch" in as_of(eve, "own", at)
        client.execute_command("ACL", "SETUSER", "eve", "+flux.watch")
        assert as_of(eve, "own", at) == "1" and "no permissions" in as_of(eve, "other", at)
        client.execute_command("ACL", "SETUSER", "default", "-flux.watch")
        assert [http("GET", node.http, path)[0] for path in ("/kv/own", f"/kv/own?at={at}")] == [200, 401]
