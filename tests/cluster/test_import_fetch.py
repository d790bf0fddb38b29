"""Goal: an import fetches the keys of a command that it cannot repeat, and applies no later write to them twice.

Debian's Redis has no command that FluxKV lacks, so these tests give one another name.
"""
import random
import signal
import threading

from cluster import Cluster, wait_for
from test_import_faults import Relay
from transfers import Follow, Source, assert_same, contents, is_same, raw_client

FOREIGN = ["--rename-command", "INCRBY", "NEWINCR", "--rename-command", "SUNIONSTORE", "NEWUNION"]


def write_at_random(client, rng, count):
    """Mixes foreign commands with others on the same keys, so that each loss and each repetition shows."""
    pipe = client.pipeline(transaction=False)
    for _ in range(count):
        one, other = rng.sample(range(12), 2)
        pipe.execute_command(*rng.choice([
            ("NEWINCR", f"n{one}", 7), ("INCR", f"n{one}"), ("INCR", f"n{one}"), ("COPY", f"n{one}", f"c{other}"),
            ("APPEND", f"c{one}", "+"), ("COPY", f"n{one}", f"n{other}", "DB", 1, "REPLACE"),
            ("SADD", f"s{one}", rng.randrange(1000)), ("NEWUNION", f"s{one}", f"s{other}", "none"),
            ("SMOVE", f"s{one}", f"s{other}", rng.randrange(1000)), ("PEXPIRE", f"s{one}", 10**7),
            ("SORT", f"s{one}", "BY", "nosort", "GET", "n*", "STORE", "sorted")]))
    pipe.execute()


def test_each_write_counts_once_while_the_import_lags_and_dies():
    rng = random.Random(1)
    with Source(*FOREIGN, "--repl-backlog-size", "64mb") as source, Cluster(1, flags=["--groups", "2"]) as cluster:
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            for turn in range(6):
                for _ in range(10):
                    write_at_random(source.client, rng, 1500 if turn % 4 == 0 else 20)
                if turn % 2 == 0:
                    follow.kill()
                    write_at_random(source.client, rng, 100)
                    follow.start()
                follow.wait_applied(source)
                for database in (0, 1):
                    follow.wait_for("equal keys", lambda d=database: is_same(source.port, cluster.nodes[0].resp, d))
            follow.cut_over()
        assert source.count("sync_full") == 1


def test_a_fetched_key_stays_ahead_through_a_crash_and_a_flush():
    with Source(*FOREIGN, "--repl-backlog-size", "64mb") as source, Cluster(1) as cluster:
        with Relay(cluster.nodes[0]) as relay, Follow(cluster, source.address, port=relay.server_port) as follow:
            follow.wait_caught_up()
            # The import dies when it writes the fetched value, and then a few steps later.
            for last_words, between in ((b"counter", "PING"), (b"second", "PING"), (b"second", "FLUSHALL")):
                follow.kill()
                source.run("NEWINCR counter 5", "SET filler " + "v" * 300_000, "INCR counter", "SET first 1", between,
                           "SET filler " + "v" * 900_000, "SET second 1", "SET filler " + "v" * 900_000, "INCR counter")
                relay.on_request = lambda body, w=last_words: w in body and follow.process.send_signal(signal.SIGKILL)
                follow.start().process.wait(30)
                relay.on_request = len
                follow.start().wait_applied(source)
                assert_same(contents(source.port), contents(cluster.nodes[0].resp))
        assert source.count("sync_full") == 1


def test_large_values_and_keys_of_databases_that_are_left_out_are_fetched():
    with Source(*FOREIGN) as source, Cluster(1) as cluster, Follow(cluster, source.address, "--db", "0") as follow:
        follow.wait_caught_up()
        source.client.sadd("many", *range(9000))
        source.run("SADD union old", "NEWUNION union many", "SREM union 7", "PEXPIRE union 10000000")
        source.run("SELECT 4", "SET outside 1", "MOVE outside 0", "SWAPDB 4 5", "SELECT 0", "INCR outside")
        for number in range(7):
            source.client.hset("huge", number, bytes(10 << 20))
        source.run("RENAME huge renamed", "HDEL renamed 0 1 2 3 4 5")
        follow.cut_over()
        assert source.count("sync_full") == 1
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_the_cut_over_fetches_the_keys_whose_commands_have_other_results_here():
    with Source() as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        source.client.geoadd("places", [value for n in range(200) for value in (13 + n / 300, 52 + n / 700, n)])
        source.client.sadd("names", *(f"name{number}" for number in range(200)))
        source.run("GEOSEARCHSTORE near places FROMLONLAT 13.1 52.1 BYRADIUS 900 km STOREDIST",
                   "SORT names BY none:* ALPHA STORE sorted", "SET n 1")
        # The last writes before a cut-over are not compared, so these must be right without it.
        follow.wait_applied(source)
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))
        source.client.eval("redis.set_repl(redis.REPL_NONE) redis.call('INCR', 'n')", 0)
        follow.cut_over()
        assert source.count("sync_full") == 1
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_a_key_that_the_cut_over_fetches_gets_no_write_twice_after_a_crash():
    with Source("--repl-backlog-size", "64mb") as source, Cluster(1) as cluster:
        with Relay(cluster.nodes[0]) as relay, Follow(cluster, source.address, port=relay.server_port) as follow:
            follow.wait_caught_up()
            source.client.eval("redis.set_repl(redis.REPL_NONE) redis.call('SET', 'text', 'unseen')", 0)
            relay.on_request = lambda body: b"unseen" in body and follow.process.send_signal(signal.SIGKILL)
            cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
            relay.on_request = len
            source.client.eval("redis.set_repl(redis.REPL_NONE) redis.call('APPEND', 'text', '+')", 0)
            source.run("APPEND text !")
            follow.start().wait_applied(source)
        assert raw_client(cluster.nodes[0].resp).get("text") == b"unseen+!"


def test_an_import_that_may_not_fetch_goes_on_once_it_may():
    with Source(*FOREIGN) as source, Cluster(1) as cluster:
        source.run("ACL SETUSER mover on >secret +psync +replconf +info +function|list", "SET n 1")
        with Follow(cluster, f"redis://mover:secret@{source.address}") as follow:
            follow.wait_caught_up()
            source.run("NEWINCR n 2")
            assert follow.process.wait(20) == 1 and "cannot be fetched" in follow.output()
            source.run("ACL SETUSER mover +@read +command +multi +exec +select ~*", "INCR n")
            follow.start().wait_applied(source)
        assert source.count("sync_full") == 1 and raw_client(cluster.nodes[0].resp).get("n") == b"4"


def test_the_rest_of_the_stream_is_applied_when_a_key_can_no_longer_be_fetched():
    with Source(*FOREIGN) as source, Cluster(1) as cluster, Relay(cluster.nodes[0]) as relay, \
            Follow(cluster, source.address, port=relay.server_port) as follow:
        node, spool = cluster.nodes[0], cluster.dir / "work" / "master-0" / "stream"
        source.client.mset({f"early{i}": 1 for i in range(100)})
        follow.wait_caught_up()
        follow.wait_applied(source)
        # The import must be held up by this write, or it fetches the next key in time.
        is_held, may_go_on = threading.Event(), threading.Event()
        relay.on_request = lambda body: b"holds-up" in body and (is_held.set() or may_go_on.wait(60))
        source.run("SET holds-up 1")
        wait_for("the write", is_held.is_set)
        source.run("NEWINCR n 1")
        source.client.mset({f"late{i}": 1 for i in range(2_000)})
        wait_for("the stream", lambda: b"late1999" in spool.read_bytes())
        source.process.kill()
        source.process.wait()
        source.__enter__()
        may_go_on.set()
        assert follow.process.wait(60) == 1 and "can no longer be fetched" in follow.output()
        assert raw_client(node.resp).dbsize() >= 2_101


def test_a_scan_goes_on_at_the_new_master():
    with Source() as old, Source() as new, Cluster(1) as cluster:
        old.run("MSET a 1 b 2 c 3")
        new.run(f"REPLICAOF 127.0.0.1 {old.port}")
        wait_for("the replica", lambda: new.answers() and new.run("GET a"))
        with Follow(cluster, old.address, "--scan") as follow:
            follow.wait_caught_up()
        new.run("REPLICAOF NO ONE", "INCR a")
        with Follow(cluster, new.address, "--scan") as follow:
            follow.wait_applied(new)
        assert raw_client(cluster.nodes[0].resp).get("a") == b"2"


def test_a_scan_follows_consumer_groups_although_no_event_names_them():
    with Source() as source, Cluster(1) as cluster:
        source.run("XADD s 1 a b", "XADD s 2 a b")
        with Follow(cluster, source.address, "--scan") as follow:
            follow.wait_caught_up()
            for command in ("XGROUP CREATE s g 0", "XREADGROUP GROUP g ada STREAMS s >", "XACK s g 1",
                            "XCLAIM s g eve 0 2", "XAUTOCLAIM s g bob 0 0", "XGROUP DELCONSUMER s g bob",
                            "XGROUP SETID s g 0", "XSETID s 9", "XGROUP DESTROY s g"):
                source.run(command)
                follow.wait_for(command, lambda: is_same(source.port, cluster.nodes[0].resp))


def test_keys_are_fetched_from_a_cluster_and_a_cluster_is_scanned():
    flags = "--cluster-enabled", "yes", *FOREIGN
    with Source(*flags) as low, Source(*flags) as high:
        low.run("CLUSTER ADDSLOTSRANGE 0 8000")
        high.run("CLUSTER ADDSLOTSRANGE 8001 16383", f"CLUSTER MEET 127.0.0.1 {low.port} {low.bus}")
        wait_for("the cluster", lambda: all(b"state:ok" in each.run("CLUSTER INFO") for each in (low, high)))
        for mode in ([], ["--scan"]):
            with Cluster(1, flags=["--resp-cluster", "never"]) as cluster, \
                    Follow(cluster, low.address, *mode) as follow:
                follow.wait_caught_up()
                for master in (low, high):
                    pipe = master.client.pipeline(transaction=False)
                    for number in range(200):
                        pipe.execute_command("NEWINCR", number % 50, 3).execute_command("INCR", number % 50)
                    pipe.execute(raise_on_error=False)  # MOVED
                # A scan that begins again counts the copy of each master, because that of all is over twice as large.
                high.client.mset({f"{{a}}{number}": 1 for number in range(100)})
                follow.wait_for("the keys", lambda: raw_client(cluster.nodes[0].resp).dbsize() == 150)
                follow.kill()
                follow.start().wait_caught_up()
                follow.cut_over("--leave-source")
                assert_same(contents(low.port) | contents(high.port), contents(cluster.nodes[0].resp))
