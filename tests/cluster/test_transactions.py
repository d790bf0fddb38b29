"""Goal: with several groups, requests for any keys behave as in one Redis, and stay whole through all that happens."""
import contextlib
import json
import random
import threading

import redis

from backups import Repository, contents
from cluster import Cluster, http, wait_for
from gateway import Gateway
from test_as_of import as_of, begin_feed
from test_programs import DIALOGUES, RedisServer, connect, error_of, talk
from test_queues import Client, leader_of
from test_replicas import fail_over, pair

SPREAD = ["--groups", "3"]
ACCOUNTS = [f"account{i}" for i in range(12)]
TRANSFER = "redis.call('decrby', KEYS[1], ARGV[1]) redis.call('incrby', ARGV[2], ARGV[1])"

DATABASES = """
WATCH a|SET a 1|DEL a|MULTI|SET b 1|SET c 1|SET d 1|SET e 1|EXEC|MGET b c d e
MULTI|SET a 1|SELECT 9|SET a 2|EXEC|GET a|SELECT 0|GET a
RPUSH a 1|RPUSH b 2|RPUSH c 3|BLPOP b a c 0|BLPOP c a b 0|BLMPOP 0 3 c b a LEFT
SET a 1|EXPIREAT a 9999999999|MOVE a 1|MOVE a 1|EXISTS a|SELECT 1|EXPIRETIME a|MOVE a 1|MOVE a 0|MOVE a 99
RPUSH a x y|COPY a b DB 1|COPY a b DB 1|SET a 2|COPY a b DB 1 REPLACE|MOVE a 1|SELECT 1|MGET a b
SELECT 1|SET c 1|SELECT 0|SET c 2|MOVE c 1|GET c
MULTI|SET a 0|SELECT 1|SET a 1|MOVE a 0|MSET b 1 c 2|SELECT 0|MGET a b|EXEC|SELECT 1|MGET a b c
SELECT 1|WATCH a|SELECT 0|SET a 1|MULTI|INCR a|EXEC|SELECT 1|WATCH a|SET a 5|SELECT 0|MULTI|INCR a|EXEC
EVAL "redis.call('set', 'a', 0) redis.call('select', 1) redis.call('set', 'a', 1) return redis.call('dbsize')" 0|GET a
EVAL "for i = 1, 3000 do redis.call('zadd', 'z', i, i) end" 0|MOVE z 1|SELECT 1|RENAME z y|ZRANK y 2000|ZCARD y
"""


def test_dialogues_over_groups_and_databases_are_those_of_redis():
    with RedisServer() as peer, Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        for line in filter(None, (DIALOGUES + DATABASES).split("\n")):
            expected = talk(peer.port, line.split("|"))
            for server in (*cluster.nodes[:2], gateway):
                assert (got := talk(server.resp, line.split("|"))) == expected, (line, expected, got)


def test_a_script_creates_the_databases_that_it_selects():
    script = "redis.call('select', {}) return redis.call('incr', 'a')"
    with Cluster(2, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        first, second, through = (connect(each) for each in (*cluster.nodes, gateway))
        assert first.eval(script.format(3), 0) == through.eval(script.format("'4'"), 0) == 1
        assert first.pipeline().eval(script.format(5), 0).execute() == [1]
        for database in range(6, 15):  # the node that runs the script may hear of the database later
            assert (second, first)[database % 2].evalsha(first.script_load(script.format(database)), 0) == 1
        assert len(json.loads(cluster.ctl("-o", "json", "keyspace", "list"))) == 13
        assert "nosuch" in error_of(first.eval, script.format("'nosuch'"), 0)
        first.set("b", 1)
        assert first.eval("return redis.call('copy', 'b', 'b', 'db', 1) + redis.call('move', 'b', 2)", 0) == 2
        assert first.eval(script.format("ARGV[1]"), 0, 15) == 1


def test_scripts_keep_their_place_in_a_pipeline_for_keys_that_they_do_not_declare():
    scripts = ["return redis.call('append', ARGV[1], ARGV[2])",
               "local call = redis.call call('append', KEYS[1], ARGV[2]) return call('append', ARGV[1], ARGV[2])",
               "local key = KEYS[1] return redis.call('append', key, ARGV[2])"]

    def run(client, seed):
        chance, pipeline = random.Random(seed), client.pipeline(transaction=False)
        pipeline.delete(*ACCOUNTS)
        for step in range(chance.choice([3, 40])):
            declared, other = chance.sample(ACCOUNTS, 2)
            if chance.random() < 0.3:
                pipeline.eval(chance.choice(scripts), 1, declared, other, f"{step},")
            pipeline.append(other, f"{step};")
        return pipeline.mget(ACCOUNTS).execute()[1:]

    with RedisServer() as peer, Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        clients, reference = [connect(each) for each in (*cluster.nodes, gateway)], redis.Redis(port=peer.port)
        for seed in range(120):
            assert run(clients[seed % 4], seed) == run(reference, seed), seed
        before, pipeline = cluster.metric_sum("fluxkv_txn_committed_total"), clients[0].pipeline(transaction=False)
        for key in ACCOUNTS:
            pipeline.eval(scripts[2], 1, key, "", "x")
        pipeline.execute()
        assert cluster.metric_sum("fluxkv_txn_committed_total") == before


def test_the_listings_of_a_transaction_follow_the_writes_of_its_pipeline():
    with Cluster(1, flags=SPREAD) as cluster:
        client = Client(cluster.nodes[0].resp)
        for number in range(1, 30):
            lines = [f"SET k{number} 1", "MULTI", *["GET a"] * (number % 2), "DBSIZE", "EXEC"]
            client.connection.send_packed_command(["".join(f"{line}\r\n" for line in lines).encode()])
            assert [client.reply() for _ in lines][-1][-1] == number


def test_move_has_the_events_of_redis():
    with Cluster(1, flags=[*SPREAD, "--notify-keyspace-events", "Eg"]) as cluster:
        client, listener = Client(cluster.nodes[0].resp), Client(cluster.nodes[0].resp)
        assert client("SELECT 1") == client("SELECT 0") == client("SET text 1") == "OK"
        assert client("RPUSH", "list", *range(5000)) == 5000 and listener("PSUBSCRIBE __keyevent@*")[2] == 1
        assert client("MOVE text 1") == client("MOVE list 1") == 1
        assert {tuple(listener.reply()[2:]) for _ in range(4)} == {
            (f"__keyevent@{event}", key) for event in ("0__:move_from", "1__:move_to") for key in ("text", "list")}


def total(values):
    return sum(int(each or 0) for each in values)


@contextlib.contextmanager
def transfers(*servers, may_fail=False):
    """Moves money between the accounts. Yields a function that waits for some more transfers."""
    done, errors, stop = [], [], threading.Event()

    def run(number, server):
        client, chance = connect(server), random.Random(number)
        while not stop.is_set():
            (source, target), amount = chance.sample(ACCOUNTS, 2), chance.randint(1, 99)
            try:
                if number % 2:
                    client.eval(TRANSFER, 1, source, amount, target)
                else:
                    client.pipeline().decrby(source, amount).incrby(target, amount).execute()
                done.append(amount)
            except redis.RedisError as error:
                errors.append(error)
                stop.wait(0.05)

    def advance():
        goal = len(done) + 40
        wait_for("more transfers", lambda: len(done) >= goal)

    threads = [threading.Thread(target=run, args=each) for each in enumerate(servers * 2)]
    for thread in threads:
        thread.start()
    try:
        yield advance
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    assert may_fail or not errors, errors[:3]


def test_reads_of_the_present_and_of_the_past_see_whole_transfers():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        begin_feed(cluster, "default", "--old-values")
        reader = connect(cluster.nodes[2])
        reader.mset(dict.fromkeys(ACCOUNTS, 0))
        with transfers(cluster.nodes[0], gateway) as advance:
            for _ in range(5):
                advance()
                assert total(reader.mget(ACCOUNTS)) == 0 and total(connect(gateway).mget(ACCOUNTS)) == 0
        history = cluster.ctl("-o", "json", "history", ACCOUNTS[0]).splitlines()
        versions = [int(each["version"]) for each in map(json.loads, history) if each.get("op") == "set"]
        assert len(versions) > 10
        for version in versions[1:30]:
            for at in (version - 1, version):
                assert total(as_of(reader, key, at) for key in ACCOUNTS) == 0, at


def test_B07_each_cut_of_a_backup_has_whole_transfers():
    with Cluster(3, "rocksdb", SPREAD) as cluster, contextlib.ExitStack() as stack:
        repositories = [stack.enter_context(Repository()) for _ in range(3)]
        shards = json.loads(cluster.ctl("-o", "json", "shard", "list"))
        with transfers(*cluster.nodes) as advance:
            for repository, shard in zip(repositories, shards):
                advance()
                cluster.ctl("shard", "move", str(shard["id"]), str(shard["group"] % 3 + 1))
                repository.create(cluster)
        for repository in repositories:
            with Cluster(1) as restored:
                repository.restore(restored, "--yes")
                balances = [value for value, _ in contents(restored).values()]
                assert len(balances) == len(ACCOUNTS) and total(balances) == 0, balances


def test_a_switchover_and_a_failover_keep_transfers_whole():
    with pair("semi", flags=SPREAD) as (cluster, primary, standby):
        with transfers(primary, standby) as advance:
            for target in ("n2", "n1"):
                advance()
                cluster.ctl("promote", target, "--yes", "--wait")
                cluster.ctl("replication", "status", "--wait")
        with transfers(primary, may_fail=True) as advance:
            advance()
            primary.kill()
        assert fail_over(cluster) == {"no_loss"}
        with transfers(standby) as advance:
            advance()
        assert total(connect(standby).mget(ACCOUNTS)) == 0


def test_a_coordinator_without_a_quorum_is_named_and_blocks_only_its_keys():
    with Cluster(3, flags=[*SPREAD, "--replication", "1", "--request-timeout", "1s"]) as cluster:
        cluster.ctl("balance", "off")
        coordinator, other = leader_of(cluster, 1), leader_of(cluster, 2)
        assert coordinator is not other
        for group in (1, 2):
            cluster.ctl("keyspace", "create", str(group), "--shards", "1")
            shards = json.loads(cluster.ctl("-o", "json", "shard", "list"))
            shard = next(s for s in shards if s["keyspace"] == str(group))
            if shard["group"] != group:
                cluster.ctl("shard", "move", str(shard["id"]), str(group), "--wait")
        slow = "redis.call('select', 2) redis.call('set', 'held', 1) while true do end"
        Client(coordinator.resp, db=1).send("EVAL", slow, 1, "key")
        wait_for("the lock", lambda: "held" in cluster.ctl("txn", "list"))
        coordinator.kill()
        client = Client(other.resp, db=2)
        assert client("SET free 1") == "OK"
        for command in ("SET held 2", "GET held"):
            assert "a key is locked by a transaction" in client(command), command
        wait_for("the finding", lambda: "old_lock" in json.dumps(findings(other)))
        assert cluster.metric_sum("fluxkv_txn_oldest_lock_seconds") >= 10
        coordinator.start()
        wait_for("the end of the lock", lambda: client("GET held") is None)
        # Each group ends its own lock.
        wait_for("the end of all locks", lambda: "No group" in cluster.ctl("txn", "list"))


def findings(node):
    return json.loads(http("GET", node.http, "/cluster/findings")[1])["findings"]


def test_a_transaction_beyond_a_limit_is_refused_whole():
    with Cluster(1, flags=[*SPREAD, "--request-timeout", "60s"]) as cluster:
        client = Client(cluster.nodes[0].resp)
        for i in range(100):
            client("RPUSH", "large", "x" * (1 << 20))
        replies = [client(line) for line in ("MULTI", *(f"COPY large copy{i}" for i in range(4)), "EXEC")]
        assert "nothing was written" in str(replies[-1]), replies
        assert client("DBSIZE") == 1
        wait_for("the end of all locks", lambda: cluster.metric_sum("fluxkv_txn_locks") == 0)


def check_levels(cluster, server):
    writer, reader = Client(server.resp), connect(cluster.nodes[1])
    before = cluster.metric_sum("fluxkv_txn_committed_total")
    assert "none of" in writer("CLIENT CROSS-GROUP sometimes") and writer("CLIENT CROSS-GROUP split") == "OK"
    assert writer("MSET", *(word for key in ACCOUNTS for word in (key, 0))) == "OK"
    assert cluster.metric_sum("fluxkv_txn_committed_total") == before
    assert writer("CLIENT CROSS-GROUP ordered") == "OK"
    for _ in range(30):
        for key in ACCOUNTS * 5:
            writer.send("INCR", key)
        counts = [int(each) for each in reader.mget(ACCOUNTS)]
        assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1, counts
        assert all(isinstance(writer.reply(), int) for _ in ACCOUNTS * 5)


def test_the_levels_of_a_connection():
    with Cluster(3, flags=SPREAD) as cluster, Gateway(cluster) as gateway:
        check_levels(cluster, cluster.nodes[0])
        check_levels(cluster, gateway)
