"""Goal: whoever has curl can read and write keys, safely repeat a request, and never overwrites what he has not seen."""
import base64
import http.client
import json
import os
import pathlib
import re
import socket
import subprocess
import time
import urllib.parse

import redis

from cluster import Cluster
from etcd_api import EtcdCluster


def ask(node, method, target, body=None, **headers):
    """Returns (status, headers, body) of a request on a connection of its own."""
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=10)
    try:
        connection.request(method, target, body, {name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()
    finally:
        connection.close()


def code(answer):
    return json.loads(answer[2])["error"]["code"]


def path_of(key):
    return "/kv/" + urllib.parse.quote(key, safe="")


def test_keys_through_every_node():
    with Cluster(3) as cluster:
        one, two, three = cluster.nodes
        assert ask(one, "GET", "/kv/city")[0] == 404
        status, headers, body = ask(one, "PUT", "/kv/city", "Zürich".encode())
        assert (status, body) == (204, b"")
        tag = headers["ETag"]
        status, headers, body = ask(two, "GET", "/kv/city")
        assert (status, body.decode(), headers["ETag"]) == (200, "Zürich", tag)
        assert headers["Content-Type"] == "application/octet-stream" and headers["X-Content-Type-Options"] == "nosniff"
        assert redis.Redis(port=three.resp).get("city").decode() == "Zürich"
        # HEAD tells the size. A known version is not sent again.
        status, headers, body = ask(two, "HEAD", "/kv/city")
        assert (status, headers["Content-Length"], body) == (200, "7", b"")
        assert ask(two, "GET", "/kv/city", If_None_Match=tag)[::2] == (304, b"")
        # Each level of consistency answers.
        for level in ("linearizable", "lease", "stale"):
            assert ask(one, "GET", "/kv/city", Flux_Consistency=level)[0] == 200
        assert code(ask(one, "GET", "/kv/city", Flux_Consistency="eventual")) == "invalid_argument"
        # DELETE may be repeated.
        assert [ask(three, "DELETE", "/kv/city")[0] for _ in range(2)] == [204, 204]
        assert ask(one, "GET", "/kv/city")[0] == 404


def test_any_bytes_are_a_key_and_a_value():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        for key in (b"a/b//../c", b"%2F", b"a b+c?d#e", b"\x00\x01\xff", "ключ".encode(), b"x" * 1500):
            value = os.urandom(300)
            assert ask(node, "PUT", path_of(key), value)[0] == 204
            assert client.get(key) == value
            assert ask(node, "GET", path_of(key))[2] == value
        large = os.urandom(16 << 20)
        assert ask(node, "PUT", "/kv/large", large)[0] == 204
        assert ask(node, "GET", "/kv/large")[2] == large
        assert ask(node, "PUT", "/kv/large", b"", Content_Length=str((128 << 20) + 1))[0] == 413
        # A client that reads slowly gets all of it; one that is refused learns why.
        with socket.create_connection(("127.0.0.1", node.http)) as slow:
            slow.sendall(b"GET /kv/large HTTP/1.1\r\nConnection: close\r\n\r\n")
            slow.settimeout(10)
            read, began = 0, time.monotonic()
            while piece := slow.recv(1 << 20):
                read += len(piece)
                time.sleep(max(0, began + read / 1.2e6 - time.monotonic()))
            assert read > 16 << 20, read
        assert ask(node, "PUT", "/kv/large", b"x" * (129 << 20))[0] == 413
        # curl waits for permission to send a large body.
        done = subprocess.run(["curl", "-sS", "--noproxy", "*", "-m", "10", "-w", "%{http_code} %{time_total}", "-T", "-",
                               "-H", "Transfer-Encoding:", "-H", f"Content-Length: {len(large)}",
                               "-H", "Expect: 100-continue", f"http://127.0.0.1:{node.http}/kv/curl"],
                              input=large, capture_output=True, timeout=30, check=True)
        assert done.stdout.startswith(b"204 ") and client.get("curl") == large, done


def test_conditions():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        assert code(ask(node, "PUT", "/kv/a", b"1", If_Match="*")) == "precondition"
        first = ask(node, "PUT", "/kv/a", b"1", If_None_Match="*")[1]["ETag"]
        assert ask(node, "PUT", "/kv/a", b"2", If_None_Match="*")[0] == 412
        second = ask(node, "PUT", "/kv/a", b"2", If_Match=first)[1]["ETag"]
        assert first != second
        assert ask(node, "PUT", "/kv/a", b"3", If_Match=first)[0] == 412
        assert ask(node, "DELETE", "/kv/a", If_Match=first)[0] == 412
        assert ask(node, "GET", "/kv/a")[2] == b"2"
        assert ask(node, "DELETE", "/kv/a", If_Match=second)[0] == 204
        assert ask(node, "DELETE", "/kv/a", If_Match="*")[0] == 412
        for header in ('"1", "2"', "W/\"1\"", "1", '""'):
            assert ask(node, "PUT", "/kv/a", b"x", If_Match=header)[0] == 400, header
        assert ask(node, "PUT", "/kv/a", b"x", If_None_Match=first)[0] == 400
        assert ask(node, "GET", "/kv/a")[0] == 404


def test_expiry():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        assert ask(node, "PUT", "/kv/a?ttl=60000", b"1")[0] == 204
        assert 50_000 < int(ask(node, "GET", "/kv/a")[1]["Flux-TTL"]) <= 60_000
        assert 50_000 < redis.Redis(port=node.resp).pttl("a") <= 60_000
        for ttl in ("0", "-1", "1s", "", "9" * 30):
            assert ask(node, "PUT", f"/kv/a?ttl={ttl}", b"1")[0] == 400, ttl


def pages(node, query):
    """Returns the items of all pages."""
    items, cursor = [], ""
    while cursor is not None:
        status, _, body = ask(node, "GET", f"/kv?{query}&limit=7" + (f"&cursor={cursor}" if cursor else ""))
        assert status == 200, body
        page = json.loads(body)
        assert len(page["items"]) <= 7
        items += page["items"]
        cursor = page["cursor"]
    return items


def test_lists():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        client.mset({f"user:{i}": f"{i}" for i in range(40)} | {f"other:{i}": "x" for i in range(40)})
        client.set(b"\xff\x00", b"\xfe")
        found = pages(node, "prefix=user:")
        assert {item["key"]: item["value"] for item in found} == {f"user:{i}": f"{i}" for i in range(40)}
        assert len(found) == 40
        assert len(pages(node, "values=no")) == 81 and "value" not in pages(node, "prefix=user:1&values=no")[0]
        (odd,) = pages(node, "prefix=%FF")
        assert base64.b64decode(odd["key_base64"]) == b"\xff\x00" and base64.b64decode(odd["value_base64"]) == b"\xfe"
        # A version is the ETag of its key.
        assert ask(node, "GET", "/kv/user:1")[1]["ETag"] == f'"{found[[i["key"] for i in found].index("user:1")]["version"]}"'
        for query in ("start=a", "limit=0", "limit=x", "cursor=***", "values=maybe", "Prefix=a", "keyspace=none"):
            assert ask(node, "GET", f"/kv?{query}")[0] in (400, 404), query

        # Spaces come as '+' from forms, requests and curl. Other text stays small, and large values are left out.
        client.mset({"a b": "1", "zeros": b"\0" * 1000, "large": "x" * 100_000})
        assert [item["key"] for item in pages(node, "prefix=a+b")] == ["a b"]
        assert base64.b64decode(pages(node, "prefix=zeros")[0]["value_base64"]) == b"\0" * 1000
        assert pages(node, "prefix=large")[0]["value_bytes"] == 100_000
        # Long keys fit into a cursor.
        client.flushall()
        client.mset({"k" * 7000 + f"{i}" if i % 2 else f"{i}" + "k" * 7000: "x" for i in range(0, 40, 2)})
        assert len(pages(node, "values=no")) == 20
        assert ask(node, "GET", "/kv/a?tll=1")[0] == ask(node, "PUT", "/kv/a?keyspce=x", b"")[0] == 400

        # The keys of a range keyspace are in order.
        cluster.ctl("keyspace", "create", "log", "--kind", "range")
        for i in range(30):
            assert ask(node, "PUT", f"/kv/{i:02}?keyspace=log", b"x")[0] == 204
        keys = [item["key"] for item in pages(node, "keyspace=log&start=05&end=25")]
        assert keys == [f"{i:02}" for i in range(5, 25)]
        assert [item["key"] for item in pages(node, "keyspace=log&prefix=1")] == [f"{i:02}" for i in range(10, 20)]
        assert ask(node, "GET", "/kv/07")[0] == 404, "another keyspace"


def test_a_list_of_sizes_has_those_of_collections():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        client.set("string", "x" * 100_000)
        expected = {"string": 100_000}
        for number in range(1, 11):
            client.rpush(key := f"list {number}", *["e" * 1000] * number)
            expected[key] = client.memory_usage(key)
        assert {item["key"]: item["bytes"] for item in pages(cluster.nodes[0], "values=sizes")} == expected


def test_sessions_make_a_write_safe_to_repeat():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        status, _, body = ask(node, "POST", "/session")
        session = json.loads(body)["session"]
        assert status == 200
        first = ask(node, "PUT", "/kv/a", b"1", Flux_Session=f"{session}:1", If_None_Match="*")
        again = ask(node, "PUT", "/kv/a", b"1", Flux_Session=f"{session}:1", If_None_Match="*")
        assert first[0] == again[0] == 204, "the answer to the first request is repeated"
        assert ask(node, "PUT", "/kv/a", b"2", Flux_Session=f"{session}:2", If_None_Match="*")[0] == 412
        assert ask(node, "PUT", "/kv/a", b"2", Flux_Session="12345:1")[0] == 410
        assert ask(node, "PUT", "/kv/a", b"2", Flux_Session="x:1")[0] == 400


def test_web_pages_and_wrong_methods():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        assert ask(node, "PUT", "/kv/a", b"1", Origin="http://evil.example")[0] == 403
        assert ask(node, "DELETE", "/kv/a", Origin="http://evil.example")[0] == 403
        assert ask(node, "GET", "/%6bv/a")[0] == ask(node, "PUT", "/kv%2fa", b"1")[0] == 400
        status, headers, _ = ask(node, "POST", "/kv/a", b"1")
        assert (status, headers["Allow"]) == (405, "GET, HEAD, PUT, DELETE")
        assert ask(node, "PUT", "/kv", b"1")[0] == 405
        assert ask(node, "GET", "/kv/%zz")[0] == 400


def test_the_examples_and_the_description_are_true():
    page = (pathlib.Path(__file__).resolve().parents[2] / "docs/protocols/http.md").read_text()
    examples = re.findall(r"^    (curl .*)$", page, re.M)
    assert len(examples) >= 3
    with EtcdCluster(1) as cluster:
        node = cluster.nodes[0]
        (cluster.dir / "photo.jpg").write_bytes(b"\xff\xd8 not a photo")
        for example in examples:
            command = example.replace("curl ", "curl -sSf --noproxy '*' ", 1).replace(":8379", f":{node.http}")
            done = subprocess.run(["bash", "-c", command], cwd=cluster.dir, capture_output=True, timeout=20)
            assert done.returncode == 0, (example, done.stderr)
        assert redis.Redis(port=node.resp).get("photo") == b"\xff\xd8 not a photo"

        status, _, body = ask(node, "GET", "/openapi.json")
        document = json.loads(body)
        assert status == 200 and document["openapi"] == "3.1.0"
        ids = [operation["operationId"] for path in document["paths"].values() for operation in path.values()]
        assert len(ids) == len(set(ids)) > 20
        for path, operations in document["paths"].items():
            name = path.split("{")[0].removeprefix("/cluster/")
            assert name in page, f"docs/protocols/http.md does not mention {path}"
            for method, operation in operations.items():
                # What it describes exists. /watch never ends.
                if method == "get" and "{" not in path and path != "/watch":
                    query = {"/debug/profile": "?seconds=1", "/cluster/can-stop": "?node=n1"}.get(path, "")
                    answer = ask(node, "GET", path + query)
                    status, success = next(iter(operation["responses"].items()))
                    wanted = next(iter(success.get("content", [""])))
                    assert answer[0] == int(status) and answer[1]["Content-Type"].startswith(wanted), path
