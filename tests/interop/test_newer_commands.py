"""Goal: the commands that Redis 7.0 lacks answer as in Valkey 9.1, or else as in Redis 8.8."""
import random
import sys

import redis

from cluster import ROOT, Cluster
from conda_forge import install

sys.path.insert(0, str(ROOT / "tests/differential"))
from resp_differential import Door, RedisServer, first_difference, tell  # noqa: E402  (its folder comes first)
from type_cases import SCRIPTS, TypeMaker  # noqa: E402

LATER = ["4000000000", "4000000001", "5000000000"]  # seconds since 1970
DIGEST_OF_V = "f7042be43fb80714"


class NewerMaker(TypeMaker):
    def of_fields(self):
        pick, maybe, key = self.pick, self.maybe, self.rarely(["string", "none"], "hash")
        names = self.rng.sample([f"f{i}" for i in range(self.size)], self.rng.randint(1, 4))
        fields = ["FIELDS", self.rarely(["0", "x"], str(len(names)), 0.03)]
        pairs = [word for name in names for word in (name, pick("1", "2", "v" * 80))]
        second = self.rarely(["1", "-1", "x"], pick(*LATER))
        expiry = pick(["EXAT", second], ["PXAT", second + "499"], [])
        if fields[1] != str(len(names)):  # with two errors, the servers name different ones
            return [pick("HPERSIST", "HGETEX"), "hash", *fields, *names]
        return pick(
            ["HSET", key, *pairs], ["HDEL", key, *names], ["HINCRBY", key, names[0], "1"], ["HLEN", key],
            ["HGETALL", key], ["HMGET", key, *names], ["HGETDEL", key, *fields, *names],
            ["HEXPIREAT", "hash", second, *maybe(pick("NX", "XX", "GT", "LT")), *fields, *names],
            ["HPEXPIREAT", "hash", pick(*LATER) + "500", *maybe("XX", pick("NX", "GT", "LT")), *fields, *names],
            ["HEXPIRE", key, "0", *fields, *names], ["HPERSIST", key, *fields, *names],
            [pick("HEXPIRETIME", "HPEXPIRETIME"), key, *fields, *names],
            ["HGETEX", "hash", *pick(expiry, ["PERSIST"]), *fields, *names],
            ["HSETEX", "hash", *maybe(pick("FNX", "FXX", "XX")), *pick(expiry, ["KEEPTTL"]), *fields, *pairs],
            pick(["COPY", "none", "hash", "REPLACE"], ["RENAME", "hash", "none"], ["EXISTS", key], ["TTL", key]))

    def of_valkey_strings(self):
        pick, maybe, key = self.pick, self.maybe, self.pick("a", "b", "hash")
        expiry = pick(["EXAT", pick("1", "0", *LATER)], ["KEEPTTL"], [])
        return pick(["DELIFEQ", key, pick("v", "w")], ["SET", key, pick("v", "w")], ["EXPIRETIME", key], ["MGET", key],
                    ["SET", key, pick("v", "w"), "IFEQ", pick("v", "w"), *maybe("GET"), *expiry],
                    ["MSETEX", pick("2", "2", "2", "0", "3"), key, "v", "b", "w", *maybe(pick("NX", "XX")), *expiry])

    def of_redis_strings(self):
        pick, key = self.pick, self.pick("a", "b", "hash")
        comparison = pick([pick("IFEQ", "IFNE"), pick("v", "w")],
                          [pick("IFDEQ", "IFDNE"), pick(DIGEST_OF_V, DIGEST_OF_V.upper(), "0" * 16)])
        return pick(["DELEX", key, *self.maybe(*comparison, share=0.9)], ["SET", key, pick("v", "w")], ["DIGEST", key],
                    ["SET", key, pick("v", "w", "x" * 300), *comparison, *self.maybe("GET")], ["MGET", key])

    def of_deletions(self):
        pick, group = self.pick, self.pick("g", "g", "g2", "none")
        ids = self.some(lambda: f"{self.rng.randint(1, 12)}-1")
        tail = [*self.maybe(pick("KEEPREF", "DELREF", "ACKED"), share=0.8), "IDS", str(len(ids)), *ids]
        return pick(["XDELEX", "x", *tail], ["XACKDEL", "x", group, *tail], ["XACKDEL", "x", group, *tail],
                    ["XREADGROUP", "GROUP", pick("g", "g2"), "c", "COUNT", "3", "STREAMS", "x", ">"],
                    ["XPENDING", "x", pick("g", "g2")], ["XRANGE", "x", "-", "+"])

    def of_counters(self):
        pick, maybe, key = self.pick, self.maybe, self.rarely(["hash", "string"], self.pick("a", "b"))
        whole = ["0", "1", "-1", "7", "-20", str(2**63 - 1), str(-2**63)]
        is_real = self.rng.random() < 0.4
        numbers = whole + ["0.1", "-2.5", "1e20", "1e4932", "-1e4932"] if is_real else whole
        bounds = numbers + ["inf", "-inf"] * is_real
        options = [["BYFLOAT", pick(*numbers)] if is_real else maybe("BYINT", pick(*numbers), share=0.8),
                   maybe("LBOUND", pick(*bounds)), maybe("UBOUND", pick(*bounds)), maybe("SATURATE"),
                   pick([], ["PERSIST"], ["EXAT", pick("1", *LATER), *maybe("ENX")])]
        self.rng.shuffle(options)
        add = ["INCREX", key, *(word for option in options for word in option)]
        return pick(add, add, add, ["SET", key, pick(*bounds)], ["MGET", key], ["EXPIRETIME", key], ["DEL", "a"])

    def of_releases(self):
        pick, group, consumer = self.pick, self.pick("g", "g", "g", "none"), self.pick("c", "d", "")
        ids = self.some(lambda: f"{self.rng.randint(1, 12)}-1")
        never = "9" * 14  # only a released entry is so idle
        release = ["XNACK", "x", group, pick("SILENT", "FAIL", "FATAL"), "IDS", str(len(ids)), *ids,
                   *self.maybe("RETRYCOUNT", "5", share=0.2), *self.maybe("FORCE", share=0.2)]
        return pick(release, release, ["XREADGROUP", "GROUP", "g", consumer, "STREAMS", "x", "0"],
                    ["XREADGROUP", "GROUP", "g", consumer, "COUNT", "3", "STREAMS", "x", ">"],
                    ["XCLAIM", "x", "g", consumer, pick("0", never), *ids, *self.maybe("JUSTID")],
                    ["XAUTOCLAIM", "x", "g", consumer, pick("0", never), "0", "COUNT", "2"], ["XACK", "x", "g", *ids],
                    ["XPENDING", "x", "g"], ["XPENDING", "x", "g", "IDLE", never, "-", "+", "20"],
                    ["XGROUP", "DELCONSUMER", "x", "g", consumer], ["XINFO", "GROUPS", "x"],
                    ["COPY", "x", "y", "REPLACE"], ["XPENDING", "y", "g"], ["XDEL", "x", ids[0]])

    def case(self, make):
        beginning = [["SET", "string", "v"], ["HSET", "hash", *(f"f{i // 2}" for i in range(self.size // 2 * 2))],
                     *(["XADD", "x", f"{i}-1", "f", "v"] for i in range(1, 11)),
                     *(["XGROUP", "CREATE", "x", group, "0"] for group in ("g", "g2"))]
        commands = self.some(lambda: make(self), 10, 60)
        if self.rng.random() < 0.2:
            commands = [["EVAL", SCRIPTS[0], "0", *each] for each in commands]
        if self.has_transaction:
            commands = [["MULTI"], *commands, ["EXEC"]]
        return self.maybe({"resp3": True}) + [{"command": each} for each in beginning + commands]


def compare(package, version, makers):
    with RedisServer(install(package, version) / "bin" / package) as oracle, Cluster(1) as cluster:
        doors = Door(oracle.port), Door(cluster.nodes[0].resp)
        for seed in range(600):
            items = NewerMaker(random.Random(seed)).case(makers[seed % len(makers)])
            difference = first_difference(items, *(door.answers(items, 10) for door in doors))
            assert difference is None, f"seed {seed}\n{tell(items, difference)}"


def test_fields_with_deadlines_and_conditional_writes_are_those_of_valkey():
    compare("valkey-server", "9.1", [NewerMaker.of_fields, NewerMaker.of_fields, NewerMaker.of_valkey_strings])


def test_digests_and_deletions_of_entries_are_those_of_redis():
    compare("redis-server", "8.8", [NewerMaker.of_redis_strings, NewerMaker.of_deletions])


def test_bounded_counters_and_released_entries_are_those_of_redis():
    compare("redis-server", "8.8", [NewerMaker.of_counters, NewerMaker.of_releases])


def test_keys_migrate_from_redis_8_and_valkey_9():
    for package, version in (("redis-server", "8.8"), ("valkey-server", "9.1")):
        with RedisServer(install(package, version) / "bin/redis-server") as source, Cluster(1) as cluster:
            port = cluster.nodes[0].resp
            ours, theirs = redis.Redis(port=port), redis.Redis(port=source.port)
            for write in ("SET t v", "RPUSH l a 1", "SADD s a", "ZADD z 1.5 a", "HSET h a 1", "HSET e a 1",
                          f"HSETEX e EXAT {LATER[0]} FIELDS 1 b 2", "XADD x 1-1 f v", "XADD x 2-1 f w",
                          "XGROUP CREATE x g 0", "XGROUP CREATE x g2 $", "XREADGROUP GROUP g c COUNT 1 STREAMS x >"):
                theirs.execute_command(*write.split())
            theirs.migrate("127.0.0.1", port, list("tlszhex"), 0, 5_000, copy=True)
            for read in ("GET t", "LRANGE l 0 -1", "SMEMBERS s", "ZSCORE z a", "HGETALL h", "HGETALL e",
                         "HEXPIRETIME e FIELDS 2 a b", "XRANGE x - +", "XPENDING x g", "XPENDING x g2"):
                assert ours.execute_command(*read.split()) == theirs.execute_command(*read.split()), (package, read)
            theirs.setbit("bits", 160_000_000, 1)
            assert ours.restore("bits", 0, theirs.dump("bits")) and ours.get("bits") == theirs.get("bits")


def test_both_peers_restore_a_stream_with_producers_and_polling_consumers():
    for package, version in (("redis-server", "8.8"), ("valkey-server", "9.1")):
        with RedisServer(install(package, version) / "bin/redis-server") as peer, Cluster(1) as cluster:
            ours, theirs = redis.Redis(port=cluster.nodes[0].resp), redis.Redis(port=peer.port)
            for write in ("XADD x IDMP p 1 * f v", "XGROUP CREATE x g $", "XREADGROUP GROUP g c STREAMS x >"):
                ours.execute_command(*write.split())
            assert theirs.restore("x", 0, ours.dump("x")) and theirs.xrange("x") == ours.xrange("x")
            assert [each["name"] for each in theirs.xinfo_consumers("x", "g")] == [b"c"]


def test_redis_restores_a_hash_with_deadlines():
    with RedisServer(install("redis-server", "8.8") / "bin/redis-server") as oracle, Cluster(1) as cluster:
        ours, theirs = redis.Redis(port=cluster.nodes[0].resp), redis.Redis(port=oracle.port)
        ours.hset("h", mapping={"a": 1, "b": 2, "c": 3})
        for name, second in zip("ac", LATER):
            ours.execute_command("HEXPIREAT", "h", second, "FIELDS", 1, name)
        theirs.restore("h", 0, ours.dump("h"))
        assert theirs.hgetall("h") == ours.hgetall("h")
        times = theirs.execute_command("HEXPIRETIME", "h", "FIELDS", 3, "a", "b", "c")
        assert times == [int(LATER[0]), -1, int(LATER[1])]
