"""Goal: the commands of lists, sets, sorted sets and streams run over HTTP and gRPC, with sessions and rights."""
import json
import math
import urllib.error
import urllib.request

import redis

from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_grpc import Stub, basic, common, refusal

BINARY = {"bytes_base64": "/wA="}
CALLS = [
    (["RPUSH", "list", "a", 7, BINARY], 3),
    (["lrange", "list", 0, -1], ["a", "7", BINARY]),
    (["LPOP", "none"], None),
    (["LPOP", "none", 2], None),
    (["SADD", BINARY, "m"], 1),
    (["SMEMBERS", BINARY], ["m"]),
    (["ZADD", "zset", "1.5", "a", "inf", "b"], 2),
    (["ZRANGE", "zset", 0, -1, "WITHSCORES"], [["a", "1.5"], ["b", "inf"]]),
    (["XGROUP", "CREATE", "stream", "g", "$", "MKSTREAM"], "OK"),
    (["XADD", "stream", "1-1", "f", "v"], "1-1"),
    (["XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", ">"], [["stream", [["1-1", ["f", "v"]]]]]),
]
REFUSED = [
    (None, 400), ({}, 400), ([], 400), ([["LLEN"]], 400), (["LLEN"], 400), (["KEYS", "*"], 400), (["XGROUP"], 400),
    (["xgroup|destroy", "x", "stream", "g"], 400), (["ZADD", "zset", 0.1, "a"], 400),
    (["ZADD", "zset", "nan", "a"], 400), (["LLEN", {"bytes_base64": "*"}], 400), (["BLPOP", "list", 0], 400),
    ([BINARY], 400),
    (["XREAD", "BLOCK", 0, "STREAMS", "stream", "$"], 400), (["SADD", "list", "m"], 409), (["SCARD", "list"], 409),
    (["XREADGROUP", "GROUP", BINARY, "c", "STREAMS", "stream", ">"], 412),
]


def post(port, words, headers=None, query=""):
    """Returns the answer, or the status of an error."""
    url = f"http://127.0.0.1:{port}/command{query}"
    request = urllib.request.Request(url, json.dumps(words).encode(), headers or {})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        assert json.load(error)["error"]["outcome"] == "not_done"
        return error.code


def test_commands_over_http_at_a_node_and_a_gateway():
    with Cluster(3) as cluster, Gateway(cluster) as gateway:
        client = redis.Redis(port=cluster.nodes[0].resp)
        for port in cluster.nodes[1].http, gateway.http:
            client.flushall()
            for words, answer in CALLS:
                assert post(port, words) == {"answer": answer}, words
            for words, status in REFUSED:
                assert post(port, words) == status, words
            assert client.lrange("list", 0, -1) == [b"a", b"7", b"\xff\0"]
            session = json.loads(http("POST", port, "/session")[1])["session"]
            for number, element in (1, "a"), (1, "a"), (2, "7"):
                assert post(port, ["LPOP", "list"], {"Flux-Session": f"{session}:{number}"}) == {"answer": element}
            assert post(port, ["LLEN", "list"], query="?keyspace=none") == 404
            assert post(port, ["LPOP", "list"], {"Origin": "http://example.com"}) == 403
            assert client.llen("list") == 1


def test_commands_over_grpc():
    with Cluster(1) as cluster:
        stub = Stub(cluster.nodes[0])

        def run(text, **fields):
            return stub.kv("Execute", words=text.encode().split(), **fields)

        added = run("ZADD zset 0.1 a -inf b")
        assert added.answer.integer == 2 and added.version > 0
        pairs = [pair.list.elements for pair in run("ZRANGE zset 0 -1 WITHSCORES").answer.list.elements]
        assert [(member.text, score.score) for member, score in pairs] == [(b"b", -math.inf), (b"a", 0.1)]
        assert run("LPOP none").answer.WhichOneof("is") is None
        assert run("LRANGE none 0 -1").answer.WhichOneof("is") == "list"
        session = common.Session(id=stub.kv("OpenSession").id, sequence=1)
        assert run("ZPOPMIN zset", session=session).answer == run("ZPOPMIN zset", session=session).answer
        assert run("ZCARD zset").answer.integer == 1
        reasons = {"": "INVALID_ARGUMENT", "BZPOPMIN zset 0": "INVALID_ARGUMENT", "LLEN zset": "WRONG_TYPE"}
        for text, reason in reasons.items():
            assert refusal(lambda: run(text))[1:] == (reason, "not_done"), text


def test_a_command_needs_its_rights_at_every_door():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        cluster.ctl("keyspace", "create", "other")
        client.execute_command(*"ACL SETUSER ann on >secret ~mine* +ping +lpush +llen +lmove".split())
        client.rpush("theirs", "a")
        login = basic("ann", "secret")
        stub, headers = Stub(node, login), {"Authorization": login}
        wait_for("the user", lambda: post(gateway.http, ["LLEN", "mine"], headers) == {"answer": 0})
        for text in "LLEN theirs", "LPUSH theirs b", "LPOP mine", "LRANGE mine 0 -1", "LMOVE theirs mine LEFT LEFT":
            assert [post(port, text.split(), headers) for port in (node.http, gateway.http)] == [403, 403], text
            assert refusal(lambda: stub.kv("Execute", words=text.encode().split()))[1] == "PERMISSION_DENIED"
        for words in ["LLEN", "mine"], ["LPUSH", "mine", "a"]:
            assert post(node.http, words, headers, "?keyspace=other") == 403
        assert post(node.http, ["LPUSH", "mine", "a"], headers) == {"answer": 1}
        assert client.lrange("theirs", 0, -1) == [b"a"]
