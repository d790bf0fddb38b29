"""Goal: a user whose rules name databases has these and no others, at every door."""
import json

import grpc

from cluster import Cluster, http
from gateway import Gateway
from test_command_doors import in_cpp
from test_grpc import Stub, basic, refusal_or_none
from test_queues import Client
from test_type_doors import post

IN_DATABASE = ("GET k", "MGET k j", "SET j 1", "DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY", "RPUSH l a", "BLPOP l 1",
               "JSON.SET d $ 1", "FT._LIST", "WATCH k", "EVAL return(1) 0", "FLUX.SCAN k l")


def prepare(cluster, rules):
    root = Client(cluster.nodes[0].resp)
    for database in (2, 1, 0):
        assert root("SELECT", database) == root("SET", "k", f"of {database}") == "OK"
    cluster.ctl("keyspace", "create", "named")
    assert root(f"ACL SETUSER u on >secret {rules}") == "OK"
    return root


def logged_in(server):
    client = Client(server.resp)
    assert client("AUTH u secret") == "OK"
    return client


def is_refused(reply):
    return "NoPermission" in str(reply) or "can't access the database" in str(reply)


def test_commands_programs_and_moves_stay_in_the_databases_of_the_user():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        root = prepare(cluster, "~* +@all db=3,1,1")
        assert "resetchannels db=1,3 +@all" in root("ACL LIST")[1] and "db=1,3" in root("ACL GETUSER u")
        for server in cluster.nodes[0], gateway:
            client = logged_in(server)
            for line in (*IN_DATABASE, "FLUSHDB", "MOVE k 1", "COPY k j DB 1", "SELECT 2", "SELECT named", "SELECT 0",
                         "CONFIG SET maxmemory-policy allkeys-random"):
                assert is_refused(client(line)), line
            assert client("PING") == "PONG" and client("SWAPDB 1 3") == client("SWAPDB 3 1") == "OK"
            assert [client(line) for line in ("MULTI", "SELECT 1", "GET k", "EXEC")][-1] == ["OK", "of 1"]
            for line in *IN_DATABASE, "CONFIG SET maxmemory-policy volatile-lru":
                assert not is_refused(client(line)), line
            assert "k" in client("KEYS *") and "k" in client("SCAN 0 COUNT 100")[1] and client("RANDOMKEY")
            for line in ("MOVE k 0", "MOVE k 2", "COPY k j DB 0", "SWAPDB 1 2", "SWAPDB 0 1", "FLUSHALL",
                         "CLUSTER COUNTKEYSINSLOT 7629"):
                assert is_refused(client(line)), line
            for calls in ("redis.call('select', 0)", "redis.call('move', 'k', 2)", "redis.call('flushall')"):
                assert "Error" in client("EVAL", calls, 0), calls
            assert client("SWAPDB 1 3") == client("SWAPDB 3 1") == "OK" and client("COPY k j DB 3 REPLACE") == 1
            assert client("EVAL", "redis.call('select', 3) return redis.call('getdel', 'j')", 0) == "of 1"
        assert root("GET k") == "of 0" and root("DBSIZE") == 1
        assert "database" in root("ACL LOG 1")[0] and "access database 0" in root("ACL DRYRUN u GET k")


def test_one_selector_must_have_the_command_and_its_databases():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        root = prepare(cluster, "~* +@read +select +eval +@transaction (~* +@write db=1) (~j +@write db=2)")
        for server in cluster.nodes[0], gateway:
            client = logged_in(server)
            assert client("GET k") == "of 0" and is_refused(client("SET k x"))
            write_in = "redis.call('select', ARGV[1]) return redis.call('set', 'k', 'new')"
            assert is_refused(client("EVAL", write_in, 0, 0)) and client("EVAL", write_in, 0, 1) == "OK"
            assert client("SELECT 1") == client("SET j 1") == "OK" and is_refused(client("MOVE k 2"))
            assert client("MULTI") == "OK" and client("SELECT 0") == "QUEUED" and is_refused(client("SET k x"))
        assert root("GET k") == "of 0"
        for rule in ("db=", "db=1,", "db=,1", "db=one", "db=-1", "db=2147483648"):
            assert "Error in ACL SETUSER" in root("ACL", "SETUSER", "v", rule), rule


def test_http_grpc_and_the_wire_protocol_follow_the_rule():
    with Cluster(1) as cluster:
        node, headers = cluster.nodes[0], {"Authorization": basic("u", "secret")}
        prepare(cluster, "~* +@all db=1")
        stub = Stub(node, headers["Authorization"])
        for keyspace in ("", "default", "2", "named", "1"):
            query, is_own = f"?keyspace={keyspace}" if keyspace else "?", keyspace == "1"
            for method, path in (("GET", "/kv/k"), ("GET", "/kv"), ("GET", "/type/k"), ("GET", "/indexes"),
                                 ("DELETE", "/kv/none")):
                assert (http(method, node.http, path + query, headers=headers)[0] != 403) == is_own, (keyspace, path)
            assert (post(node.http, ["get", "k"], headers, query) != 403) == is_own, keyspace
            for call in (lambda name=keyspace: stub.kv("Get", keyspace=name, key=b"k"),
                         lambda name=keyspace: stub.kv("BatchGet", keyspace=name, keys=[b"k", b"j"]),
                         lambda name=keyspace: stub.kv("Put", keyspace=name, key=b"j", value=b"1"),
                         lambda name=keyspace: list(stub.kv("Scan", keyspace=name))):
                assert refusal_or_none(call) == (None if is_own else grpc.StatusCode.PERMISSION_DENIED), keyspace
            with in_cpp(node, "u", "secret") as run:
                for words, answer in (([b"get", b"k"], b"of 1"), ([b"del", b"none"], 0)):
                    got = run(*words, keyspace=(keyspace or "default").encode())
                    assert got == answer if is_own else "the user 'u'" in got, (keyspace, got)
        with Gateway(cluster) as gateway:
            form = {"key": "j", "value": "v"}
            assert [http("POST", gateway.http, "/api/v1/kv", {**form, **more}, headers=headers)[0]
                    for more in ({"keyspace": "1"}, {"keyspace": "2"}, {})] == [200, 403, 403]
        assert json.loads(http("GET", node.http, "/kv?keyspace=2")[1])["items"][0]["value"] == "of 2"
