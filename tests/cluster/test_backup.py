"""Goal: what `fluxkv backup` stores, `fluxkv restore` brings back; what is wrong is named before any change."""
import contextlib
import datetime
import os
import random
import resource
import signal
import threading

import redis

from backups import Repository, contents, endpoints, fill, fluxkv
from cluster import Cluster, http, wait_for

SCRIPT = "return 'from the backup'"


def client_of(cluster, **options):
    return redis.Redis(port=cluster.running()[0].resp, **options)


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat(timespec="milliseconds")


def metric(node, name):
    lines = http("GET", node.http, "/metrics")[1].splitlines()
    return next((float(line.split()[-1]) for line in lines if line.startswith(name + " ")), None)


@contextlib.contextmanager
def writers(cluster):
    """Writes strings and fields through every node, and goes on when one is down."""
    stop = threading.Event()

    def write(node):
        client, count = redis.Redis(port=node.resp, socket_timeout=2), 0
        while not stop.wait(0.002):
            count += 1
            with contextlib.suppress(redis.RedisError):
                client.set(f"{node.name}:{count % 500}", count)
                client.hset(f"fields:{node.name}", count % 300, count)
                client.delete(f"key{count * 7}")
    threads = [threading.Thread(target=write, args=(node,)) for node in cluster.nodes]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def test_B17_a_backup_under_writes_kills_and_moves_goes_into_another_engine_and_topology():
    for engine, other in (("memory", "rocksdb"), ("rocksdb", "memory")):
        with Cluster(3, engine, ["--groups", "2", "--shards", "8"]) as source, Repository() as repository:
            client = client_of(source)
            fill(client, 20_000)
            client.set(b"\0\xff binary", os.urandom(3_000_000), ex=3600)
            client.set("", "")
            client.hset("large", mapping={f"field{i}": "v" * 100 for i in range(30_000)})
            source.ctl("keyspace", "create", "sorted", "--kind", "range", "--split-at", "m")
            client_of(source, db="sorted").mset({"a": 1, "z": 2})
            source.ctl("balance", "off")
            sha = client.script_load(SCRIPT)
            client.execute_command("ACL SETUSER ada on >secret ~* +get")
            with repository.agent(source, "--base-every", "2s"):
                with writers(source):
                    for node, group in ((source.leader(), "2"), (source.follower(), "1")):
                        source.ctl("shard", "move", "1", group)
                        node.kill()
                        source.ctl("put", "while", node.name)
                        node.start()
                        source.wait_ready()
                        wait_for("the move", lambda: "running" not in source.ctl("plan", "list"), 60)
                    wait_for("more bases", lambda: len(repository.list()["snapshots"]) >= 6, 60)
                expected = contents(source), contents(source, "sorted")
            assert "exactly its state" in repository.backup("verify", "--replay")
            with Cluster(1, other, ["--groups", "3"]) as target:
                scratch = ["--scratch", repository.dir, "--memory", "1MiB"] if engine == "memory" else []
                said = repository.restore(target, "--yes", *scratch)
                assert f"Restored {len(expected[0]) + 2} keys in 2 keyspaces, 1 script and 1 user" in said, said
                assert (contents(target), contents(target, "sorted")) == expected
                assert client_of(target).evalsha(sha, 0) == b"from the backup"
                assert client_of(target, username="ada", password="secret").get("") == b""
                assert not list(repository.dir.glob("fluxkv-replay*"))


def test_B21_flushall_is_undone_under_load():
    with Cluster(3, flags=["--groups", "2"]) as cluster, Repository() as repository:
        client = client_of(cluster)
        fill(client, 5000, "old")
        with repository.agent(cluster), writers(cluster):
            client.set("last", "just before")
            client.flushall()
            client.set("old7", "written since")
            assert "add --yes" in repository.restore(cluster, "--until-flush", code=1)
            assert client.get("last") is None
            assert "Kept" in repository.restore(cluster, "--all-keyspaces", "--until-flush", "--yes")
        assert len(repository.list()["flushes"]) == 1
        assert client.mget("last", "old7") == [b"just before", b"written since"]
        assert len(client.keys("old*")) == 5000


def test_a_time_a_keyspace_and_a_prefix():
    with Cluster(1) as cluster, Repository() as repository:
        client, times = client_of(cluster), []
        with repository.agent(cluster):
            for value in range(3):
                values = {"user:1": value, "other": value}
                client.mset(values)
                written = now()
                # The cut of that write may be older than `written`, and only a change brings another one.
                wait_for("a cut", lambda: client.mset(values) and repository.list()["spans"][0]["newest_cut"] > written)
                times.append(now())
        repository.restore(cluster, "--at", times[0], "-k", "default", "--as", "past", "--prefix", "user:", "--yes")
        assert contents(cluster, "past") == {b"user:1": (b"0", -1)}
        assert "Kept 2 keys" in repository.restore(cluster, "--at", times[1], "--all-keyspaces", "--yes")
        repository.restore(cluster, "--at", times[1], "-k", "default", "--existing", "replace", "--yes")
        assert client.mget("user:1", "other") == [b"1", b"1"]
        assert "the oldest cut is of" in repository.restore(cluster, "--at", "2020-01-01T00:00:00Z", "-k", "0", code=1)
        assert "it has default" in repository.restore(cluster, "-k", "typo", "--yes", code=1)


def test_the_largest_key_value_and_field_come_back():
    with Cluster(1) as cluster, Cluster(1) as fresh, Repository() as repository:
        name, value = b"k" * (64 << 10), os.urandom(16 << 20)
        client_of(cluster).set(name, value)
        client_of(cluster).hset("hash", mapping={"small": 1, name: value})
        repository.create(cluster)
        repository.restore(fresh, "--yes")
        assert contents(fresh) == contents(cluster)


def test_an_interrupted_restore_leaves_nothing_in_its_scratch_directory():
    with Cluster(1) as cluster, Cluster(1) as fresh, Repository() as repository:
        fill(client_of(cluster), 200_000)
        repository.create(cluster)
        scratch = repository.dir / "scratch"
        with repository.process(["restore"], fresh, "--memory", "1MiB", "--scratch", scratch, "--yes") as process:
            wait_for("a replay on disk", lambda: "replaying in" in repository.log.read_text())
            process.terminate()
            assert process.wait(60) in (0, 128 + signal.SIGTERM)
        assert list(scratch.iterdir()) == []


def test_B18_a_killed_backup_and_a_killed_restore_go_on():
    with Cluster(1, "rocksdb") as source, Repository() as repository, Cluster(1) as target:
        fill(client_of(source), 60_000, value_bytes=1000)
        with repository.process(["backup", "create"], source):
            wait_for("a piece", lambda: list(repository.objects.glob("base/*-1-*/*")))
        if not repository.list()["spans"]:
            repository.create(source)
        assert len(list(repository.objects.glob("base/*-1-*"))) == 1
        with repository.process(["restore"], target, "--yes"):
            wait_for("loaded keys", lambda: client_of(target).dbsize() > 0)
        try:
            client_of(target).get("key1")
        except redis.BusyLoadingError:
            assert "--cancel" in target.ctl("backup", "status") and metric(target.nodes[0], "fluxkv_restoring") == 1
            target.nodes[0].kill()
            target.nodes[0].start()
            assert "goes on" in repository.restore(target, "--yes")
        assert contents(target) == contents(source)
        assert "no whole restore" in fluxkv("restore", "--cancel", "--connect", endpoints(target), "--yes", code=1)


def test_a_slow_backup_does_not_fill_the_memory_of_its_node():
    with Cluster(1) as source, Repository() as repository, Cluster(1) as target:
        node, client = source.nodes[0], client_of(source)
        fill(client, 100_000, value_bytes=1000)
        with repository.process(["backup", "create"], source) as agent:
            wait_for("a piece", lambda: list(repository.objects.glob("base/*-1-*/*")))
            agent.send_signal(signal.SIGSTOP)
            is_copying = not repository.list()["spans"] and len(list(repository.objects.glob("base/*-1-*/*"))) < 10
            fill(client, 100_000, value_bytes=1001)
            wait_for("the move", lambda: not is_copying or "moving it to the disk" in node.log.read_text())
            agent.send_signal(signal.SIGCONT)
            assert agent.wait(120) == 0
        assert not list(node.data.glob("backup*"))
        repository.restore(target, "--scratch", repository.dir, "--yes")
        assert not is_copying or client_of(target).mget("key0", "key99999") == client.mget("key0", "key99999")


def test_a_group_that_a_recovery_has_dropped_is_refilled_while_the_agent_goes_on():
    with Cluster(3, flags=["--groups", "3", "--replication", "1"]) as cluster, Repository() as repository:
        fill(client_of(cluster), 2000)
        expected = contents(cluster)
        with repository.agent(cluster):
            lost = next(node for node in cluster.nodes if any(each["id"] == 2 for each in node.status()["groups"]))
            lost.kill()
            cluster.ctl("recover", "--keep", ",".join(node.name for node in cluster.running()), "--drop-group", "2",
                        "--yes")
            wait_for("a cut of the new timeline", lambda: len(repository.list()["spans"]) == 2)
            assert 0 < len(contents(cluster)) < 2000
            repository.restore(cluster, "--group", "2", "--yes")
        assert contents(cluster) == expected
        with Cluster(1) as target:
            repository.restore(target, "--yes")
            assert contents(target) == expected


def test_B13_what_is_wrong_is_named_before_anything_changes():
    with Cluster(1) as source, Repository() as repository, Repository() as foreign, Cluster(1) as target:
        assert "no complete backup" in repository.restore(target, "--yes", code=1)
        client_of(source).set("secret-key", "secret-value" * 10)
        repository.create(source)
        foreign.create(source)
        files = [path for path in repository.objects.rglob("*") if path.is_file()]
        assert not any(b"secret" in path.read_bytes() for path in files)
        assert (repository.dir / "key").stat().st_mode & 0o077 == 0
        piece, other = (next(each.objects.glob("base/*-1-*/*")) for each in (repository, foreign))
        good, name = piece.read_bytes(), str(piece.relative_to(repository.objects))
        for bad in (good[:-1], good[:50] + bytes([good[50] ^ 1]) + good[51:], other.read_bytes(), b""):
            piece.write_bytes(bad)
            assert name in repository.restore(target, "--yes", code=1)
            assert name in repository.backup("verify", code=1)
        piece.unlink()
        assert f"{name} is missing" in repository.restore(target, "--yes", code=1)
        piece.write_bytes(good)
        place = repository.flags[0]
        assert "wrong key" in fluxkv("backup", "list", place, "--key-file", foreign.dir / "key", code=1)
        assert "give its --key-file" in fluxkv("backup", "list", place, code=1)
        assert "is a repository already" in repository.backup("init", code=1)
        assert "backup init" in fluxkv("backup", "list", repository.dir / "nothing", code=1)
        assert "--scratch" in repository.restore(target, "--memory", "100", "--yes", code=1)
        assert "has 1 key in keyspace default" in repository.restore(source, "--yes", code=1)
        assert client_of(target).keys() == []
        repository.restore(target, "--yes")


def test_wrong_command_lines_are_refused():
    for words, hint in ((["backup", "init", "file:x"], "--no-encryption"), (["backup", "list"], "name the repository"),
                        (["backup", "prune", "file:x"], "--keep"), (["backup", "list", "ftp://host/x"], "s3://"),
                        (["backup", "run", "file:x", "--interval", "5"], "like 500ms"),
                        (["restore", "file:x", "--at", "2026-01-31 12:00"], "time zone"),
                        (["restore", "file:x", "--as", "a"], "needs -k"), (["restore", "file:x", "-k", ""], "empty"),
                        (["restore", "file:x", "--existing", "replace"], "--all-keyspaces")):
        assert hint in fluxkv(*words, code=2), words


def test_a_key_file_may_get_other_line_ends_and_may_be_binary():
    with Repository() as repository:
        key = repository.dir / "key"
        text = key.read_text().strip()
        for saved in (text.encode(), f"\ufeff{text}\r\n".encode(), f"{text}\r\n".encode("utf-16")):
            key.write_bytes(saved)
            repository.list()
        binary = [repository.dir / "binary", "--key-file", key]
        key.write_bytes(b"\0\1 binary\n")
        fluxkv("backup", "init", *binary)
        key.write_bytes(b"\0\1 binary")
        assert "wrong key" in fluxkv("backup", "list", *binary, code=1)


def test_a_full_destination_is_named_and_the_backup_goes_on_later():
    with Cluster(1) as cluster, Repository() as repository:
        client_of(cluster).set("large", os.urandom(1_000_000))
        said = repository.create(cluster, code=1,
                                 preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000)))
        assert "cannot write" in said and str(repository.objects) in said and "trying again" not in said, said
        repository.create(cluster)
        assert "All is well" in repository.backup("verify")


def test_B10_the_age_of_a_backup_grows_when_its_agent_is_dead():
    with Cluster(1) as cluster, Repository() as repository:
        node = cluster.nodes[0]
        assert metric(node, "fluxkv_backup_age_seconds") is None and "No agent" in cluster.ctl("backup", "status")
        with repository.agent(cluster):
            wait_for("a report", lambda: metric(node, "fluxkv_backup_continuous") == 1)
        age = metric(node, "fluxkv_backup_age_seconds")
        wait_for("a greater age", lambda: metric(node, "fluxkv_backup_age_seconds") > age + 0.3)
        assert str(repository.objects) in cluster.ctl("backup", "status")
        cluster.ctl("backup", "forget")
        assert metric(node, "fluxkv_backup_age_seconds") is None


def test_prune_explains_and_keeps_the_newest_backup():
    with Cluster(1) as cluster, Repository() as repository:
        for value in range(3):
            client_of(cluster).set("key", value)
            repository.create(cluster)
        assert "Nothing" in repository.backup("prune", "--keep", "1h", "--yes")
        assert "deletes 4 snapshots" in repository.backup("prune", "--keep", "1ms", code=1)
        assert len(repository.list()["spans"]) == 3
        repository.backup("prune", "--keep", "1ms", "--yes")
        assert len(repository.list()["spans"]) == 1 and len(list(repository.objects.glob("base/*"))) == 2
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert client_of(cluster, db="copy").get("key") == b"2"


def test_rights_to_back_up_and_to_restore():
    with Cluster(1) as source, Repository() as repository, Cluster(1) as target:
        client = client_of(source)
        client.set("key", "value")
        client.execute_command("ACL SETUSER reader on >r ~* +@read")
        client.execute_command("ACL SETUSER agent on >a +flux.backup")
        client.execute_command("ACL SETUSER default resetpass >admin")

        def login(user, password):
            return {"env": {**os.environ, "FLUXKV_BACKUP_PASSWORD": password}}, ["--user", user]
        repository.create(source, code=1)
        options, flags = login("reader", "r")
        assert "flux.backup" in repository.create(source, *flags, code=1, **options)
        options, flags = login("agent", "a")
        repository.create(source, *flags, **options)
        assert "flux.restore" in repository.restore(source, "--all-keyspaces", "--yes", *flags, code=1, **options)
        assert "has the password of the backup" in repository.restore(target, "--yes")
        assert client_of(target, password="admin").get("key") == b"value"


def test_a_target_keeps_its_password_if_the_backup_has_none():
    with Cluster(1) as source, Repository() as repository, Cluster(1) as target:
        client_of(source).execute_command("ACL SETUSER default on nopass ~* &* +@all -debug")
        repository.create(source)
        client_of(target).execute_command("ACL SETUSER default resetpass >admin")
        said = repository.restore(target, "--yes", env={**os.environ, "FLUXKV_BACKUP_PASSWORD": "admin"})
        assert "keeps the password" in said and http("GET", target.nodes[0].http, "/cluster/backups")[0] == 401


def test_one_file_has_the_settings_of_all_commands():
    with Cluster(1) as cluster, Repository() as repository:
        config = repository.dir / "backup.yaml"
        config.write_text(f"repository: {repository.dir}/other\nconnect: {endpoints(cluster)}\nkeep: 3d\n"
                          "no-encryption: yes\ninit: yes\n")
        assert "is complete" in fluxkv("backup", "create", "--config", config)
        assert "backup" in fluxkv("backup", "list", "--config", config)
        config.write_text("kep: 3d\n")
        assert "keep" in fluxkv("backup", "list", "--config", config, code=2)


def test_a_restore_of_sparse_bitmaps_writes_about_their_bits():
    chance = random.Random(1)
    with Cluster(1) as source, Cluster(1) as target, Repository() as repository:
        client = client_of(source)
        for number in range(10):
            client.setbit(f"far{number}", 100_000_000, number % 2)
        for number in range(30):
            for _ in range(chance.randrange(1, 8)):
                offset = chance.randrange(4) * 80 * 1024 + chance.choice((0, 1, 511, 512, 513, 40_000, 81_919))
                client.setrange(f"mixed{number}", offset, chance.choice((b"\0", b"a", b"\0b\0", bytes(600) + b"c")))
        repository.create(source)
        with open(f"/proc/{target.nodes[0].process.pid}/io") as counts:
            before = dict(line.split(": ") for line in counts)
            repository.restore(target, "--yes")
            counts.seek(0)
            after = dict(line.split(": ") for line in counts)
        assert int(after["wchar"]) - int(before["wchar"]) < 1 << 20, (before, after)
        assert all(client_of(target).get(key) == client.get(key) for key in client.keys())


def test_the_sparse_bitmaps_of_a_restore_share_their_commits():
    with Cluster(1) as source, Cluster(1) as target, Repository() as repository:
        client = client_of(source)
        for number in range(300):
            client.setbit(number, 1_000_000 + number, 1)
        repository.create(source)
        repository.restore(target, "--yes")
        assert target.nodes[0].group()["last_index"] < 100
        restored = client_of(target)
        assert all(restored.get(number) == client.get(number) for number in range(300))


def test_the_longest_keys_that_clients_can_write_are_restored():
    """In a range keyspace, a zero of a key takes two bytes in the keys of its parts."""
    items = [b"%0100d" % number for number in range(2_000)]
    keys = {"default": [b"k" * size for size in range(65_533, 65_538)],
            "sorted": [first + bytes(zeros) for first in (b"b", b"cc") for zeros in range(32_765, 32_777)]}
    with Cluster(1) as source, Cluster(1) as target, Repository() as repository:
        source.ctl("keyspace", "create", "sorted", "--kind", "range")
        written = {}
        for keyspace, names in keys.items():
            client = client_of(source, db=keyspace)
            client.rpush("a", *items)
            for key in names:
                with contextlib.suppress(redis.ResponseError):
                    client.copy("a", key) if key.startswith(b"c") else client.rpush(key, *items)
                    written.setdefault(keyspace, []).append(key)
            assert 0 < len(written[keyspace]) < len(names)
        repository.create(source)
        repository.restore(target, "--yes")
        for keyspace, names in written.items():
            client = client_of(target, db=keyspace)
            assert all((client.lpop(key), client.llen(key)) == (items[0], len(items) - 1) for key in names)
