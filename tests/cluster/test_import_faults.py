"""Goal: an import stays exact when its requests come late or lose their answers, and when a source loses its keys."""
import contextlib
import http.client
import http.server
import itertools
import random
import signal
import threading

from cluster import Cluster, wait_for
from test_queues import create_keyspace_of_one_shard, move_shard, shard_of_database
from transfers import LIBRARY, Follow, Source, assert_same, contents, raw_client


class Relay(http.server.ThreadingHTTPServer):
    """A context manager: passes requests to a node's HTTP port. `on_request` gets each body before the answer."""

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), RelayHandler)
        self.node, self.bodies = node, []
        self.on_request = self.bodies.append
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def ask(self, method, path, body):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.node.http, timeout=30)) as connection:
            connection.request(method, path, body)
            answer = connection.getresponse()
            return answer.status, answer.read()


class RelayHandler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, answer = self.server.ask(self.command, self.path, body)
        self.server.on_request(body)
        with contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.1 %d -\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" %
                             (status, len(answer), answer))

    do_GET = do_POST


def test_a_late_copy_of_a_request_brings_no_key_back():
    with Source() as source, Cluster(1, flags=["--groups", "2"]) as cluster, Relay(cluster.nodes[0]) as relay:
        keys = [f"doomed{number}" for number in range(20)]
        source.client.mset(dict.fromkeys(keys, "in the snapshot"))
        with Follow(cluster, source.address, port=relay.server_port) as follow:
            follow.wait_caught_up()
            source.client.delete(*keys)
            follow.wait_applied(source)
            loads = [body for body in relay.bodies if b"in the snapshot" in body]
            assert {relay.ask("POST", "/restore", body)[0] for body in loads} == {200}
            assert raw_client(cluster.nodes[0].resp).keys() == [b"mark"]


def test_a_step_is_applied_once_if_the_import_dies_within_it_and_a_shard_moves():
    with Source() as source, Cluster(1, flags=["--groups", "2"]) as cluster, Relay(cluster.nodes[0]) as relay:
        create_keyspace_of_one_shard(cluster)
        cluster.ctl("shard", "split", str(shard_of_database(cluster, "1")["id"]), "slot:8000")
        with Follow(cluster, source.address, port=relay.server_port) as follow:
            follow.wait_caught_up()
            for _ in range(2):
                relay.on_request = lambda body: b"counter" in body and follow.process.send_signal(signal.SIGKILL)
                raw_client(source.port, db=1).eval("for i = 1, 900 do redis.call('INCR', 'counter' .. i) end", 0)
                follow.process.wait(30)
                relay.on_request = len
                move_shard(cluster)
                follow.start().wait_applied(source)
            follow.cut_over()
        assert source.count("sync_full") == 1
        assert_same(contents(source.port, 1), contents(cluster.nodes[0].resp, 1))


def test_keys_beyond_the_limits_are_left_out_on_request_and_the_rest_is_cut_over():
    with Source() as source, Cluster(1) as cluster:
        source.client.mset({"k" * 70_000: 1, "fits": 1})
        source.client.hset("long name", "n" * 70_000, 1)
        source.client.rpush("large element", random.Random(1).randbytes(129 << 20))
        with Follow(cluster, source.address, "--skip-unsupported") as follow:
            follow.wait_caught_up()
            source.client.eval("redis.set_repl(redis.REPL_NONE) redis.call('SET', 'hidden', 1)", 0)
            source.client.hset("long name", "more", 1)  # the copy gets this part, and must not keep it
            assert "It lacks what" in follow.cut_over()
        assert sorted(raw_client(cluster.nodes[0].resp).keys()) == [b"fits", b"hidden"]


def test_the_copy_outlives_a_master_of_a_cluster_that_comes_back_empty():
    flags = "--cluster-enabled", "yes", "--repl-backlog-size", "16kb"
    with Source(*flags) as small, Source(*flags) as large, Cluster(1) as cluster:
        small.run("CLUSTER ADDSLOTSRANGE 0 8000")
        large.run("CLUSTER ADDSLOTSRANGE 8001 16383", f"CLUSTER MEET 127.0.0.1 {small.port} {small.bus}")
        wait_for("the cluster", lambda: all(b"state:ok" in each.run("CLUSTER INFO") for each in (small, large)))
        ours = raw_client(cluster.nodes[0].resp)
        with Follow(cluster, large.address) as follow:
            follow.wait_caught_up()
            small.client.mset({f"{{b}}{number}": 1 for number in range(10)})
            large.client.mset({f"{{a}}{number}": 1 for number in range(100)})
            follow.wait_for("all keys", lambda: ours.dbsize() == 110)

            follow.kill()
            small.run(*["SET {b}0 " + "v" * 1000] * 2000)
            follow.start().wait_for("a new copy of the small master", lambda: ours.strlen("{b}0") == 1000)
            assert small.count("sync_partial_err") == 1

            small.client.mset({f"{{b}}{number}": 1 for number in range(30)})
            follow.wait_for("more keys", lambda: ours.dbsize() == 130)
            small.process.kill()
            small.process.wait()
            small.__enter__()
            assert follow.process.wait(30) == 1 and "its copy has 30, so the copy is kept" in follow.output()
        assert ours.dbsize() == 130


def test_a_snapshot_is_loaded_to_its_end_when_the_source_has_lost_its_keys_meanwhile():
    def crash_source(body):
        if b"in the snapshot" in body and not crashed.is_set():
            with lock:
                if not crashed.is_set():
                    source.process.kill()
                    source.process.wait()
                    source.__enter__()
                    wait_for("the import", lambda: source.count("sync_partial_err"))
                    crashed.set()

    crashed, lock = threading.Event(), threading.Lock()
    with Source("--rdbcompression", "no") as source, Cluster(1) as cluster, Relay(cluster.nodes[0]) as relay:
        source.client.mset(dict.fromkeys(range(600), "in the snapshot" * 1000))
        relay.on_request = crash_source
        with Follow(cluster, source.address, port=relay.server_port) as follow:
            assert follow.process.wait(30) == 1 and "the copy is kept" in follow.output()
        assert raw_client(cluster.nodes[0].resp).dbsize() == 600


def test_a_work_directory_with_files_of_others_is_refused():
    with Source() as source, Cluster(1) as cluster:
        theirs = cluster.dir / "redis/master-0/dump.rdb"
        theirs.parent.mkdir(parents=True)
        theirs.write_text("precious")
        refusal = cluster.ctl("import", "--follow", source.address, "--dry-run", "--work-dir", str(theirs.parents[1]),
                              ok=False)
        assert "master-0" in refusal and theirs.exists()


def test_an_import_replaces_and_deletes_only_its_own_libraries():
    def load(client, name, answer):
        code = LIBRARY.replace("shop", name).replace("hello", name).replace("hi", answer)
        client.execute_command("FUNCTION", "LOAD", "REPLACE", code)

    with Source() as source, Cluster(1) as cluster:
        ours = raw_client(cluster.nodes[0].resp)
        load(ours, "resident", "ours")
        for name in ("changed", "deleted"):
            load(source.client, name, "old")
        with Follow(cluster, source.address) as follow:
            follow.wait_for("the libraries", lambda: len(ours.execute_command("FUNCTION", "LIST")) == 3)
            follow.kill()
            source.run("FUNCTION DELETE deleted")
            for name in ("changed", "resident"):
                load(source.client, name, "new")
            follow.start().wait_caught_up()
            assert "another library" in cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
            source.run("FUNCTION DELETE resident")
            follow.cut_over()
        assert [ours.execute_command("FCALL", name, 0) for name in ("resident", "changed")] == [b"ours", b"new"]
        assert len(ours.execute_command("FUNCTION", "LIST")) == 2


def test_a_cut_over_says_what_it_has_not_compared_and_that_the_writers_still_run():
    with Source() as source, Cluster(1) as cluster, Follow(cluster, source.address) as follow:
        source.client.mset({"large": bytes(5 << 20), **dict.fromkeys(range(20_000), "makes the comparison last")})
        stopped = threading.Event()

        def write():
            while not stopped.wait(0.001):
                source.run("SET pulse 1")
        writer = threading.Thread(target=write)
        writer.start()
        try:
            follow.wait_applied(source)
            text = follow.cut_over("--leave-source")
        finally:
            stopped.set()
            writer.join()
        assert "only type and length of 1 key" in text and "writers still run" in text, text


def test_a_cut_over_is_refused_if_the_source_gets_keys_in_secret_after_the_comparison():
    with Source("--enable-debug-command", "yes") as source, Cluster(1) as cluster, Relay(cluster.nodes[0]) as relay, \
            Follow(cluster, source.address, port=relay.server_port) as follow:
        follow.wait_caught_up()
        counts = itertools.count(1)
        # Replicas do not get these keys, and a pause of writes does not stop them.
        relay.on_request = lambda _: source.run(f"DEBUG POPULATE {next(counts)}")
        assert "and its copy has" in cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
        relay.on_request = relay.bodies.append
        source.run("SET the-source takes-writes")
        follow.cut_over()
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))
