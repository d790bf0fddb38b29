"""Goal: whatever changes or exports something leaves a line in the audit stream, and no line has a secret."""
import base64
import contextlib
import json
import socket

import redis

from backups import Repository
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_admin import change_over_grpc, get, schema_of
from test_programs import connect, error_of

LIBRARY = "#!lua name=tools\nredis.register_function('f', function() return 'the code' end)"
DESCRIBE_THE_SERVER = {
    "acl|dryrun", "acl|users", "client|list", "cluster|count-failure-reports", "cluster|replicas", "cluster|slaves",
    "commandlog|len", "config|get", "info", "lastsave", "latency|doctor", "latency|graph", "latency|histogram",
    "latency|history", "latency|latest", "module|list", "role", "slowlog|len"}


class Stream:
    def __init__(self, path):
        self.path = path

    def lines(self):
        return [json.loads(line) for line in self.path.read_text().split("\n")[:-1]] if self.path.exists() else []

    def find(self, action, **parts):
        def found():
            return next((line for line in self.lines() if line["action"] == action and
                         all(part in line[name] for name, part in parts.items())), None)
        return wait_for(f"a line {action} {parts}", found, 10)


@contextlib.contextmanager
def audited():
    cluster = Cluster(1, flags=["--log-level", "error"])
    stream = Stream(cluster.dir / "audit.json")
    cluster.flags += ["--audit-file", str(stream.path)]
    with cluster:
        yield cluster, cluster.nodes[0], stream


def test_each_row_of_the_table_for_operators_leaves_a_line():
    examples = {"peer_address": "127.0.0.1:1", "policy": "noeviction"}
    more = {"quota/set": {"keys": 1}, "plan/limits": {"moves": 1}, "promote": {"nodes": [7]}}
    with audited() as (_, node, stream):
        walked = 0
        for path, methods in get(node, "/openapi.json")["paths"].items():
            if not path.startswith("/cluster/") or "requestBody" not in methods.get("post", {}):
                continue
            name, schema = path.removeprefix("/cluster/"), schema_of(methods["post"]["requestBody"])
            body = more.get(name, {})
            for field in schema.get("required", []):
                rule = schema["properties"][field]
                any_value = {"integer": 7, "boolean": False, "string": "x", "array": []}[rule["type"]]
                body[field] = examples.get(field, rule.get("enum", [any_value])[0])
            status, text = http("POST", node.http, path, body, timeout=20)
            try:
                line = stream.find(name, user="default", address="127.0.0.1:", door="http")
            except AssertionError as error:
                raise AssertionError((name, body, status, text)) from error
            assert (line["outcome"] == "ok") == (status == 200), (line, text)
            walked += 1
        assert walked > 30


def test_each_dangerous_command_leaves_a_line():
    with audited() as (_, node, stream):
        client = connect(node, decode_responses=True)
        client.response_callbacks.clear()
        names = {*client.execute_command("ACL", "CAT", "admin"), *client.execute_command("ACL", "CAT", "dangerous")}
        sent = set()
        for name in sorted(names - DESCRIBE_THE_SERVER, key=lambda each: each == "shutdown"):
            (info,) = client.execute_command("COMMAND", "INFO", name)
            if info is None or name.endswith("|help") or any(each.startswith(name + "|") for each in names):
                continue
            words = name.replace("debug", "debug|sleep").split("|")
            with socket.create_connection(("127.0.0.1", node.resp), 10) as connection:
                connection.sendall(" ".join(words + ["0"] * (abs(info[1]) - 1 - name.count("|"))).encode() + b"\r\n")
                connection.recv(100)
            sent.add(" ".join(words).upper())
        assert {"FLUSHALL", "CONFIG SET", "KEYS", "MONITOR", "ACL SETUSER"} <= sent and len(sent) > 20, sent
        for action in sent:
            stream.find(action, user="default", address="127.0.0.1:", door="resp")


def test_acts_leave_lines_through_every_door_and_without_secrets():
    with audited() as (cluster, node, stream), Repository() as repository:
        client = connect(node)
        client.set("key", "the value")
        client.execute_command("ACL", "SETUSER", "boss", "on", ">the-password", "#" + "ab" * 32, "~*", "+@all")
        stream.find("ACL SETUSER", details="+@all", outcome="ok")
        assert "no error" not in error_of(client.execute_command, "ACL", "SETUSER", "boss", "the-password")
        for words in ("requirepass the-password", "requirepass a the-password b",
                      "maxmemory requirepass the-password b"):
            assert "no error" not in error_of(client.execute_command, "CONFIG", "SET", *words.split())
        assert "no error" not in error_of(client.execute_command, "AUTH", "boss", "not-the-password")
        assert cluster.metric_sum("fluxkv_failed_logins_total") == 1
        client.execute_command("FUNCTION", "LOAD", LIBRARY)
        stream.find("FUNCTION LOAD", details="tools", outcome="ok")
        client.config_set("maxmemory-policy", "allkeys-lru")
        stream.find("CONFIG SET", details="allkeys-lru", outcome="ok")
        client.restore("copy", 0, client.dump("key"))

        repository.create(cluster)
        stream.find("backup/base", details="hashes of passwords", outcome="ok")
        connect(node, username="boss", password="the-password").pipeline().flushall().execute()
        stream.find("FLUSHALL", user="boss", outcome="ok")
        client.eval("return redis.call('flushdb')", 0)
        stream.find("FLUSHDB", user="default")
        cluster.ctl("user", "remove", "boss")
        stream.find("ACL DELUSER", details="boss", door="http")
        client.execute_command("FUNCTION", "FLUSH")
        repository.restore(cluster, "--yes")
        stream.find("restore/end_restore", details="boss", outcome="ok")

        change_over_grpc(node, keyspace_create={"name": "other"})
        stream.find("keyspace/create", details="other", door="grpc", outcome="ok")
        of_gateway = Stream(cluster.dir / "gateway.json")
        with Gateway(cluster, "--audit-file", of_gateway.path) as gateway:
            connect(gateway, username="boss", password="the-password").flushall()
            of_gateway.find("FLUSHALL", user="boss", outcome="ok")
            watcher = connect(gateway)
            for words in ("WATCH w", "SET w x", "MULTI", "FLUSHDB", "EXEC"):
                watcher.execute_command(*words.split())
            stream.find("FLUSHDB", door="wire", outcome="failed")
        wait_for("the node's line",
                 lambda: any(line["door"] == "wire" and line["user"] == "boss" for line in stream.lines()))
        cluster.ctl("user", "create", "clerk", "on", "nopass", "+eval")
        assert "no error" not in error_of(connect(node, username="clerk", password="x").eval, "redis.call('dbsize')", 0)
        stream.find("DBSIZE", user="clerk", outcome="denied")
        assert "NoPermission" in error_of(connect(node, username="clerk", password="x").flushall)
        stream.find("FLUSHALL", user="clerk", outcome="denied")
        as_clerk = {"Authorization": "Basic " + base64.b64encode(b"clerk:x").decode()}
        assert http("POST", node.http, "/cluster/node/drain", {"node": 1}, headers=as_clerk)[0] == 403
        stream.find("node/drain", user="clerk", outcome="denied")
        with socket.create_connection(("127.0.0.1", node.http), 10) as watch:
            watch.sendall(b"GET /watch?keyspace=other HTTP/1.1\r\nHost: localhost\r\n\r\n")
            stream.find("keyspace/feed", user="default", details="other", door="http", outcome="ok")

        client.keys("a\r\n\x1b[2Jaudit: forged")
        stream.find("KEYS", details="a\\x0")
        for text in (stream.path.read_text(), node.log.read_text(), cluster.ctl("audit", "--count", "200")):
            assert "FUNCTION LOAD" in text
            assert not [each for each in ("the-password", "abababab", "the value", "the code", "\x1b") if each in text]


def test_a_line_hides_no_part_of_an_act():
    with audited() as (cluster, node, stream):
        client = connect(node, decode_responses=True)
        for name, value in client.config_get("*").items():
            error_of(client.execute_command, "CONFIG", "SET", name, value, "maxclients", 777)
            stream.find("CONFIG SET", details=f"{name} {value} maxclients 777")
        client.eval("redis.call('keys', 'a*') redis.call('keys', 'b*')", 0)
        stream.find("KEYS", details="(various)")
        cluster.ctl("user", "remove", "nobody", ok=False)
        stream.find("ACL DELUSER", details="nobody", outcome="failed")


def test_a_node_records_the_values_that_a_gateway_sets():
    with audited() as (cluster, _, stream), Gateway(cluster) as gateway:
        connect(gateway, db=1).config_set("maxmemory-policy", "allkeys-lru")
        connect(gateway).config_set("notify-keyspace-events", "AKE")
        for details in ("maxmemory-policy allkeys-lru in keyspace 1", "notify-keyspace-events AKE"):
            stream.find("CONFIG SET", details=details, door="wire", outcome="ok")


def test_lines_wait_while_the_disk_of_the_file_is_full():
    with audited() as (cluster, node, stream):
        stream.path.unlink()
        stream.path.symlink_to("/dev/full")
        for _ in range(3):
            assert redis.Redis(port=node.resp).flushall()
        wait_for("the metric", lambda: cluster.metric_sum("fluxkv_audit_file_failing") == 1)
        assert "No space left" in cluster.ctl("doctor")
        stream.path.unlink()
        wait_for("the end of the problem", lambda: cluster.metric_sum("fluxkv_audit_file_failing") == 0)
        assert [line["action"] for line in stream.lines()] == ["FLUSHALL"] * 3
