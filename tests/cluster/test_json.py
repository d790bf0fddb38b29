"""Goal: the commands JSON.* work at real servers: in programs, across groups, with indexes, events and access rules."""
import json

from backups import Repository
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_command_doors import Resp
from test_queues import Client
from upgrade.fixtures import open_fixture

SPREAD = ["--groups", "3"]


def found(client, query, index="i"):
    reply = client("FT.SEARCH", index, query, "NOCONTENT")
    assert isinstance(reply, list), reply
    return reply[1:]


def test_parts_of_a_document_change_and_the_key_keeps_its_deadline():
    with Cluster(3, flags=SPREAD) as cluster:
        client = Client(cluster.nodes[0].resp)
        for line, reply in (('JSON.SET d $ {"pets":[{"name":"Rex","age":3},{"name":"Mia","age":7}]}', "OK"),
                            ("EXPIRE d 1000", 1),
                            ("JSON.NUMINCRBY d $..age 1", "[4,8]"),
                            ('JSON.STRAPPEND d $.pets[?(@.age>5)].name "!"', [4]),
                            ('JSON.GET d $.pets[?(@.name=~"(?i)^m")].name', '["Mia!"]'),
                            ('JSON.MERGE d $.pets[0] {"age":null,"tame":false}', "OK"),
                            ("JSON.TOGGLE d $..tame", [1]),
                            ("JSON.ARRAPPEND d pets 1 2 3", 5),
                            ("JSON.DEL d $.pets[1::2]", 2),
                            ("JSON.DEBUG MEMORY d $.pets[1:]", [1, 1]),
                            ("TYPE d", "string")):
            assert client(line) == reply, line
        assert client("TTL d") > 900
        cluster.nodes[0].kill()
        other = Client(cluster.nodes[1].resp)
        wait_for("the document", lambda: other("GET d") == '{"pets":[{"name":"Rex","tame":true},1,3]}')


def test_resp3_has_its_own_shapes():
    with Cluster(1) as cluster:
        new = Resp(cluster.nodes[0].resp, 3)
        assert new(b"json.set", b"d", b"$", b'[1,0.1,"x"]') == b"OK"
        assert new(b"json.numincrby", b"d", b"$[*]", b"1") == [2, b"1.1", None]
        assert new(b"json.nummultby", b"d", b"[0]", b"3") == [6]
        assert new(b"json.type", b"d", b"$[1:]") == [[b"number", b"string"]]
        assert new(b"eval", b"redis.setresp(3) return redis.call('json.type', KEYS[1])", b"1", b"d") == [b"array"]


def test_programs_and_several_groups():
    with Cluster(1, flags=SPREAD) as cluster:
        client, keys = Client(cluster.nodes[0].resp), [f"k{number}" for number in range(12)]
        assert client("JSON.MSET", *(word for key in keys for word in (key, "$", '{"n":1}'))) == "OK"
        assert client("JSON.MSET", keys[0], "$.n", 1, keys[1], "$.no.parent", 1) is None
        assert "at the root" in client("JSON.MSET", *(word for key in [*keys, "none"] for word in (key, "$.n", "2")))
        assert client("HSET hash a b") == 1
        assert client("JSON.MGET", *keys, "none", "hash", "$.n") == ["[1]"] * 12 + [None, None]
        for line in ("MULTI", "JSON.SET k0 $.row []", "JSON.ARRAPPEND k0 $.row 1 2", "JSON.TOGGLE k1 n",
                     "JSON.NUMINCRBY k2 n 2", "JSON.MGET k0 k2 ."):
            client(line)
        *changes, refusal, number, documents = client("EXEC")
        assert changes == ["OK", [2]] and "not a bool" in str(refusal) and number == "3"
        assert documents == ['{"n":1,"row":[1,2]}', '{"n":3}']
        move = "redis.call('json.set', KEYS[2], '$.n', redis.call('json.arrpop', KEYS[1], 'row'))"
        assert client("EVAL", move, 2, "k0", "k1") is None
        assert client("JSON.MGET k0 k1 .") == ['{"n":1,"row":[1]}', '{"n":2}']


def test_events_name_the_command_and_rules_see_only_keys():
    with Cluster(1) as cluster:
        client, listener, clerk = (Client(cluster.nodes[0].resp) for _ in range(3))
        assert client("CONFIG SET notify-keyspace-events KA") == "OK"
        listener("SUBSCRIBE __keyspace@0__:d")
        for line in ('JSON.MSET d $ {"a":[],"b":1}', "JSON.ARRPOP d a", "JSON.ARRINSERT d a 0 1", "JSON.DEL d $.x",
                     "JSON.CLEAR d b", "JSON.DEL d a", "JSON.FORGET d"):
            client(line)
        events = [listener.reply()[2] for _ in range(6)]
        assert events == ["json.mset", "json.arrinsert", "json.clear", "json.del", "json.del", "del"], events
        assert client("ACL SETUSER clerk on nopass ~own:* %R~d +@read +@write") == clerk("AUTH clerk any") == "OK"
        assert clerk("JSON.MSET own:1 $ 1 own:2 $ 2") == "OK" and clerk("JSON.MGET own:1 d .") == ["1", None]
        for line in ("JSON.MSET own:1 $ 1 d $ 2", "JSON.MGET own:1 other .", "JSON.DEBUG MEMORY other", "JSON.CLEAR d"):
            assert "NoPermission" in clerk(line), line


def test_a_document_has_events_of_the_class_of_modules_and_a_category_of_its_own():
    with Cluster(1) as cluster:
        client, listener, clerk = (Client(cluster.nodes[0].resp) for _ in range(3))
        assert client("CONFIG SET notify-keyspace-events Kd") == "OK"
        listener("SUBSCRIBE __keyspace@0__:d")
        for line in ("SET d {}", "JSON.SET d $ {}", "EXPIRE d 100", "JSON.SET d $.a 1", "JSON.NUMINCRBY d a 1",
                     "JSON.DEL d", 'JSON.SET d $ {"a":2}'):
            client(line)
        assert [listener.reply()[2] for _ in range(4)] == ["json.set", "json.set", "json.numincrby", "json.del"]
        assert client("ACL SETUSER clerk on nopass ~* alldbs -@all +@json +@search") == clerk("AUTH clerk any") == "OK"
        assert clerk("JSON.GET d a") == "2" and clerk("FT._LIST") == [] and "NoPermission" in clerk("GET d")
        assert client("ACL SETUSER clerk +@all -@json") == "OK" and "NoPermission" in clerk("JSON.GET d")


def test_an_index_has_a_large_document_and_nine_filters_are_nested():
    for engine in ("memory", "rocksdb"):
        with Cluster(1, engine, SPREAD) as cluster:
            client = Client(cluster.nodes[0].resp)
            text = json.dumps({"state": "x" * 3_000_000, "thread": "t1", "in": [[[[[[[[[[1]]]]]]]]]]})
            assert client("JSON.SET", "early", "$", text) == "OK"
            assert client("FT.CREATE i ON JSON SCHEMA $.thread AS thread TAG") == "OK"
            assert client("JSON.SET", "late", "$", text) == "OK"
            wait_for("both documents", lambda: sorted(found(client, "@thread:{t1}")) == ["early", "late"])
            assert client('JSON.SET late $.thread "t2"') == "OK" and found(client, "@thread:{t2}") == ["late"]
            assert client("JSON.GET", "late", "$.in" + "[?(@" * 9 + ")]" * 9) == "[[[[[[[[[[1]]]]]]]]]]"


def test_a_user_who_may_only_write_cannot_ask_a_document_by_paths():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        assert Client(cluster.nodes[0].resp)("ACL SETUSER blind on nopass %W~* +@all") == "OK"
        for server in cluster.nodes[0], gateway:
            blind = Client(server.resp)
            assert blind("AUTH blind any") == blind('JSON.SET d $ {"a":1}') == "OK"
            for line in ("JSON.SET d $[?(@==1)] 1 XX", "JSON.DEL d $.b", "JSON.CLEAR d $.b", "JSON.FORGET d $.b",
                         "JSON.MERGE d $.a 1", "JSON.MSET d $.a 1"):
                assert "NoPermission" in blind(line), line
            assert blind("JSON.DEL d") == 1


def test_other_clients_are_served_during_a_costly_path():
    with Cluster(1) as cluster:
        client, other = Client(cluster.nodes[0].resp), Client(cluster.nodes[0].resp)
        assert client("JSON.SET", "d", "$", json.dumps(["a" * 20_000])) == "OK"
        client.send("JSON.DEL", "d", "$[?(@=~'(a?){1000}b')]")
        waits, work = [], cluster.nodes[0].processor_seconds  # the node's work during each wait
        while not client.connection.can_read(0.01):
            begin = work()
            assert other("PING") == "PONG"
            waits.append(work() - begin)
        assert client.reply() == 0 and len(waits) > 1 and max(waits) < sum(waits) / 2 + 0.1, waits
        assert client("JSON.SET", "d", "$", "[" * 128 + "]" * 128) == "OK"
        assert "may match" in client("JSON.CLEAR d $..*..*..*..*")


def test_an_index_follows_each_change_and_outlives_restarts_and_a_restore():
    def check(client):
        assert found(client, "ismissing(@n)") == ["b"] and found(client, '@t:{""}') == ["a"]
        assert "INDEXMISSING" in client("FT.INFO i")[7][1]

    with Cluster(1, flags=SPREAD) as cluster, Repository() as repository:
        node = cluster.nodes[0]
        client = Client(node.resp)
        assert client("FT.CREATE i ON JSON SCHEMA $.t[*] AS t TAG INDEXEMPTY $.n AS n NUMERIC INDEXMISSING") == "OK"
        for line, query, keys in (('JSON.MSET a $ {"t":[],"n":1} b $ {"t":["x"]}', "ismissing(@n)", ["b"]),
                                  ("JSON.SET b $.n 5", "@n>=1", ["a", "b"]),
                                  ("JSON.NUMMULTBY a $.n 7", "@n>5", ["a"]),
                                  ('JSON.STRAPPEND b $.t[0] "y"', '@t=="xy"', ["b"]),
                                  ("JSON.ARRPOP b $.t", '@t!="xy"', ["a", "b"]),
                                  ("JSON.CLEAR a $.n", "@n==0", ["a"]),
                                  ('JSON.ARRAPPEND a $.t ""', '@t==""', ["a"]),
                                  ('JSON.MERGE b $ {"n":null}', "-ismissing(@n)", ["a"])):
            client(line)
            assert found(client, query) == keys, line
        assert client("FT.CREATE u ON JSON SCHEMA $.n AS n NUMERIC UNIQUE INDEXMISSING") == "OK"
        assert "unique" in client("JSON.SET b $.n 0") and client("JSON.SET c $ {}") == "OK" and client("DEL c") == 1
        assert "cannot be empty" in client("FT.CREATE j SCHEMA n NUMERIC INDEXEMPTY")
        fields = json.loads(http("GET", node.http, "/indexes")[1])["indexes"][0]["fields"]
        assert [(field["index_empty"], field["index_missing"]) for field in fields] == [(True, False), (False, True)]
        repository.create(cluster)
        assert client("SAVE") == "OK"
        node.kill()
        node.start()
        cluster.wait_ready()
        check(Client(node.resp))
        assert "agrees with its 2 keys" in cluster.ctl("index", "verify", "i")
        with Cluster(1) as restored:
            repository.restore(restored, "--yes")
            check(Client(restored.nodes[0].resp))


def test_an_older_cluster_has_only_whole_documents_until_it_is_finalized():
    cluster, _ = open_fixture("37846e7/memory-log")
    with cluster:
        cluster.start()
        client = Client(cluster.nodes[0].resp)
        assert client('JSON.SET new $ {"a":1}') == "OK" and client("JSON.GET new $.a") == "[1]"
        assert "malformed" in client("JSON.SET new $ {")
        newer = ("JSON.SET new $.a 2", "FT.CREATE new PREFIX 1 new SCHEMA t TAG INDEXMISSING")
        for line in (*newer, "JSON.GET new $..a"):
            assert "cluster version 3" in client(line), line
        cluster.finalize()
        assert [client(line) for line in newer] == ["OK", "OK"]
