"""Goal: values, replies and requests are served up to their limits. One beyond gets an error that names the limit."""
import contextlib
import random
import socket
import urllib.request

import redis

import etcd_api
from backups import Repository
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_grpc import Stub
from upgrade.fixtures import open_fixture

MIB = 1 << 20
KEYS_MAX = 1 << 20
PAGE = random.Random(1).randbytes(17 * MIB)
LARGE_PAGE = PAGE + PAGE[::-1]  # more than an entry of the log takes
PATIENT = ["--request-timeout", "60s", "--election-timeout", "3s"]  # other tests share the processors


def connect(port):
    return redis.Redis(port=port, socket_timeout=120, single_connection_client=True)


def packed(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


@contextlib.contextmanager
def raw(port):
    """Yields a function that sends bytes and returns the next line, and the file of the replies."""
    with socket.create_connection(("127.0.0.1", port), 240) as connection, connection.makefile("rb") as replies:
        def ask(request):
            connection.sendall(request)
            return replies.readline()
        yield ask, replies


def refusal(call, *arguments):
    try:
        call(*arguments)
    except redis.ResponseError as error:
        return str(error)
    raise AssertionError("it was not refused")


def terms(cluster):
    return [group["term"] for group in cluster.nodes[0].status()["groups"]]


def test_large_strings_pass_every_node_and_a_gateway():
    with Cluster(3, flags=["--groups", "2", "--replication", "2", *PATIENT]) as cluster, Gateway(cluster) as gateway:
        clients = [connect(door.resp) for door in (*cluster.nodes, gateway)]
        for number, client in enumerate(clients):
            value = (PAGE, LARGE_PAGE)[number % 2] + b"%d" % number
            assert client.set("page", value, ex=1_000)
            assert clients[number - 1].get("page") == value and client.ttl("page") > 0
            assert client.getset("page", b"small") == value
        client = clients[-1]
        assert client.mset({"a": PAGE, "b": PAGE}) and client.mget("a", "none", "b") == [PAGE, None, PAGE]
        assert client.pipeline().incr("count").get("a").get("b").execute() == [1, PAGE, PAGE]
        for each in clients:
            assert each.pipeline().expire("a", 1_000).get("a").execute() == [True, PAGE]
        assert client.eval("redis.call('set', KEYS[1], ARGV[1]); return redis.call('get', KEYS[1])", 1, "c",
                           LARGE_PAGE) == LARGE_PAGE
        assert client.restore("d", 0, client.dump("a")) and client.rename("d", "e") and client.getdel("e") == PAGE
        assert client.set("gone", PAGE, pxat=1) and not client.exists("gone")


def test_large_strings_pass_http_and_grpc():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        url = f"http://127.0.0.1:{node.http}/kv/page"
        urllib.request.urlopen(urllib.request.Request(url, LARGE_PAGE, method="PUT"), timeout=60).close()
        with urllib.request.urlopen(url, timeout=60) as answer:
            assert answer.read() == LARGE_PAGE
        stub = Stub(node)
        stub.kv("Put", 60, key=b"page", value=LARGE_PAGE * 2)
        assert stub.kv("Get", 60, key=b"page").value == LARGE_PAGE * 2


def test_large_strings_survive_a_feed_a_move_a_restart_and_a_restore():
    flags = ["--groups", "2", *PATIENT]
    with Cluster(1, "rocksdb", flags) as source, Repository() as repository, Cluster(1) as target:
        source.ctl("balance", "off")
        source.ctl("keyspace", "feed", "default", "on")
        client = connect(source.nodes[0].resp)
        with repository.process(["backup", "run"], source):
            wait_for("a base", lambda: repository.list()["spans"])
            assert client.set("a", PAGE) and client.set("b", LARGE_PAGE) and client.append("a", PAGE) == 2 * len(PAGE)
            source.ctl("group", "remove", "2", "--yes", "--wait")
        repository.create(source)
        source.nodes[0].kill()
        source.nodes[0].start()
        source.wait_ready()
        repository.restore(target, "--yes")
        for cluster in (source, target):
            assert connect(cluster.nodes[0].resp).mget("a", "b") == [PAGE * 2, LARGE_PAGE]


def test_many_keys_and_fields():
    keys = [f"key:{number}" for number in range(70_000)]
    fields = {f"field:{number}".encode(): b"v" * 150 for number in range(120_000)}
    for groups in ("1", "3"):
        with Cluster(1, flags=["--groups", groups, *PATIENT]) as cluster, Gateway(cluster) as gateway:
            client = connect(gateway.resp if groups == "3" else cluster.nodes[0].resp)
            assert client.mset(dict.fromkeys(keys, "v")) and client.mget(keys) == [b"v"] * len(keys)
            assert client.delete(*keys) == len(keys)
            transaction = client.pipeline()
            for key in keys:
                transaction.set(key, "w")
            assert all(transaction.execute())
            client.eval("for _, key in ipairs(redis.call('keys', 'key:*')) do redis.call('del', key) end", 0)
            assert client.dbsize() == 0
            assert client.hset("built", mapping=fields) == len(fields) and client.rename("built", "live")
            assert client.hgetall("live") == fields


def test_a_lease_with_more_keys_than_a_revision_may_delete():
    limit = 1 << 20
    with etcd_api.EtcdCluster(1, flags=["--fsync", "no", "--etcd-max-txn-ops", "4096"]) as cluster:
        client = cluster.client()
        lease, small = client.grant(TTL=5).ID, client.grant(TTL=1000).ID
        client.put(key=b"small", lease=small)
        with client.keep_alive() as renewals:
            for first in range(0, limit + 1, 4096):
                renewals.send(ID=lease)
                assert renewals.next().TTL == 5
                client.txn(success=[{"request_put": {"key": b"%d" % number, "lease": lease}}
                                    for number in range(first, min(first + 4096, limit + 1))])
        before = client.revoke(ID=small).header.revision
        assert "lease has over 1048576 keys" in etcd_api.refusal(client.revoke, ID=lease)[1]
        wait_for("the end of the lease", lambda: client.time_to_live(ID=lease).TTL == -1, 120)
        counts = [client.range(**etcd_api.ALL, count_only=True, revision=before + step).count for step in range(3)]
        assert counts == [limit + 1, 1, 0]


def test_a_deletion_whose_answer_is_too_large_for_json_is_not_called_refused():
    with etcd_api.EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        cluster.client().fill(280, b"v" * 1_000_000)
        everything, port = {"key": "AA==", "range_end": "AA=="}, cluster.nodes[0].etcd
        assert "256 MiB" in http("POST", port, "/v3/kv/range", everything, 60)[1]
        assert "timed out" in http("POST", port, "/v3/kv/deleterange", {**everything, "prev_kv": True}, 60)[1]
        assert not cluster.client().everything()


def test_a_feed_has_all_changes_of_a_request_or_the_request_is_refused():
    with Cluster(1, flags=["--request-timeout", "240s"]) as cluster, raw(cluster.nodes[0].resp) as (ask, _):
        cluster.ctl("keyspace", "feed", "default", "on")
        pairs = [word for number in range(100_000) for word in (b"%0200d" % number, b"v" * 150)]
        assert b"33554432 bytes to change feeds; nothing was written" in ask(packed(b"MSET", *pairs))
        # These fit an entry of the log, but their changes would not fit a record of the feed.
        words = [word for number in range(700_000) for word in (b"%015d" % number, b"v" * 15)]
        assert b"to change feeds; nothing was written" in ask(packed(b"MSETEX", b"700000", *words, b"EX", b"100"))
        script = b"for i = 1, 600000 do redis.call('set', 1e9 + i, 1e13) end"
        assert b"to change feeds; nothing was written" in ask(packed(b"EVAL", script, b"0"))
        assert ask(b"DBSIZE\r\n") == b":0\r\n"


def test_both_sides_of_each_limit_under_a_cap_on_memory():
    keys = [b"%x" % number for number in range(KEYS_MAX + 1)]
    with Cluster(1, flags=["--max-memory", "1GiB", *PATIENT]) as cluster, raw(cluster.nodes[0].resp) as (ask, replies):
        largest = bytes(128 * MIB - 1) + b"!"
        assert ask(packed(b"SET", b"page", largest)) == b"+OK\r\n"
        assert b"limit of 134217728" in ask(packed(b"SET", b"page", largest + b"!", b"EX", b"1"))
        assert b"limit of 167772160 bytes" in ask(packed(b"MSET", b"a", largest, b"b", largest))
        assert b"limit of 16777216" in ask(packed(b"PFADD", b"counter", PAGE))
        assert ask(b"MULTI\r\n") == b"+OK\r\n" and b"limit of" in ask(packed(b"SET", b"page", largest + b"!"))
        assert ask(b"EXEC\r\n").startswith(b"-EXECABORT")
        assert ask(b"SETBIT page 4294967295 1\r\n") == b":0\r\n" and ask(b"SET one 1\r\n") == b"+OK\r\n"
        assert ask(b"GET page\r\nPING\r\n") == b"$536870912\r\n"
        assert [replies.read(128 * MIB)[-1] for _ in range(4)] == [ord("!"), 0, 0, 1]
        assert [replies.readline(), replies.readline()] == [b"\r\n", b"+PONG\r\n"]
        assert b"536870912" in ask(b"MGET page one\r\n")
        assert ask(packed(b"DEL", b"one", *keys[2:])) == b":1\r\n"
        assert b"limit of 1048576" in ask(packed(b"DEL", *keys))
        assert b"limit of 1048576" in ask(packed(b"MGET", *keys))
        assert b"arguments are over the limit" in ask(packed(b"DEL", *keys, *keys, *keys[:9]))
        assert ask(b"DBSIZE\r\n") == b":1\r\n"


def test_a_reply_in_pieces_keeps_its_place_and_may_be_left_unread():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0].resp)
        client.set("page", PAGE)
        before = client.info("memory")["used_memory"]
        with raw(cluster.nodes[0].resp) as (ask, replies):
            ask(b"HELLO 3\r\nSUBSCRIBE news\r\nGET page\r\nECHO between\r\nGET page\r\n")
            while (line := replies.readline()) != b"$%d\r\n" % len(PAGE):
                assert line
            assert client.publish("news", "today") == 1
            assert replies.read(len(PAGE) + 2) == PAGE + b"\r\n"
            push = b">" + packed(b"message", b"news", b"today")[1:]
            assert replies.read(len(push) + 13) == push + b"$7\r\nbetween\r\n" and replies.readline() == line
        wait_for("the reply to go", lambda: client.info("memory")["used_memory"] < before + 8 * MIB)


def test_large_values_of_several_groups_leave_in_pieces():
    with Cluster(1, flags=["--groups", "3", *PATIENT]) as cluster:
        client = connect(cluster.nodes[0].resp)
        values = {key: PAGE[number:][:5 * MIB] for number, key in enumerate("abcdef")} | {"small": b"1", "none": None}
        assert all(client.append(key, value) for key, value in values.items() if value)
        assert client.set("packed", PAGE[:MIB])
        assert client.mget(*values, "packed", "a") == [*values.values(), PAGE[:MIB], values["a"]]


def test_an_older_cluster_keeps_its_limits_until_it_is_finalized():
    cluster, _ = open_fixture("37846e7/memory-log")
    with cluster:
        cluster.start()
        client = connect(cluster.nodes[0].resp)
        client.setbit("bitmap", 8 * len(PAGE) - 1, 1)
        assert "before cluster version 3" in refusal(client.set, "page", PAGE)
        assert "before cluster version 3" in refusal(client.delete, *(f"{{k}}{number}" for number in range(70_000)))
        assert "GETRANGE" in refusal(client.getdel, "bitmap")
        client.setrange("{k}", 9_000_000, "x")
        assert "results have more" in refusal(client.pipeline().set("{k}1", 1).mget(["{k}"] * 4).execute)
        writes_much = "local s = ('x'):rep(2^20) for i = 1, 99 do redis.call('set', '{k}' .. i, s) end"
        for step, error in (("redis.pcall('get', 'bitmap')", "GETRANGE"), (writes_much, "at most")):
            got = refusal(client.eval, f"redis.call('incr', KEYS[1]) {step}", 1, "{k}n")
            assert error in got and "nothing was written" in got and client.get("{k}n") is None, got
        assert "GETRANGE" in refusal(client.pipeline().incr("{k}n").get("bitmap").execute) and not client.exists("{k}n")
        cluster.finalize()
        assert client.set("page", PAGE) and len(client.get("bitmap")) == len(PAGE)


def test_long_turns_cost_no_election_but_a_stopped_leader_is_replaced():
    with Cluster(3) as cluster:
        leader, before = cluster.leader(), terms(cluster)
        with raw(leader.resp) as (ask, _):
            assert ask(packed(b"DEL", *(b"%x" % number for number in range(KEYS_MAX)))) == b":0\r\n"
        # The answer to a long read is a task, so the replicas see the late clock in the same turn.
        connect(leader.resp).setbit("bitmap", 8 * 150 * MIB, 1)
        with urllib.request.urlopen(f"http://127.0.0.1:{leader.http}/kv/bitmap", timeout=60) as answer:
            assert len(answer.read()) > 150 * MIB
        cluster.wait_converged()
        assert terms(cluster) == before
        leader.pause()
        wait_for("another leader", lambda: any(node.leads() for node in cluster.nodes if node is not leader))
        leader.resume()


test_long_turns_cost_no_election_but_a_stopped_leader_is_replaced.alone = True
