"""Goal: the options of later releases than Redis 7.0 work in a cluster, wait, survive, and need their version."""
import concurrent.futures
import tempfile
import time

import redis

from backups import Repository
from cluster import Cluster, wait_for
from gateway import Gateway
from upgrade.fixtures import open_fixture

# These calls need cluster version 3.
NEWER_WRITES = ("XADD x IDMP p 1 * f v", "XTRIM x MAXLEN 0 DELREF", "XCFGSET x IDMP-MAXSIZE 5",
                "XREADGROUP GROUP g c CLAIM 0 STREAMS x 0")
NEWER_CALLS = (*NEWER_WRITES, "ZSCAN z 0 NOSCORES", "XREAD STREAMS x +", "BITOP ONE {z}1 {z}2",
               "ZUNIONSTORE {z}1 1 z AGGREGATE COUNT", "GEOSEARCH z BYPOLYGON 3 0 0 1 0 1 1")


class Client:
    """Sends the words of a line, and returns the reply as it is."""

    def __init__(self, server):
        self.redis = redis.Redis(port=server.resp, socket_timeout=20)
        self.redis.response_callbacks.clear()

    def __call__(self, line, *more):
        return self.redis.execute_command(*line.split(), *more)

    def error(self, line, *more):
        try:
            return f"no error, but {self(line, *more)}"
        except redis.ResponseError as error:
            return str(error)

    def facts(self, line):
        """Returns the maps of an answer of XINFO."""
        return [dict(zip(each[::2], each[1::2])) for each in self(line)]


def test_options_work_with_keys_of_several_groups_and_at_a_gateway():
    with Cluster(1, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        for call in Client(cluster.nodes[0]), Client(gateway):
            call("FLUSHALL")
            call("MSET", "a", b"\xf0\x01", "b", b"\xcc", "c", b"\xaa")
            for operation, bits in (("DIFF", b"\x10\x01"), ("DIFF1", b"\x0e\0"), ("ANDOR", b"\xe0\0"),
                                    ("ONE", b"\x16\x01")):
                assert (call(f"BITOP {operation} d a b c"), call("GET d")) == (2, bits), operation
            assert call("BITCOUNT a 1") == 1
            assert (call("BITOP ONE d none"), call("EXISTS d")) == (0, 0)
            call("ZADD z 0.1 m 7 n"), call("SADD s m"), call("HSET h f v")
            assert call("ZUNION 2 z s WEIGHTS 1 10 AGGREGATE COUNT WITHSCORES") == [b"n", b"1", b"m", b"11"]
            assert call("ZSCORE z m") == b"0.1"
            assert sorted(call("ZSCAN z 0 NOSCORES")[1]) == [b"m", b"n"]
            assert call("HSCAN h 0 NOVALUES") == [b"0", [b"f"]]
            call("GEOADD g 1 1 inside 3 3 in-the-notch 9 1 outside")
            assert call("GEOSEARCHSTORE found g BYPOLYGON 6 0 0 4 0 4 2 2 2 2 4 0 4") == 1
            assert call("ZRANGE found 0 -1") == [b"inside"]


def test_bitop_selects_the_bits_of_a_large_sparse_string():
    with Cluster(1) as cluster:
        call, last = Client(cluster.nodes[0]), 160_000_000
        call(f"SETBIT a {last} 1"), call("SETBIT a 3 1"), call("SETBIT b 3 1"), call("SETBIT b 600000 1")
        assert call("BITOP ONE a a b") == last // 8 + 1
        assert [call("BITCOUNT a"), call("BITPOS a 1"), call(f"GETBIT a {last}")] == [2, 600_000, 1]


def test_trimming_regards_the_groups():
    with Cluster(1) as cluster:
        call = Client(cluster.nodes[0])
        for number in range(1, 7):
            call(f"XADD x {number}-1 f v")
        call("XGROUP CREATE x g 0"), call("XREADGROUP GROUP g c COUNT 4 STREAMS x >"), call("XACK x g 1-1 3-1")
        assert call("XTRIM x MAXLEN 0 ACKED") == 2
        assert [entry[0] for entry in call("XRANGE x - +")] == [b"2-1", b"4-1", b"5-1", b"6-1"]
        assert (call("XTRIM x MAXLEN 3 KEEPREF"), call("XPENDING x g")[0]) == (1, 2)
        assert (call("XADD x DELREF MAXLEN 1 7-1 f v"), call("XPENDING x g")[:2]) == (b"7-1", [1, b"2-1"])
        call("XREADGROUP GROUP g c STREAMS x >")
        (group,) = call.facts("XINFO GROUPS x")
        assert (group[b"entries-read"], group[b"lag"]) == (7, 0)


def test_trimming_finds_acknowledged_entries_far_behind_pending_ones():
    with Cluster(1, flags=["--fsync", "no"]) as cluster:
        call = Client(cluster.nodes[0])
        for number in range(1, 901):
            call(f"XADD s {number} f v")
        for group, acknowledged in (("g", "256 257 300 700 800"), ("h", "256 257 301 700 800")):
            call(f"XGROUP CREATE s {group} 0"), call(f"XREADGROUP GROUP {group} c STREAMS s >")
            assert call(f"XACK s {group} {acknowledged}") == 5
        assert call("XTRIM s MAXLEN 897 ACKED") == 3
        assert [each for each in (256, 257, 300, 301, 700, 800) if call(f"XRANGE s {each} {each}")] == [300, 301, 800]


def test_readers_with_plus_and_claim_wait():
    with Cluster(1, flags=["--groups", "3"]) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        call = Client(cluster.nodes[0])

        def waiting(line):
            reply = pool.submit(Client(cluster.nodes[0]), line)
            wait_for("the reader to wait", lambda: b"blocked_clients:1" in call("INFO clients"))
            return reply
        last = waiting("XREAD BLOCK 0 STREAMS other x $ +")
        call("XADD x 1-1 f v")
        assert last.result() == [[b"x", [[b"1-1", [b"f", b"v"]]]]]
        call("XADD x 2-1 f w")
        assert call("XREAD BLOCK 0 STREAMS x +") == [[b"x", [[b"2-1", [b"f", b"w"]]]]]

        call("XGROUP CREATE x g 0"), call("XREADGROUP GROUP g c STREAMS x >")
        time.sleep(0.2)
        ((_, (entry,)),) = call("XREADGROUP GROUP g d COUNT 1 BLOCK 0 CLAIM 150 STREAMS x >")
        assert entry[0] == b"1-1" and entry[2] >= 150 and entry[3] == 1
        claiming = waiting("XREADGROUP GROUP g d BLOCK 0 CLAIM 60000 STREAMS x >")
        call("XADD x 3-1 f v")
        assert claiming.result() == [[b"x", [[b"3-1", [b"f", b"v"], 0, 0]]]]
        call("XACK x g 1-1 2-1"), call("XCLAIM x g d 0 3-1")
        claiming = waiting("XREADGROUP GROUP g e BLOCK 0 CLAIM 1000 STREAMS x >")
        assert claiming.result()[0][1][0][0] == b"3-1"


def test_a_consumer_that_polls_is_not_idle_but_inactive():
    with Cluster(1) as cluster:
        call = Client(cluster.nodes[0])
        call("XGROUP CREATE x g 0 MKSTREAM")
        assert call("XREADGROUP GROUP g c STREAMS x >") is None
        assert call.facts("XINFO CONSUMERS x g")[0][b"inactive"] == -1
        call("XADD x * f v"), call("XREADGROUP GROUP g c STREAMS x >")
        time.sleep(0.3)
        call("XREADGROUP GROUP g c STREAMS x >")
        (consumer,) = call.facts("XINFO CONSUMERS x g")
        assert consumer[b"inactive"] - consumer[b"idle"] >= 290


def test_a_consumer_that_polls_in_a_loop_lets_a_watch_pass():
    with Cluster(1) as cluster:
        call, consumer = Client(cluster.nodes[0]), Client(cluster.nodes[0])
        call("XGROUP CREATE x g $ MKSTREAM")

        def commits():
            poll = "XREADGROUP GROUP g c STREAMS x >"
            consumer(poll), call("WATCH x"), time.sleep(0.002), consumer(poll), call("MULTI"), call("SET a 1")
            return call("EXEC")
        wait_for("a transaction that no poll aborts", commits)


def test_producers_and_times_survive_copies_dumps_and_a_failover():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        leader = cluster.leader()
        call = Client(leader)
        first, second = call("XADD x IDMP p 1 * f v"), call("XADD x IDMPAUTO p * f v g w")
        call("XGROUP CREATE x g $"), call("XREADGROUP GROUP g c STREAMS x >")
        whole = call("XINFO STREAM x FULL")
        call("RESTORE restored 0", call("DUMP x")), call("COPY x copy"), call("COPY x old"), call("RENAME old renamed")
        leader.kill()
        call = Client(next(node for node in cluster.nodes if node is not leader))
        for key in "x", "restored", "copy", "renamed":
            assert call(f"XINFO STREAM {key} FULL") == whole, key
            assert call(f"XADD {key} IDMP p 1 * other value") == first
            assert call(f"XADD {key} IDMPAUTO p * g w f v") == second
            assert call(f"XLEN {key}") == 2


def test_an_export_says_that_it_lacks_producers():
    with Cluster(1) as cluster, tempfile.TemporaryDirectory() as folder:
        call = Client(cluster.nodes[0])
        call("XADD plain * f v"), call("XADD x IDMP p 1 * f v")
        assert "lacks the IDMP names and settings of 1 stream:" in cluster.ctl("export", f"{folder}/dump.rdb")


def test_producers_and_times_survive_a_backup():
    with Cluster(1) as cluster, Cluster(1, "rocksdb") as restored, Repository() as repository:
        call = Client(cluster.nodes[0])
        call("XGROUP CREATE x g $ MKSTREAM"), call("XREADGROUP GROUP g c STREAMS x >")
        call("XCFGSET x IDMP-MAXSIZE 10000 IDMP-DURATION 3600")
        fill = "for i = 1, 1500 do redis.call('XADD', KEYS[1], 'IDMP', 'p', ('n'):rep(2000) .. i, '*', 'f', i) end"
        call("EVAL", fill, 1, "x")
        repository.create(cluster)
        repository.restore(restored, "--yes")
        copy = Client(restored.nodes[0])
        assert copy("XINFO STREAM x FULL") == call("XINFO STREAM x FULL")
        for number in 1, 1500:
            again = f"XADD x IDMP p {'n' * 2000}{number} * f v"
            assert copy(again) == call(again)


def test_scripts_have_a_clock_and_valkeys_name():
    with Cluster(1, flags=["--groups", "3"]) as cluster:
        call = Client(cluster.nodes[0])
        began = time.monotonic()
        script = "local t = os.clock() while os.clock() - t < 0.2 do end return server.call('SET', 'k', 0.1)"
        assert call("EVAL", script, 0) == b"OK"
        assert time.monotonic() - began >= 0.19
        call("FUNCTION LOAD", "#!lua name=l\nserver.register_function('get', function(keys) "
                              "return server.call('GET', keys[1]) end)")
        assert call("FCALL get 1 k") == b"0.1"


def test_newer_options_wait_for_the_end_of_an_upgrade_and_old_calls_do_not():
    cluster, _ = open_fixture("37846e7/memory-log")
    with cluster:
        cluster.start()
        call = Client(cluster.leader())
        call("DEL x z"), call("ZADD z 0.1 m"), call("XADD x MAXLEN 5 1-1 f v"), call("XGROUP CREATE x g $")
        assert call("ZSCORE z m") == b"0.10000000000000001"
        assert call("XREADGROUP GROUP g c STREAMS x >") is None and call("XINFO CONSUMERS x g") == []
        for line in NEWER_CALLS:
            assert "needs cluster version 3" in call.error(line), line
        for line in NEWER_WRITES:  # the reads of a script are not logged, so they need no version
            refusal = call.error("EVAL", "return redis.call(unpack(ARGV))", 1, "x", *line.split())
            assert "needs cluster version 3" in refusal, (line, refusal)
        cluster.finalize()
        for line in NEWER_CALLS:
            wait_for(line, lambda: call.error(line).startswith("no error"))
        assert call("ZSCORE z m") == b"0.1"


def test_bitop_counts_short_sources_as_short():
    with Cluster(1) as cluster:
        call, last = Client(cluster.nodes[0]), 100_000_000
        call(f"SETBIT long {last} 1"), call("SETBIT long 3 1")
        for number in range(99):
            call(f"SETBIT s{number} {number} 1"), call(f"SETBIT s{number} 3 1")
        short = " ".join(f"s{number}" for number in range(99))
        for operation, bits in (("OR", 100), ("XOR", 99), ("AND", 1)):
            assert (call(f"BITOP {operation} d long {short}"), call("BITCOUNT d")) == (last // 8 + 1, bits), operation
