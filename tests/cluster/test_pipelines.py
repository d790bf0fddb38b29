"""Goal: a pipeline of commands with one key each takes few commits, and answers as its commands would one by one."""
import random

import redis

from cluster import Cluster, wait_for
from gateway import Gateway
from test_one_server import Wire

COMMANDS = ("GET s{k}", "SET s{k} {n}", "APPEND s{k} 1", "GETDEL s{k}", "INCRBYFLOAT s{k} 0", "STRLEN s{k}",
            "MGET s{k} s0", "EXISTS s{k} h{k}", "EXPIREAT s{k} 4000000000", "EXPIRETIME s{k}", "PERSIST s{k}",
            "MSETNX s{k} {n}", "MSET s{k} {n} s1 1", "DEL h{k}", "HSET h{k} f {n}", "HGETALL h{k}", "HSCAN h{k} 0",
            "GET h{k}", "RPUSH l{k} {n}", "LPOP l{k}", "LRANGE l{k} 0 -1", "LTRIM l{k} 0 3", "ZADD z{k} {n} m{n}",
            "ZPOPMIN z{k}", "ZRANGE z{k} 0 2", "TYPE z{k}", "OBJECT ENCODING h{k}", "SET s{k}", "PING")


def connect(server, db=0):
    client = redis.Redis(port=server.resp, db=db, socket_timeout=60)
    client.response_callbacks = {}
    return client


def piped(client, commands):
    pipeline = client.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*command.split())
    return [str(each) if isinstance(each, Exception) else each for each in pipeline.execute(raise_on_error=False)]


def compare_with_single_commands(cluster, servers):
    rng = random.Random(1)
    single = connect(cluster.nodes[0], db=1)
    for client in [connect(server) for server in servers] * 4:
        kinds = rng.sample(COMMANDS, rng.randint(4, len(COMMANDS)))
        commands = [rng.choice(kinds).format(k=rng.randrange(3), n=n) for n in range(rng.randint(2, 150))]
        assert piped(client, commands) == [piped(single, [command])[0] for command in commands], commands


def test_answers_are_those_of_single_commands():
    for engine, flags in (("rocksdb", []), ("memory", ["--groups", "3", "--workers", "2"]),
                          ("memory", ["--groups", "3", "--cross-group", "ordered"])):
        with Cluster(3, engine, flags) as cluster, Gateway(cluster) as gateway:
            compare_with_single_commands(cluster, [*cluster.nodes, gateway])


def test_five_hundred_pairs_take_few_commits_on_every_way():
    with Cluster(3) as cluster, Gateway(cluster) as gateway:
        leader = cluster.leader()
        for client in map(connect, (leader, cluster.follower(), gateway)):
            client.hset("h", "f", "v")
            for pair in (["GET k", "SET k v"], ["SET k v", "TTL k"], ["HGETALL h", "EXPIRE h 600"]):
                before = leader.group()["commit_index"]
                piped(client, pair * 500)
                # The client writes its pipeline in pieces of 6,000 bytes.
                assert leader.group()["commit_index"] - before <= 8, pair


def test_large_reads_between_writes_of_their_key_get_backpressure():
    with Cluster(3) as cluster, Gateway(cluster) as gateway:
        for client in map(connect, (cluster.follower(), gateway)):
            client.set("large", b"v" * 1_500_000)
            replies = piped(client, ["GET large", "APPEND large x"] * 30)
            assert [len(value) for value in replies[::2]] == list(range(1_500_000, 1_500_030))
            replies = piped(client, ["DEL list", *["RPUSH list " + "v" * 2000, "LRANGE list 0 -1"] * 150])
            assert [len(elements) for elements in replies[2::2]] == list(range(1, 151))


def test_one_large_field_among_small_ones_gets_backpressure():
    with Cluster(1) as cluster:
        client, reader = connect(cluster.nodes[0]), Wire(cluster.nodes[0])
        client.hset("h", mapping={"large": b"v" * 1_000_000, **dict.fromkeys(range(3000), 1)})
        reader.socket.sendall(b"HGET h large\r\nHINCRBY h n 1\r\n" * 300)
        for count in range(1, 301):
            assert (len(reader.read()), reader.read()) == (1_000_000, count)


def test_a_client_that_does_not_read_holds_back_its_own_writes():
    with Cluster(1) as cluster:
        client, slow = connect(cluster.nodes[0]), Wire(cluster.nodes[0])
        client.set("large", b"v" * 1_000_000)
        slow.socket.sendall(b"INCR count\r\nGET large\r\nPERSIST large\r\n" * 200)
        wait_for("the first rounds", lambda: int(client.get("count") or 0) >= 10)
        for _ in range(200):
            client.set("other", "v")
        count = int(client.get("count"))
        assert count < 60
        client.execute_command("CLIENT PAUSE", 60_000, "WRITE")
        replies = [slow.read() for _ in range(3 * count - 3)]
        assert {int(client.get("count")) for _ in range(200)} == {count}
        client.execute_command("CLIENT UNPAUSE")
        replies += [slow.read() for _ in range(600 - len(replies))]
        assert replies[::3] == list(range(1, 201)) and {len(value) for value in replies[1::3]} == {1_000_000}


def test_a_pop_in_a_pipeline_does_not_rob_a_blocked_client():
    with Cluster(1) as cluster:
        client, waiter = connect(cluster.nodes[0]), Wire(cluster.nodes[0])

        def waiter_goes_first():
            waiter.send("BLPOP", "jobs", 1)
            wait_for("the waiter", lambda: b"blocked_clients:1" in client.info("clients"))
            popped = piped(client, ["PERSIST jobs", "RPUSH jobs a b", "LPOP jobs"])[-1]
            return (waiter.read(), popped) == (["jobs", "a"], b"b")
        # The client counts as blocked a moment before its leader knows.
        wait_for("a pop behind the waiter", waiter_goes_first)
