"""The cost of a request follows the right quantity. sim/scenario_steady_test.cc judges the times of long commands."""
import contextlib
import hashlib
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import redis

from cluster import Cluster, http, wait_for
from gateway import Gateway

MIB = 1 << 20


def connect(port):
    return redis.Redis(port=port, socket_timeout=60)


def pipelined(client, commands, transaction=False):
    pipeline = client.pipeline(transaction=transaction)
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute(raise_on_error=False)


def sha_of(text):
    return hashlib.sha1(text.encode()).hexdigest()


def test_idle_connections_keep_little_of_a_large_reply():
    with Cluster(1) as cluster, contextlib.ExitStack() as stack:
        client = connect(cluster.nodes[0].resp)
        client.set("page", "x" * 100_000)
        before = client.info("memory")["used_memory"]
        for _ in range(400):
            idle = stack.enter_context(socket.create_connection(("127.0.0.1", cluster.nodes[0].resp), 20))
            idle.sendall(b"GET page\r\n")
            with idle.makefile("rb") as reply:
                assert reply.readline() == b"$100000\r\n" and len(reply.read(100_002)) == 100_002
        wait_for("idle buffers to go", lambda: client.info("memory")["used_memory"] - before < 400 * 30_000)


def test_generated_scripts_evict_each_other_and_spare_loaded_ones():
    with Cluster(3) as cluster:
        first, second = (connect(node.resp) for node in cluster.nodes[:2])
        loaded = first.script_load("return 'loaded'")
        assert first.eval("return 'evaluated, then loaded'", 0)
        both = first.script_load("return 'evaluated, then loaded'")
        texts = [f"return {number} -- {'x' * 50_000}" for number in range(300)]
        for number, text in enumerate(texts):
            assert first.eval(text, 0) == number
        assert first.eval("return 'last'", 0) == b"last"
        wait_for("the last script", lambda: second.script_exists(sha_of("return 'last'")) == [True])
        assert second.script_exists(loaded, both) == [True, True]
        assert sum(second.script_exists(*map(sha_of, texts))) * 50_000 < 6 * MIB


def test_copies_through_any_door_stay_near_the_memory_limit():
    with Cluster(1, flags=["--max-memory", "64MiB"]) as cluster, Gateway(cluster) as gateway:
        admin = connect(cluster.nodes[0].resp)
        for port in (cluster.nodes[0].resp, gateway.resp):
            client = connect(port)
            wait_for("room", lambda: admin.info("memory")["used_memory"] < 40 * MIB)
            client.set("{c}source", "x" * 8 * MIB)
            answers = pipelined(client, (("COPY", "{c}source", f"{{c}}{number}") for number in range(60)))
            refusals = [str(answer) for answer in answers if answer is not True and answer != 1]
            assert 40 < len(refusals) < 60 and all(text.startswith("OOM") for text in refusals), answers
            assert admin.dbsize() == 61 - len(refusals)
            admin.flushall()


def test_a_transaction_over_groups_trims_a_long_list():
    with Cluster(3, flags=["--groups", "3"]) as cluster:
        client = connect(cluster.nodes[0].resp)
        for step in range(40):
            client.rpush("jobs", *(f"{step}:{number}:".ljust(1_000, "j") for number in range(1_000)))
        answers = pipelined(client, [("LTRIM", "jobs", -2, -1), *(("INCR", key) for key in "abc")], transaction=True)
        assert answers == [True, 1, 1, 1], answers
        assert [job[:7] for job in client.lrange("jobs", 0, -1)] == [b"39:998:", b"39:999:"]


def test_one_entry_reaches_the_blocked_consumers_of_all_groups():
    with Cluster(1) as cluster, contextlib.ExitStack() as stack:
        client = connect(cluster.nodes[0].resp)
        replies = []
        for group in range(300):
            client.xgroup_create("events", f"g{group}", "$", mkstream=True)
            consumer = stack.enter_context(socket.create_connection(("127.0.0.1", cluster.nodes[0].resp), 20))
            consumer.sendall(f"XREADGROUP GROUP g{group} c BLOCK 0 STREAMS events >\r\n".encode())
            replies.append(stack.enter_context(consumer.makefile("rb")))
        wait_for("the consumers", lambda: client.info("clients")["blocked_clients"] == 300)
        client.xadd("events", {"f": "v"}, "7-1")
        for reply in replies:
            assert [reply.readline() for _ in range(8)][-1] == b"7-1\r\n"


def test_an_orderly_stop_leaves_no_long_replay():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = connect(node.resp)
        client.zadd("{z}scores", {f"member:{number}": number for number in range(20_000)})
        for _ in range(20):
            assert client.zunionstore("{z}board", ["{z}scores", "{z}scores"]) == 20_000
        applied = node.group()["applied_index"]
        assert node.terminate() == 0
        node.start()
        cluster.wait_ready()
        page = http("GET", node.http, "/metrics")[1]
        snapshot = re.search(r'^fluxkv_group_snapshot_index\{group="1"\} (\d+)', page, re.M)
        assert int(snapshot[1]) >= applied - 10
        assert connect(node.resp).zscore("{z}board", "member:7") == 14


def test_long_reads_see_whole_entries_while_long_writes_pause():
    """It lets ThreadSanitizer see fibers, the side thread, the thread for scripts and the watch of long turns."""
    size, rounds = 30_000, 4
    with Cluster(1, flags=["--request-timeout", "60s"]) as cluster, ThreadPoolExecutor(4) as pool:
        client = connect(cluster.nodes[0].resp)
        for key in ("{a}x", "{a}y"):
            assert client.sadd(key, *(f"{key}{number}" for number in range(size))) == size

        def store():
            assert client.sunionstore("{a}both", "{a}x", "{a}y") == 2 * size and client.unlink("{a}both") == 1

        def read():
            assert client.execute_command("SINTERCARD", 2, "{a}x", "{a}both") in (0, size)
            assert len(client.smembers("{a}both")) in (0, 2 * size)

        def script():
            assert client.eval("return #redis.call('sunion', KEYS[1], KEYS[2])", 2, "{a}x", "{a}y") == 2 * size

        def copy():
            assert client.set("page", bytes(8 * MIB)) and len(client.get("page")) == 8 * MIB

        list(pool.map(lambda task: [task() for _ in range(rounds)], (store, read, script, copy)))


def test_a_gateway_waits_for_long_work_of_a_node():
    with Cluster(1, flags=["--request-timeout", "60s"]) as cluster, Gateway(cluster) as gateway:
        client = connect(gateway.resp)
        script = "for i = 1, tonumber(ARGV[1]) do end return redis.call('incr', KEYS[1])"
        rounds, seconds, calls = 1_000_000, 0, 0
        while seconds < 3.2:  # the default of --timeout is 3 s
            began, calls = time.monotonic(), calls + 1
            assert client.eval(script, 1, "n", rounds) == calls
            seconds = time.monotonic() - began
            rounds = int(rounds * min(10, 4 / seconds))


def test_the_longest_turn_names_what_held_the_loop():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        assert connect(node.resp).eval("return redis.call('set', 'k', string.rep('x', 15000000))", 0)
        page = http("GET", node.http, "/metrics")[1]
        turn = re.search(r'^fluxkv_loop_longest_turn_seconds\{.*activity="(.*?)".*\} (\S+)', page, re.M)
        assert bool(turn[1]) == (float(turn[2]) > 0) and float(turn[2]) < 10, turn[0]
