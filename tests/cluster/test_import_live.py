"""Goal: an import that follows a running Redis applies each write once, whatever dies, and cuts over without a loss."""
import contextlib
import random
import re
import signal
import subprocess
import threading
import time

import redis

from cluster import BIN, Cluster, free_ports, wait_for
from test_import import refusal_of
from test_job_queues import Application
from test_programs import error_of
from test_queues import create_keyspace_of_one_shard, move_shard
from transfers import (LIBRARY, Follow, Source, assert_same, check_commands_are_followed, contents, fill,
                       random_commands, raw_client, without)


class Load:
    """A context manager: writes whose repetition or loss would show, until the server refuses them."""

    def __init__(self, *clients):
        self.is_done, self.rounds = threading.Event(), 0
        self.threads = [threading.Thread(target=self.write, args=[client]) for client in clients]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_done.set()
        for thread in self.threads:
            thread.join()

    def write(self, client):
        rng = random.Random(1)
        with contextlib.suppress(redis.ResponseError):
            while not self.is_done.wait(0.002):
                pipe = client.pipeline(transaction=False)
                for _ in range(5):
                    pipe.incr(f"count{rng.randrange(200)}").rpush("{q}in", self.rounds)
                    pipe.zincrby("scores", 1, rng.randrange(5000))
                pipe.execute_command("LMOVE", "{q}in", "{q}out", "LEFT", "RIGHT").execute()
                self.rounds += 1

    def go_on(self):
        goal = self.rounds + 50
        wait_for("more writes", lambda: self.rounds >= goal)


def test_the_commands_of_all_types_are_followed():
    with Cluster(1) as cluster:
        check_commands_are_followed(cluster, "redis-server", map(random_commands, range(90)))


def test_the_commands_of_all_types_are_followed_into_three_groups():
    with Cluster(1, "rocksdb", ["--groups", "3"]) as cluster:
        check_commands_are_followed(cluster, "redis-server", map(random_commands, range(90, 130)))


def test_each_write_comes_once_while_the_import_a_node_and_the_link_die_and_a_shard_moves():
    with Source("--repl-backlog-size", "64mb") as source, Cluster(3, flags=["--groups", "2"]) as cluster:
        create_keyspace_of_one_shard(cluster)
        fill(source.port)
        with Load(source.client, raw_client(source.port, db=1)) as load, Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            for _ in range(8):
                load.go_on()
                follow.kill()
                follow.start()
            for disturb in (lambda: move_shard(cluster), lambda: source.run("CLIENT KILL TYPE replica"),
                            cluster.leader().kill):
                disturb()
                load.go_on()
            stopped = int(re.search(r"stopped for (\d+) ms", follow.cut_over())[1])
        print(f"   {load.rounds} rounds of writes; the cut-over stopped them for {stopped} ms")
        assert source.count("sync_full") == 1 and "NOREPLICAS" in refusal_of(lambda: source.run("SET k v"))
        port = cluster.running()[0].resp
        for database in (0, 1, 5):
            assert_same(contents(source.port, database), contents(port, database))
        assert raw_client(port).execute_command("FCALL", "hello", 0) == b"hi" and raw_client(port).set("k", "v")
        assert not (cluster.dir / "work").exists()


def test_only_the_source_writes_and_expires():
    with Source("--repl-diskless-sync", "no") as source, Cluster(1, flags=["--groups", "2"]) as cluster:
        ours, other = raw_client(cluster.nodes[0].resp), raw_client(cluster.nodes[0].resp, db=9)
        source.run("SET k v")
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            other.set("k", "v")
            for refused in (lambda: ours.delete("k"), ours.flushall, lambda: ours.mset(dict.fromkeys("abcdef", 1)),
                            lambda: ours.eval("return redis.call('INCR', 'n')", 0),
                            lambda: other.execute_command("COPY", "k", "k2", "DB", 0)):
                assert "import" in refusal_of(refused)
            source.run("SET saved v PX 1500", "RPUSH queue a", "PEXPIRE queue 1500", "SET lost v PX 1500")
            follow.wait_applied(source)
            follow.process.send_signal(signal.SIGSTOP)
            source.run("PERSIST saved", "RPUSH queue b", "PEXPIRE queue 100000", "SET brief v PX 5000")
            other.set("clock", 1, px=1500)
            wait_for("expiry in another keyspace", lambda: other.dbsize() == 1)
            assert ours.get("lost") == b"v" and ours.pttl("lost") == 0
            follow.process.send_signal(signal.SIGCONT)
            source.run("MOVE k 2", "COPY queue queue DB 3")
            source.client.execute_command("FUNCTION", "LOAD", LIBRARY)
            follow.wait_for("the function", lambda: ours.execute_command("FUNCTION", "LIST"))
            source.run("FUNCTION DELETE shop")
            follow.cut_over()
        wait_for("expiry", lambda: ours.dbsize() == 3)
        for database in (0, 2, 3):
            assert_same(contents(source.port, database), contents(cluster.nodes[0].resp, database))
        assert ours.execute_command("FUNCTION", "LIST") == []


def test_the_copy_begins_anew_when_the_source_has_forgotten_its_place():
    with Source("--repl-backlog-size", "16kb") as source, Cluster(1) as cluster:
        source.run("SET gone 1", "RPUSH list a")
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            follow.kill()
            source.run("DEL gone", "RPUSH list b", *(f"SET k{number} {'v' * 1000}" for number in range(2000)))
            assert "Compared 2001 keys" in cluster.ctl(*follow.command[3:], "--cut-over")
        assert source.count("sync_partial_err") == 1
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_a_key_that_only_the_copy_has_is_deleted_at_the_cut_over():
    with Source("--enable-debug-command", "yes") as source, Cluster(1, flags=["--groups", "3"]) as cluster:
        source.run("MSET key:1 v kept v")
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            source.run("DEBUG POPULATE 2")  # replicas do not get these keys
            source.client.eval("redis.set_repl(redis.REPL_NONE) redis.call('DEL', 'key:1')", 0)
            assert "only the copy had 1 key" in follow.cut_over()
        assert sorted(raw_client(cluster.nodes[0].resp).keys()) == [b"kept", b"key:0"]


def test_an_unknown_command_stops_the_import():
    with Source() as source, Cluster(1) as cluster:
        source.run("SET key:1 v")
        with Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            source.run("SET key:0 v")
            follow.wait_applied(source)
            source.run("SWAPDB 0 1")
            assert follow.process.wait(20) == 1 and "SWAPDB" in follow.output()
            follow.start().wait_caught_up()
            follow.cut_over("--leave-source")
        assert raw_client(cluster.nodes[0].resp, db=1).dbsize() == 3 and source.run("SET k v")


def test_commands_beyond_the_limits_of_a_request_are_divided():
    with Source() as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        source.client.mset({number: number for number in range(70_000)})
        source.client.delete(*range(3, 70_000))
        source.client.hset("hash", mapping={number: 1 for number in range(110_000)})
        source.client.hdel("hash", *range(3, 110_000))
        source.client.zadd("zset", {number: number for number in range(9000)}, nx=True)
        source.client.lpush("list", *range(9000))
        source.client.set("string", random.Random(1).randbytes(20 << 20), ex=1000)
        follow.cut_over()
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_the_copy_outlives_a_failover_and_a_source_that_comes_back_empty():
    with Source() as old, Source() as new, Cluster(1) as cluster:
        old.run("MSET a 1 b 2 c 3")
        new.run(f"REPLICAOF 127.0.0.1 {old.port}")
        with Follow(cluster, old.address) as follow:
            follow.wait_caught_up()
            follow.wait_applied(old)
            wait_for("the replica", lambda: new.answers() and new.run("GET mark"))
        new.run("REPLICAOF NO ONE", "INCR a")
        with Follow(cluster, new.address) as follow:
            follow.wait_applied(new)
            new.process.kill()
            new.process.wait()
            new.file.unlink()
            new.__enter__()
            assert follow.process.wait(30) == 1 and "the copy is kept" in follow.output()
        cluster.ctl("import", "--finish", "--yes")
        assert raw_client(cluster.nodes[0].resp).incr("a") == 3


def test_a_backlog_of_pops_and_a_sort_by_other_keys_are_followed():
    for flags in ([], ["--groups", "3"]):
        with Source() as source, Cluster(1, flags=flags) as cluster, Follow(cluster, source.address) as follow:
            for _ in range(6):
                source.client.rpush("jobs", *["j" * 50_000] * 100)
            source.client.mset({number: "v" * 1_000_000 for number in range(3)})
            follow.wait_applied(source)
            follow.process.send_signal(signal.SIGSTOP)
            source.run(*["LPOP jobs"] * 590, *(f"PEXPIRE {number % 3} {10**6 + number}" for number in range(400)),
                       "SET 0 new")
            source.run("RPUSH ids a b c", "SET wa 3", "SET wb 1", "SET wc 2", "SORT ids BY w* STORE sorted", "SET wa 0")
            follow.process.send_signal(signal.SIGCONT)
            follow.cut_over()
            assert_same(contents(source.port), contents(cluster.nodes[0].resp))


def test_a_cut_over_closes_the_replicas_of_the_source_or_names_them():
    with Source() as master, Source() as replica, Source() as further, Source(*without("CONFIG")) as managed, \
            Cluster(1) as cluster:
        for server, above in ((replica, master), (further, replica), (managed, master)):
            server.run(f"REPLICAOF 127.0.0.1 {above.port}")
            wait_for("the replica", lambda each=server: b"link_status:up" in each.run("INFO replication"))
        with Follow(cluster, master.address) as follow:
            follow.wait_caught_up()
            said = cluster.ctl("import", "--cut-over", *follow.dir)
        assert f"{managed.address} is OPEN" in said and said.count("OPEN") == 1, said
        for server in (further, replica):
            server.run("REPLICAOF NO ONE")
            assert "NOREPLICAS" in error_of(server.run, "SET key value")


def test_a_replica_is_followed_in_its_database():
    with Source() as master, Source() as replica, Cluster(1) as cluster:
        replica.run(f"REPLICAOF 127.0.0.1 {master.port}")
        wait_for("the replica", lambda: b"link_status:up" in replica.run("INFO replication"))
        master.run("SELECT 3", "SET k 1", "WAIT 1 10000")
        with Follow(cluster, replica.address) as follow:
            follow.wait_caught_up()
            master.run("INCR k", "WAIT 1 10000")
            assert "--leave-source" in cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
            follow.cut_over("--leave-source")
        assert contents(cluster.nodes[0].resp, 3) == {b"k": (b"2", -1)}


def test_chosen_databases_are_followed_and_copied_anew_after_a_restart_of_the_machine():
    with Source("--enable-debug-command", "yes") as source, Cluster(1) as cluster:
        source.run("DEBUG SET-ACTIVE-EXPIRE 0", "SET overdue v PX 1", "MSET a 1 b 2", "COPY a a DB 1")
        with Follow(cluster, source.address, "--db", "0,1=shop") as follow:
            follow.wait_caught_up()
            follow.kill()
            note = cluster.dir / "work/import"
            note.write_bytes(note.read_bytes()[:-1] + b"!")  # the id of the boot
            follow.start().wait_caught_up()
            source.run("MOVE b 2", "SELECT 1", "FLUSHDB", "SELECT 0")
            follow.wait_applied(source)
            ours = raw_client(cluster.nodes[0].resp)
            assert sorted(ours.keys()) == [b"a", b"mark", b"overdue"] and source.count("sync_full") == 2
            follow.cut_over()
        assert raw_client(cluster.nodes[0].resp, db="shop").dbsize() == 0


def test_a_request_for_a_cut_over_ends_with_its_process():
    with Source() as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        follow.process.send_signal(signal.SIGSTOP)
        command = [BIN / "fluxctl", "import", "--cut-over", *follow.dir]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as asker:
            asker.stdout.readline()
            asker.kill()
        follow.process.send_signal(signal.SIGCONT)
        for _ in range(20):
            follow.wait_applied(source)
        follow.cut_over()


def test_a_work_directory_serves_one_import():
    with Source() as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        assert follow.dir[1] in cluster.ctl("import", "--follow", source.address, *follow.dir, ok=False)
        follow.cut_over()


def test_a_source_with_a_password_and_tls():
    with Cluster(1) as cluster:
        certs = cluster.dir / "certs"
        cluster.ctl("cert", "create", "--dir", str(certs), "source", "--client", "ada")
        (port,) = free_ports(1)
        with Source("--tls-port", str(port), "--tls-cert-file", certs / "source/tls.crt", "--tls-key-file",
                    certs / "source/tls.key", "--tls-ca-cert-file", certs / "ada/ca.crt", password="s@cret") as source:
            source.run("SET k v", "ACL SETUSER mover on >w/rd ~* +@all")
            work = ["--work-dir", str(cluster.dir / "work")]
            assert "--source-password-file" in cluster.ctl("import", "--follow", source.address, *work, ok=False)
            wrong = cluster.ctl("import", "--follow", f"redis://:guess@{source.address}", *work, ok=False)
            assert "WRONGPASS" in wrong and "guess" not in wrong
            assert "Nothing was" in cluster.ctl("import", "--follow", f"redis://:s@cret@{source.address}", *work,
                                                "--dry-run")
            tls = [f"--source-{flag}={certs}/ada/{name}"
                   for flag, name in (("ca", "ca.crt"), ("cert", "client.crt"), ("key", "client.key"))]
            with Follow(cluster, f"rediss://mover@localhost:{port}", *tls,
                        environment={"FLUXCTL_SOURCE_PASSWORD": "w/rd"}) as follow:
                follow.wait_caught_up()
                follow.cut_over()
                assert "w/rd" not in follow.output() and raw_client(cluster.nodes[0].resp).get("k") == b"v"


def test_a_cluster_is_followed_through_a_failover():
    with contextlib.ExitStack() as stack, Cluster(1, flags=["--groups", "2"]) as cluster:
        nodes = [stack.enter_context(Source("--cluster-enabled", "yes", "--repl-backlog-size", "16mb",
                                            "--cluster-node-timeout", "2000"))
                 for _ in range(3)]
        first, second, spare = nodes
        first.run("CLUSTER ADDSLOTSRANGE 0 4000 12001 16383")
        second.run("CLUSTER ADDSLOTSRANGE 4001 12000")
        for node in nodes[1:]:
            node.run(f"CLUSTER MEET 127.0.0.1 {first.port} {first.bus}")
        for node in nodes:
            wait_for("the cluster", lambda n=node: re.search(b"state:ok.*known_nodes:3", n.run("CLUSTER INFO"), re.S))
        wait_for("the handshakes", lambda: second.run("CLUSTER MYID") in spare.run("CLUSTER NODES"))
        spare.run("CLUSTER REPLICATE " + second.run("CLUSTER MYID").decode())
        wait_for("the replica", lambda: b"link_status:up" in spare.run("INFO replication") and
                 all(b"slave" in node.run("CLUSTER NODES") for node in nodes))

        def count_all():
            for number in range(300):
                for node in nodes:
                    with contextlib.suppress(redis.ResponseError):  # MOVED
                        node.run(f"INCR count{number}")

        count_all()
        with Follow(cluster, first.address) as follow:
            follow.wait_caught_up()
            first.run("FLUSHALL")
            count_all()
            spare.run("CLUSTER FAILOVER")
            wait_for("the failover", lambda: b"role:slave" in second.run("INFO replication"))
            wait_for("its news", lambda: any(each[2][1] == spare.port for each in first.run("CLUSTER SLOTS")))
            first.run("CLUSTER SETSLOT 7 MIGRATING " + spare.run("CLUSTER MYID").decode())
            assert "slots" in cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
            assert first.run("CLUSTER SETSLOT 7 STABLE", "CONFIG GET min-replicas-to-write")[1] == b"0"
            count_all()
            follow.cut_over()
        wanted = contents(first.port) | contents(spare.port)
        assert len(wanted) == 300
        assert_same(wanted, contents(cluster.nodes[0].resp))


def test_bullmq_moves_in_under_load_without_losing_a_job():
    with Source() as source, Cluster() as cluster:
        old, new = f"redis://{source.address}/0", f"redis://127.0.0.1:{cluster.nodes[0].resp}/0"
        with Application("bullmq", cluster.dir, old, old) as before:
            wait_for("jobs on Redis", lambda: before.supply() >= 50, 60)
            with Follow(cluster, source.address) as follow:
                follow.wait_for("the copy", lambda: before.supply() >= 300 and "has caught up" in follow.output())
                before.processes[1].send_signal(signal.SIGSTOP)
                before.processes[0].stdin.write(b"".join(b"%d\n" % number for number in range(before.sent, 2000)))
                wait_for("a backlog", lambda: int(source.run("GET bull:jobs:id")) > before.sent + 200)
                follow.cut_over()
            accepted = int(source.run("GET bull:jobs:id"))
        began, done_before = time.monotonic(), len(before.finished())
        ours = raw_client(cluster.nodes[0].resp)
        # The worker may have a job in hand. BullMQ would run that again after half a minute, when its lock ends.
        in_hand = ours.lrange("bull:jobs:active", 0, -1)
        for job in in_hand:
            ours.lmove("bull:jobs:active", "bull:jobs:wait")
            ours.delete(b"bull:jobs:%s:lock" % job)
        with Application("bullmq", cluster.dir, new, new) as after:
            wait_for("all jobs", lambda: len(set(after.finished())) >= accepted, 60)
        assert set(after.finished()) == set(range(accepted)) and len(after.finished()) <= accepted + len(in_hand)
        assert done_before < accepted
        print(f"   {accepted} jobs; {accepted - done_before} ran on FluxKV, in {time.monotonic() - began:.1f} s")
