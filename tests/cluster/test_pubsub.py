"""Goal: what is published at one node reaches the subscribers of all nodes, and events of keys come from any node. The
clients are those that people use, and the answers are compared with those of a real redis-server."""
import contextlib
import itertools
import queue
import re
import socket
import subprocess
import tempfile
import threading
import time

import redis

from cluster import Cluster, free_ports, http, wait_for
from gateway import Gateway
from system_redis import IS_NEWER
from test_one_server import wait_until_linked
from test_shards import add_group


def client(node):
    return redis.Redis(port=node.resp, socket_timeout=10)


class Resp3Subscriber:
    """A subscriber that is used like those of redis-py, of which the packaged version speaks only RESP2."""

    def __init__(self, node):
        self.stream = socket.create_connection(("127.0.0.1", node.resp))
        self.messages = queue.Queue()
        threading.Thread(target=self.read_all, daemon=True).start()
        self.send("HELLO", "3")

    def send(self, *words):
        self.stream.sendall(" ".join(words).encode() + b"\r\n")

    def subscribe(self, *channels):
        self.send("SUBSCRIBE", *channels)

    def psubscribe(self, *patterns):
        self.send("PSUBSCRIBE", *patterns)

    def read_all(self):
        with contextlib.suppress(ConnectionError), self.stream.makefile("rb") as stream:
            while kind := stream.peek(1)[:1]:
                value = self.read(stream)
                if kind == b">":
                    self.messages.put(value)

    def read(self, stream):
        line = stream.readline()
        kind, rest = line[:1], line[1:-2]
        if kind == b"$":
            return stream.read(int(rest) + 2)[:-2]
        if kind in b"*>%":
            return [self.read(stream) for _ in range(int(rest) * (2 if kind == b"%" else 1))]
        return rest

    def get_message(self, timeout):
        with contextlib.suppress(queue.Empty):
            kind, *pattern, channel, data = self.messages.get(timeout=timeout)
            return {"type": kind.decode(), "pattern": pattern[0] if pattern else None, "channel": channel, "data": data}


def heard(subscriber, count, seconds=15):
    """Returns the next messages."""
    messages = []
    deadline = time.monotonic() + seconds
    while len(messages) < count:
        assert time.monotonic() < deadline, messages
        message = subscriber.get_message(timeout=1)
        if message:
            messages.append(message)
    return messages


def later_than(subscriber, data, count):
    """Returns the next messages that do not have this data."""
    messages = []
    while len(messages) < count:
        messages += [message for message in heard(subscriber, 1) if message["data"] != data]
    return messages


def subscribed(node, protocol=2, channels=(), patterns=()):
    """Returns a subscriber whose subscriptions have been confirmed."""
    subscriber = client(node).pubsub() if protocol == 2 else Resp3Subscriber(node)
    if channels:
        subscriber.subscribe(*channels)
    if patterns:
        subscriber.psubscribe(*patterns)
    for _ in range(len(channels) + len(patterns)):
        assert wait_for("confirmation", lambda: subscriber.get_message(timeout=1))["type"].endswith("subscribe")
    return subscriber


def test_messages_cross_nodes_in_order():
    with Cluster(3, flags=["--workers", "2", "--groups", "2"]) as cluster:
        one, two, three = cluster.nodes
        subscribers = [subscribed(node, protocol, ["news"]) for node in cluster.nodes for protocol in (2, 3)]
        matching = subscribed(two, 3, patterns=["n?ws"])
        publisher = client(one)
        # Messages get lost until the links between the nodes are up.
        for subscriber in subscribers + [matching]:
            wait_for("link", lambda: publisher.publish("news", "early") and subscriber.get_message(timeout=0.1))
        wait_for("the count", lambda: publisher.publish("news", "early") == 7)
        pipeline = publisher.pipeline(transaction=False)
        for number in range(1000):
            pipeline.publish("news", number)
        assert set(pipeline.execute()) == {7}
        expected = [str(number).encode() for number in range(1000)]
        for subscriber in subscribers:
            assert [message["data"] for message in later_than(subscriber, b"early", 1000)] == expected
        assert [(m["type"], m["pattern"], m["data"]) for m in later_than(matching, b"early", 1000)] == [
            ("pmessage", b"n?ws", data) for data in expected]
        wait_for("all", lambda: client(two).pubsub_numsub("news", "other") == [(b"news", 6), (b"other", 0)])
        assert client(two).pubsub_channels() == [b"news"] and client(two).pubsub_numpat() == 1
        assert client(three).info("stats")["pubsub_channels"] == 1
        # A node that is down misses messages, and delays nobody.
        three.kill()
        delayed = 0  # a busy machine delays a few messages, and a wait for that node would delay them all
        for number in range(100):
            started = time.monotonic()
            publisher.publish("news", number)
            delayed += time.monotonic() - started > 0.05
        assert delayed < 20
        assert [message["data"] for message in heard(subscribers[2], 100)] == expected[:100]
        three.start()
        wait_for("node", three.ready)
        back = subscribed(three, 3, ["news"])
        wait_for("link", lambda: publisher.publish("news", "late") and back.get_message(timeout=0.1))


def test_gateways_publish_and_subscribe_like_nodes():
    with Cluster(1, flags=["--workers", "2", "--notify-keyspace-events", "E$"]) as cluster, \
            Gateway(cluster) as one, Gateway(cluster) as two:
        node = cluster.nodes[0]
        subscribers = [subscribed(server, protocol, ["news"]) for server in (one, two, node) for protocol in (2, 3)]
        subscribers.append(subscribed(one, patterns=["n?ws"]))
        payloads = [b"%d" % number * (1 if number % 100 else 100_000) for number in range(1000)]
        pipeline = client(one).pipeline(transaction=False)
        for payload in payloads:
            pipeline.publish("news", payload)
        assert set(pipeline.execute()) == {7}
        assert client(two).eval("return redis.call('publish', 'news', 'script')", 0) == 7
        assert client(two).pipeline().set("k", 1).publish("news", "exec").execute() == [True, 7]
        for subscriber in subscribers:
            assert [message["data"] for message in heard(subscriber, 1002)] == [*payloads, b"script", b"exec"]
        # One who leaves does not end the subscription of the others.
        subscribers[0].close()
        wait_for("its end", lambda: client(one).pubsub_numsub("news") == [(b"news", 5)])
        client(node).publish("news", "last")
        assert heard(subscribers[1], 1)[0]["data"] == b"last"
        events = subscribed(two, channels=["__keyevent@0__:set"])
        client(one).set("changed", 1)
        assert heard(events, 1)[0]["data"] == b"changed"
        events.close()
        wait_for("the end at the node", lambda: client(node).pubsub_channels() == [b"news"])


def test_a_gateway_disconnects_subscribers_who_may_miss_messages():
    def subscribe(user):
        stream = socket.create_connection(("127.0.0.1", gateway.resp), 20)
        stream.sendall(f"AUTH {user} any\r\nSUBSCRIBE news\r\n".encode())
        replies = stream.makefile("rb")
        assert [replies.readline() for _ in range(7)][-1] == b":1\r\n"
        return replies

    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        client(node).execute_command("ACL SETUSER reader on nopass &news +subscribe")
        reader, default = subscribe("reader"), subscribe("default")
        client(node).execute_command("ACL SETUSER reader resetchannels")
        client(node).publish("news", "secret")
        assert reader.read() == b""
        assert [default.readline() for _ in range(7)][-1] == b"secret\r\n"
        node.kill()
        assert default.read() == b""
        wait_for("the gateway to miss the node", lambda: gateway.probe() != 200)  # or its next 200 may be an old one
        node.start()
        wait_for("the gateway", lambda: node.ready() and gateway.probe() == 200)
        again = subscribed(gateway, channels=["news"])
        assert client(gateway).publish("news", "back") == 1 and heard(again, 1)[0]["data"] == b"back"


def test_publish_in_a_script_counts_as_outside():
    with Cluster(3) as cluster:
        wait_until_linked(cluster.nodes)
        for node, scope in itertools.product(cluster.nodes, ("CLUSTER", "NODE")):
            many = [f"crowd:{number}" for number in range(5000)]
            held = [subscribed(node, channels=["news:1"], patterns=["news:*", "other*"])]
            data = client(node)
            assert data.execute_command("CLIENT", "SCOPE", scope)
            assert data.eval("return redis.call('publish', 'news:' .. 1, 'm')", 0) == data.publish("news:1", "m") == 2
            assert data.eval("return redis.call('spublish', 'news:1', 'm')", 0) == 0
            held.append(subscribed(node, channels=[*many, "zoo"]))
            assert data.eval("return redis.call(ARGV[1], ARGV[2], 'm')", 0, "PUBLISH", "zoo") == 1
            for subscriber in held:
                subscriber.close()
            for each in map(client, cluster.nodes):
                wait_for("their end", lambda: not each.pubsub_channels() and each.pubsub_numpat() == 0)


def test_a_slow_subscriber_is_disconnected_and_disturbs_nobody():
    with Cluster(2) as cluster:
        one, two = cluster.nodes
        slow = socket.create_connection(("127.0.0.1", two.resp))
        slow.sendall(b"SUBSCRIBE big\r\n")
        assert slow.recv(100).startswith(b"*3")
        quick = subscribed(two, 3, ["big"])
        publisher = client(one)
        wait_for("link", lambda: publisher.publish("big", "early") == 2 and quick.get_message(timeout=0.1))
        for number in range(100):
            publisher.publish("big", b"%03d" % number + b"x" * 1_000_000)
            assert later_than(quick, b"early", 1)[0]["data"].startswith(b"%03d" % number)
        wait_for("disconnection", lambda: client(two).pubsub_numsub("big") == [(b"big", 1)])
        slow.settimeout(10)
        with contextlib.suppress(ConnectionResetError):
            while slow.recv(1 << 20):
                pass


def test_events_of_keys_come_from_every_node():
    with Cluster(3, flags=["--groups", "2", "--notify-keyspace-events", "KEA"]) as cluster:
        one, two, three = cluster.nodes
        assert client(two).config_get("notify-keyspace-events") == {"notify-keyspace-events": "AKE"}
        by_key = subscribed(two, 3, ["__keyspace@0__:n", "__keyspace@0__:gone"])
        by_event = subscribed(three, 2, patterns=["__keyevent@*__:*"])
        writer = client(one)
        writer.incr("n")
        writer.expire("n", 1000)
        writer.delete("n")
        writer.set("gone", "x", px=50)
        events = [(message["channel"], message["data"]) for message in heard(by_key, 6)]
        assert [data for channel, data in events if channel.endswith(b":n")] == [b"incrby", b"expire", b"del"]
        assert [data for channel, data in events if channel.endswith(b":gone")] == [b"set", b"expire", b"expired"]
        events = [(message["channel"], message["data"]) for message in heard(by_event, 6)]
        assert (b"__keyevent@0__:expired", b"gone") in events and (b"__keyevent@0__:incrby", b"n") in events
        # A database that comes later is followed soon.
        other = redis.Redis(port=one.resp, db=3)
        wait_for("events of database 3", lambda: other.set("k", 1) and any(
            message["channel"] == b"__keyevent@3__:set" for message in iter(lambda: by_event.get_message(timeout=0.1), None)))


def test_events_keep_no_values_and_nothing_after_the_last_subscriber():
    with Cluster(3, flags=["--groups", "1", "--notify-keyspace-events", "K$"]) as cluster:
        def feed_bytes():
            pages = [http("GET", node.http, "/metrics")[1] for node in cluster.nodes]
            return [float(page.split('fluxkv_group_feed_bytes{group="1"}')[1].split()[0]) for page in pages]

        leaving, staying = [subscribed(node, patterns=["__keyspace@0__:*"]) for node in cluster.nodes[1:]]
        writer = client(cluster.nodes[0])
        for _ in range(20):
            writer.set("k", "x" * 100_000)
        assert len(heard(leaving, 20)) == len(heard(staying, 20)) == 20
        wait_for("the keys at all replicas", lambda: min(feed_bytes()) > 0)
        assert max(feed_bytes()) < 10_000
        leaving.close()
        for state in ("on", "off"):  # a feed with values comes and goes
            cluster.ctl("keyspace", "feed", "default", state)
            writer.set("k", state)
            assert heard(staying, 1)[0]["data"] == b"set"
        staying.close()
        wait_for("the end of the feed", lambda: feed_bytes() == [0, 0, 0], 40)
        again = subscribed(cluster.nodes[0], patterns=["__keyspace@0__:*"])
        writer.set("k", 1)
        assert heard(again, 1)[0]["data"] == b"set"


def test_events_follow_shards_to_a_new_group():
    with Cluster(1, flags=["--groups", "1", "--notify-keyspace-events", "K$"]) as cluster:
        subscriber, writer = subscribed(cluster.nodes[0], patterns=["__keyspace@0__:*"]), client(cluster.nodes[0])
        adding = threading.Thread(target=add_group, args=(cluster,))
        adding.start()
        count = 0
        while adding.is_alive():
            writer.set(f"k{count}", 1)
            count += 1
        assert len(cluster.nodes[0].status()["groups"]) == 3
        assert len({message["channel"] for message in heard(subscriber, count)}) == count


def test_each_command_of_a_transaction_has_its_event():
    with Cluster(1, flags=["--groups", "1", "--notify-keyspace-events", "KA"]) as cluster:
        subscriber = subscribed(cluster.nodes[0], patterns=["__keyspace@0__:*"])
        writer = client(cluster.nodes[0])
        writer.pipeline().hset("h", "a", 1).incr("n").expire("h", 1000).rename("h", "{h}2").execute()
        expected = [b"hset", b"incrby", b"expire", b"rename_from", b"rename_to"]
        assert [message["data"] for message in heard(subscriber, 5)] == expected
        for _ in range(10):
            while not writer.set("lock", 1, nx=True, px=5):
                pass
        assert [message["data"] for message in heard(subscriber, 30)] == [b"set", b"expire", b"expired"] * 10


def test_in_cluster_mode_one_master_publishes_an_event():
    with Cluster(3, flags=["--groups", "1", "--resp-cluster", "yes", "--notify-keyspace-events", "K$"]) as cluster:
        subscribers = [subscribed(node, patterns=["__keyspace@0__:*"]) for node in cluster.nodes]
        leader = cluster.leader()
        client(leader).set("k", 1)
        assert heard(subscribers.pop(cluster.nodes.index(leader)), 1)[0]["data"] == b"set"
        assert [subscriber.get_message(timeout=0.5) for subscriber in subscribers] == [None, None]


def test_events_go_on_while_leaders_die():
    with Cluster(3, flags=["--groups", "3", "--notify-keyspace-events", "K$"]) as cluster:
        victim = cluster.leader()
        listener, writer = [node for node in cluster.nodes if node is not victim]
        subscriber = subscribed(listener, 3, ["__keyspace@0__:n"])
        acknowledged = 0
        connection = client(writer)
        for number in range(300):
            if number == 100:
                victim.kill()
            with contextlib.suppress(redis.RedisError):
                connection.incr("n")
                acknowledged += 1
        assert acknowledged > 200
        # If events were lost, the connection would have ended.
        assert {message["data"] for message in heard(subscriber, acknowledged, 30)} == {b"incrby"}


# The bytes of one connection each; the answers of both servers must be equal.
DIALOGS = """
SUBSCRIBE|PSUBSCRIBE|SSUBSCRIBE|PUBLISH a|PUBLISH a b c|PUBSUB|PUBSUB FOO
UNSUBSCRIBE|PUNSUBSCRIBE|SUNSUBSCRIBE|PUNSUBSCRIBE a b
SUBSCRIBE a|SUBSCRIBE a|UNSUBSCRIBE a a|UNSUBSCRIBE
SUBSCRIBE a b|PSUBSCRIBE x*|UNSUBSCRIBE zz|PUNSUBSCRIBE|PING|GET x|GET|FOO|PING hi|PING a b|PUBLISH a x|SELECT 0|QUIT
SUBSCRIBE a|CLIENT LIST|HELLO 3|CONFIG GET x|MULTI|RESET|PING
SSUBSCRIBE a|SSUBSCRIBE b a|SPUBLISH a x|GET x|SUNSUBSCRIBE a b|SUNSUBSCRIBE|GET x
HELLO 3|SUBSCRIBE a a|PUBLISH a hi|PING|GET x|UNSUBSCRIBE|UNSUBSCRIBE
HELLO 3|PSUBSCRIBE a*|SUBSCRIBE a|PUBLISH abc hi|PUBLISH a x|PUNSUBSCRIBE|PUNSUBSCRIBE
HELLO 3|SSUBSCRIBE a|SUBSCRIBE c|SPUBLISH a x|PUBLISH a x|PUBSUB SHARDCHANNELS|SUNSUBSCRIBE|SUNSUBSCRIBE a b
HELLO 3|SUBSCRIBE b a|PSUBSCRIBE x|PUBSUB CHANNELS a*|PUBSUB NUMPAT|PUBSUB NUMSUB a zz|PUBSUB NUMSUB|PUBSUB SHARDNUMSUB a
PUBSUB CHANNELS a b|PUBSUB NUMPAT x|PUBSUB HELP x|PUBSUB CHANNELS
HELLO 3|SUBSCRIBE a|HELLO 2|GET x|PING|PUBLISH a x
CONFIG SET notify-keyspace-events foo|CONFIG SET notify-keyspace-events KEA|CONFIG GET notify-keyspace-events
CONFIG SET notify-keyspace-events xEKmn|CONFIG GET notify-keyspace-events|CONFIG SET notify-keyspace-events ""
"""
NOBODY = "PUBSUB CHANNELS|PUBSUB SHARDCHANNELS|PUBSUB NUMPAT"


def answers(port, dialog):
    """Returns all that the server sends before it closes the connection, without the greeting of HELLO."""
    with socket.create_connection(("127.0.0.1", port), 10) as stream:
        requests = dialog.split("|")
        if requests[0] == "HELLO 3":
            stream.sendall(b"HELLO 3\r\nPING\r\n")
            greeting = b""
            while not greeting.endswith(b"+PONG\r\n"):
                greeting += stream.recv(4096)
            requests = requests[1:]
        stream.sendall("".join(f"{request}\r\n" for request in requests + ["QUIT"]).encode())
        received = b""
        while more := stream.recv(65536):
            received += more
        # Another HELLO tells the id of the connection and the version.
        head, found, rest = received.partition(b"*14\r\n")
        return head + rest[rest.index(b"modules"):] if found and b"modules" in rest else received


def as_in_7_0(received):
    """Later releases of Redis answer PUBLISH before the client gets its own message, and have a built-in module."""
    if not IS_NEWER:
        return received
    received = re.sub(rb"(:\d+\r\n)((?:>\d\r\n\$\d\r\n[ps]?message\r\n(?:\$\d+\r\n.*\r\n)+)+)", rb"\2\1", received)
    return re.sub(rb"(?s)modules\r\n\*1\r\n.*?args\r\n\*0\r\n", rb"modules\r\n*0\r\n", received)


def test_answers_are_those_of_redis():
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory() as folder, Cluster(1) as cluster, Gateway(cluster) as gateway:
        server = subprocess.Popen(["redis-server", "--port", str(port), "--save", "", "--dir", folder],
                                  stdout=subprocess.DEVNULL)
        try:
            wait_for("redis-server", lambda: socket.socket().connect_ex(("127.0.0.1", port)) == 0)
            for door in (cluster.nodes[0].resp, gateway.resp):
                for dialog in DIALOGS.strip().split("\n"):
                    if door == gateway.resp and dialog.startswith("CONFIG"):
                        continue  # a gateway has settings of its own
                    # The subscriptions of the dialog before end a moment after their connection.
                    for each in (port, door):
                        wait_for("no subscription", lambda: answers(each, NOBODY) == b"*0\r\n*0\r\n:0\r\n+OK\r\n")
                    ours, theirs = answers(door, dialog), as_in_7_0(answers(port, dialog))
                    assert ours == theirs, (dialog, ours, theirs)
        finally:
            server.kill()
            server.wait()


def test_a_removed_node_disconnects_its_subscribers():
    with Cluster(4, flags=["--replication", "3"]) as cluster:
        with socket.create_connection(("127.0.0.1", cluster.nodes[3].resp), 60) as subscriber:
            replies = subscriber.makefile("rb")
            subscriber.sendall(b"SUBSCRIBE news\r\n")
            assert [replies.readline() for _ in range(6)][-1] == b":1\r\n"
            cluster.ctl("node", "drain", "n4", "--yes", "--wait")
            cluster.ctl("node", "remove", "n4", "--yes")
            assert replies.read() == b""
