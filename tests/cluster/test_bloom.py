"""Goal: a Bloom filter has the bits that RedisBloom's rules give it, and keeps them wherever it goes."""
import json
import math
import random
import struct

from backups import Repository
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_indexes import SPREAD, error_of, run
from test_search import in_resp3, move_a_shard, raw
from test_type_feeds import begin_feed, changes

FACTOR = 0xC6A4A7935BD1E995


def murmur(data, seed):
    def fold(bits):
        return (bits % 2 ** 64) ^ (bits % 2 ** 64) >> 47

    state, whole = seed ^ len(data) * FACTOR, len(data) // 8 * 8
    for word, in struct.iter_unpack("<Q", data[:whole]):
        state = (state ^ fold(word * FACTOR) * FACTOR) * FACTOR
    if data[whole:]:
        state = (state ^ int.from_bytes(data[whole:], "little")) * FACTOR
    return fold(fold(state) * FACTOR)


class Layer:
    def __init__(self, capacity, error):
        self.capacity, self.error, self.items = capacity, error, 0
        self.bits_of_item = -math.log(error) / 0.480453013918201
        self.hashes = math.ceil(math.log(2) * self.bits_of_item)
        self.bytes = bytearray(math.ceil(int(capacity * self.bits_of_item) / 64) * 8)

    def places(self, a, b):
        return [divmod((a + i * b) % 2 ** 64 % (8 * len(self.bytes)), 8) for i in range(self.hashes)]


class Model:
    def __init__(self, error=0.01, capacity=100, expansion=2):
        self.expansion, self.layers = expansion, [Layer(capacity, error / 2)]

    def add(self, item):
        a = murmur(item, FACTOR)
        b = murmur(item, a)
        if any(all(layer.bytes[at] >> bit & 1 for at, bit in layer.places(a, b)) for layer in self.layers):
            return 0
        if self.layers[-1].items >= self.layers[-1].capacity:
            self.layers.append(Layer(self.layers[-1].capacity * self.expansion, self.layers[-1].error / 2))
        for at, bit in self.layers[-1].places(a, b):
            self.layers[-1].bytes[at] |= 1 << bit
        self.layers[-1].items += 1
        return 1

    def dump(self):
        header = struct.pack("<QIII", sum(layer.items for layer in self.layers), len(self.layers), 5, self.expansion)
        for layer in self.layers:
            header += struct.pack("<QQQddIQx", len(layer.bytes), 8 * len(layer.bytes), layer.items, layer.error,
                                  layer.bits_of_item, layer.hashes, layer.capacity)
        return header + b"".join(layer.bytes for layer in self.layers)


def chunks_of(client, key):
    number = 0
    while (chunk := client.execute_command("BF.SCANDUMP", key, number))[0]:
        number = chunk[0]
        yield chunk


def dump_of(client, key):
    return b"".join(data for _, data in chunks_of(client, key))


def fill(client, key, model, count, seed=1):
    chance = random.Random(seed)
    for _ in range(count // 500):
        items = [chance.randbytes(chance.randrange(20)) for _ in range(500)]
        assert client.execute_command("BF.MADD", key, *items) == [model.add(item) for item in items]


def test_the_bits_are_those_of_the_model():
    with Cluster(1) as cluster:
        client = raw(cluster.nodes[0])
        for error, capacity, expansion in ((0.01, 100, 2), (0.25, 1, 3), (1e-9, 700, 1), (0.001, 2_000_000, 4)):
            model, key = Model(error, capacity, expansion), f"f{capacity}"
            run(client, f"BF.RESERVE {key} {error} {capacity} EXPANSION {expansion}")
            fill(client, key, model, 3_000)
            assert dump_of(client, key) == model.dump(), key
            for number, data in chunks_of(client, key):
                client.execute_command("BF.LOADCHUNK", "loaded", number, data)
            client.execute_command("RESTORE", "restored", 0, client.execute_command("DUMP", key), "REPLACE")
            assert dump_of(client, "loaded") == dump_of(client, "restored") == model.dump(), key
            client.delete("loaded")


def test_replies_and_refusals():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = raw(node)
        for line, reply in (("BF.ADD f a", 1), ("BF.ADD f a", 0), ("BF.MEXISTS f a b", [1, 0]), ("BF.CARD f", 1),
                            ("BF.CARD none", 0), ("TYPE f", b"MBbloom--"), ("BF.INFO f CAPACITY", [100])):
            assert run(client, line) == reply, line
        assert run(client, "SCAN 0 COUNT 100000 TYPE MBbloom--")[1] == [b"f"]
        assert run(client, "BF.INFO f")[1::2] == [100, 240, 1, 1, 2]
        assert in_resp3(node, "BF.MEXISTS f a b") == b"*2\r\n#t\r\n#f\r\n"
        assert in_resp3(node, "BF.INFO f CAPACITY") == b"%1\r\n+Capacity\r\n:100\r\n"
        *added, full = run(client, "BF.INSERT small CAPACITY 2 NONSCALING ITEMS a b c d")
        assert added == [1, 1] and "full" in str(full) and run(client, "BF.INFO small EXPANSION") == [None]
        client.set("text", "v")
        for line, why in (("BF.RESERVE f 0.1 10", "item exists"), ("BF.RESERVE g 1 10", "range"),
                          ("BF.RESERVE g 0.1 0", "range"),
                          ("BF.RESERVE g 1e-9 1000000000", "512 MiB"), ("BF.RESERVE g 1e-320 1", "error rate"),
                          ("BF.RESERVE g 0.1 9 EXPANSION 2 NONSCALING", "cannot expand"), ("BF.ADD small e", "full"),
                          ("BF.INSERT g NOCREATE ITEMS a", "not found"), ("BF.INFO g", "not found"),
                          ("BF.ADD text a", "WRONGTYPE"), ("GET f", "WRONGTYPE"), ("BF.LOADCHUNK g 1 x", "bad data"),
                          ("BF.LOADCHUNK f 9999 x", "no link"), ("BF.LOADCHUNK f 146 xy", "Too big")):
            assert why in error_of(client, *line.split()), line
        assert not client.execute_command("EXISTS", "g")
        client.execute_command("BF.LOADCHUNK", "forged", 1,
                               struct.pack("<q", 2 ** 63 - 1) + next(chunks_of(client, "f"))[1][8:])
        assert [run(client, f"BF.ADD forged {item}") for item in "ab"] == [1, 1]
        run(client, "BF.RESERVE sparse 0.01 300000000")
        run(client, "BF.ADD sparse a")
        assert run(client, "MEMORY USAGE sparse") < 10_000
        assert json.loads(http("GET", node.http, "/type/f")[1]).get("type") == "MBbloom--"


def test_a_filter_keeps_its_bits_wherever_it_goes():
    for engine in ("memory", "rocksdb"):
        with Cluster(3, engine, SPREAD) as cluster, Gateway(cluster) as gateway, Repository() as repository:
            client, model = raw(gateway), Model()
            cluster.ctl("keyspace", "feed", "default", "on")
            fill(client, "f", model, 4_000)
            run(client, "BF.RESERVE empty 0.01 100")
            script = "return {redis.call('bf.add', KEYS[1], 'lua'), redis.call('bf.add', KEYS[2], 'lua')}"
            assert client.eval(script, 2, "f", "other") == [model.add(b"lua"), 1]
            for place in range(3):
                move_a_shard(cluster, place)
            cluster.nodes[2].kill()
            wait_for("a leader for each group", lambda: raw(cluster.nodes[0]).dbsize() == 3)
            client = raw(cluster.nodes[0])
            fill(client, "f", model, 500, seed=2)
            for name in ("a", "b", "c"):
                run(client, f"COPY f {name}")
                run(client, f"RENAME {name} {name}2")
                assert dump_of(client, f"{name}2") == model.dump()
            repository.create(cluster)
            cluster.ctl("export", str(cluster.dir / "dump.rdb"))
            with Cluster(1) as restored, Cluster(1) as imported:
                repository.restore(restored, "--yes")
                imported.ctl("import", str(cluster.dir / "dump.rdb"))
                for copy in (raw(restored.nodes[0]), raw(imported.nodes[0])):
                    assert dump_of(copy, "f") == model.dump() and dump_of(copy, "empty") == Model().dump()


def test_a_feed_has_the_added_items():
    with Cluster(1) as cluster:
        client = raw(cluster.nodes[0])
        begin_feed(cluster, "default")
        run(client, "BF.ADD f a")
        run(client, "BF.MADD f a b")
        first, second = changes(cluster, "history", "f")
        assert first["whole"] and (second["type"], second["elements"]) == ("MBbloom--", [{"op": "add", "member": "b"}])
        [read] = changes(cluster, "watch", "f", "--snapshot", "--count", "1")
        assert read["type"] == "MBbloom--" and "elements" not in read
