"""Goal: a watch shows a user no names of keys that the user may not read."""
import base64
import json
import urllib.request

import redis

from cluster import Cluster


def test_a_cleared_range_names_no_other_keys():
    with Cluster(1, flags=["--groups", "2"]) as cluster:
        node = cluster.nodes[0]
        cluster.ctl("keyspace", "create", "log", "--kind", "range", "--split-at", "secret:alice", "shop:5", "staff:bob")
        cluster.ctl("keyspace", "feed", "log", "on")
        admin = redis.Redis(port=node.resp, db="log")
        admin.execute_command("ACL", "SETUSER", "shop", "on", ">x", "~shop:*", "+@all")

        def watch(query):
            request = urllib.request.Request(f"http://127.0.0.1:{node.http}/watch?keyspace=log&prefix=shop:&{query}",
                                             headers={"Authorization": "Basic " + base64.b64encode(b"shop:x").decode()})
            with urllib.request.urlopen(request, timeout=10) as answer:
                return [json.loads(line[6:]) for line in answer if line.startswith(b"data: ")]

        begin = next(event["resolved"] for event in watch("until=now") if "resolved" in event)
        admin.flushdb()
        cleared = sorted((event["start"], event.get("end")) for event in watch(f"from={begin}&until=now")
                         if event.get("op") == "clear")
        assert cleared == [("shop:", "shop:5"), ("shop:5", "shop;")], cleared
