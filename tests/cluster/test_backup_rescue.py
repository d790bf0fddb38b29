"""Goal: on a bad day, the backup tools delete nothing by mistake, do all that was asked or say what is missing, and
outlive passing faults."""
import contextlib
import os
import time
import types

from backups import Repository, fill
from cluster import Cluster, wait_for
from test_lost_endpoint import await_tool
from test_backup import client_of, now, writers
from test_replicas import fail_over, pair
from test_startup import preload


def test_no_spelling_of_keep_deletes_backups_by_mistake():
    with Cluster(1) as cluster, Repository() as repository:
        for value in range(2):
            client_of(cluster).set("key", value)
            repository.create(cluster)
        config = repository.dir / "backup.yaml"
        config.write_text("keep: 0\n")
        assert "everything is kept" in repository.backup("prune", "--config", config, "--yes")
        assert "everything is kept" in repository.backup("prune", "--keep", "0d", "--yes")
        config.write_text("keep: 6M\n")
        for words in (["prune", "--keep", "1M", "--yes"], ["prune", "--config", config], ["run", "--keep", "1M"]):
            assert "months or minutes" in repository.backup(*words, code=2), words
        assert len(repository.list()["spans"]) == 2


def test_a_restore_that_would_repeat_a_unique_value_is_refused():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Repository() as repository:
        client = client_of(cluster)
        pipeline = client.pipeline(transaction=False)
        for i in range(3000):
            pipeline.hset(f"user:{i}", "mail", f"{i}@example.org")
        pipeline.hset("twin:1", "mail", "same").hset("twin:2", "mail", "SAME").execute()
        repository.create(cluster)
        client.delete("twin:1", "twin:2", "user:999", "user:5")
        client.execute_command("FT.CREATE users PREFIX 2 user: twin: SCHEMA mail TAG UNIQUE")
        client.hset("user:new", "mail", "999@example.org")
        for flags in ([], ["--existing", "replace"]):
            said = repository.restore(cluster, "--prefix", "user:", "--yes", *flags, code=1)
            assert "'user:999' and 'user:new' have the same mail" in said, said
        assert "'twin:1' and 'twin:2'" in repository.restore(cluster, "--prefix", "twin:", "--yes", code=1)
        assert client.exists("user:5", "user:999", "twin:1") == 0
        # A key that stays brings no value, and a key that is replaced gives its value up.
        client.hset("user:999", "mail", "changed")
        assert "Restored 1 key " in repository.restore(cluster, "--prefix", "user:", "--yes")
        client.delete("user:new")
        client.hset("user:7", "mail", "999@example.org")
        repository.restore(cluster, "--prefix", "user:", "--existing", "replace", "--yes")
        assert client.hget("user:7", "mail") == b"7@example.org"
        cluster.ctl("index", "verify", "users")
        with Cluster(1) as fresh:
            client_of(fresh).execute_command("FT.CREATE twins PREFIX 1 twin: SCHEMA mail TAG UNIQUE")
            assert "drop the index" in repository.restore(fresh, "--yes", code=1)
            assert client_of(fresh).keys() == []


def test_a_time_at_which_the_agent_was_away_is_restored():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Repository() as repository, Cluster(1) as fresh:
        client, keys, times = client_of(cluster), [f"count{i}" for i in range(8)], []
        with repository.agent(cluster):
            client.mset(dict.fromkeys(keys, 0))
        time.sleep(1.1)  # a cut stands for a second
        for _ in range(3):
            transaction = client.pipeline()
            for key in keys * 10:
                transaction.incr(key)
            transaction.execute()
            time.sleep(0.005)  # times have milliseconds
            times.append(now())
        client.flushall()
        with repository.agent(cluster):
            pass
        assert repository.list()["gaps"] == []
        for number, at in enumerate(times, 1):
            repository.restore(cluster, "--at", at, "-k", "default", "--as", f"past{number}", "--yes")
            assert client_of(cluster, db=f"past{number}").mget(keys) == [b"%d0" % number] * 8
        repository.restore(fresh, "--at", times[1], "--yes")
        assert client_of(fresh).mget(keys) == [b"20"] * 8


def test_a_time_whose_log_is_not_stored_is_a_gap():
    with Cluster(1) as cluster, Repository() as repository:
        with repository.agent(cluster):
            client_of(cluster).set("key", "old")
        cluster.ctl("group", "add")
        client_of(cluster).set("key", "new")
        time.sleep(2.1)  # a shorter time is no gap
        at = now()
        with repository.agent(cluster):
            pass
        (gap,) = repository.list()["gaps"]
        assert gap["from"] < at[:23] < gap["until"]
        assert "is in a gap" in repository.restore(cluster, "--at", at, "-k", "default", "--yes", code=1)


def test_keys_written_since_a_flush_are_named_and_their_old_values_stored_beside_them():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Repository() as repository:
        client, jobs = client_of(cluster), [b"job %30d" % i for i in range(5000)]
        with repository.agent(cluster), contextlib.ExitStack() as load:
            fill(client, 300)
            client.rpush("jobs", *jobs)
            client.hset("hash", mapping={str(i): i for i in range(20_000)})
            client.sadd("set", *range(1000))
            client.zadd("ranks", {"a": 1})
            client.xadd("stream", {"a": 1})
            client.mset({"same": 1, "count": 100})
            client.hset("swapped", mapping={"a": 1, "b": 2})
            client.flushall()
            client.rpush("jobs", "new")
            client.hset("swapped", mapping={"a": 2, "b": 1})
            client.mset({"same": 1, "count": 1, "old:count": "the application's"})
            load.enter_context(writers(cluster))  # a restore waits for a new cut
            said = repository.restore(cluster, "--until-flush", "--yes")
            assert "'jobs' in keyspace default: NOT RESTORED" in said and "'count'" in said, said
            assert "'same'" not in said and "'swapped'" in said and "Kept 4 keys" in said, said
            for _ in range(2):
                said = repository.restore(cluster, "--until-flush", "--beside", "old:", "--yes")
                assert "the old value is in 'old:jobs'" in said, said
                assert sorted(client.keys("old:*")) == b"old:count old:jobs old:old:count old:swapped".split(), said
            assert client.lrange("old:jobs", 0, -1) == jobs and client.lrange("jobs", 0, -1) == [b"new"]
            assert client.mget("count", "old:count", "old:old:count") == [b"1", b"the application's", b"100"]
            client.execute_command("FT.CREATE all SCHEMA mail TAG UNIQUE")
            assert "unique index all" in repository.restore(cluster, "--until-flush", "--beside", "x", "--yes", code=1)


def test_a_large_backup_from_after_a_flush_is_not_taken_for_empty():
    with Cluster(1) as cluster, Cluster(1) as fresh, Repository() as repository:
        client = client_of(cluster)
        with repository.agent(cluster):
            client.set("old", 1)
            client.flushall()
            for number in range(20):
                client.set(f"large{number}", bytes([number]) * (1 << 20))
        repository.restore(fresh, "--yes")
        assert client_of(fresh).dbsize() == 20


def test_a_name_that_is_too_long_for_beside_stops_no_other_key():
    with Cluster(1) as cluster, Repository() as repository:
        client, long = client_of(cluster), "k" * 65_535
        client.mset({long: "old", **{f"{letter}{i}": i for letter in "az" for i in range(1500)}})
        repository.create(cluster)
        client.flushall()
        client.mset({long: "new", "z1": "new"})
        said = repository.restore(cluster, "-k", "default", "--beside", "old:", "--yes", code=1)
        assert "Restored 2999 keys" in said.replace(",", ""), said[-500:]
        assert "NOT RESTORED" in said and "too long" in said, said[-500:]
        assert client.dbsize() == 3002 and client.mget(long, "old:z1") == [b"new", b"1"]


def test_an_agent_that_cannot_store_its_last_cut_fails():
    with Cluster(1) as cluster, Repository() as repository:
        agent = types.SimpleNamespace(cluster=cluster)
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(1 << 20))
        with repository.process(["backup", "run"], cluster, env={**os.environ, **agent.environment}) as process:
            wait_for("a first cut", lambda: "-> following" in repository.log.read_text())
            client_of(cluster).set("large", os.urandom(2 << 20))
            wait_for("the error", lambda: "needs more space" in repository.log.read_text())
            process.terminate()
            assert process.wait(30) == 1 and "storing a last cut" in repository.log.read_text()


def test_an_agent_follows_a_standby_that_has_started_alone():
    with pair("async") as (cluster, primary, standby), Repository() as repository:
        with repository.agent(types.SimpleNamespace(nodes=[primary])):
            await_tool(standby)
            standby.kill()
            primary.kill()
            standby.start()
            wait_for("the standby", standby.status)
            await_tool(standby)
            fail_over(cluster, "--accept-loss", "--wait")
            wait_for("a new timeline", lambda: repository.log.read_text().count("-> following") == 2)


def test_hashes_whose_fields_have_all_expired_neither_fail_a_restore_nor_replace_a_key():
    with Cluster(1) as cluster, Repository() as repository, Cluster(1) as fresh:
        client, fields = client_of(cluster), {f"field{i}": "v" * 100 for i in range(2000)}
        fill(client, 30_000)
        client.hset("partly", "stays", 1)
        for millis in (1500, 6000, 24_000):  # until the fields outlive the backup
            for key in ("small", "large", "partly"):
                client.hset(key, mapping=fields if key == "large" else {"field0": 1})
                client.execute_command("HPEXPIRE", key, millis, "FIELDS", len(fields), *fields)
            repository.create(cluster)
            if client.exists("small"):
                break
        wait_for("the expiry", lambda: client.exists("small", "large") == 0 and client.hlen("partly") == 1)
        repository.restore(fresh, "--yes")
        assert client_of(fresh).dbsize() == 30_001 and client_of(fresh).hgetall("partly") == {b"stays": b"1"}
        client.set("small", "new")
        repository.restore(cluster, "--prefix", "small", "--existing", "replace", "--yes")
        assert client.get("small") == b"new"


def test_an_agent_prunes_a_full_repository_and_outlives_one_that_stays_full():
    with Cluster(1) as cluster, Repository() as repository:
        client, agent = client_of(cluster), types.SimpleNamespace(cluster=cluster)
        client.set("large", os.urandom(200_000))
        for _ in range(3):
            repository.create(cluster)
        used = sum(path.stat().st_blocks * 512 for path in repository.objects.rglob("*") if path.is_file())
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(used))
        with repository.agent(cluster, "--keep", "1ms", env={**os.environ, **agent.environment}) as process:
            assert "No space left" in repository.log.read_text() and len(repository.list()["spans"]) <= 2
            (repository.objects / "FOREIGN").write_bytes(bytes(used))
            written = now()
            client.set("key", "written while the disk is full")
            tries = set()  # each one makes and removes a temporary file
            wait_for("several tries", lambda: tries.add(repository.objects.stat().st_mtime_ns) or len(tries) > 4)
            assert process.poll() is None and repository.list()["spans"][-1]["newest_cut"] < written
            (repository.objects / "FOREIGN").unlink()
        assert "All is well" in repository.backup("verify")
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert client_of(cluster, db="copy").get("key") == b"written while the disk is full"


def test_a_log_that_fills_the_repository_can_be_pruned():
    with Cluster(1) as cluster, Repository() as repository:
        client, agent = client_of(cluster), types.SimpleNamespace(cluster=cluster)
        client.set("large", os.urandom(300_000))
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(4 << 20))
        with repository.agent(cluster, "--keep", "2s", interval="20ms", env={**os.environ, **agent.environment}):
            for step in range(32):
                written = now()
                client.mset({"large": os.urandom(300_000), "step": step})
                wait_for("a cut", lambda since=written: repository.list()["spans"][-1]["newest_cut"] >= since, 30)
        assert "All is well" in repository.backup("verify")
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert client_of(cluster, db="copy").get("step") == b"31"


def test_an_agent_that_catches_up_leaves_room_for_new_snapshots():
    with Cluster(1) as cluster, Repository() as repository:
        client, agent = client_of(cluster), types.SimpleNamespace(cluster=cluster)
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(30 << 20))
        client.set("large", os.urandom(1 << 20))
        with repository.agent(cluster, "--keep", "1d", env={**os.environ, **agent.environment}):
            pass
        for step in range(50):
            client.mset({"large": os.urandom(1 << 20), "step": step})
        with repository.agent(cluster, "--keep", "1d", env={**os.environ, **agent.environment}):
            assert "leaving a gap" in repository.log.read_text() and len(repository.list()["spans"]) == 2
        repository.backup("prune", "--keep", "1ms", "--yes")
        assert sum(path.stat().st_size for path in repository.objects.rglob("*")) < 12 << 20
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert client_of(cluster, db="copy").get("step") == b"49"


def test_an_agent_leaves_no_gap_for_snapshots_that_would_not_fit():
    with Cluster(1) as cluster, Repository() as repository:
        client, agent = client_of(cluster), types.SimpleNamespace(cluster=cluster)
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(46 << 20))
        for step in range(20):
            client.set(f"old{step}", os.urandom(1 << 20))
        with repository.agent(cluster, "--keep", "1d", env={**os.environ, **agent.environment}):
            pass
        for step in range(12):
            client.set(f"new{step}", os.urandom(1 << 20))
        with repository.agent(cluster, "--keep", "1d", env={**os.environ, **agent.environment}):
            assert len(repository.list()["spans"]) == 1
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert client_of(cluster, db="copy").dbsize() == 32


def test_space_that_the_log_has_not_taken_causes_no_snapshots():
    with Cluster(1) as cluster, Repository() as repository:
        client, agent = client_of(cluster), types.SimpleNamespace(cluster=cluster)
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(30 << 20))
        with repository.agent(cluster, "--keep", "1d", interval="20ms", env={**os.environ, **agent.environment}):
            for step in range(4):
                written = now()
                client.set("step", step)
                wait_for("a cut", lambda since=written: repository.list()["spans"][-1]["newest_cut"] >= since, 30)
                (repository.objects / "ballast").write_bytes(bytes(20 << 20))
            assert "fills up" not in repository.log.read_text()


def test_prune_keeps_the_last_good_backup():
    with Cluster(1) as cluster, Repository() as repository:
        client_of(cluster).set("key", "value")
        repository.create(cluster)
        repository.create(cluster)
        piece = max(repository.objects.glob("base/*-1-*/*"))
        piece.write_bytes(piece.read_bytes()[:-1])
        assert "the only good ones" in repository.backup("prune", "--keep", "1ms", "--yes", code=1)
        assert len(repository.list()["spans"]) == 2
        repository.create(cluster)
        repository.backup("prune", "--keep", "1ms", "--yes")
        assert "All is well" in repository.backup("verify")


def test_a_whole_restore_meets_an_index_that_the_application_has_created():
    with Cluster(1) as cluster, Repository() as repository, Cluster(1) as fresh:
        create = "FT.CREATE users PREFIX 1 user: SCHEMA mail TAG"
        client_of(cluster).execute_command(create)
        client_of(cluster).hset("user:1", "mail", "ada")
        repository.create(cluster)
        client = client_of(fresh)
        client.execute_command(create + " age NUMERIC")
        assert "drop it first" in repository.restore(fresh, "--yes", code=1)
        client.execute_command("FT.DROPINDEX users")
        client.execute_command(create)
        repository.restore(fresh, "--yes")
        assert client.execute_command("FT.SEARCH", "users", "@mail:{ada}", "NOCONTENT") == [1, b"user:1"]


def test_an_agent_writes_nothing_into_the_mount_point_of_a_lost_disk():
    with Cluster(1) as cluster, Repository() as repository:
        away = repository.dir / "away"
        with repository.agent(cluster):
            repository.objects.rename(away)
            repository.objects.mkdir()
            client_of(cluster).set("key", "value")
            wait_for("a warning", lambda: "is its disk mounted?" in repository.log.read_text(), 10)
            away.rename(repository.objects)  # fails unless that is empty
        assert "All is well" in repository.backup("verify")
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert client_of(cluster, db="copy").get("key") == b"value"
