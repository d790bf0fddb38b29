"""Goal: fields that expire, large strings and SORT work with feeds, archives, groups, rights and migrations."""
import json
import random
import re
import socket
import time

import redis

from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_as_of import as_of, begin_feed, connect
from test_cdc import Consumer, Sqlite, as_bytes, has_all_keys
from test_grpc import Stub, kv, migration
from test_programs import RedisServer
from test_queues import Client
from test_type_doors import post
from test_type_feeds import changes

MIB = 1 << 20


def test_fields_expire_for_readers_watchers_and_transactions():
    with Cluster() as cluster:
        begin_feed(cluster, "default")
        client, listener = Client(cluster.follower().resp), Client(cluster.leader().resp)
        assert listener("CONFIG SET notify-keyspace-events KA") == "OK"
        listener("PSUBSCRIBE __keyspace@0__:*")
        assert client("HSET h lasting 1") == client("HSETEX h PX 300 FIELDS 1 brief 2") == 1
        assert 0 < client("HPTTL h FIELDS 1 brief")[0] <= 300 and client("WATCH h") == "OK"
        assert [listener.reply()[3] for _ in range(4)] == ["hset", "hset", "hexpire", "hexpired"]
        assert client("MULTI") and client("HLEN h") and client("EXEC") is None
        assert client("HGETALL h") == ["lasting", "1"]
        assert changes(cluster, "history", "h")[-1]["fields"] == [{"name": "brief"}]
        assert client("HPEXPIRE h 50 FIELDS 1 lasting") == [1]
        assert [listener.reply()[3] for _ in range(3)] == ["hexpire", "hexpired", "del"]
        assert client("DBSIZE") == 0


def test_a_hash_is_read_while_its_fields_keep_expiring():
    with Cluster() as cluster:
        client = Client(cluster.leader().resp)
        script = "for i = 1, 3000 do redis.call('HSETEX', 'h', 'PX', i, 'FIELDS', 1, i, i) end"
        assert client("HSET h lasting 1") == 1 and client("EVAL", script, 1, "h") is None
        lengths = [client("HLEN h")]
        while lengths[-1] > 1:
            lengths.append(client("HLEN h"))
            time.sleep(0.01)
        assert lengths == sorted(lengths, reverse=True) and len(lengths) > 2


def test_a_feed_keeps_the_changed_bytes_of_a_string_and_gives_whole_values():
    for engine in ("memory", "rocksdb"):
        with Cluster(1, engine, ["--groups", "3"]) as cluster:
            node = cluster.nodes[0]
            client = connect(node)

            def feed_bytes():
                page = http("GET", node.http, "/metrics")[1]
                return sum(float(line.split()[-1]) for line in page.splitlines()
                           if line.startswith("fluxkv_group_feed_bytes"))

            values = ["." * 200_000]
            assert client.setrange("text", 0, values[0])
            begin_feed(cluster, "default", "--old-values")
            for number in range(12):
                # The first change of a transaction over groups must not see the part that its second one writes.
                writes = client.pipeline() if number % 3 == 0 else client.pipeline(transaction=False)
                offsets = (number, 50 + number) if number % 3 == 0 else (5_000 * number,)
                value = values[-1]
                for offset in offsets:
                    writes.setrange("text", offset, "x")
                    value = value[:offset] + "x" + value[offset + 1:]
                for key in "abcdefgh":
                    writes.incr(key)
                writes.execute()
                values.append(value)
            history = changes(cluster, "history", "text")
            assert [(each["old"], each["value"]) for each in history] == list(zip(values, values[1:]))
            assert as_of(client, "text", history[5]["version"]) == values[6]
            wait_for("the metric", lambda: feed_bytes() > 200_000)
            assert feed_bytes() < 220_000


def test_transactions_over_groups_on_large_bitmaps_leave_no_gap_in_a_feed():
    with Cluster(1, flags=["--groups", "3"]) as cluster:
        client = connect(cluster.nodes[0])
        begin_feed(cluster, "default", "--bytes", "1GiB")
        assert client.set("first", "1")

        def transaction(days):
            bits = [f"SETBIT {{a}}day:{day} 120000000 1" for day in days]
            return ["MULTI", *bits, *(f"INCR {key}" for key in "bcdefgh"), "EXEC"]

        with socket.create_connection(("127.0.0.1", cluster.nodes[0].resp)) as connection:
            together = [line for day in range(20) for line in transaction([day])]
            lines = [*together, *transaction([20, 21, 22]), "QUIT"]
            connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
            errors = [line for line in connection.makefile("rb") if line.startswith(b"-")]
        assert len(errors) == 1 and b"to change feeds" in errors[0], errors
        assert client.get("b") == "20"
        assert [each["value"] for each in changes(cluster, "history", "first")] == ["1"]
        metrics = http("GET", cluster.nodes[0].http, "/metrics")[1]
        assert max(map(float, re.findall(r"^fluxkv_group_feed_bytes\S* (\S+)", metrics, re.M))) > 20 * 15_000_000


def test_watchers_of_other_keys_do_not_read_the_edits_of_a_large_bitmap():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = connect(node)
        begin_feed(cluster, "default")
        watch = Stub(node).call("/fluxkv.v1.KV/Watch", kv.WatchRequest(prefix=b"small"), kv.WatchResponse,
                                "unary_stream")
        next(watch)
        # As whole values, these changes have 300 GB.
        writes = client.pipeline(transaction=False)
        for bit in range(30_000):
            writes.setbit("bitmap", 80_000_000 - bit, 1)
        assert not any(writes.execute()) and client.set("small", "1")
        assert next(change for page in watch for change in page.changes).value == b"1"
        watch.cancel()
        assert [each["value"] for each in changes(cluster, "history", "small")] == ["1"]


def test_a_large_string_reaches_watchers_and_scans_whole_or_by_its_size():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = connect(node)
        text = "a" * 30_000
        assert client.append("text", text) == 30_000 and client.append("old", text)
        begin_feed(cluster, "default", "--old-values")
        assert client.expire("text", 1_000) and client.append("text", "b") and client.delete("old")
        expired, appended = changes(cluster, "history", "text")
        assert expired["value"] == appended["old"] == changes(cluster, "history", "old")[0]["old"] == text
        assert appended["value"] == text + "b"

        assert client.setbit("bits", 2**32 - 1, 1) == 0 and client.strlen("bits") == 512 * MIB
        assert client.bitcount("bits") == 1 and client.memory_usage("bits") < 10_000
        assert "maximum allowed" in Client(node.resp)("APPEND bits x")
        [made] = changes(cluster, "history", "bits")
        [read] = changes(cluster, "watch", "bits", "--snapshot", "--count", "1")
        assert all(change["value_size"] == 512 * MIB and "value" not in change for change in (made, read))
        assert client.set("bits", "small") and "too large" in as_of(client, "bits", made["version"])
        assert client.setrange("bits", 17 * MIB, "x")
        scanned = {item.key: item for page in Stub(node).kv("Scan") for item in page.items}
        assert scanned[b"bits"].omitted_bytes == 17 * MIB + 1 and len(scanned[b"text"].value) == 30_001
        watch = Stub(node).call("/fluxkv.v1.KV/Watch", kv.WatchRequest(prefix=b"bits", snapshot=True), kv.WatchResponse,
                                "unary_stream")
        assert next(change for page in watch for change in page.changes).omitted_bytes == 17 * MIB + 1
        watch.cancel()
        listed = json.loads(http("GET", node.http, "/kv?prefix=bits&values=yes")[1])["items"]
        assert [item["value_bytes"] for item in listed] == [17 * MIB + 1]


def test_sort_reads_the_keys_of_all_groups_with_the_right_to_all_keys():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        admin = Client(node.resp)
        assert admin("RPUSH {t}l", *range(20)) == 20 and admin("SET {t}w7 -1") == "OK"
        assert admin("SORT {t}l BY {t}w* LIMIT 0 1 GET # GET {t}w*") == ["7", "-1"]
        assert admin("MSET", *(word for i in range(20) for word in (f"w{i}", -i))) == "OK"
        assert admin("SORT {t}l BY w* LIMIT 0 2") == ["19", "18"] and admin("SORT {t}l BY w* STORE out") == 20
        assert admin("EVAL", "return redis.call('SORT', KEYS[1], 'BY', 'w*')", 1, "{t}l") == admin("LRANGE out 0 -1")
        slow = "for i = 1, 3e6 do end return redis.call('SORT', KEYS[1], 'GET', '{t}w*', 'STORE', '{t}out')"
        assert admin("EVAL", slow, 1, "{t}l") == 20 and admin("LINDEX {t}out 7") == "-1"
        # A pipeline keeps its order, although a SORT without STORE is a read.
        for i in range(50):
            admin.send(f"SET {{t}}w3 {-2 - i}").send("SORT {t}l BY {t}w* LIMIT 0 1 GET {t}w*")
        assert [admin.reply() for _ in range(100)][1::2] == [[str(-2 - i)] for i in range(50)]

        admin("ACL SETUSER some on >secret ~{t}l ~{t}out +@all")
        admin("ACL SETUSER reader on >secret %R~* ~{t}out +@all")
        for server in node, gateway:
            some, reader = (Client(server.resp, username=name, password="secret") for name in ("some", "reader"))
            wait_for("the users", lambda: reader("SORT {t}l GET {t}w* STORE {t}out") == 20)
            assert len(some("SORT {t}l BY nosort GET #")) == 20
            for call in "SORT {t}l GET {t}w*", "SORT_RO {t}l BY {t}w*", "SORT {t}l GET {t}w* STORE {t}out":
                assert some(call).startswith("NoPermissionError"), call
                assert "can't access" in some("EVAL", "return redis.call(unpack(ARGV))", 1, "{t}l", *call.split())
                assert post(server.http, call.split(), {"Authorization": "Basic c29tZTpzZWNyZXQ="}) == 403
            assert reader("SORT {t}out STORE {t}l").startswith("NoPermissionError")


def test_the_migration_service_copies_all_types_and_large_values():
    with Cluster(1) as source, Cluster(1, "rocksdb", ["--groups", "2"]) as target:
        old, new = (redis.Redis(port=each.nodes[0].resp) for each in (source, target))
        for i in range(18):
            old.rpush("list", *[bytes([i, j]) * 50_000 for j in range(10)])
        old.setrange("text", 17 * MIB, "end")
        old.sadd("set", *range(1_000))
        old.zadd("zset", {"a": 0.1, "b": "-inf"})
        old.execute_command("XADD", "stream", "1-1", "f", "v")
        old.execute_command("XGROUP", "CREATE", "stream", "g", "0")
        old.hset("hash", "lasting", 1)
        old.execute_command("HSETEX", "hash", "EXAT", 4_000_000_000, "FIELDS", 1, "brief", 2)
        old.expire("list", 1_000)
        keys = Stub(source.nodes[0]).call("/fluxkv.v1.Migration/Scan", migration.MigrationScanRequest(), kv.KeyValue,
                                          "unary_stream", timeout=60)
        done = Stub(target.nodes[0]).call("/fluxkv.v1.Migration/BatchSet", keys, migration.BatchSetResponse,
                                          "stream_unary", 60)
        assert done.count == new.dbsize() == 6 and 0 < new.ttl("list") <= 1_000
        for read in ("LRANGE list 0 -1", "GETRANGE text -9 -1", "STRLEN text", "SORT set", "DUMP zset", "DUMP stream",
                     "HEXPIRETIME hash FIELDS 2 lasting brief"):
            assert new.execute_command(*read.split()) == old.execute_command(*read.split()), read


def test_an_archive_follows_collections_and_expired_fields():
    with Cluster(1) as cluster:
        client, archive = Client(cluster.nodes[0].resp), Sqlite(cluster)

        def elements(key, order="name"):
            rows = archive.run("SELECT name, value FROM kv_keys JOIN kv_elements USING (key_hash) "
                               f"WHERE missing IS NULL AND kv_key = '{key}' ORDER BY {order}")
            return [tuple(each if each is None else as_bytes(each).decode() for each in row) for row in rows]

        for write in "RPUSH list a b c d", "SADD set a b", "ZADD zset 1.5 a", "XADD stream 1-1 f v", "HSET hash a 1":
            client(write)
        with Consumer(cluster, archive.address()):
            wait_for("all keys", lambda: has_all_keys(archive))
            for write in ("LPOP list", "LINSERT list AFTER b x", "LPUSH list y", "LTRIM list 0 -2", "SREM set a",
                          "ZINCRBY zset 1 a", "XADD stream MAXLEN 1 2-1 f w", "HSET hash b 2",
                          "HPEXPIRE hash 1 FIELDS 1 a"):
                client(write)
            wait_for("the expiry", lambda: elements("hash") == [("b", "2")])
            assert [value for _, value in elements("list", "name_hash")] == client("LRANGE list 0 -1") == list("ybxc")
            assert [name for name, _ in elements("set")] == ["b"] and elements("zset") == [("a", "2.5")]
            assert [name for name, _ in elements("stream")] == ["2-1"]


def test_a_command_with_many_arguments_works_or_is_refused_and_the_connection_lives():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        words = [str(i) for i in range(300_000)]
        assert client.zadd("z", dict.fromkeys(words[:150_000], 1)) == 150_000
        assert client.sadd("s", *words) == client.rpush("l", *words) == client.srem("s", *words) == 300_000
        assert client.eval("return #ARGV", 0, *words) == 300_000
        keys = [b"$6\r\n%06x\r\n" % number for number in range(1_048_577)]
        with socket.create_connection(("127.0.0.1", cluster.nodes[0].resp), 60) as raw, raw.makefile("rb") as replies:
            for start in ("MSET", "MSETNX", "MGET", "DEL", "EXISTS", "TOUCH", "WATCH", "HSET h", "HDEL h", "SUNION",
                          "PFCOUNT", "BITOP OR b", "ZUNIONSTORE u 1048577", "MSETEX 1048577", "EVAL return 1048577"):
                many = [key for key in keys for _ in range(2)] if "SET" in start else keys
                first = "".join(f"${len(word)}\r\n{word}\r\n" for word in start.split())
                raw.sendall(f"*{len(start.split()) + len(many)}\r\n{first}".encode() + b"".join(many))
                assert re.search(rb"^-.*(limit|at most|more than)", replies.readline()), start
        assert client.dbsize() == 2


def test_a_pipeline_of_copies_stops_near_the_memory_limit():
    with Cluster(1, flags=["--max-memory", "200MiB"]) as cluster:
        client = connect(cluster.nodes[0])
        for _ in range(5):
            client.append("s", b"x" * 10 * MIB)
        pipeline = client.pipeline(transaction=False)
        for number in range(15):
            pipeline.copy("s", f"copy{number}").bitop("NOT", f"not{number}", "s")
        refused = [reply for reply in pipeline.execute(raise_on_error=False) if "max-memory" in str(reply)]
        assert 24 <= len(refused) < 30, len(refused)


def test_a_month_of_daily_bitmaps_is_combined():
    with Cluster(1) as cluster:
        client = connect(cluster.nodes[0])
        for day in range(31):
            client.setbit(f"day{day}", 80_000_000 + day, 1)
        assert client.bitop("OR", "month", *(f"day{day}" for day in range(31))) and client.bitcount("month") == 31


def test_lcs_finds_the_matches_of_redis_also_in_long_strings():
    chance = random.Random(1)
    sizes = [(chance.randrange(200), chance.randrange(200)) for _ in range(300)]
    with RedisServer() as peer, Cluster(1) as cluster:
        clients = [redis.Redis(port=port) for port in (cluster.nodes[0].resp, peer.port)]
        for pair in [*sizes, (10_000, 10_000), (3, 1_000_000), (1_000_000, 3)]:
            letters = chance.choice([b"ab", b"acgt", bytes(range(256))])
            texts = {key: bytes(chance.choices(letters, k=size)) for key, size in zip("ab", pair)}
            ours, theirs = (each.mset(texts) and each.execute_command("LCS", "a", "b", "IDX") for each in clients)
            assert ours == theirs, pair
