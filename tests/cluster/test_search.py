"""Goal: searches for texts, places and vectors equal brute force, at every door and through all that happens."""
import json
import math
import random
import socket
import struct
import time
import urllib.parse

import redis

from backups import Repository
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_grpc import Stub, index_pb
from test_indexes import SPREAD, error_of, found, run
from test_programs import connect
from transfers import Follow

DIMENSIONS = 96
WORDS = [f"w{number}" for number in range(40)]


def packed(vector):
    return struct.pack(f"<{len(vector)}f", *vector)


def pairs(words):
    return dict(zip(words[::2], words[1::2])) if isinstance(words, list) else words


def raw(server, **options):
    """A client that leaves the replies of FT.* as they are."""
    client = connect(server, **options)
    client.response_callbacks = {}
    return client


def in_resp3(node, line):
    """Returns the bytes of the reply."""
    with socket.create_connection(("127.0.0.1", node.resp), timeout=30) as connection:
        connection.sendall(f"HELLO 3\r\nPING\r\n{line}\r\nQUIT\r\n".encode())
        return connection.makefile("rb").read().partition(b"+PONG\r\n")[2].removesuffix(b"+OK\r\n")


def info(client, index):
    return pairs(client.execute_command("FT.INFO", index))


class Library:
    """Documents under the index `books`, and what each search must answer."""

    def __init__(self, on="HASH", algorithm="FLAT"):
        self.on, self.algorithm, self.chance, self.books = on, algorithm, random.Random(1), {}

    def create(self, client):
        at = "$." if self.on == "JSON" else ""
        run(client,
            f"FT.CREATE books ON {self.on} PREFIX 1 book: SCHEMA {at}text AS text TEXT {at}year AS year NUMERIC "
            f"{at}v AS v VECTOR {self.algorithm} 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2")

    def draw_vector(self):
        return [self.chance.randrange(-64, 64) / 8 for _ in range(DIMENSIONS)]

    def write(self, client, numbers):
        pipeline = client.pipeline(transaction=False)
        for number in numbers:
            book = {"text": " ".join(self.chance.choices(WORDS, k=self.chance.randint(1, 12))), "year": number % 100,
                    "v": self.draw_vector(), "pad": "p" * (9_000 if number % 10 == 0 else 1)}
            self.books[f"book:{number}"] = book
            if self.on == "JSON":
                pipeline.execute_command("JSON.SET", f"book:{number}", "$", json.dumps(book))
            else:
                pipeline.hset(f"book:{number}", mapping={**book, "v": packed(book["v"])})
        pipeline.execute()

    def delete(self, client, numbers):
        for number in numbers:
            client.delete(f"book:{number}")
            del self.books[f"book:{number}"]

    def check_ranking(self, client):
        asked = self.chance.sample(WORDS, 3)
        texts = {key: book["text"].split() for key, book in self.books.items()}
        mean = sum(map(len, texts.values())) / len(texts)
        scores = {}
        for word in asked:
            holders = [key for key, text in texts.items() if word in text]
            rarity = math.log(1 + (len(texts) - len(holders) + 0.5) / (len(holders) + 0.5))
            for key in holders:
                count, length = texts[key].count(word), len(texts[key])
                scores[key] = scores.get(key, 0) + rarity * 2.2 * count / (count + 1.2 * (0.25 + 0.75 * length / mean))
        total, *page = client.execute_command("FT.SEARCH", "books", "|".join(asked), "NOCONTENT", "WITHSCORES")
        assert total == len(scores)
        for key, score, best in zip(page[::2], page[1::2], sorted(scores.values(), reverse=True)[:10], strict=True):
            assert math.isclose(float(score), scores[key.decode()], rel_tol=1e-6), key
            assert math.isclose(float(score), best, rel_tol=1e-6), key

    def recall(self, client, newest=99):
        origin = self.draw_vector()
        distances = {key: math.dist(origin, book["v"]) ** 2 for key, book in self.books.items()
                     if book["year"] <= newest}
        total, *page = client.execute_command("FT.SEARCH", "books", f"@year:[0 {newest}]=>[KNN 10 @v $v AS d]",
                                              "PARAMS", 2, "v", packed(origin), "RETURN", 1, "d", "DIALECT", 2)
        assert total == len(page) // 2 == 10
        for key, (_, distance) in zip(page[::2], page[1::2]):
            assert math.isclose(float(distance), distances[key.decode()]), key
        return sum(distances[key.decode()] <= sorted(distances.values())[9] for key in page[::2]) / 10

    def check(self, client):
        assert info(client, "books")[b"num_docs"] == len(self.books)
        self.check_ranking(client)
        recalls = [self.recall(client, newest) for newest in (99, 99, 49, 9)]
        assert sum(recalls) >= (4 if self.algorithm == "FLAT" else 3.4), recalls


def move_a_shard(cluster, place=0):
    shard = json.loads(cluster.ctl("-o", "json", "shard", "list"))[place]
    cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1), "--wait")


def follow_a_bad_day(engine, library):
    with Cluster(3, engine, SPREAD) as cluster, Gateway(cluster) as gateway:
        client = raw(cluster.nodes[0])
        library.write(client, range(1_500))
        library.create(client)
        library.write(client, range(1_000, 3_500))
        for server in (*cluster.nodes, gateway):
            library.check(raw(server))
        move_a_shard(cluster)
        library.check(client)
        cluster.nodes[1].kill()
        wait_for("a leader for each group", lambda: client.dbsize() == 3_500)
        library.delete(client, range(0, 3_500, 7))
        library.write(client, range(3_000, 3_600))
        library.check(client)
        cluster.nodes[1].start()
        cluster.wait_ready()
        for node in cluster.nodes:
            library.check(raw(node))
            assert f"its {len(library.books)} keys" in cluster.ctl("index", "verify", "books", through=[node])
        client.flushdb()
        assert found(client, "books", "*") == []


def test_hashes_in_memory_through_a_move_and_a_crash():
    follow_a_bad_day("memory", Library("HASH", "HNSW"))


def test_documents_in_rocksdb_through_a_move_and_a_crash():
    follow_a_bad_day("rocksdb", Library("JSON", "FLAT"))


def test_each_search_sees_the_write_before_it():
    with Cluster(3, flags=SPREAD) as cluster:
        clients = [raw(node) for node in cluster.nodes]
        run(clients[0], "FT.CREATE i SCHEMA t TEXT")
        for number in range(150):
            clients[number % 3].hset(f"k{number % 7}", "t", f"word{number}")
            asked = f"word{number} | word{number - 7}" if number >= 7 else f"word{number}"
            assert found(clients[(number + 1) % 3], "i", asked) == [f"k{number % 7}"]
        client = clients[0]
        client.pipeline().hset("a", "t", "multi").rename("k0", "b").execute()
        client.eval("redis.call('hset', 'c', 't', 'script') redis.call('copy', 'c', 'd')", 0)
        assert found(client, "i", "multi | script | word147", "SORTBY", "t") == ["a", "c", "d", "b"]
        client.pexpire("a", 100)
        run(client, "HPEXPIRE c 100 FIELDS 1 t")
        time.sleep(0.15)
        assert found(client, "i", "multi | script") == ["d"]


def test_words_places_and_bad_values():
    with Cluster(1, flags=SPREAD) as cluster:
        client = raw(cluster.nodes[0])
        run(client, "FT.CREATE i SCHEMA t TEXT c TAG g GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE")
        client.hset("oslo",
                    mapping={"t": "Running dogs in the snow", "c": "north", "g": "10.75,59.91", "v": packed([1, 0])})
        client.hset("beijing", mapping={"t": "分布式数据库", "c": "east", "g": "116.4,39.9", "v": packed([0, 1])})
        client.hset("broken", mapping={"t": b"dog\xff\xfesled"})
        for key, vector in (("short", packed([1])), ("nan", packed([1, math.nan]))):
            client.hset(key, mapping={"t": "dogs", "v": vector})
        for query, keys in (("run", ["oslo"]), ("dog", ["broken", "oslo"]), ('"dogs snow"', ["oslo"]),
                            ("数据", ["beijing"]),
                            ("sn*", ["oslo"]), ("%slid%", ["broken"]), ("@c:{*th}", ["oslo"]), ("-dog", ["beijing"]),
                            ("@g:[10.7 59.9 20 km]", ["oslo"])):
            assert sorted(found(client, "i", query)) == keys, query
        assert found(client, "i", "run", "VERBATIM") == []
        assert found(client, "i", "*", "GEOFILTER", "g", 116, 40, 100, "km") == ["beijing"]
        assert client.execute_command("FT.SEARCH", "i", "@v:[VECTOR_RANGE 0.5 $v]=>{$YIELD_DISTANCE_AS: d}", "PARAMS",
                                      2,
                                      "v", packed([2, 0]), "RETURN", 2, "d", "c") == [1, b"oslo",
                                                                                      [b"d", b"0", b"c", b"north"]]
        about = info(client, "i")
        assert (about[b"num_docs"], about[b"hash_indexing_failures"], client.dbsize()) == (3, 2, 5)
        assert about[b"attributes"][3][4:] == [b"type", b"VECTOR", b"algorithm", b"FLAT", b"data_type", b"FLOAT32",
                                               b"dim", 2, b"distance_metric", b"COSINE"]
        reply = in_resp3(cluster.nodes[0], "FT.SEARCH i snow WITHSCORES NOCONTENT")
        assert b"%3\r\n+id\r\n$4\r\noslo\r\n+score\r\n,1." in reply, reply


def test_bad_requests_are_refused_by_name():
    with Cluster(1) as cluster:
        client = raw(cluster.nodes[0])
        vector = "FT.CREATE j SCHEMA v VECTOR"
        run(client, "FT.CREATE i SCHEMA t TEXT weight NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2")
        for line, why in ((f"{vector} FLAT 0", "needs TYPE"), (f"{vector} SVS-VAMANA 0", "SVS-VAMANA"),
                          (f"{vector} FLAT 2 TYPE INT4", "INT4"), (f"{vector} FLAT 1 DIM", "pairs"),
                          (f"{vector} FLAT 6 TYPE INT8 DIM 99999999999 DISTANCE_METRIC IP", "DIM"),
                          ("FT.CREATE j SCHEMA t TEXT PHONETIC dm:en", "PHONETIC"),
                          ("FT.CREATE j SCHEMA t TEXT WEIGHT -1", "WEIGHT"),
                          ("FT.CREATE j SCHEMA t TEXT u TAG UNIQUE", "UNIQUE"),
                          ("FT.CREATE j LANGUAGE klingon SCHEMA t TEXT", "klingon"),
                          ("FT.SEARCH i *=>[KNN,1,@v,$v]", "offset"), ("FT.SEARCH i * SORTBY v", "no order"),
                          ("FT.SEARCH i a SCORER TFIDF", "TFIDF"), ("FT.SEARCH i a LANGUAGE german", "english"),
                          ("FT.SEARCH i " + "(" * 9999, "nested"),
                          ("FT.AGGREGATE i * APPLY @x+1 AS y", "'x' is not loaded"),
                          ("FT.AGGREGATE i * FILTER 1+", "offset"),
                          ("FT.AGGREGATE i * GROUPBY 0 REDUCE STDDEV 1 @t", "STDDEV"),
                          ("FT.CURSOR READ i 12", "Cursor not found"),
                          ("FT.CURSOR READ i 9000000000000", "Cursor not found")):
            assert why in error_of(client, *line.split()), line
        assert "needs 8" in error_of(client, "FT.SEARCH", "i", "*=>[KNN 1 @v $v]", "PARAMS", 2, "v", "abc")


def test_aggregations_and_their_cursors_at_any_node():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        clients, library = [raw(server) for server in (*cluster.nodes, gateway)], Library()
        library.create(clients[0])
        library.write(clients[0], range(4_000))
        run(clients[0], "FT.CREATE rows PREFIX 1 book: SCHEMA year NUMERIC")
        for index in ("books", "rows"):
            assert run(clients[3],
                       f"FT.AGGREGATE {index} * APPLY floor(@year/40) AS age GROUPBY 1 @age REDUCE COUNT 0 AS n "
                       "REDUCE AVG 1 @year AS mean SORTBY 2 @age DESC LIMIT 0 2") == [
                2, [b"age", b"2", b"n", b"800", b"mean", b"89.5"], [b"age", b"1", b"n", b"1600", b"mean", b"59.5"]]
        best = run(clients[1], "FT.AGGREGATE books w1 ADDSCORES LOAD 1 __key SORTBY 2 @__score DESC MAX 1")[1]
        assert pairs(best)[b"__score"] == run(clients[2], "FT.SEARCH books w1 WITHSCORES NOCONTENT")[2]
        page, cursor = run(clients[0], "FT.AGGREGATE books * SCORER TFIDF LOAD 1 @__key WITHCURSOR COUNT 700")
        rows = page[1:]
        while cursor:
            move_a_shard(cluster) if len(rows) == 700 else library.write(clients[0], range(50))
            page, cursor = run(clients[len(rows) // 700 % 4], f"FT.CURSOR READ books {cursor}")
            rows += page[1:]
        assert sorted(key.decode() for _, key in rows) == sorted(library.books)
        cursor = run(clients[0], "FT.AGGREGATE books * WITHCURSOR COUNT 1")[1]
        assert "Cursor not found" in error_of(clients[1], "FT.CURSOR", "READ", "rows", cursor)
        run(clients[0], "ACL SETUSER other on >secret ~other:* +@all")
        stranger = raw(cluster.nodes[0], username="other", password="secret")
        assert "may not use this key" in error_of(stranger, "FT.CURSOR", "READ", "books", cursor)
        assert "may not use this key" in error_of(stranger, "FT.AGGREGATE", "books", "*")
        run(clients[1], f"FT.CURSOR DEL books {cursor}")
        idle = run(clients[0], "FT.AGGREGATE books * WITHCURSOR COUNT 1 MAXIDLE 50")[1]
        time.sleep(0.5)
        for gone in (cursor, idle):
            assert "Cursor not found" in error_of(clients[0], "FT.CURSOR", "READ", "books", gone)


def test_the_steps_of_an_aggregation_take_the_first_element_of_an_array():
    with Cluster(1) as cluster:
        client = raw(cluster.nodes[0])
        for name, more in (("rows", ""), ("derived", "$.t AS t TEXT")):
            run(client, f"FT.CREATE {name} ON JSON SCHEMA $.n AS n NUMERIC $.g AS g TAG {more}")
            for key, document in (("a", {"n": [5, 7], "g": ["x", "y"]}), ("b", {"n": 2, "g": "x"}),
                                  ("c", {"n": 1, "g": "[1]"})):
                client.execute_command("JSON.SET", key, "$", json.dumps(document))
            assert run(client, f"FT.AGGREGATE {name} * GROUPBY 1 @g REDUCE SUM 1 @n AS s SORTBY 1 @s")[1:] == [
                [b"g", b"[1]", b"s", b"1"], [b"g", b"x", b"s", b"7"]]


def test_saved_links_may_be_old_or_damaged():
    with Cluster(1) as cluster:
        node, library = cluster.nodes[0], Library("HASH", "HNSW")
        library.create(raw(node))
        library.write(raw(node), range(3_000))

        def restart(change=lambda path: None):
            wait_for("a whole graph", lambda: info(raw(node), "books")[b"unlinked_vectors"] == 0)
            node.terminate()
            path, = (node.data / "search").iterdir()
            before = path.read_bytes()
            change(path)
            node.start()
            cluster.wait_ready()
            library.check(raw(node))
            return before

        old = restart()
        assert info(raw(node), "books")[b"unlinked_vectors"] == 0 and "linked anew" not in node.log.read_text()
        library.write(raw(node), range(2_000, 4_000))
        restart(lambda path: path.write_bytes(old))
        restart(lambda path: path.write_bytes(old[:5_000] + b"x" + old[5_001:]))
        assert "linked anew" in node.log.read_text()
        run(raw(node), "FT.DROPINDEX books")
        wait_for("the end of the file", lambda: not any((node.data / "search").iterdir()))


def test_an_index_that_does_not_fit_says_so_and_can_be_dropped():
    with Cluster(1) as cluster:
        client, library = raw(cluster.nodes[0]), Library()
        library.write(client, range(500))
        run(client, "CONFIG SET maxmemory 1000000")
        wait_for("a refusal",
                 lambda: isinstance(client.pipeline(False).set("k", "v").execute(False)[0], redis.RedisError))
        library.create(client)
        assert "--max-memory" in error_of(client, "FT.SEARCH", "books", "w1")
        library.delete(client, [3])
        run(client, "FT.DROPINDEX books")
        library.create(client)
        run(client, "CONFIG SET maxmemory 0")
        library.check(client)


def test_a_node_that_an_index_has_filled_searches_after_a_restart():
    with Cluster(1, flags=["--max-memory", "64MiB"]) as cluster:
        node, chance = cluster.nodes[0], random.Random(1)
        client = raw(node)
        run(client, "FT.CREATE i SCHEMA t TEXT")
        for first in range(0, 100_000, 500):
            pipeline = client.pipeline(transaction=False)
            for number in range(first, first + 500):
                pipeline.hset(number, "t", "all " + " ".join(chance.randbytes(4).hex() for _ in range(60)))
            if any(isinstance(each, redis.RedisError) for each in pipeline.execute(raise_on_error=False)):
                break
        count = client.dbsize()
        assert 500 < count < 50_000
        node.kill()
        node.start()
        cluster.wait_ready()
        assert run(raw(node), "FT.SEARCH i all LIMIT 0 0") == [count]


def test_a_cache_with_an_index_is_evicted_and_not_emptied():
    with Cluster(1, flags=["--max-memory", "64MiB"]) as cluster:
        client, chance = raw(cluster.nodes[0]), random.Random(1)
        run(client, "CONFIG SET maxmemory-policy allkeys-lru")
        run(client, "FT.CREATE i SCHEMA t TEXT")
        sizes = []
        for first in range(0, 24_000, 200):  # unique words make the index far larger than its keys
            pipeline = client.pipeline(transaction=False)
            for number in range(first, first + 200):
                pipeline.hset(number, "t", f"n{number} " + " ".join(chance.randbytes(4).hex() for _ in range(60)))
            pipeline.execute()
            assert found(client, "i", f"n{first + 199}") == [str(first + 199)]
            sizes.append(client.dbsize())
        assert 1_000 < min(sizes[60:]) and max(sizes) < 20_000, sizes


def test_a_live_import_brings_the_definition():
    library = Library("HASH", "HNSW")
    with Cluster(1) as source, Cluster(1, flags=SPREAD) as cluster:
        library.create(raw(source.nodes[0]))
        library.write(raw(source.nodes[0]), range(300))
        with Follow(cluster, f"127.0.0.1:{source.nodes[0].resp}", "--scan") as follow:
            follow.wait_caught_up()
            assert "The index books has come" in follow.cut_over("--leave-source")
        library.check(raw(cluster.nodes[0]))
        assert info(raw(cluster.nodes[0]), "books")[b"attributes"] == info(raw(source.nodes[0]), "books")[b"attributes"]


def test_a_backup_brings_the_definition():
    library = Library("JSON", "HNSW")
    with Repository() as repository:
        with Cluster(1, flags=SPREAD) as cluster:
            library.create(raw(cluster.nodes[0]))
            library.write(raw(cluster.nodes[0]), range(300))
            repository.create(cluster)
        with Cluster(1) as cluster:
            repository.restore(cluster, "--yes")
            library.check(raw(cluster.nodes[0]))


def test_http_grpc_and_fluxctl_show_scores_and_distances():
    with Cluster(1, flags=SPREAD) as cluster:
        node = cluster.nodes[0]
        for number in range(30):
            connect(node).hset(f"k{number:02}", mapping={"t": "Häuser " + "x " * number, "v": packed([number, 0])})
        cluster.ctl("index", "create", "i", "t:text,weight=2", "v:vector,dimensions=2,metric=l2,algorithm=hnsw,m=8",
                    "--language", "german")
        described = json.loads(http("GET", node.http, "/indexes/i")[1])
        assert (described["language"], described["fields"][0]["weight"], described["fields"][1]["m"]) == ("german", 2,
                                                                                                          8)
        key, score = cluster.ctl("index", "query", "i", "haus", "--keys-only", "--limit", "1").split()
        assert key == "k00" and float(score) > 0
        knn = "*=>[KNN 5 @v $vector AS d]"
        assert cluster.ctl("index", "query", "i", knn, "--vector", "[7.5, 0]").startswith("k07\td=0.25\t")
        keys, page = [], {"cursor": ""}
        while "cursor" in page:
            path = "/search/i?" + urllib.parse.urlencode({"query": knn, "limit": 2, "cursor": page["cursor"]})
            page = json.loads(http("POST", node.http, path, [20.2, 0])[1])
            keys += [match["key"] for match in page["matches"]]
        assert keys == ["k20", "k21", "k19", "k22", "k18"]
        assert "2 numbers" in http("POST", node.http, path, [1])[1]

        def call(name, request, response):
            return Stub(node).call(f"/fluxkv.v1.Index/{name}", request, response)

        vector = {"name": "v", "kind": "VECTOR", "vector": {"dimensions": 2, "metric": "L2"}}
        call("Create",
             index_pb.CreateIndexRequest(index={"name": "g", "fields": [{"name": "t", "kind": "TEXT"}, vector]}),
             index_pb.IndexStatus)
        status = call("Describe", index_pb.DescribeIndexRequest(name="i"), index_pb.IndexStatus)
        assert status.index.fields[1].vector == index_pb.VectorOptions(
            dimensions=2, metric="L2", hnsw=True, m=8, ef_construction=200, ef_runtime=64)
        request = index_pb.SearchRequest(name="g", query="x=>[KNN 1 @v $v]", parameters={"v": packed([0, 0])})
        match, = call("Search", request, index_pb.SearchResponse).matches
        assert (match.key, match.fields[0].value) == (b"k01", b"1") and match.score > 0


def test_pages_by_score_have_each_key_once_while_others_change():
    for flags in (["--groups", "1"], SPREAD):
        with Cluster(1, flags=flags) as cluster:
            node = cluster.nodes[0]
            client = connect(node)
            run(client, "FT.CREATE i SCHEMA t TEXT")
            for number in range(60):
                client.hset(f"k{number:02}", "t", "fox " + "x " * (number % 3))
            keys, page = [], {"cursor": ""}
            while "cursor" in page and len(keys) < 200:
                client.delete("other") or client.hset("other", "t", "unrelated words")
                query = urllib.parse.urlencode({"query": "fox", "limit": 7, "cursor": page["cursor"]})
                page = json.loads(http("GET", node.http, f"/search/i?{query}")[1])
                keys += [match["key"] for match in page["matches"]]
            assert keys == [f"k{number:02}" for number in sorted(range(60), key=lambda number: number % 3)]


def test_http_takes_the_longest_vector():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        vector = [-1.2345678901234567e-05] * 32_768
        run(connect(cluster.nodes[0]), "FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 32768 DISTANCE_METRIC L2")
        connect(cluster.nodes[0]).hset("k", "v", packed(vector))
        path = "/search/i?" + urllib.parse.urlencode({"query": "*=>[KNN 1 @v $vector]", "keys_only": "true"})
        for port in (cluster.nodes[0].http, gateway.http):
            status, page = http("POST", port, path, vector)
            assert status == 200 and json.loads(page)["matches"][0]["key"] == "k", page
