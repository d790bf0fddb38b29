"""The console in a real browser (tests/console), the routes that it uses, and fluxctl doctor."""
import gzip
import http.client
import json
import os
import subprocess

import redis

from cluster import ROOT, Cluster, wait_for
from etcd_api import EtcdCluster

SCRIPTS = ROOT / "tests/console"


def run_script(name, nodes=(), password=""):
    assert (SCRIPTS / "node_modules").exists(), "run scripts/install-node-packages first"
    described = [{"name": node.name, "http": node.http, "resp": node.resp, "pid": node.process.pid} for node in nodes]
    subprocess.run(["node", str(SCRIPTS / name)], check=True, timeout=400,
                   env={**os.environ, "NODES": json.dumps(described), "PASSWORD": password})


def ask(node, method, path, body=None, **headers):
    """Returns the status, the headers and the body."""
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=20)
    connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
    with connection.getresponse() as response:
        return response.status, response.headers, response.read()


def get(node, path):
    status, _, body = ask(node, "GET", path)
    assert status == 200, body
    return json.loads(body)


def changes(node, query):
    status, _, body = ask(node, "GET", f"/watch?from=0&until=now&begin=no&{query}")
    assert status == 200, body
    events = [json.loads(line[6:]) for line in body.decode().splitlines() if line.startswith("data: ")]
    return [event for event in events if "op" in event]


def test_the_logic_of_the_page():
    run_script("logic.js")


def test_a_day_with_the_console():
    cluster = Cluster(3, flags=["--groups", "2", "--election-timeout", "1500ms"])
    for number, node in enumerate(cluster.nodes, 1):
        node.extra = ["--region", "east", "--zone", f"z{number}"]
    with cluster:
        cluster.ctl("keyspace", "create", "other")
        client = redis.Redis(port=cluster.nodes[0].resp)
        client.mset({"many:rare:1": 1, **{f"many:{number}": 1 for number in range(25_000)}})
        client.execute_command("acl", "setuser", "clerk", "on", ">pw", "~shop:*", "+@read")
        client.execute_command("acl", "setuser", "default", "resetpass", ">sésame: open")
        run_script("daily.js", cluster.nodes, "sésame: open")


def test_the_console_runs_commands_and_changes_users_settings_and_quotas():
    with Cluster(3, flags=["--groups", "2", "--election-timeout", "1500ms"]) as cluster:
        redis.Redis(port=cluster.nodes[0].resp).mset({"<b>large": "v" * 90_000,
                                                      **{f"k:{n}": "v" * n for n in range(3000)}})
        run_script("operate.js", cluster.nodes)


def test_the_console_shows_an_etcd_store():
    with EtcdCluster(1) as cluster:
        client = cluster.client()
        client.fill(300, b"secret")
        client.put(key=b"<b>leased\xff", lease=client.grant(TTL=900, ID=0xABC).ID)
        with client.watch() as watch:
            watch.create(key=b"k")
            run_script("etcd.js", cluster.nodes)


def test_the_console_explains_an_outage():
    with Cluster(3) as cluster:
        leader = cluster.leader()
        run_script("outage.js", sorted(cluster.nodes, key=lambda node: node is leader))


def test_other_pages_can_neither_read_nor_change_anything():
    with Cluster(1, flags=["--http-hosts", "unused.test, Named.test"]) as cluster:
        run_script("other_pages.js", cluster.nodes)


def test_the_files_are_small_and_guarded():
    with Cluster(1) as cluster:
        node, total = cluster.nodes[0], 0
        for name in ("", "app.js", "app.css", "icon.svg"):
            _, headers, packed = ask(node, "GET", f"/console/{name}", Accept_Encoding="gzip")
            assert gzip.decompress(packed) == ask(node, "GET", f"/console/{name}")[2]
            assert "default-src 'none'" in headers["Content-Security-Policy"]
            total += len(packed)
        assert total < 250_000
        assert ask(node, "GET", "/console/../status")[0] == 404
        assert get(node, "/")["name"] == "n1"


def test_parts_of_keys_over_http():
    for engine in ("memory", "rocksdb"):
        with Cluster(1, engine) as cluster:
            node = cluster.nodes[0]
            client = redis.Redis(port=node.resp)
            client.set("s", "0123456789", ex=1000)
            for wanted, answer in (("bytes=2-4", (206, b"234")), ("bytes=8-", (206, b"89")),
                                   ("bytes=8-99", (206, b"89")), ("bytes=4-2", (200, b"0123456789")),
                                   ("bytes=0-1,3-4", (200, b"0123456789"))):
                assert ask(node, "GET", "/kv/s", Range=wanted)[::2] == answer, wanted
            assert ask(node, "GET", "/kv/s", Range="bytes=10-")[0] == 416
            assert ask(node, "GET", "/kv/s", Range="bytes=2-4", If_Range='"1"')[0] == 200
            assert ask(node, "PUT", "/kv/s?ttl=keep", b"new")[0] == 204 and client.ttl("s") > 900

            assert ask(node, "PUT", "/field/h?name=%00", b"\xff")[0] == 204
            client.hset("h", mapping={"long": "v" * 5000, **{f"f{number}": number for number in range(1000)}})
            fields, cursor = [], "0"
            while cursor is not None:
                page = get(node, f"/fields/h?cursor={cursor}")
                fields, cursor = fields + page["fields"], page["cursor"]
            assert len(fields) == page["count"] == 1002
            assert {"name_base64": "AA==", "value_base64": "/w=="} in fields
            assert {"name": "long", "value_bytes": 5000} in fields
            _, headers, value = ask(node, "GET", "/field/h?name=long")
            assert value == b"v" * 5000
            assert ask(node, "PUT", "/ttl/h?ttl=50000", If_Match=headers["ETag"])[0] == 204 and client.ttl("h") > 30
            client.hset("h", "f1", "theirs")
            for method, path in (("PUT", "/field/h?name=f1"), ("DELETE", "/field/h?name=f1"), ("DELETE", "/ttl/h")):
                assert ask(node, method, path, If_Match=headers["ETag"])[0] == 412, path
            assert client.hget("h", "f1") == b"theirs" and client.ttl("h") > 0
            assert ask(node, "DELETE", "/ttl/h")[0] == 204 and client.ttl("h") == -1
            assert ask(node, "DELETE", "/field/h?name=f1")[0] == 204 and not client.hexists("h", "f1")
            for status, method, path in ((404, "PUT", "/ttl/none?ttl=5"), (400, "PUT", "/ttl/h?ttl=0"),
                                         (409, "GET", "/fields/s"), (409, "PUT", "/field/s?name=f"),
                                         (400, "GET", "/field/h"), (404, "GET", "/field/h?name=none"),
                                         (400, "GET", "/fields/h?limit=0"), (412, "GET", "/watch?begin=no")):
                assert ask(node, method, path)[0] == status, path


def test_a_costly_pattern_ends_its_page_early():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        keys = ["{a}" + "a" * 60_000 + end for end in "xyz"]
        redis.Redis(port=node.resp).mset(dict.fromkeys(keys, 1))
        found, cursor, pages = [], "", 0
        while cursor is not None:
            page = json.loads(ask(node, "POST", "/long", f"GET /kv?match={{a}}{'a' * 300}*z&cursor={cursor}\n")[2])
            found, cursor, pages = found + [item["key"] for item in page["items"]], page["cursor"], pages + 1
        assert found == keys[2:] and pages >= 3


def test_the_history_of_one_key():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        cluster.ctl("keyspace", "feed", "default", "on", "--old-values")
        client = redis.Redis(port=node.resp)
        assert changes(node, "key=a") == []
        for key, value in (("a", "12345"), ("ab", "x"), ("a", "678")):
            client.set(key, value)
        client.flushall()
        first, second, cleared = changes(node, "key=a&value_bytes_max=3")
        assert (first["value"], first["value_bytes"], cleared["op"]) == ("123", 5, "clear")
        assert (second["value"], second["old"], second["old_bytes"]) == ("678", "123", 5)
        assert "value_bytes" not in second


def test_the_new_routes_need_their_rights():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        client.hset("own", "f", "v")
        client.execute_command("acl", "setuser", "u", "on", ">pw", "~own", "+@read", "+flux.watch")
        login = "Basic dTpwdw=="
        assert json.loads(ask(node, "GET", "/whoami", Authorization=login)[2]) == {"name": "u"}
        assert b"#" not in ask(node, "GET", "/users")[2], "the hashes of passwords stay secret"
        for status, line in ((200, "GET /fields/own"), (200, "GET /field/own?name=f"),
                             (412, "GET /watch?key=own&begin=no"), (403, "GET /fields/other"),
                             (403, "GET /field/other?name=f"), (403, "PUT /field/own?name=f"),
                             (403, "DELETE /field/own?name=f"), (403, "PUT /ttl/own?ttl=1"), (403, "DELETE /ttl/own"),
                             (403, "GET /watch?key=other"), (403, "GET /watch?prefix=own"), (403, "GET /kv?match=own"),
                             (403, "GET /users"), (403, "GET /cluster/findings"), (403, "GET /cluster/samples"),
                             (403, "GET /cluster/load"), (403, "GET /cluster/slow"), (403, "GET /kv/other"),
                             (400, "GET /%6bv/other"), (400, "PUT /%74tl/?ttl=1")):
            assert ask(node, *line.split(), Authorization=login)[0] == status, line
            assert ask(node, "POST", "/long", f"{line}\n", Authorization=login)[0] == status, line
        client.execute_command("acl", "setuser", "default", "resetpass", ">secret")
        for status, line in ((200, "GET /console/"), (401, "GET /whoami"), (401, "POST /long")):
            assert ask(node, *line.split())[0] == status, line


def test_any_node_has_the_measurements_and_findings_of_all():
    with Cluster(3, flags=["--groups", "2", "--workers", "2"]) as cluster:
        first, busy, last = cluster.nodes
        client = redis.Redis(port=busy.resp)
        slot = client.execute_command("cluster", "keyslot", "hot")
        hot = next(each for each in get(first, "/cluster")["shards"] if each["slots"][0] <= slot <= each["slots"][1])

        def is_measured():
            client.incr("hot")
            load, samples = get(first, "/cluster/load"), get(first, "/cluster/samples")["nodes"]
            loaded = {row["first_shard"] for column in load["columns"]
                      for row, operations in zip(load["rows"], column["operations_per_second"]) if operations > 5}
            return loaded == {hot["id"]} and len(samples) == 3 and all(
                max(samples[1][name], default=0) > 5
                for name in ("requests_per_second", "request_p99_us", "sync_p99_us"))
        wait_for("the measurements", is_measured, 60)
        assert all(node["at_ms"] == [] for node in get(first, f"/cluster/samples?after_ms={2 ** 60}")["nodes"])
        assert [shard["id"] for shard in get(first, "/cluster?first_shard=1&shards_max=2")["shards"]] == [
            shard["id"] for shard in get(first, "/cluster")["shards"][1:3]]

        cluster.ctl("keyspace", "create", "streams")
        for name, state in (("junk", "[1"), ("audit", '{"sinks": [{"place": "65536"}]}')):
            wait_for("the keyspace", lambda: ask(first, "PUT", f"/kv/{name}/state?keyspace=streams", state)[0] == 204)
        wait_for("the finding", lambda: "Nobody delivers the stream audit" in cluster.ctl("doctor"))
        last.kill()
        busy.pause()
        findings = get(first, "/cluster/findings")["findings"]
        assert [each["kind"] for each in findings[:3]] == ["no_quorum", "node_silent", "node_silent"], findings
        done = subprocess.run([str(cluster.bin / "fluxctl"), f"--endpoints=127.0.0.1:{first.http}", "doctor"],
                              capture_output=True, text=True, timeout=60)
        assert done.returncode == 1 and all(each["title"] in done.stdout and each["command"] in done.stdout
                                            for each in findings[:3]), done


def test_the_command_for_a_lost_quorum_works_at_a_restarted_node():
    with Cluster(4) as cluster:
        first, *lost, last = cluster.nodes
        assert redis.Redis(port=first.resp).set("kept", "yes")
        for node in (*lost, first):
            node.kill()
        wait_for("the restart", first.start().status)

        def with_both_survivors():
            answer = get(first, "/cluster/findings")
            return answer if answer["findings"][0]["command"].endswith("--keep n1,n4") else None
        answer = wait_for("the finding", with_both_survivors)
        assert [node["name"] for node in answer["cluster"]["nodes"]] == ["n1", "n2", "n3", "n4"]
        subprocess.run([str(cluster.bin / "fluxctl"), *answer["findings"][0]["command"].split()[1:], "--yes"],
                       check=True, capture_output=True, timeout=120)
        assert redis.Redis(port=last.resp).get("kept") == b"yes"


test_the_console_explains_an_outage.alone = True
test_the_files_are_small_and_guarded.quick = test_parts_of_keys_over_http.quick = True
