"""Goal: a node that cannot start gives the reason and damages nothing. A node whose disk is full refuses writes and
recovers."""
import contextlib
import ctypes
import os
import pathlib
import resource
import shutil
import signal
import socket
import struct
import subprocess
import time

import redis

from cluster import Cluster, http, wait_for
from test_operations import expect_failure

HERE = pathlib.Path(__file__).resolve().parent


def flags_of(node):
    """Returns the flags to start the node separately, on ports that the system chooses."""
    return ["server", "--name", node.name, "--data-dir", str(node.data), "--engine", node.cluster.engine,
            "--listen-peer", "127.0.0.1:0", "--listen-resp", "127.0.0.1:0", "--listen-http", "127.0.0.1:0",
            "--listen-wire", "127.0.0.1:0", "--listen-grpc", "127.0.0.1:0"]


def crc32c(data):
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = (byte >> 1) ^ (0x82F63B78 if byte & 1 else 0)
        table.append(byte)
    crc = 0xFFFFFFFF
    for byte in data:
        crc = (crc >> 8) ^ table[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


@contextlib.contextmanager
def stopped_node(engine="memory", flags=(), values=100, size=10):
    """A cluster of one node with some keys, which was killed. At the end it must start again and have all keys."""
    with Cluster(1, engine, flags) as cluster:
        node = cluster.nodes[0]
        data = redis.Redis(port=node.resp)
        for i in range(values):
            data.set(f"k{i}", f"{i}." + "v" * size)
        if "--snapshot-log-bytes" in flags:
            wait_for("a snapshot", lambda: any((node.data / "snapshots/group-1").glob("*.snap")))
        node.kill()
        yield cluster, node
        node.start()
        cluster.wait_ready()
        for i in range(values):
            assert data.get(f"k{i}") == f"{i}.{'v' * size}".encode(), i


@contextlib.contextmanager
def changed(path, change):
    """Changes the content of the file for a while."""
    good = path.read_bytes()
    path.write_bytes(change(good))
    yield
    path.write_bytes(good)


# --- Ports -----------------------------------------------------------------------------------------------------------


def test_each_port_in_use_is_named():
    with stopped_node() as (cluster, node), socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        taken = f"127.0.0.1:{other.getsockname()[1]}"
        for door in ("peer", "resp", "http", "wire"):
            flags = flags_of(node)
            flags[flags.index(f"--listen-{door}") + 1] = taken
            expect_failure(flags, taken, "another process has this port", code=1)


# --- Directories -----------------------------------------------------------------------------------------------------


def without_override():
    """Runs in a child process: makes file permissions apply to root, too."""
    if os.geteuid() == 0:
        for capability in (1, 2):  # CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH
            ctypes.CDLL(None).prctl(24, capability, 0, 0, 0)  # PR_CAPBSET_DROP


def test_a_read_only_directory_is_named():
    with stopped_node() as (cluster, node):
        read_only = cluster.dir / "read-only"
        read_only.mkdir(mode=0o555)
        writable = subprocess.run(["test", "-w", str(read_only)], preexec_fn=without_override, timeout=10)
        if writable.returncode == 0:
            print("   SKIPPED: this user may write in every directory, and cannot give that up")
            return
        flags = flags_of(node)
        for where in (read_only, read_only / "below"):
            flags[flags.index("--data-dir") + 1] = str(where)
            expect_failure(flags, str(read_only), "Permission denied", code=1, before_exec=without_override)
        parts = [node.data, node.data / "wal", node.data / "identity", next((node.data / "wal").glob("wal-*.log"))]
        for part in parts:
            mode = part.stat().st_mode
            part.chmod(0o555 if part.is_dir() else 0o000)
            try:
                if part != node.data / "wal":  # no file is created there until the segment is full
                    expect_failure(flags_of(node), str(part), "Permission denied", code=1, before_exec=without_override)
            finally:
                part.chmod(mode)


def full_disk(node):
    """Makes the node's disk full while the returned file exists."""
    flag = node.cluster.dir / f"full-{node.name}"
    preload(node, "full_disk", FULL_DISK=str(flag), FULL_DISK_DIR=str(node.data))
    return flag


def preload(node, name, **environment):
    """Compiles a library of this folder and loads it into the node's process."""
    library = node.cluster.dir / f"{name}.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", str(library), str(HERE / f"{name}.c"), "-ldl"], check=True,
                   timeout=60)
    node.environment = {"LD_PRELOAD": str(library), **environment}


@contextlib.contextmanager
def counted_node(*flags):
    """A cluster of one node. Yields the node and a function that returns how often it has called the system so far."""
    cluster = Cluster(1, flags=flags)
    node = cluster.nodes[0]
    calls = cluster.dir / "calls"
    preload(node, "count_calls", CALLS=str(calls))
    with cluster:
        yield node, lambda: dict(zip(("syncs", "waits", "receives", "sends"), struct.unpack("4Q", calls.read_bytes())))


def test_writes_are_synced_as_often_as_promised():
    """Counts the calls that reach the system. With `always`, each write that is acknowledged alone has a sync of its own.
    With the other modes only time and new segments cause syncs."""
    for mode, low in (("always", 200), ("everysec", 2), ("no", 0)):
        with counted_node("--fsync", mode) as (node, calls):
            data = redis.Redis(port=node.resp, socket_timeout=30)
            data.set("k", 0)
            before = calls()["syncs"]
            began = time.monotonic()
            writes = 0
            while writes < 200 or (mode != "always" and time.monotonic() - began < 3):
                data.set("k", writes)
                writes += 1
            counted = calls()["syncs"] - before
            print(f"   {mode}: {counted} syncs for {writes} writes")
            assert low <= counted, (mode, counted, writes)
            assert mode == "always" or counted <= max(60, writes // 50), (mode, counted, writes)


def test_a_node_warns_of_first_members_that_come_too_late():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        for others, is_warned in (("", False), (",n2=127.0.0.1:1", True)):
            node.kill()
            node.extra = ["--initial-cluster", f"n1=127.0.0.1:{node.peer}{others}"]
            node.start()
            cluster.wait_ready()
            assert ("the list adds no node" in node.log.read_text()) == is_warned


def test_habits_of_operators_stop_nothing():
    cluster = Cluster(1, flags=["--fsync", "off"])
    node = cluster.nodes[0]
    node.environment = {"FLUXKV_WORKERS": ""}
    with cluster:
        for number in (signal.SIGUSR1, signal.SIGUSR2):
            node.process.send_signal(number)
        assert redis.Redis(port=node.resp).config_get("appendfsync") == {"appendfsync": "no"}
        assert cluster.ctl("-ojson", "help", "shard") == cluster.ctl("shard", "--help")
        assert node.terminate() == 0


def test_the_service_manager_learns_when_a_node_is_ready_and_stops():
    cluster = Cluster(1)
    node = cluster.nodes[0]
    node.environment = {"NOTIFY_SOCKET": str(cluster.dir / "notices")}
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(node.environment["NOTIFY_SOCKET"])
        manager.settimeout(20)
        with cluster:
            assert manager.recv(100) == b"READY=1"
            assert node.terminate() == 0 and manager.recv(100) == b"STOPPING=1"
            assert "NOTIFY_SOCKET" not in node.log.read_text()


def test_an_empty_node_takes_little_disk():
    for engine in ("memory", "rocksdb"):
        with Cluster(1, engine) as cluster:
            node = cluster.nodes[0]
            for _ in range(2):
                assert redis.Redis(port=node.resp).incr("starts")
                assert sum(path.stat().st_blocks * 512 for path in node.data.rglob("*")) < 50_000_000, engine
                node.terminate()
                node.start()
                cluster.wait_ready()


def test_a_request_takes_few_system_calls():
    """Whoever adds a call to the way of each request fails here. Timers of the node and a sync now and then are allowed."""
    with counted_node("--read-consistency", "lease") as (node, calls):
        data = redis.Redis(port=node.resp)
        data.set("k", "v")

        def calls_for(times, act):
            before = calls()
            for _ in range(times):
                act()
            return {kind: (count - before[kind]) / times for kind, count in calls().items()}

        for name, act, limits in (
                # One each: wait until the request is there, receive it, send the answer. A new node still syncs spare segments.
                ("GET", lambda: data.get("k"), {"syncs": 0.05, "waits": 1.1, "receives": 1.05, "sends": 1.05}),
                # The loop also waits for the sync.
                ("SET", lambda: data.set("k", "w"), {"syncs": 1.05, "waits": 2.3, "receives": 1.05, "sends": 1.05})):
            counted = calls_for(2000, act)
            print(f"   {name}: {counted}")
            for kind, limit in limits.items():
                assert counted[kind] <= limit, (name, counted)

        def sixteen():
            pipeline = data.pipeline(transaction=False)
            for _ in range(16):
                pipeline.get("k")
            pipeline.execute()

        counted = calls_for(500, sixteen)
        assert counted["waits"] <= 1.2 and counted["receives"] <= 1.05 and counted["sends"] <= 1.05, counted


def fill(data, until, acknowledged, rounds=300):
    """Writes until an error contains `until` or the server is gone. Records the acknowledged values, and returns the
    last error."""
    said = ""
    for i in range(rounds):
        key, value = f"big{i % 8}", os.urandom(1 << 20)
        try:
            data.set(key, value)
            acknowledged[key] = value
        except (redis.ResponseError, redis.ConnectionError) as error:
            acknowledged.pop(key, None)  # it may have either value
            said = str(error)
            if until in said or isinstance(error, redis.ConnectionError):
                break
    return said


def taken(data):
    try:
        return data.set("after", "2")
    except (redis.ResponseError, redis.ConnectionError):
        return False


def test_a_full_disk_refuses_writes_and_takes_them_again():
    cluster = Cluster(1, flags=["--request-timeout", "500ms"])
    node = cluster.nodes[0]
    flag = full_disk(node)
    flag.touch()
    expect_failure(flags_of(node), "No space left on device", code=1, environment=node.environment)
    flag.unlink()
    with cluster:  # the directory, which was partly created, can be used
        data = redis.Redis(port=node.resp, socket_timeout=30)
        data.set("kept", "1")
        flag.touch()
        acknowledged = {}
        said = fill(data, "no space left", acknowledged)
        assert "no space left on the disk of the log" in said, said
        assert data.get("kept") == b"1"
        refused, read = data.pipeline(transaction=False).set("more", "1").get("kept").execute(raise_on_error=False)
        assert "no space left" in str(refused) and read == b"1", (refused, read)
        assert data.delete("more") == 0 and node.ready(), "deletions must still reach the node"
        assert "fluxkv_wal_full 1" in http("GET", node.http, "/metrics")[1]
        flag.unlink()
        wait_for("a write that is taken again", lambda: taken(data))
        cluster.wait_ready()
        node.kill()
        node.start()
        cluster.wait_ready()
        assert data.get("kept") == b"1" and data.get("after") == b"2"
        for key, value in acknowledged.items():
            assert data.get(key) == value, key


def test_a_full_disk_under_rocksdb_loses_nothing():
    """The node ends if a write of RocksDB fails. Acknowledged writes are in the log."""
    cluster = Cluster(1, "rocksdb", flags=["--request-timeout", "500ms"])
    node = cluster.nodes[0]
    flag = full_disk(node)
    with cluster:
        data = redis.Redis(port=node.resp, socket_timeout=30)
        acknowledged = {}
        fill(data, "never", acknowledged, rounds=4)
        flag.touch()
        assert fill(data, "no space left", acknowledged), "the disk was not full"
        assert len(acknowledged) >= 3
        flag.unlink()
        node.kill()
        node.start()
        cluster.wait_ready()
        for key, value in acknowledged.items():
            assert data.get(key) == value, key
        assert taken(data)


def test_an_idle_node_ends_when_rocksdb_cannot_save():
    with Cluster(1, "rocksdb") as cluster:
        node = cluster.nodes[0]
        data = redis.Redis(port=node.resp, socket_timeout=30)
        keys = [f"k{number}" for number in range(2_000)]
        data.mset({"large": bytes(8 << 20), **dict.fromkeys(keys, "v")})
        (node.data / "rocksdb").rename(node.data / "away")
        data.delete(*keys)  # so many deletions are saved a second later
        assert node.process.wait(30) == 1
        node.process = None
        (node.data / "away").rename(node.data / "rocksdb")
        node.start()
        cluster.wait_ready()
        assert data.keys() == [b"large"]


def test_a_full_disk_of_one_node_is_hardly_noticed():
    """The leader's disk is full. Another node leads soon, and all three serve clients."""
    cluster = Cluster(3)
    flags = [full_disk(node) for node in cluster.nodes]
    with cluster:
        leader = cluster.leader()
        flag = flags[cluster.nodes.index(leader)]
        clients = [redis.Redis(port=node.resp, socket_timeout=30) for node in cluster.nodes]
        flag.touch()
        value = os.urandom(1 << 20)
        began = time.monotonic()
        for i in range(300):  # until the leader's log needs more segments than it has
            clients[i % 3].set(f"big{i % 8}", value)
            if not leader.leads():
                break
        assert not leader.leads(), "the full disk was not noticed"
        print(f"   another node leads after {i + 1} writes and {time.monotonic() - began:.1f} s")
        for client in clients:
            assert client.set("k", "v") and client.get("k") == b"v"
        flag.unlink()


def test_more_clients_than_descriptors():
    def limit():
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))

    cluster = Cluster(1)
    node = cluster.nodes[0]
    node.before_exec = limit
    with cluster, contextlib.ExitStack() as stack:
        assert "the system allows 1024 open files" in node.log.read_text()
        data = redis.Redis(port=node.resp, socket_timeout=30)
        data.set("k", "v")
        refused = 0
        for _ in range(1100):
            idle = stack.enter_context(socket.create_connection(("127.0.0.1", node.resp), timeout=20))
            idle.sendall(b"PING\r\n")
            refused += b"max number of clients reached" in idle.recv(100)
        assert refused > 500, refused
        value = os.urandom(1 << 20)
        for i in range(200):  # the log needs new segments
            data.set(f"big{i % 4}", value)
        assert data.get("k") == b"v"


def test_a_directory_from_the_future_is_left_alone():
    with stopped_node(flags=["--snapshot-log-bytes", "1MiB"], values=3000, size=1000) as (cluster, node):
        def identity(good):
            body = good[:8] + struct.pack("<I", 5) + good[12:-4]
            return body + struct.pack("<I", crc32c(body))

        def segment(good):
            page = good[:8] + struct.pack("<II", 3, 0) + good[16:4096]
            return page[:12] + struct.pack("<I", crc32c(page)) + page[16:] + good[4096:]

        def snapshot(good):
            payload = struct.unpack("<I", good[16:20])[0]
            frame = good[:32] + struct.pack("<I", 2) + good[36:32 + payload]
            return frame[:4] + struct.pack("<I", crc32c(frame[8:])) + frame[8:] + good[32 + payload:]

        with changed(node.data / "identity", identity):
            expect_failure(flags_of(node), "cluster version 5", "cluster versions 0 to 4", code=1)
        for path in sorted((node.data / "wal").glob("wal-*.log")):
            with changed(path, segment):
                expect_failure(flags_of(node), "log format 3", "reads 1 to 2", code=1)
        newest = sorted((node.data / "snapshots/group-1").glob("*.snap"))[-1]
        with changed(newest, snapshot):
            expect_failure(flags_of(node), "snapshot format 2", code=1)


def test_a_half_written_directory_goes_on_or_says_what_is_missing():
    with stopped_node() as (cluster, node):
        begun = cluster.dir / "begun"
        begun.mkdir()
        (begun / "LOCK").touch()
        (begun / "identity.tmp").write_bytes(b"FLUX")
        other = Cluster(1)
        other.nodes[0].data = begun
        with other:  # its creation was interrupted, so it is created now
            assert redis.Redis(port=other.nodes[0].resp).set("a", "1")
        for size in (0, 10, 40):
            with changed(node.data / "identity", lambda good: good[:size]):
                expect_failure(flags_of(node), "identity", code=1)
        with contextlib.ExitStack() as stack:
            hidden = cluster.dir / "hidden"
            shutil.move(node.data / "identity", hidden)
            stack.callback(shutil.move, hidden, node.data / "identity")
            expect_failure(flags_of(node), "contains", "but no node", code=1)
        # Files that were left by a crash in the middle of their creation are removed.
        left = [node.data / "wal/segment.tmp", node.data / "snapshots/group-1/0.snap.tmp", node.data / "identity.tmp"]
        for path in left:
            path.write_bytes(b"half")
        node.start()
        cluster.wait_ready()
        for path in left:
            # Or the file was created again meanwhile.
            with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
                assert file.read(4) != b"half", path
        node.kill()


def test_a_lost_log_is_no_new_beginning():
    with Cluster(3) as cluster:
        data = redis.Redis(port=cluster.nodes[0].resp)
        for i in range(100):
            data.set(f"k{i}", i)
        victim = cluster.follower()
        victim.kill()
        shutil.rmtree(victim.data / "wal")
        expect_failure(flags_of(victim) + cluster.flags, "has lost its log", code=1)


def test_a_lost_engine_is_made_from_the_log():
    with stopped_node(engine="rocksdb") as (cluster, node):
        shutil.rmtree(node.data / "rocksdb")


def test_a_directory_of_another_cluster_is_kept_apart():
    with Cluster(1) as strange, Cluster(3) as cluster:
        stranger = strange.nodes[0]
        redis.Redis(port=stranger.resp).set("whose", "strange")
        stranger.kill()
        node = cluster.nodes[0]
        data = redis.Redis(port=cluster.nodes[1].resp, socket_timeout=10)
        data.set("whose", "ours")
        node.kill()
        ours, node.data = node.data, stranger.data
        node.start()
        others = cluster.nodes[1:]
        wait_for("a refusal in a log", lambda: any("belongs to cluster" in n.log.read_text() for n in others), 10)
        assert data.set("more", "1") and data.get("whose") == b"ours"
        for other in others:
            assert other.group()["voters"] == [1, 2, 3]
        node.kill()
        node.data = ours
        node.start()
        cluster.wait_ready()
        assert redis.Redis(port=node.resp).get("whose") == b"ours"
        stranger.start()
        strange.wait_ready()
        assert redis.Redis(port=stranger.resp).get("whose") == b"strange"


def test_an_older_copy_of_a_directory_is_refused():
    with Cluster(3) as cluster:
        data = redis.Redis(port=cluster.nodes[0].resp)
        data.set("a", "1")
        victim = cluster.follower()
        victim.kill()
        copy = cluster.dir / "copy"
        shutil.copytree(victim.data, copy)
        for _ in range(2):
            victim.start()
            cluster.wait_ready()
            victim.kill()
        shutil.rmtree(victim.data)
        shutil.move(copy, victim.data)
        victim.start()
        others = [n for n in cluster.nodes if n is not victim]
        wait_for("refusal in the log", lambda: any("older copy" in n.log.read_text() for n in others), 10)
        assert redis.Redis(port=others[0].resp).get("a") == b"1"


test_writes_are_synced_as_often_as_promised.alone = True
test_a_request_takes_few_system_calls.alone = True
