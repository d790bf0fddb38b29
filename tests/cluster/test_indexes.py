"""Goal: secondary indexes find what a scan would find, at every door, and stay true through all that happens."""
import concurrent.futures
import contextlib
import json
import os
import random
import subprocess
import threading
import time

import redis
from redis.commands.search.field import NumericField, TagField
from redis.commands.search.query import NumericFilter, Query
try:
    from redis.commands.search.index_definition import IndexDefinition, IndexType
except ModuleNotFoundError:  # before redis-py 6
    from redis.commands.search.indexDefinition import IndexDefinition, IndexType

from backups import Repository
from cluster import ROOT, Cluster, http, wait_for
from gateway import Gateway
from test_grpc import Stub, index_pb
from test_programs import connect
from test_queues import Client

SPREAD = ["--groups", "3"]
CITIES = ["Oslo", "New York", "São Paulo"]


def run(client, line):
    return client.execute_command(*line.split())


def error_of(client, *words):
    try:
        reply = client.execute_command(*words)
    except redis.ResponseError as error:
        return str(error)
    raise AssertionError((words, reply))


def found(client, index, query, *options):
    total, *keys = client.execute_command("FT.SEARCH", index, query, "NOCONTENT", "LIMIT", 0, 10_000, *options)
    assert total == len(keys)
    return [key.decode() for key in keys]


def add_people(client, count):
    pipeline = client.pipeline(transaction=False)
    for number in range(count):
        fields = {"city": CITIES[number % 3], "age": number % 100, "bio": "x" * (number % 90)}
        pipeline.hset(f"person:{number:05}", mapping=fields)
    pipeline.execute()


def test_redis_py_searches_at_nodes_and_gateways():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        writer = connect(gateway)
        add_people(writer, 12_000)
        writer.ft("people").create_index([TagField("city"), NumericField("age", sortable=True)],
                                         definition=IndexDefinition(prefix=["person:"], index_type=IndexType.HASH))
        writer.hset("person:odd", "age", "old")
        for people in (connect(server).ft("people") for server in (*cluster.nodes, gateway)):
            query = Query("@city:{SÃO\\ PAULO | $city}").add_filter(NumericFilter("age", 97, 99, minExclusive=True))
            query.sort_by("age", asc=False).paging(1, 2).return_fields("age").dialect(2)
            result = people.search(query, {"city": "oslo"})
            assert result.total == 160 and [vars(each) for each in result.docs] == [
                {"id": f"person:{number:05}", "payload": None, "age": "99"} for number in (299, 399)]
            assert people.search(Query("*").paging(0, 0)).total == 12_000
            last = people.search(Query("*").paging(11_998, 5))
            assert [each.id for each in last.docs] == ["person:11998", "person:11999"]
            assert people.search(Query("*").paging(12_000, 5)).docs == []
            info = people.info()
            assert (info["num_docs"], info["hash_indexing_failures"], info["indexing"]) == (12_000, 1, 0)
        people.dropindex(delete_documents=True)
        assert writer.keys() == [b"person:odd"] and error_of(writer, "FT.INFO", "people") == "Unknown index name"


def test_node_redis_and_redis_om_run_unmodified():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        ports = [str(gateway.resp), str(cluster.nodes[1].resp)]
        done = subprocess.run(["node", ROOT / "tests/applications/search.js", *ports],
                              capture_output=True, text=True, timeout=120)
        assert done.returncode == 0 and done.stdout.count("ok ") == 4, done.stdout + done.stderr


def test_all_kinds_of_writes_keep_an_index():
    with Cluster(1, flags=SPREAD) as cluster:
        client, other = connect(cluster.nodes[0]), connect(cluster.nodes[0], db=1)
        pipeline = client.pipeline(transaction=False)
        for line in ("FT.CREATE i SCHEMA t TAG", "HSET a t x", "FT.SEARCH i @t:{x} NOCONTENT", "FT.DROPINDEX i",
                     "FT._LIST"):
            run(pipeline, line)
        assert pipeline.execute() == [b"OK", 1, [1, b"a"], b"OK", []]
        for each in (client, other):
            run(each, "FT.CREATE i SCHEMA t TAG")
        client.pipeline().hset("b", "t", "x").hset("c", "t", "x").rename("a", "d").execute()
        client.eval("redis.call('hset', 'e', 't', 'x') redis.call('hdel', 'b', 't')", 0)
        client.restore("f", 0, client.dump("c"))
        client.move("c", 1)
        assert (found(client, "i", "@t:{x}"), found(other, "i", "@t:{x}")) == (["d", "e", "f"], ["c"])
        client.pexpire("d", 50)
        run(client, "HPEXPIRE e 50 FIELDS 1 t")
        time.sleep(0.06)
        assert found(client, "i", "*") == ["f"]
        client.flushdb()
        assert (found(client, "i", "*"), found(other, "i", "*")) == ([], ["c"])
        assert "agrees with its 0 keys" in cluster.ctl("index", "verify", "i")
        cluster.ctl("keyspace", "drop", "1", "--yes")
        assert run(connect(cluster.nodes[0], db=1), "FT._LIST") == []


def test_a_tag_is_found_by_its_end_or_its_middle():
    with Cluster(1, flags=SPREAD) as cluster:
        client = connect(cluster.nodes[0])
        add_people(client, 6)
        run(client, "FT.CREATE i SCHEMA city TAG age NUMERIC")
        assert found(client, "i", "@city:{*YORK | *sl*} @age:[1 4]") == ["person:00001", "person:00003", "person:00004"]
        assert found(client, "i", "@city:{*sl}") == []
        client.hset("long", "city", "x" * 300 + "york")
        assert "long has a tag of 256 bytes" in error_of(client, "FT.SEARCH", "i", "@city:{*york}")


def test_bad_requests_are_refused_by_name():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        run(client, "FT.CREATE i SCHEMA t TAG n NUMERIC")
        for line, why in (("FT.CREATE i SCHEMA t TAG", "Index already exists"),
                          ("FT.CREATE j SCHEMA t GEOSHAPE", "GEOSHAPE"),
                          ("FT.CREATE j SCHEMA t", "no kind"), ("FT.CREATE j SCHEMA", "1 to 32 fields"),
                          ("FT.CREATE j PREFIX 9 a SCHEMA t TAG", "count"),
                          ("FT.CREATE j FILTER x SCHEMA t TAG", "FILTER"),
                          ("FT.CREATE j SCHEMA t TAG t TAG", "two fields"),
                          ("FT.CREATE j SCHEMA t TAG SEPARATOR ab", "separator"),
                          ("FT.CREATE j ON JSON SCHEMA $..a TAG", "offset 2"),
                          ("FT.SEARCH j *", "Unknown index name"), ("FT.SEARCH i hello", "offset 0"),
                          ("FT.SEARCH i " + "(" * 9999, "nested"), ("FT.SEARCH i * LIMIT 0 10001", "10000"),
                          ("FT.SEARCH i * LIMIT -1 1", "LIMIT"), ("FT.SEARCH i * SORTBY x", "no field 'x'"),
                          ("FT.SEARCH i * FILTER n 1 2]|*", "no number"), ("FT.SEARCH i * HIGHLIGHT", "HIGHLIGHT"),
                          ("FT.SEARCH i * DIALECT 3", "DIALECT"), ("FT.DROPINDEX i D", "not supported"),
                          ("JSON.SET k $ {", "offset 1"), ("JSON.SET k $.a 1", "at the root")):
            assert why in error_of(client, *line.split()), line
        assert "not allowed" in error_of(client, "EVAL", "return redis.call('ft.search', 'i', '*')", 0)
        run(client, "MULTI")
        assert "FT.SEARCH is not allowed" in error_of(client, "FT.SEARCH", "i", "*")
        run(client, "DISCARD")
        assert run(client, "FT._LIST") == [b"i"]


def test_a_user_needs_the_prefixes_of_an_index():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        root = connect(cluster.nodes[0])
        (secret := cluster.dir / "password").write_text("pw")
        for line in ("FT.CREATE mine PREFIX 1 shop:a SCHEMA t TAG", "FT.CREATE wide PREFIX 2 shop: bank: SCHEMA t TAG",
                     "ACL SETUSER clerk on >pw %R~shop:* +@all"):
            run(root, line)
        for server in (cluster.nodes[0], gateway):
            clerk = connect(server, username="clerk", password="pw")
            assert found(clerk, "mine", "*") == [] and run(clerk, "FT._LIST") == [b"mine"]
            for line in ("FT.SEARCH wide *", "FT.INFO wide", "FT.DROPINDEX mine",
                         "FT.CREATE new PREFIX 1 shop: SCHEMA t TAG"):
                assert "may not use this key" in error_of(clerk, *line.split()), line
        login = "--user", "clerk", "--password-file", str(secret)
        assert "may not use this key" in cluster.ctl(*login, "index", "verify", "mine", ok=False)


def test_http_grpc_and_fluxctl_page_with_cursors():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        add_people(connect(gateway), 3_000)
        wanted = [f"person:{number:05}" for number in sorted(range(0, 3_000, 3), key=lambda each: -(each % 100))]
        cluster.ctl("index", "create", "a/b c", "--prefix", "person:", "town=city:tag", "age:numeric")
        assert "town:tag age:numeric  3000" in cluster.ctl("index", "list")
        printed = cluster.ctl("index", "query", "a/b c", "--limit", "2500", "--keys-only").split()
        assert printed == [f"person:{number:05}" for number in range(2_500)]

        keys, page = [], {"cursor": ""}
        for shard in json.loads(cluster.ctl("-o", "json", "shard", "list"))[:4]:
            query = f"query=@town:%7Boslo%7D&sort=age&descending=true&limit=251&cursor={page['cursor']}"
            page = json.loads(http("GET", gateway.http, f"/search/a%2Fb%20c?{query}")[1])
            keys += [match["key"] for match in page["matches"]]
            cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1), "--wait")
        assert keys == wanted and "cursor" not in page
        assert http("GET", gateway.http, "/search/none")[0] == 404
        assert http("GET", gateway.http, "/search/a%2Fb%20c?query=(")[0] == 400
        assert http("PUT", gateway.http, "/indexes/x", {"fields": [{"name": "a", "kind": "shape"}]})[0] == 400

        def call(name, request, response):
            return Stub(cluster.nodes[1]).call(f"/fluxkv.v1.Index/{name}", request, response)

        fields = [index_pb.IndexField(name="city", kind="TAG"), index_pb.IndexField(name="age", kind="NUMERIC")]
        create = index_pb.CreateIndexRequest(index={"name": "g", "fields": fields})
        assert call("Create", create, index_pb.IndexStatus).index.name == "g"
        search = index_pb.SearchRequest(name="g", query="@city:{$c}", parameters={"c": b"oslo"}, sort_by="age",
                                        descending=True, limit=600)
        first = call("Search", search, index_pb.SearchResponse)
        search.cursor = first.cursor
        second = call("Search", search, index_pb.SearchResponse)
        assert [match.key.decode() for match in (*first.matches, *second.matches)] == wanted and not second.cursor
        assert call("Describe", index_pb.DescribeIndexRequest(name="g"), index_pb.IndexStatus).keys == 3_000
        assert call("Verify", index_pb.VerifyIndexRequest(name="g"), index_pb.VerifyIndexResponse).keys > 0
        call("Drop", index_pb.DropIndexRequest(name="g"), index_pb.IndexDefinition)
        assert len(call("List", index_pb.ListIndexesRequest(), index_pb.ListIndexesResponse).indexes) == 1
        assert "agrees with its 3000 keys" in cluster.ctl("index", "verify", "a/b c")
        assert "would delete 3000 keys" in cluster.ctl("index", "drop", "a/b c", "--delete-keys", ok=False)


def test_verify_counts_no_key_twice_while_a_shard_moves():
    with Cluster(1, flags=["--groups", "2"]) as cluster:
        node = cluster.nodes[0]
        add_people(connect(node), 300)
        cluster.ctl("index", "create", "people", "city:tag", "--prefix", "person:")
        shards = json.loads(cluster.ctl("-o", "json", "shard", "list"))
        shard = next(each["id"] for each in shards if each["group"] == 1)
        for pages_before, group in enumerate("2121", 1):
            keys, page = 0, {"cursor": ""}
            for number in range(20):
                if number == pages_before:
                    cluster.ctl("shard", "move", str(shard), group, "--wait")
                code, text = http("GET", node.http, f"/verify/people?cursor={page['cursor']}")
                page = json.loads(text)
                keys += page.get("keys", 0)
                if "cursor" not in page:
                    break
            assert keys == 300 if code == 200 else "a shard has moved" in text, (pages_before, keys, text)
        assert "its 300 keys" in cluster.ctl("index", "verify", "people")


def test_far_pages_and_repeated_values_among_many():
    with Cluster(1, flags=SPREAD) as cluster:
        client = connect(cluster.nodes[0])
        fill = "for i = 1, ARGV[2] do redis.call('hset', ARGV[1] .. i, 'n', ARGV[3] + i) end"
        for part in range(5):
            client.eval(fill, 0, f"k{part}:", 2_500, 10_000 + 2_500 * part)
        run(client, "FT.CREATE all SCHEMA n NUMERIC")
        assert run(client, "FT.SEARCH all * NOCONTENT SORTBY n LIMIT 12000 2") == [12_500, b"k4:2001", b"k4:2002"]
        for tag in "abc":  # the first page of one group ends long before those of the others
            client.eval(fill, 0, f"k{{{tag}}}", 2_500, 0)
            client.hset(f"k{{{tag}}}again", "n", 2_400)
            assert "have the same value" in error_of(client, *"FT.CREATE u SCHEMA n NUMERIC UNIQUE".split())
            client.delete(*client.keys("k{*"))
        run(client, "FT.DROPINDEX all DD")
        assert client.dbsize() == 0


def test_refused_values_share_the_commits_of_their_pipeline():
    with Cluster(1, flags=SPREAD) as cluster:
        client, chance = connect(cluster.nodes[0]), random.Random(1)
        run(client, "FT.CREATE u SCHEMA m TAG UNIQUE")
        pipeline = client.pipeline(transaction=False)
        for number in range(4_000):
            pipeline.hset(f"k{number}", "m", number // 2)
        assert [reply == 1 for reply in pipeline.execute(False)] == [True, False] * 2_000
        assert cluster.metric_sum("fluxkv_txn_batches_total") < 100
        values, expected = {}, []
        for _ in range(600):
            key, value = f"h{chance.randrange(12)}", f"v{chance.randrange(16)}"
            expected.append(values.get(key) == value or value not in values.values())
            values |= {key: value} if expected[-1] else {}
            pipeline.hset(key, "m", value)
        assert [isinstance(reply, int) for reply in pipeline.execute(False)] == expected
        assert {key: client.hget(key, "m").decode() for key in values} == values


def test_a_unique_index_whose_node_died_is_checked_by_the_next_attempt():
    create = "FT.CREATE u SCHEMA n NUMERIC UNIQUE"
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client, creator = connect(node), Client(node.resp)
        for part in range(10):
            client.eval("for i = 1, 10000 do redis.call('hset', ARGV[1] + i, 'n', ARGV[1] + i) end", 0, part * 10_000)
        client.hset("again", "n", 100_000)
        creator.send(*create.split())
        wait_for("the index", lambda: run(client, "FT._LIST"))
        node.kill()
        node.start()
        cluster.wait_ready()
        client = connect(node)
        wait_for("the rows", lambda: "99 %" in cluster.ctl("index", "list"))
        assert "have the same value" in error_of(client, *create.split()) and run(client, "FT._LIST") == []


def test_a_unique_index_is_not_created_without_memory():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        add_people(client, 3_000)
        client.config_set("maxmemory", 1)
        wait_for("the limit", lambda: isinstance(client.pipeline(False).set("k", 1).execute(False)[0], Exception))
        assert "--max-memory" in error_of(client, *"FT.CREATE u SCHEMA n NUMERIC UNIQUE".split())
        assert run(client, "FT._LIST") == []


def test_Q07_two_groups_claim_one_value():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        client = connect(gateway)
        run(client, "FT.CREATE users PREFIX 1 user: SCHEMA mail TAG UNIQUE")

        def claim_all(number):
            own, wins = connect([*cluster.nodes, gateway][number % 4]), 0
            for value in range(25):
                key = f"user:{number}:{value}"
                try:
                    if number % 2:
                        own.hset(key, "mail", f"M{value}")
                    else:
                        own.eval("redis.call('hset', ARGV[1], 'mail', ARGV[2])", 0, key, f"m{value}")
                    wins += 1
                except redis.ResponseError as error:
                    assert "unique field mail" in str(error), error
            return wins

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            assert sum(pool.map(claim_all, range(8))) == 25
        assert client.dbsize() == 25 and "agrees with its 25 keys" in cluster.ctl("index", "verify", "users")


def test_a_script_of_any_length_cannot_repeat_a_unique_value():
    with Cluster(1, flags=SPREAD) as cluster:
        client = connect(cluster.nodes[0])
        run(client, "FT.CREATE u PREFIX 1 u: SCHEMA m TAG UNIQUE")
        client.hset("u:first", "m", "taken")
        script = "for i = 1, ARGV[1] do end return redis.call('hset', KEYS[1], 'm', ARGV[2])"
        for steps in (0, 2_000_000):
            for number in range(8):
                assert "unique field m" in error_of(client, "EVAL", script, 1, f"u:{number}", steps, "taken")
            assert client.eval(script, 1, f"u:free{steps}", steps, steps) == 1


def test_Q08_unlink_and_hset_keep_a_unique_value():
    with Cluster(1, flags=SPREAD) as cluster:
        client = connect(cluster.nodes[0])
        for line in ("HSET u:a m 1", "HSET u:b m 1", "HSET free m 2"):
            run(client, line)
        create = "FT.CREATE u PREFIX 1 u: SCHEMA m NUMERIC UNIQUE"
        assert "u:a and u:b have the same value" in error_of(client, *create.split()) and run(client, "FT._LIST") == []
        client.hset("u:b", mapping={"m": 2, "bio": "x" * 100})
        run(client, create)
        client.pipeline().unlink("u:a").hset("u:a", "m", 1).execute()
        client.pipeline().hset("u:a", "m", 2).hset("u:b", "m", 1).execute()
        client.rename("u:b", "u:c")
        for line in ("HSET u:d m 1.0", "HINCRBY u:a m -1", "COPY u:c u:d", "RENAME free u:d"):
            assert "nothing was written" in error_of(client, *line.split()), line
        pipeline = client.pipeline(transaction=False)
        for number in range(1, 6):
            pipeline.hset(f"u:{{p}}{number}", "m", number)
        assert [reply == 1 for reply in pipeline.execute(raise_on_error=False)] == [False, False, True, True, True]
        refused, counted = pipeline.hset("u:e", mapping={"m": 1, "n": 5}).hincrby("u:e", "n").execute(False)
        assert isinstance(refused, redis.ResponseError) and counted == 1
        for number in range(10, 40):
            pipeline.hset(f"u:{number}", "m", number).hset(f"u:late{number}", "m", number)
            pipeline.delete(f"u:{number}").hset(f"u:next{number}", "m", number)
            assert [reply == 1 for reply in pipeline.execute(raise_on_error=False)] == [True, False, True, True]
        client.pexpire("u:c", 1)
        client.delete("u:a")
        time.sleep(0.01)
        client.pipeline().hset("u:x", "m", 1).hset("u:y", "m", 2).execute()
        assert found(client, "u", "@m:[1 2]") == ["u:x", "u:y"]


def test_a_key_with_a_bad_value_keeps_its_unique_values():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        run(client, "FT.CREATE u SCHEMA n NUMERIC m TAG UNIQUE")
        run(client, "HSET a m x n bad")
        assert found(client, "u", "@m:{x}") == []
        for line in ("HSET b m x", "HSET b m x n bad"):
            assert "unique field m" in error_of(client, *line.split()), line
        assert "too many" in error_of(client, "HSET", "b", "m", ",".join(map(str, range(2_000))))
        run(client, "FT.CREATE j ON JSON SCHEMA $.m AS m TAG UNIQUE")
        assert "1 MiB" in error_of(client, "SET", "b", json.dumps({"m": "x" * (1 << 20) + "x"}))
        assert "16 MiB" in error_of(client, "SET", "b", json.dumps({"m": "x", "text": "x" * (16 << 20)}))
        assert "128 levels" in error_of(client, "SET", "b", '{"m": "x", "deep": ' + "[" * 128 + "]" * 128 + "}")
        client.set("c", "{no JSON")
        client.hdel("a", "n")
        assert found(client, "u", "@m:{x}") == ["a"]


def test_T21_a_session_writes_a_unique_value_once_though_its_key_moves():
    with Cluster(3, flags=SPREAD) as cluster:
        client, stub = connect(cluster.nodes[0]), Stub(cluster.nodes[1])
        run(client, "FT.CREATE u ON JSON SCHEMA $.m AS m NUMERIC UNIQUE")
        session = stub.kv("OpenSession").id
        for _ in range(2):
            stub.kv("Put", key=b"a", value=b'{"m": 1}', session={"id": session, "sequence": 1})
            assert client.get("a") in (b'{"m": 1}', b'{"m": 2}')
            client.set("a", '{"m": 2}')
        for shard in json.loads(cluster.ctl("-o", "json", "shard", "list")):
            if shard["slots"][0] <= redis.cluster.key_slot(b"a") <= shard["slots"][1]:
                cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1), "--wait")
        stub.kv("Put", key=b"a", value=b'{"m": 1}', session={"id": session, "sequence": 1})
        assert client.get("a") == b'{"m": 2}'


ACCOUNTS = 200


def keep_bank(servers, number, stop, done):
    """Moves money and unique names between accounts, and counts them through the index."""
    chance = random.Random(number)
    swap = ("local a, b = redis.call('hget', KEYS[1], 'name'), redis.call('hget', KEYS[2], 'name') "
            "redis.call('hset', KEYS[1], 'name', b) redis.call('hset', KEYS[2], 'name', a)")
    while not stop.is_set():
        client = redis.Redis(port=chance.choice(servers).resp, socket_timeout=10)
        with contextlib.suppress(redis.RedisError):
            for _ in range(20):
                source, target = (f"account:{each}" for each in chance.sample(range(ACCOUNTS), 2))
                client.pipeline().hincrby(source, "balance", -7).hincrby(target, "balance", 7).execute()
                client.eval(swap, 2, source, target)
                done.append(run(client, "FT.SEARCH bank @balance:[-inf,inf] LIMIT 0 0")[0])
        stop.wait(0.02)


def check_bank(cluster):
    client = connect(cluster.nodes[0])
    assert f"agrees with its {ACCOUNTS} keys" in cluster.ctl("index", "verify", "bank")
    rows = run(client, f"FT.SEARCH bank * RETURN 1 balance LIMIT 0 {ACCOUNTS}")[2::2]
    assert len(rows) == ACCOUNTS and sum(int(row[1]) for row in rows) == 0


def harm(cluster, chance):
    victim, fault = chance.choice(cluster.nodes), chance.choice(["kill", "pause", "move", "move"])
    if fault == "move":
        shard = chance.choice(json.loads(cluster.ctl("-o", "json", "shard", "list")))
        with contextlib.suppress(AssertionError):  # another move of it may be under way
            cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1))
    else:
        victim.kill() if fault == "kill" else victim.pause()
    time.sleep(chance.uniform(0.2, 1))
    if fault != "move":
        victim.start() if fault == "kill" else victim.resume()
    cluster.wait_ready()


def test_a_bank_and_its_index_stay_true_through_faults_and_in_a_backup():
    seconds = float(os.environ.get("FLUX_BANK_SECONDS", 4))
    for engine in ("memory", "rocksdb"):
        with Cluster(3, engine, SPREAD) as cluster, Repository() as repository:
            client, chance, stop, done = connect(cluster.nodes[0]), random.Random(engine), threading.Event(), []
            for number in range(ACCOUNTS):
                client.hset(f"account:{number}", mapping={"balance": 0, "name": number, "note": "x" * (number % 100)})
            run(client, "FT.CREATE bank PREFIX 1 account: SCHEMA balance NUMERIC name TAG UNIQUE")
            with concurrent.futures.ThreadPoolExecutor(4) as pool:
                keepers = [pool.submit(keep_bank, cluster.nodes, number, stop, done) for number in range(4)]
                try:
                    for half in range(2):
                        until, before = time.monotonic() + seconds / 2, len(done)
                        while time.monotonic() < until:
                            harm(cluster, chance)
                        wait_for("more transfers", lambda: len(done) > before + 20)
                        if half == 0:
                            repository.create(cluster)
                finally:
                    stop.set()
            assert not any(keeper.exception() for keeper in keepers) and set(done) == {ACCOUNTS}
            print(f"   {engine}: {len(done)} transfers")
            check_bank(cluster)
            with Cluster(1) as restored:
                repository.restore(restored, "--yes")
                check_bank(restored)
