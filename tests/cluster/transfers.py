"""Sources of an import, and checks that hold for every server: Debian's Redis here, and newer ones in tests/interop."""
import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile

import redis

from cluster import BIN, ROOT, free_ports, wait_for

sys.path.insert(0, str(ROOT / "tests/differential"))
from resp_differential import BUILT_ON_TYPES, TYPES, Maker  # noqa: E402  (its folder comes first)
from type_cases import TypeMaker  # noqa: E402
from value_cases import ValueMaker  # noqa: E402

LATER = 4_000_000_000_000
LIBRARY = "#!lua name=shop\nredis.register_function('hello', function() return 'hi' end)"


def raw_client(port, **options):
    """Returns a client that leaves the answers as they are."""
    client = redis.Redis(port=port, socket_timeout=30, **options)
    client.response_callbacks = {}
    return client


class Source:
    """A context manager: a server in a folder of its own. `file`: an RDB file for it to load."""

    def __init__(self, *flags, program="redis-server", file=None, password=None):
        self.port, self.bus = free_ports(2)
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="fluxkv-source-"))
        self.file = self.dir / "dump.rdb"
        if file:
            shutil.copy(file, self.file)
        self.command = [program, "--port", str(self.port), "--bind", "127.0.0.1", "--save", "", "--dir", self.dir,
                        "--repl-diskless-sync-delay", "0", *flags,
                        *(["--cluster-port", str(self.bus)] if "--cluster-enabled" in flags else []),
                        *(["--requirepass", password] if password else [])]
        self.client = raw_client(self.port, password=password)
        self.address = f"127.0.0.1:{self.port}"

    def __enter__(self):
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for("the source", self.answers)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.dir)

    def answers(self):
        assert self.process.poll() is None, "the server has ended; it may have refused its file"
        try:
            return self.client.ping()
        except redis.ConnectionError:
            return False

    def run(self, *commands):
        return [self.client.execute_command(*command.split()) for command in commands][-1]

    def save(self):
        self.client.save()
        return str(self.file)

    def count(self, name):
        return int(self.run("INFO").split(f"\n{name}:".encode())[1].split()[0])


def without(*commands):
    """Returns the flags of a server that lacks these commands."""
    return [word for command in commands for word in ("--rename-command", command, "")]


def fill(port, has_field_deadlines=False):
    """Writes each type in each of its encodings, to two databases."""
    rng = random.Random(1)
    pipe = raw_client(port).pipeline(transaction=False)
    run = pipe.execute_command
    run("MSET", "", "", "7", -7, "wide", 2**40, b"\0\r\n\xff", rng.randbytes(3000), "packed", "ab" * 9000)
    run("SET", "mortal", "v", "PXAT", LATER)
    run("SETBIT", "bits", 20_000_000, 1)
    run("PFADD", "sketch", *range(100))
    run("GEOADD", "map", 13.4, 52.5, "Berlin")
    for size in (3, 100, 9000):
        words = [rng.choice([f"w{i}", str(i - 50), f"{i}" + "x" * 30]) for i in range(size)]
        run("RPUSH", f"list{size}", *words, *(["L" * 20_000] if size > 100 else []))
        run("SADD", f"set{size}", *words)
        run("SADD", f"numbers{size}", *(i * size**3 for i in range(size)))
        run("HSET", f"hash{size}", *(word for each in words for word in (each, each[::-1])))
        scores = ["-inf", 0.1, 7, "inf", 1e-7, 2**53]
        run("ZADD", f"zset{size}", *(word for i, each in enumerate(words) for word in (scores[i % 6], each)))
        for i, each in enumerate(words, 1):
            run("XADD", f"stream{size}", f"{i}-1", f"f{i % 7 // 6}", each)
        run("XGROUP", "CREATE", f"stream{size}", "g", 0)
        run("XREADGROUP", "GROUP", "g", "ada", "COUNT", size // 2 + 1, "STREAMS", f"stream{size}", ">")
        run("XDEL", f"stream{size}", "2-1")
        run("PEXPIREAT", f"set{size}", LATER + size)
        if has_field_deadlines:
            run("HPEXPIREAT", f"hash{size}", LATER + size, "FIELDS", 2, words[0], words[-1])
    run("XGROUP", "CREATE", "empty stream", "g", "$", "MKSTREAM")
    run("FUNCTION", "LOAD", LIBRARY)
    pipe.execute()
    raw_client(port, db=5).set("other", "database")


def contents(port, database=0, **options):
    """Returns all that a database has, as the commands of each type show it."""
    client = raw_client(port, db=database, **options)
    run = client.execute_command
    has_field_deadlines = run("COMMAND", "INFO", "hpexpiretime") != [None]

    def pairs(words):
        return dict(zip(words[::2], words[1::2]))

    def read_hash(key):
        fields = pairs(run("HGETALL", key))
        times = run("HPEXPIRETIME", key, "FIELDS", len(fields), *fields) if has_field_deadlines else []
        return fields, {name: time for name, time in zip(fields, times) if time > 0}

    def read_stream(key):
        groups = [pairs(each) for each in run("XINFO", "GROUPS", key)]
        return (run("XRANGE", key, "-", "+"), pairs(run("XINFO", "STREAM", key))[b"last-generated-id"],
                {each[b"name"]: (each[b"last-delivered-id"],
                                 [entry[:2] for entry in run("XPENDING", key, each[b"name"], "-", "+", 10**6)])
                 for each in groups})

    def read_string(key):
        text = b"".join(run("GETRANGE", key, at, at + 2**23 - 1) for at in range(0, run("STRLEN", key), 2**23))
        return text[16:] if text.startswith(b"HYLL") else text  # its header caches a count

    readers = {
        b"string": read_string, b"hash": read_hash, b"stream": read_stream,
        b"list": lambda key: run("LRANGE", key, 0, -1), b"set": lambda key: set(run("SMEMBERS", key)),
        b"zset": lambda key: [(member, float(score))
                              for member, score in pairs(run("ZRANGE", key, 0, -1, "WITHSCORES")).items()]}
    return {key: (readers[run("TYPE", key)](key), run("PEXPIRETIME", key)) for key in run("KEYS", "*")}


def assert_same(wanted, got):
    wrong = [key for key in wanted.keys() | got.keys() if wanted.get(key) != got.get(key)]
    assert not wrong, (len(wrong), wrong[:5], str(wanted.get(wrong[0]))[:400], str(got.get(wrong[0]))[:400])


def is_same(source_port, port, database=0):
    """For a copy that changes while it is read."""
    try:
        return contents(source_port, database) == contents(port, database)
    except (KeyError, redis.ResponseError):
        return False


def check_round_trip(cluster, program="redis-server", export_for=None):
    """`export_for`: the server has deadlines of fields, and this value of --for."""
    port = cluster.nodes[0].resp
    with Source("--list-compress-depth", "1", program=program) as source:
        fill(source.port, has_field_deadlines=export_for is not None)
        wanted = {database: contents(source.port, database) for database in (0, 5)}
        assert f"Imported {len(wanted[0]) + 1} keys into 2 keyspaces" in cluster.ctl("import", source.save())
    for database, keys in wanted.items():
        assert_same(keys, contents(port, database))
    assert raw_client(port).execute_command("FCALL", "hello", 0) == b"hi"
    file = str(cluster.dir / "out.rdb")
    if export_for:
        assert "--for redis" in cluster.ctl("export", file, ok=False)
    cluster.ctl("export", file, *(["--for", export_for] if export_for else []))
    assert not list(cluster.dir.glob("fluxkv-export-*"))
    with Source("--sanitize-dump-payload", "yes", program=program, file=file) as back:
        for database, keys in wanted.items():
            assert_same(keys, contents(back.port, database))
        assert back.run("FCALL hello 0") == b"hi"


class Follow:
    """A context manager: `fluxctl import --follow`. `port`: it reaches the cluster there."""

    def __init__(self, cluster, url, *flags, environment=None, port=None):
        self.cluster, self.log = cluster, cluster.dir / "import.log"
        self.dir = ["--work-dir", str(cluster.dir / "work")]
        endpoints = ",".join(f"127.0.0.1:{port or node.http}" for node in cluster.nodes)
        self.command = [BIN / "fluxctl", "--endpoints", endpoints, "import", "--follow", url, *self.dir, *flags]
        self.environment = {**os.environ, **(environment or {})}

    def start(self):
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, env=self.environment)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    __enter__ = start

    def __exit__(self, kind, value, trace):
        self.kill()
        if kind is not None:
            print("\n".join(f"   import| {line[:300]}" for line in self.output().splitlines()[-12:]))

    def output(self):
        return self.log.read_text(errors="replace")

    def wait_for(self, what, condition):
        def holds():
            assert self.process.poll() is None, "the import has ended"
            return condition()
        return wait_for(what, holds, 60)

    def wait_caught_up(self):
        self.wait_for("a copy that has caught up", lambda: "has caught up" in self.output())

    def wait_applied(self, source):
        """Waits until the cluster has all that the source has run. The first mark may pass writes to other groups."""
        ours = raw_client(self.cluster.running()[0].resp)
        for mark in (random.randbytes(8), random.randbytes(8)):
            source.client.set("mark", mark)
            self.wait_for("the mark", lambda wanted=mark: ours.get("mark") == wanted)

    def cut_over(self, *flags):
        text = self.cluster.ctl("import", "--cut-over", *self.dir, *flags, seconds=120)
        assert self.process.wait(20) == 0
        return text


def random_commands(seed):
    """Returns commands of the differential tests. Their deadlines are far enough for a comparison afterwards."""
    rng = random.Random(seed)
    maker = [lambda: TypeMaker(rng).case(TYPES), lambda: ValueMaker(rng).case(BUILT_ON_TYPES), Maker(rng).case]
    return [item["command"] for item in maker[seed % 3]() if "command" in item]


def run_case(source, commands):
    connection = raw_client(source.port, single_connection_client=True)
    for command in commands:
        with contextlib.suppress(redis.ResponseError):
            if command[0].upper() not in ("QUIT", "HELLO", "RESET"):
                connection.execute_command(*(word.encode("latin-1") for word in command))
    connection.close()
    for key in source.run("KEYS *"):  # these would expire during a comparison
        if 0 <= source.client.pttl(key) < 60_000:
            source.client.delete(key)


def check_commands_are_followed(cluster, program, cases, flags=()):
    """Runs each list of commands at a source. The copy must then be the same."""
    with Source("--hz", "200", *flags, program=program) as source, Follow(cluster, source.address) as follow:
        follow.wait_caught_up()
        for number, commands in enumerate(cases):
            source.run("FLUSHALL")
            run_case(source, commands)
            follow.wait_applied(source)
            if "SCAN" in follow.output():  # it keeps no order among keys
                with contextlib.suppress(AssertionError):
                    wait_for("equal keys", lambda: is_same(source.port, cluster.nodes[0].resp), 10)
            try:
                assert_same(contents(source.port), contents(cluster.nodes[0].resp))
            except AssertionError as error:
                raise AssertionError(f"case {number}: {error}") from None
        follow.cut_over()


def check_is_no_replica(cluster, program):
    """WAIT, FAILOVER and SHUTDOWN must work as they do without an import."""
    def replication(server):
        return server.run("INFO replication").decode()

    with Source(program=program) as old, Source(program=program) as new, Follow(cluster, old.address) as follow:
        follow.wait_caught_up()
        for _ in range(2):  # first with a stream that is still empty
            old.run("FAILOVER")
            wait_for("the end of the failover", lambda: "no-failover" in replication(old), 5)
            assert "role:master" in replication(old)
            follow.wait_applied(old)
        assert old.run("INCR n", "WAIT 1 1200") == 0
        new.run(f"REPLICAOF 127.0.0.1 {old.port}")
        wait_for("the replica", lambda: "link_status:up" in replication(new))
        old.run("FAILOVER")
        wait_for("the new master", lambda: "role:master" in replication(new))
        follow.wait_applied(new)
        old.process.terminate()
        old.process.wait(5)  # it would wait ten seconds for a replica that is behind
