"""Goal: a client that drops the keys that it is told to drop never keeps an old value."""
import json
import random
import socket
import subprocess
import threading

from cluster import ROOT, Cluster, wait_for
from gateway import Gateway
from test_redis import RedisServer

ALL = None  # in an invalidation: all keys


class Error(str):
    pass


class Push(list):
    pass


class Client:
    """A connection that keeps the pushes which come before its replies."""

    def __init__(self, port, *lines, protocol=3):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=15)
        self.file = self.socket.makefile("rb")
        self.pushes = []
        for line in (f"HELLO {protocol}", *lines):
            assert not isinstance(reply := self.ask(line), Error), (line, reply)

    def send(self, *lines):
        self.socket.sendall("".join(line + "\r\n" for line in lines).encode())

    def read(self):
        line = self.file.readline().decode()
        assert line, "the connection has ended"
        kind, rest = line[0], line[1:-2]
        if kind == "_" or (kind in "$*" and rest == "-1"):
            return None
        if kind in "$=":
            return self.file.read(int(rest) + 2)[len("txt:") if kind == "=" else 0:-2].decode()
        if kind in "*~%>":
            items = [self.read() for _ in range(int(rest) * (2 if kind == "%" else 1))]
            assert not any(isinstance(item, Push) for item in items), f"a push inside a reply: {items}"
            return Push(items) if kind == ">" else items
        return int(rest) if kind == ":" else Error(rest) if kind == "-" else rest

    def reply(self):
        while isinstance(value := self.read(), Push):
            self.pushes.append(value)
        return value

    def ask(self, *lines):
        """Returns the last reply."""
        self.send(*lines)
        return [self.reply() for _ in lines][-1]

    def invalidation(self):
        """Waits for the next one, and returns its keys."""
        push = self.pushes.pop(0) if self.pushes else self.read()
        assert push[0] == "invalidate" or push[:2] == ["message", "__redis__:invalidate"], push
        return push[-1]

    def invalidated_before(self, marker):
        """Waits for the invalidation of a key, and returns the keys of the earlier ones."""
        keys = []
        while marker not in keys:
            keys += self.invalidation() or [ALL]
        return sorted((key for key in keys if key != marker), key=str)

    def close(self):
        self.file.close()
        self.socket.close()


# Lines of the tracking client, and with ">" of another one. At "?" the invalidations so far are compared, and at "!"
# the next one.
DIALOGS = {
    "": """GET a | MGET b c | HGET h f | LRANGE l 0 -1 | EXISTS e | > MSET a 1 b 1 x 1 | > HSET h f 1 | > RPUSH l 1 | ?
           > SET a 2 | > SET c 1 | > SET e 1 | ? | GET a | > DEL a | ? | GET b | > RENAME b d | ?
           GET a | SET a 3 | ? | GET a | ? | > PEXPIRE a 100000 | ? | GETEX c | > SET c 2 | ?
           MULTI | GET m | SET n 1 | GET n | GET o | SET o 1 | EXEC | ? | > MSET m 1 n 2 o 2 | ?
           EVAL_RO "return redis.call('get', KEYS[1])" 1 s | EVAL "return redis.call('get', KEYS[1])" 1 t | ?
           > MSET s 1 t 1 | ? | GET s | > EVAL "redis.call('set', 's', 2)" 0 | ?
           XREAD STREAMS stream 0 | > XADD stream 1-1 f v | ? | GET a | > FLUSHALL | !""",
    "NOLOOP": "GET a | GET b | SET a 1 | > SET b 1 | ? | GET b | MULTI | SET b 2 | GET c | EXEC | ? | > SET c 1 | ?",
    "OPTIN": """GET a | CLIENT CACHING YES | CLIENT TRACKINGINFO | GET b | GET c | > MSET a 1 b 1 c 1 | ?
                CLIENT CACHING YES | MULTI | GET a | GET b | EXEC | GET c | > MSET a 2 b 2 c 2 | ?
                MULTI | GET a | CLIENT CACHING YES | GET b | EXEC | GET c | > MSET a 3 b 3 c 3 | ?
                CLIENT CACHING NO | CLIENT CACHING MAYBE | CLIENT TRACKING ON OPTOUT | CLIENT TRACKING ON BCAST""",
    "OPTOUT": """GET a | CLIENT CACHING NO | CLIENT TRACKINGINFO | GET b | GET c | > MSET a 1 b 1 c 1 | ?
                 CLIENT CACHING YES""",
    "BCAST": "CLIENT TRACKINGINFO | > MSET a 1 b 1 | ? | SET c 1 | ? | > SET a 2 | ? | CLIENT TRACKING ON",
    "BCAST PREFIX a: PREFIX mark NOLOOP": """> MSET a:1 1 a 1 b:1 1 | SET a:2 1 | ?
        CLIENT TRACKING ON BCAST PREFIX a:b | CLIENT TRACKING ON BCAST PREFIX b: | CLIENT TRACKINGINFO
        > MSET a:1 2 b:1 2 c:1 2 | ?""",
}
OPTIONS = """CLIENT GETREDIR | CLIENT TRACKINGINFO | CLIENT CACHING YES | CLIENT TRACKING MAYBE
    CLIENT TRACKING ON FAST | CLIENT TRACKING ON PREFIX a | CLIENT TRACKING ON BCAST OPTIN
    CLIENT TRACKING ON OPTIN OPTOUT | CLIENT TRACKING ON REDIRECT | CLIENT TRACKING ON REDIRECT x
    CLIENT TRACKING ON REDIRECT 999999 | CLIENT TRACKING ON BCAST PREFIX a PREFIX ab | CLIENT TRACKINGINFO
    CLIENT TRACKING ON | CLIENT GETREDIR | CLIENT CACHING YES | CLIENT TRACKING ON NOLOOP | CLIENT TRACKINGINFO
    CLIENT TRACKING OFF | CLIENT TRACKINGINFO | MULTI | CLIENT TRACKING ON | CLIENT TRACKING OFF | EXEC
    CLIENT TRACKING ON OPTIN | RESET | CLIENT GETREDIR"""


def transcript(port, other_port, options, dialog):
    other = Client(other_port, "FLUSHALL")
    client = Client(port, *([] if options is None else [f"CLIENT TRACKING ON {options}"]))
    seen = []
    for line in (part.strip() for row in dialog.split("\n") for part in row.split("|")):
        if line == "?":
            client.ask(*(["CLIENT CACHING YES"] if options == "OPTIN" else []), "EXISTS marker")
            other.ask("INCR marker")
            seen.append(client.invalidated_before("marker"))
        elif line == "!":
            seen.append(client.invalidation())
        else:
            reply = other.ask(line[2:]) if line.startswith(">") else client.ask(line)
            seen.append((line, reply.split()[0] if isinstance(reply, Error) else reply))
    client.close()
    return seen


def test_invalidations_are_those_of_redis():
    with RedisServer() as server, Cluster(1, flags=["--groups", "1"]) as cluster:
        for options, dialog in [*DIALOGS.items(), (None, OPTIONS)]:
            expected = transcript(server.port, server.port, options, dialog)
            got = transcript(cluster.nodes[0].resp, cluster.nodes[0].resp, options, dialog)
            for step, (theirs, ours) in enumerate(zip(expected, got)):
                assert theirs == ours, (options, got[:step][-4:], theirs, ours)


def test_own_writes_expiry_eviction_and_a_full_table_invalidate():
    with Cluster(1, flags=["--workers", "1", "--groups", "1"]) as cluster:
        port = cluster.nodes[0].resp
        client, other = Client(port, "CLIENT TRACKING ON"), Client(port)
        assert " flags=t " in client.ask("CLIENT INFO")
        # The reply to a write and its invalidation arrive together.
        for write in "SET k 1", "EVAL \"redis.call('del', KEYS[1])\" 1 k", "FLUSHDB":
            client.ask("GET k")
            client.send(write)
            assert b"invalidate" in client.file.peek() and not isinstance(client.read(), Push)
            assert client.invalidation() == (ALL if write == "FLUSHDB" else ["k"])
            client.ask("CLIENT TRACKING OFF", "CLIENT TRACKING ON")
            client.pushes.clear()

        client = Client(port, "CLIENT TRACKING ON", "MULTI", "SET brief 1 PX 50", "GET brief", "EXEC")
        assert client.invalidation() == ["brief"]

        # Neither a reply in several parts nor a blocked command is in the way.
        client.ask("MULTI", "GET k", "DEBUG SLEEP 0", "INFO", "SET k 2", "INFO", "EXEC")
        assert client.invalidation() == ["k"]
        client.ask("GET k")
        client.send("XREAD BLOCK 0 STREAMS stream $")
        wait_for("the blocked client", lambda: "blocked_clients:1" in other.ask("INFO clients"))
        other.ask("SET k 3")
        assert client.invalidation() == ["k"]

        # The keys of a database that is selected later are safe, too.
        client = Client(port, "CLIENT TRACKING ON", "SELECT 1", "GET k")
        Client(port, "SELECT 1", "SET k 1")
        assert client.invalidation() in (ALL, ["k"])

        client = Client(port, "CLIENT TRACKING ON", "GET k")
        other.ask("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1")
        assert client.invalidation() == ["k"]

        # At this limit the table has a megabyte.
        keys = [f"{number:03}" + "k" * 10_000 for number in range(200)]
        for key in keys:
            client.ask(f"GET {key}")
        other.ask("CONFIG SET maxmemory-policy noeviction maxmemory 0")
        assert 90 <= len(client.pushes) < 200
        client.ask("GET marker")
        other.ask(*(f"SET {key} 1" for key in keys), "SET marker 1")
        assert client.invalidated_before("marker") == keys


def test_refused_blocking_and_moving_commands_leave_no_old_copy():
    with Cluster(1, flags=["--workers", "1"]) as cluster:
        port = cluster.nodes[0].resp
        writer = Client(port, "RPUSH jobs a", "SELECT 1", "CLIENT TRACKING ON", "SELECT 0")
        client = Client(port, "CLIENT TRACKING ON OPTOUT")
        client.ask("CLIENT CACHING NO", "GET", "GET k")
        writer.ask("SET k 1")
        assert client.invalidation() == ["k"]
        client.ask("LLEN jobs", "BLPOP jobs 0", "PING")
        assert client.pushes == [["invalidate", ["jobs"]]]
        client.ask("SELECT 1", "GET k", "SELECT 0", "MOVE k 1")
        client.ask("PING")
        assert client.pushes[1:] == [["invalidate", ["k"]]]


def test_tracking_follows_select():
    with Cluster(1, flags=["--workers", "1", "--groups", "1"]) as cluster:
        port = cluster.nodes[0].resp
        # The writer keeps the feed of database 1 open, so nobody is told to drop all keys when that begins.
        writer = Client(port, "SELECT 1", "CLIENT TRACKING ON")
        in_multi = Client(port, "CLIENT TRACKING ON", "MULTI", "SELECT 1", "GET k", "EXEC")
        broadcast = Client(port, "CLIENT TRACKING ON BCAST", "SELECT 1")
        writer.ask("SET k 1")
        assert in_multi.invalidation() == ["k"]
        assert broadcast.invalidation() == ["k"]


def test_invalidations_are_redirected_and_name_only_readable_keys():
    with Cluster(1, flags=["--workers", "3", "--groups", "1"]) as cluster, Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        other = Client(node.resp, "ACL SETUSER shop on >secret ~shop:* %W~log:* &* +@all")
        for port in [node.resp] * 4 + [gateway.resp] * 2:
            listener = Client(port, protocol=2)
            number = listener.ask("CLIENT ID")
            listener.ask("SUBSCRIBE __redis__:invalidate")
            key = f"{port}:{number}"
            client = Client(port, f"CLIENT TRACKING ON REDIRECT {number}", f"GET {key}")
            assert client.ask("CLIENT GETREDIR") == number and f" redir={number} " in client.ask("CLIENT INFO")
            other.ask(f"INCR {key}")
            assert listener.read() == ["message", "__redis__:invalidate", [key]]
            listener.close()
            wait_for("the end of the listener", lambda c=client, n=number: not c.ask(f"CLIENT LIST ID {n}"))
            client.ask(f"GET {key}")
            other.ask(f"INCR {key}")
            assert client.read() == ["tracking-redir-broken", number]
            assert "broken_redirect" in client.ask("CLIENT TRACKINGINFO")[1]
            client.close()

        shop = Client(node.resp, "AUTH shop secret", "CLIENT TRACKING ON BCAST")
        other.ask("MSET secret 1 log:1 1 shop:1 1", "SET shop:marker 1")
        assert shop.invalidated_before("shop:marker") == ["shop:1"]
        shop.ask("CLIENT TRACKING OFF")
        admin = Client(node.resp, f"CLIENT TRACKING ON REDIRECT {shop.ask('CLIENT ID')}", "MGET secret shop:1")
        other.ask("SET secret 2", "SET shop:1 2")
        assert [shop.invalidation(), shop.invalidation()] == [ALL, ["shop:1"]]
        admin.close()
        # A gateway reads the feed as its client, who would learn all names by it.
        assert Client(gateway.resp, "AUTH shop secret").ask("CLIENT TRACKING ON").startswith("NOPERM")
        assert cluster.ctl("keyspace", "list").split()[-1] == "off", "tracking needs no change feed"
        # Clients that track do not keep a node or a gateway from stopping.
        staying = [Client(server.resp, "CLIENT TRACKING ON", "GET k") for server in (node, gateway)]
        assert node.terminate() == 0 and staying[0].file.read() == b""


class Cache(threading.Thread):
    """Reads keys in pipelines through a cache, as a client library does, and writes some."""

    def __init__(self, port, options, keys):
        super().__init__()
        self.client = Client(port, "CLIENT CONSISTENCY stale", f"CLIENT TRACKING ON {options}")
        self.drops_own_writes = "NOLOOP" in options
        self.keys, self.values, self.reads, self.failure = keys, {}, 0, None
        self.is_stopping = threading.Event()
        self.start()

    def take_pushes(self):
        while self.client.pushes:
            for key in self.client.invalidation() or list(self.values):
                self.values.pop(key, None)

    def run(self):
        try:
            while not self.is_stopping.is_set():
                self.step()
        except Exception as error:
            self.failure = error

    def step(self):
        missing = [key for key in random.sample(self.keys, 10) if key not in self.values]
        written = random.choice(self.keys)
        self.client.send(*(f"GET {key}" for key in missing), f"INCR {written}")
        for key in missing:
            value = self.client.reply()
            self.take_pushes()
            if not isinstance(value, Error):
                self.values[key] = value
                self.reads += 1
        self.client.reply()
        self.take_pushes()
        if self.drops_own_writes:
            self.values.pop(written, None)

    def has_no_old_value(self, truth):
        self.client.ask("PING")
        self.take_pushes()
        return all(truth[key] == value for key, value in self.values.items())


def test_no_old_value_stays_through_moves_and_elections():
    keys = [f"key:{number}" for number in range(300)]
    with Cluster(flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        cluster.ctl("balance", "off")
        leader = cluster.leader()
        one, two = (node for node in cluster.nodes if node is not leader)
        other = Client(one.resp)
        shards = json.loads(cluster.ctl("-o", "json", "shard", "list"))
        ways = [(one.resp, ""), (two.resp, "BCAST PREFIX key:"), (two.resp, "NOLOOP"), (gateway.resp, "")]

        def move():
            for shard in shards[:3]:
                cluster.ctl("shard", "move", str(shard["id"]), str(3 - shard["group"]), "--wait")

        def write_over_groups():
            for number in range(30):
                other.ask("MSET " + " ".join(f"{key} {number}" for key in random.sample(keys, 20)))

        for trouble in move, write_over_groups, leader.kill:
            caches = [Cache(port, options, keys) for port, options in ways]
            try:
                wait_for("reads", lambda all=caches: min(cache.reads for cache in all) > 100)
                trouble()
                before = [cache.reads for cache in caches]
                wait_for("more reads", lambda c=caches, b=before: all(x.reads > y + 50 for x, y in zip(c, b)))
            finally:
                for cache in caches:
                    cache.is_stopping.set()
                for cache in caches:
                    cache.join()
            for cache in caches:
                assert cache.failure is None, cache.failure
                wait_for("the last invalidations",
                         lambda c=cache: c.has_no_old_value(dict(zip(keys, other.ask("MGET " + " ".join(keys))))))
                cache.client.close()

        # A node that is cut off cannot know what the others write.
        client = Client(one.resp, "CLIENT TRACKING ON", "GET key:1")
        two.pause()
        assert client.invalidation() is ALL


def test_the_cache_of_node_redis():
    with Cluster() as cluster, Gateway(cluster) as gateway:
        for reader in cluster.follower(), gateway:
            done = subprocess.run(["node", ROOT / "tests/applications/client_cache.js", str(reader.resp),
                                   str(cluster.leader().resp)], capture_output=True, text=True, timeout=60)
            assert done.returncode == 0 and done.stdout.count("ok ") == 2, done.stdout + done.stderr


def test_a_tracked_pipeline_takes_few_commits_and_knows_its_own_writes():
    keys = [f"k{number}" for number in range(200)]
    with Cluster(3) as cluster, Gateway(cluster) as gateway:
        leader = cluster.leader()
        other = Client(leader.resp)
        for server in leader, cluster.follower(), gateway:
            for options, ahead in ("", []), ("NOLOOP", []), ("NOLOOP OPTIN", ["CLIENT CACHING YES"]):
                client = Client(server.resp, f"CLIENT TRACKING ON {options}", *ahead, "GET marker")
                before = leader.group()["commit_index"]
                client.ask(*(line for key in keys for line in (*ahead, f"GET {key}", f"SET {key} 1")))
                assert leader.group()["commit_index"] - before <= 8, options
                other.ask("SET k7 2", "INCR marker")
                assert client.invalidated_before("marker") == (["k7"] if options else sorted(keys)), options
                client.close()


def test_a_pipeline_under_watch_takes_few_commits_and_keeps_the_guard():
    with Cluster(1) as cluster:
        node = cluster.leader()
        client = Client(node.resp)
        for watched, outcome in ("other", [1]), ("k", None):
            before = node.group()["commit_index"]
            assert client.ask(f"WATCH {watched}", *["GET k", "INCR k"] * 200, "MULTI", "INCR done", "EXEC") == outcome
            assert node.group()["commit_index"] - before <= 8
