"""Goal: the data of Redis 8.8 and Valkey 9.1 comes in from a file and from a running server, and goes out to them."""
import random

from cluster import Cluster
from conda_forge import install
from test_newer_commands import NewerMaker
from transfers import (Follow, Source, assert_same, check_commands_are_followed, check_is_no_replica, check_round_trip,
                       contents, random_commands, raw_client, without)


def redis_8():
    return install("redis-server", "8.8") / "bin/redis-server"


def valkey_9():
    return install("valkey-server", "9.1") / "bin/valkey-server"


def cases_with(*makers):
    yield from map(random_commands, range(150))
    for seed in range(150):
        items = NewerMaker(random.Random(seed)).case(makers[seed % len(makers)])
        # Redis 8.8 does not tell its replicas of a DELREF whose entry is gone already.
        yield [item["command"] for item in items if "command" in item and "DELREF" not in item["command"]]


def test_all_types_come_from_redis_8_and_go_back():
    with Cluster() as cluster:
        check_round_trip(cluster, redis_8(), "redis")


def test_all_types_come_from_valkey_9_and_go_back():
    with Cluster() as cluster:
        check_round_trip(cluster, valkey_9(), "valkey")


def test_the_commands_of_redis_8_are_followed():
    with Cluster(1) as cluster:
        check_commands_are_followed(cluster, redis_8(), cases_with(
            NewerMaker.of_fields, NewerMaker.of_redis_strings, NewerMaker.of_deletions))


def test_the_commands_of_valkey_9_are_followed():
    with Cluster(1) as cluster:
        check_commands_are_followed(cluster, valkey_9(),
                                    cases_with(NewerMaker.of_fields, NewerMaker.of_valkey_strings))


def test_neither_takes_the_import_for_a_replica():
    for program in (redis_8(), valkey_9()):
        with Cluster(1) as cluster:
            check_is_no_replica(cluster, program)


def test_both_are_followed_without_psync():
    for program, maker in ((redis_8(), NewerMaker.of_redis_strings), (valkey_9(), NewerMaker.of_valkey_strings)):
        with Cluster(1) as cluster:
            cases = list(cases_with(NewerMaker.of_fields, maker))[-30:]
            check_commands_are_followed(cluster, program, cases, without("PSYNC"))


def test_a_slow_flush_of_redis_8_is_not_taken_for_a_loss():
    """Redis 8 counts a FLUSHALL in its statistics only when it has freed the keys."""
    flags = *without("PSYNC"), "--busy-reply-threshold", "60000"
    with Source(*flags, program=redis_8()) as source, Cluster(1) as cluster:
        source.run("MSET a 1 b 2 c 3")
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            at_once = source.client.pipeline(transaction=False)
            at_once.eval("for i = 1, 1000000 do redis.call('sadd', 'large', 'm' .. i) end", 0).flushall().execute()
            follow.wait_applied(source)
            follow.wait_for("the flush", lambda: raw_client(cluster.nodes[0].resp).keys() == [b"mark"])


def test_the_keys_of_commands_that_only_redis_8_has_are_fetched():
    with Source(program=redis_8()) as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        for number in range(200):
            source.run(f"HINCRBY h f{number % 9} 1", f"HEXPIRE h 1000 FIELDS 1 f{number % 9} NX", f"APPEND a {number}",
                       "SET b x", "BITOP DIFF c a b", "APPEND c !")
        source.run("ARSET array 5 hello")
        assert follow.process.wait(20) == 1 and "an array, as in key array" in follow.output()
        source.run("DEL array")
        follow.start().wait_caught_up()
        follow.cut_over()
        assert source.count("sync_full") == 1
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_what_only_redis_8_has_is_named_and_left_out():
    with Source(program=redis_8()) as source, Cluster(1) as cluster:
        source.run("ARSET array 5 hello 12 1.5 a-longer-element", "ARINSERT ring a b", "VADD vectors VALUES 2 1 2 e",
                   "XADD once IDMP producer id * f v", *(f"XADD released {n}-1 f v" for n in (1, 2, 3)),
                   "XGROUP CREATE released g 0", "XREADGROUP GROUP g c STREAMS released >",
                   "XNACK released g FAIL IDS 2 3-1 1-1", "SET k v")
        refusal = cluster.ctl("import", source.save(), ok=False)
        for words in ("an array: 2 keys", "vectorset: 1 key"):
            assert words in refusal, refusal
        with Follow(cluster, source.address, "--skip-unsupported") as follow:
            follow.wait_caught_up()
            source.run("ARSET array 9 more", "XADD k2 IDMPAUTO producer * f v", "XNACK released g FAIL IDS 1 2-1")
            assert "left out" in follow.cut_over()
        ours = raw_client(cluster.nodes[0].resp)
        assert sorted(ours.keys()) == [b"k", b"k2", b"once", b"released"]
        assert [each[1] for each in ours.execute_command("XINFO", "CONSUMERS", "released", "g")] == [b"c"]
        [[_, claimed]] = ours.execute_command(*"XREADGROUP GROUP g ada CLAIM 3600000 STREAMS released >".split())
        assert [each[0] for each in claimed] == [b"3-1", b"1-1", b"2-1"]


def retries_of(client, calls):
    return [client.execute_command(*call) for call in calls]


def test_a_retry_of_a_producer_finds_its_entry_after_each_way_in_and_out():
    rng = random.Random(1)

    def draw(key):
        pairs = [rng.randbytes(rng.randrange(300)) for _ in range(2 * rng.randint(1, 4))]
        producer = rng.choice([["IDMP", "p", rng.randbytes(9)], ["IDMPAUTO", rng.choice("pq")]])
        return ["XADD", key, *rng.choice([[], ["MAXLEN", "~", 5], ["MAXLEN", 0]]), *producer, "*", *pairs]

    early, late = [draw("s") for _ in range(30)], [draw(key) for key in "st" * 15]
    for flags in ((), without("PSYNC")):
        with Source(*flags, program=redis_8()) as source, Cluster(1) as cluster:
            ours, file = raw_client(cluster.nodes[0].resp), str(cluster.dir / "out.rdb")
            source.run("XGROUP CREATE s g 0 MKSTREAM", "XCFGSET s IDMP-DURATION 3600")
            ids = retries_of(source.client, early)
            with Follow(cluster, source.address) as follow:
                follow.wait_caught_up()
                ids += retries_of(source.client, late)
                assert retries_of(source.client, early + late) == ids
                source.run("XADD s * f v", "XREADGROUP GROUP g c STREAMS s >", "XGROUP CREATECONSUMER s g idle")
                follow.cut_over()
            assert_same(contents(source.port), contents(cluster.nodes[0].resp))
            assert retries_of(ours, early + late) == ids
            own = [draw("s") for _ in range(10)]
            ids += retries_of(ours, own)
            assert "--for redis-8.6 keeps them" in cluster.ctl("export", file)
            assert "IDMP" not in cluster.ctl("export", file, "--for", "redis-8.6", "--replace")
            with Source("--sanitize-dump-payload", "yes", program=redis_8(), file=file) as back:
                assert retries_of(back.client, early + late + own) == ids
                assert b"idmp-duration" in (facts := back.run("XINFO STREAM s")) and 3600 in facts
                assert_same(contents(cluster.nodes[0].resp), contents(back.port))


def test_a_capped_queue_of_redis_6_is_cut_over():
    program = install("redis-server", "6.2") / "bin/redis-server"
    with Source(program=program) as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        source.run("XADD s 1 a b", "XGROUP CREATE s g 0", "XREADGROUP GROUP g ada STREAMS s >", "XADD s MAXLEN 1 2 a b",
                   "XREADGROUP GROUP g ada STREAMS s >", "XAUTOCLAIM s g eve 0 0")
        follow.cut_over()
        assert raw_client(cluster.nodes[0].resp).xpending("s", "g") == [1, b"2-0", b"2-0", [[b"eve", b"1"]]]
