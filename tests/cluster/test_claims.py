"""Goal: a tool's word holds when one acts on it. The tests run advised commands as they are printed, restore the
backups that look fresh, and stop the nodes that may stop."""
import contextlib
import json
import os
import re
import shutil
import subprocess
import time
import types
import unittest.mock

import redis

from backups import Repository, contents, endpoints, fill, fluxkv
from buckets import KEY, ROLE, SECRET, Bucket
from cluster import BIN, Cluster, http, wait_for
from etcd_api import EtcdCluster
from test_backup import client_of
from test_full_disks import small_disks
from test_startup import preload


def shell(cluster, command, repository=None):
    """Runs a line as an operator does who has set the usual variables. Returns its exit code and all that it says."""
    variables = {"PATH": f"{BIN}:{os.environ['PATH']}", "FLUXCTL_ENDPOINTS": ",".join(
        f"127.0.0.1:{node.http}" for node in cluster.running())}
    if repository:
        variables |= {"FLUXKV_BACKUP_REPOSITORY": repository.flags[0],
                      "FLUXKV_BACKUP_KEY_FILE": str(repository.flags[2])}
    done = subprocess.run(["sh", "-c", command], env=variables, cwd=cluster.dir, capture_output=True, text=True,
                          timeout=240)
    return done.returncode, done.stdout + done.stderr


def follow(cluster, command, repository=None):
    """Also follows the advice to add --yes. The command must succeed."""
    code, said = shell(cluster, command, repository)
    if "add --yes" in said:
        code, said = shell(cluster, command + " --yes", repository)
    assert code == 0, (command, said)
    return said


def findings(cluster):
    answer = json.loads(http("GET", cluster.running()[0].http, "/cluster/findings", timeout=30)[1])
    return {each["kind"]: each for each in answer["findings"]}


def has_age(cluster):
    return "\nfluxkv_backup_age_seconds " in http("GET", cluster.running()[0].http, "/metrics")[1]


@contextlib.contextmanager
def registered():
    """Yields a node that has registered itself in its own etcd store."""
    cluster = EtcdCluster(1)
    cluster.flags += ["--etcd", f"127.0.0.1:{cluster.nodes[0].etcd}"]
    with cluster:
        wait_for("the registration", cluster.client().everything)
        yield cluster


def test_an_emptied_store_and_a_dropped_keyspace_lead_to_an_earlier_time():
    with Repository() as repository, registered() as cluster:
        client_of(cluster).set("other", "v")
        cluster.client().put(key=b"/app/old", value=b"v")
        cluster.ctl("keyspace", "create", "shop")
        repository.create(cluster)
        cluster.client().delete(key=b"/app/old")
        cluster.ctl("keyspace", "drop", "shop", "--yes")
        repository.create(cluster)
        cluster.client().put(key=b"/app/new", value=b"v")
        for keyspace in ("etcd:default", "shop"):
            assert "earlier time with --at" in repository.restore(cluster, "-k", keyspace, "--existing", "replace",
                                                                  "--yes", code=1)
        assert cluster.client().range(key=b"/app/new").kvs


def test_a_cluster_that_is_founded_anew_neither_prunes_nor_refuses_its_old_backup():
    with Repository() as repository:
        with registered() as old:
            fill(client_of(old), 1000)
            old.client().put(key=b"/app/setting", value=b"kept")
            repository.create(old)
            expected = contents(old)
        with registered() as new:
            for _ in range(3):
                repository.create(new)
            pruned = repository.backup("prune", "--keep", "1ms", "--yes")
            assert "All is well" in repository.backup("verify", "--replay") and len(repository.list()["spans"]) == 2
            repository.restore(new, "--yes")
            assert contents(new) == expected and new.client().range(key=b"/app/setting").kvs[0].value == b"kept"
            repository.create(new)
            follow(new, "fluxkv backup prune --keep 1ms " + re.search(r"--drop-timeline \w+", pruned)[0], repository)
            assert "All is well" in repository.backup("verify", "--replay") and len(repository.list()["spans"]) == 2
            with Cluster(1) as fresh:
                repository.restore(fresh, "--yes")
                assert contents(fresh) == expected


def test_a_restore_shows_histories_that_compete():
    with Repository() as repository:
        with Cluster(1) as old:
            fill(client_of(old), 1000)
            repository.create(old)
        with Cluster(1) as new:
            client_of(new).set("first", "key")
            with repository.agent(new):
                repository.backup("prune", "--keep", "1ms", "--yes")
                said = repository.restore(new, "--all-keyspaces", "--yes", code=1)
                (other,) = [line.split()[:2] for line in said.splitlines() if "ends at" in line and "own" not in line]
                late = ["--all-keyspaces", "--at", "2100-01-01T00:00:00Z", "--yes"]
                assert other[1] in repository.restore(new, *late, code=1)
                client_of(new).flushdb()
                wait_for("the flush", lambda: repository.list()["flushes"])
                assert other[1] in repository.restore(new, "-k", "default", "--yes", code=1)
                repository.restore(new, "--all-keyspaces", *other, "--yes")
            assert client_of(new).dbsize() == 1000


def test_prune_keeps_a_good_backup_of_every_earlier_cluster():
    with Repository() as repository:
        for number in range(3):
            with Cluster(1) as cluster:
                client_of(cluster).set("cluster", number)
                repository.create(cluster)
                earlier = set(repository.objects.glob("base/*/*"))
                repository.create(cluster)
                if number == 0:
                    piece = max(set(repository.objects.glob("base/*/*")) - earlier)
        piece.rename(repository.dir / "away")
        assert "--drop-timeline" in repository.backup("prune", "--keep", "1ms", "--yes", code=1)
        (repository.dir / "away").rename(piece)
        for _ in range(2):
            repository.backup("prune", "--keep", "1ms", "--yes")
        spans = repository.list()["spans"]
        for number in range(3):
            with Cluster(1) as fresh:
                repository.restore(fresh, "--timeline", spans[number]["timeline"], "--yes")
                assert client_of(fresh).get("cluster") == b"%d" % number


def test_an_undo_finds_a_keyspace_that_was_made_again():
    with Cluster(1) as cluster, Repository() as repository:
        cluster.ctl("keyspace", "create", "shop")
        fill(client_of(cluster, db="shop"), 50)
        with repository.agent(cluster):
            client_of(cluster, db="shop").flushdb()
            wait_for("the flush", lambda: repository.list()["flushes"])
            cluster.ctl("keyspace", "drop", "shop", "--yes")
            cluster.ctl("keyspace", "create", "shop")
            repository.restore(cluster, "--until-flush", "-k", "shop", "--yes")
        assert client_of(cluster, db="shop").dbsize() == 50


def test_an_undo_takes_the_flush_of_its_keyspace():
    with Cluster(1) as cluster, Repository() as repository, repository.agent(cluster):
        zero, one = client_of(cluster), client_of(cluster, db=1)
        for client in (zero, one, client_of(cluster, db=2)):
            fill(client, 50)
        zero.flushdb()
        time.sleep(10.5)  # nearer flushes are undone together
        one.flushdb()
        assert "no flush of keyspace 2" in repository.restore(cluster, "--until-flush", "-k", "2", "--yes", code=1)
        assert "has none of" in repository.restore(cluster, "-k", "1", "--yes", code=1)
        cluster.ctl("keyspace", "eviction", "default", "allkeys-lru")
        said = repository.restore(cluster, "--until-flush", "-k", "0", "--yes")
        assert (zero.dbsize(), one.dbsize()) == (50, 0) and "evicts" in said and "none is deleted" not in said, said


def test_the_advice_after_a_dropped_group_brings_back_its_keys_and_its_etcd_store():
    with EtcdCluster(3, flags=["--groups", "3", "--replication", "1"]) as cluster, Repository() as repository:
        fill(client_of(cluster), 500)
        cluster.client().put(key=b"/app/setting", value=b"kept")
        expected, group = contents(cluster), cluster.shard_of("etcd:default")["group"]
        repository.create(cluster)
        with repository.agent(cluster):
            next(node for node in cluster.nodes if any(each["id"] == group for each in node.status()["groups"])).kill()
            survivors = ",".join(node.name for node in cluster.running())
            said = follow(cluster, f"fluxctl recover --keep {survivors} --drop-group {group}")
            wait_for("a cut of the new timeline",
                     lambda: len({each["timeline"] for each in repository.list()["spans"]}) == 2)
            said = follow(cluster, re.search(r"fluxkv restore .*", said)[0], repository)
            assert contents(cluster) == expected
            for flags in (re.search(r"restore it with (.*)", said)[1], "-k etcd:default --existing replace"):
                follow(cluster, "fluxkv restore " + flags, repository)
                assert cluster.client().delete(key=b"/app/setting").deleted == 1
                written = repository.list()["spans"][-1]["newest_cut"]
                wait_for("a cut", lambda since=written: client_of(cluster).incr("n") and
                         repository.list()["spans"][-1]["newest_cut"] > since)


def test_a_repository_without_a_restorable_moment_has_no_age():
    with Cluster(1) as cluster, Repository() as repository:
        client_of(cluster).set("large", os.urandom(3 << 20))
        agent = types.SimpleNamespace(cluster=cluster)
        preload(agent, "full_disk", FULL_DISK_DIR=str(repository.objects), DISK_BYTES=str(1 << 20))
        with repository.process(["backup", "run"], cluster, env={**os.environ, **agent.environment}) as process:
            wait_for("the error", lambda: "needs more space" in repository.log.read_text())
            assert not has_age(cluster) and "Nothing can be restored" in findings(cluster)["no_backup"]["title"]
            assert cluster.metric_sum("fluxkv_backup_incomplete") == 1
            process.terminate()
            assert process.wait(60) == 1


def test_an_agent_mends_a_bucket_whose_objects_expire():
    with Cluster(1) as cluster, Bucket(cluster.dir) as bucket, Repository(bucket.place()) as repository:
        client = client_of(cluster)
        fill(client, 100)
        with repository.agent(cluster):
            for number, part in enumerate(("repo/config", "repo/base/", "repo/log/", "repo/"), 1):
                with bucket.lock:
                    bucket.objects = {name: data for name, data in bucket.objects.items() if not name.startswith(part)}
                    errors = repository.log.read_text().count("no rule of expiry")
                wait_for("the alarm",
                         lambda known=errors: repository.log.read_text().count("no rule of expiry") > known)
                restore = f"fluxkv restore -k default --as copy{number} --yes"
                wait_for("a backup", lambda line=restore: shell(cluster, line, repository)[0] == 0)
                assert client_of(cluster, db=f"copy{number}").dbsize() == 100
        assert "All is well" in repository.backup("verify")


def test_an_agent_mends_an_emptied_directory_and_raises_the_alarm_for_a_lost_one():
    with Cluster(1) as cluster, Repository() as repository:
        client_of(cluster).set("key", "value")
        with repository.process(["backup", "run"], cluster, "--interval", "100ms") as process:
            wait_for("a first cut", lambda: has_age(cluster))
            for path in repository.objects.iterdir():
                shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)
            wait_for("a backup", lambda: shell(cluster, "fluxkv backup verify", repository)[0] == 0)
            repository.objects.rename(repository.dir / "away")
            wait_for("the alarm", lambda: not has_age(cluster) and "no_backup" in findings(cluster))
            process.terminate()
            assert process.wait(60) == 1


def test_an_agent_notices_what_was_lost_before_its_start_and_a_foreign_config():
    with Cluster(1) as cluster, Repository() as repository, Repository() as other:
        for number in range(30):
            client_of(cluster).set(number, os.urandom(1 << 20))
        for place in (1, -1):
            repository.create(cluster)
            newest = max(repository.objects.glob("base/*-1-*"))
            sorted(newest.iterdir())[place].unlink()
            with repository.agent(cluster):
                wait_for("a new base", lambda known=newest: max(repository.objects.glob("base/*-1-*")) > known)
                wait_for("a backup", lambda: has_age(cluster))
        with repository.process(["backup", "run"], cluster, "--interval", "100ms"):
            wait_for("a first cut", lambda: repository.log.read_text().count("-> following") > 2 and has_age(cluster))
            time.sleep(1)
            shutil.copy(other.objects / "config", repository.objects / "config")
            wait_for("the alarm", lambda: not has_age(cluster))
            wait_for("the reason", lambda: "another repository" in repository.log.read_text())
            assert not has_age(cluster)


def test_an_agent_waits_for_its_credentials():
    with Cluster(1) as cluster, Bucket(cluster.dir) as bucket, Repository(bucket.place()) as repository:
        bucket.credentials.unlink()
        with repository.process(["backup", "run"], cluster):
            wait_for("the reason", lambda: "No such file" in repository.log.read_text())
            bucket.credentials.write_text(f"{KEY}:{SECRET}\n")
            wait_for("a first cut", lambda: "-> following" in repository.log.read_text())
        (token := cluster.dir / "token").write_text(bucket.token)
        bucket.token, accepted = "not yet known", bucket.token
        place = f"s3://b/repo?endpoint={bucket.endpoint}&sts-endpoint={bucket.endpoint}"
        with unittest.mock.patch.dict(os.environ, AWS_WEB_IDENTITY_TOKEN_FILE=str(token), AWS_ROLE_ARN=ROLE):
            listing = subprocess.Popen([BIN / "fluxkv", "backup", "list", place, *repository.flags[1:]],
                                       stdout=subprocess.DEVNULL)
        wait_for("a refusal", lambda: "InvalidIdentityToken" in bucket.refusals)
        bucket.token = accepted
        assert listing.wait(60) == 0


def test_a_dropped_keyspace_comes_back_with_its_index_and_its_quota():
    with Cluster(1) as cluster, Repository() as repository:
        cluster.ctl("keyspace", "create", "shop")
        cluster.ctl("quota", "set", "shop", "--keys", "1000")
        shop = client_of(cluster, db="shop")
        shop.execute_command("FT.CREATE users SCHEMA mail TAG UNIQUE")
        shop.hset("ada", "mail", "ada")
        repository.create(cluster)
        assert "lacks what the backup has for these keys: a quota, the index users" in repository.restore(
            cluster, "-k", "shop", "--as", "copy", "--yes")
        cluster.ctl("keyspace", "drop", "shop", "--yes")
        repository.restore(cluster, "-k", "shop", "--yes")
        assert re.search(r"shop.*1,?000", cluster.ctl("quota", "list"))
        with contextlib.suppress(redis.ResponseError):
            client_of(cluster, db="shop").hset("twin", "mail", "ada")
        assert client_of(cluster, db="shop").keys() == [b"ada"]


def test_large_values_are_compared_and_shown_by_their_size():
    with Cluster(1) as cluster, Repository() as repository:
        client, value = client_of(cluster), os.urandom(1 << 20) * 100
        cluster.ctl("keyspace", "feed", "default", "on")
        client.set("shown", value[:17 << 20])
        assert str(17 << 20) in cluster.ctl("history", "shown")
        cluster.ctl("keyspace", "feed", "default", "off")
        client.set("equal", value)
        client.rename("shown", "changed")
        for _ in range(70):
            client.rpush("list", value[:1 << 20])
        repository.create(cluster)
        client.setrange("changed", 9 << 20, "other")
        said = repository.restore(cluster, "-k", "default", "--beside", "old:", "--scratch", repository.dir, "--yes")
        assert client.keys("old:*") == [b"old:changed"], said


def test_an_export_names_the_etcd_stores_that_it_lacks():
    with registered() as cluster:
        assert "etcd" not in follow(cluster, "fluxctl export first.rdb")
        cluster.client().put(key=b"/setting", value=b"1")  # it follows the registration
        assert "lacks the etcd store etcd:default" in follow(cluster, "fluxctl export second.rdb")


def test_no_node_may_stop_while_the_disk_of_another_is_full():
    with small_disks("memory", 4096, 4096, 4096) as (cluster, client):
        with open(cluster.nodes[2].data / "ballast", "wb") as ballast:
            cluster.nodes[2].terminate()
            preload(cluster.nodes[2], "full_disk", FULL_DISK_DIR=str(cluster.nodes[2].data), DISK_BYTES=str(200 << 20))
            cluster.nodes[2].start()
            cluster.wait_ready()
            while "disk_full" not in findings(cluster):
                os.posix_fallocate(ballast.fileno(), 0, os.fstat(ballast.fileno()).st_size + (4 << 20))
                time.sleep(0.05)
        assert "n3 (its disk is full)" in cluster.ctl("node", "can-stop", "n1", ok=False)
        assert "stops if one of n1 and n2 fails" in shell(cluster, "fluxctl doctor")[1]
        cluster.ctl("node", "can-stop", "n3", "--wait")
        cluster.nodes[2].terminate()
        assert client.set("key", "value")


def test_databases_can_be_made_after_a_failover_to_one_standby():
    with Cluster(3) as cluster:
        standby = cluster.join("n4", "standby")
        cluster.ctl("replication", "status", "--wait")
        for node in cluster.nodes[:3]:
            node.kill()
        follow(cluster, "fluxctl promote n4 --force --accept-loss --wait")
        assert redis.Redis(port=standby.resp, db=3).set("key", "value")


def test_a_preview_promises_only_what_yes_does():
    with Cluster(3) as cluster:
        cluster.ctl("keyspace", "create", "spare")
        previews = {}
        for words in ("node drain n1", "node remove n2", "node replace n1 n2", "group remove 1", "promote n3",
                      "keyspace drop default", "keyspace drop unknown", "keyspace drop spare"):
            previews[words] = "add --yes" in shell(cluster, "fluxctl " + words)[1]
            assert previews[words] == (shell(cluster, f"fluxctl {words} --yes")[0] == 0), words
        assert previews["keyspace drop spare"] and not previews["node drain n1"]


def test_a_founder_that_waits_speaks_of_no_upgrade():
    cluster = Cluster(3)
    with contextlib.ExitStack() as stack:
        stack.push(cluster.__exit__)
        wait_for("the founder", cluster.nodes[0].start().status)
        for verb in ("status", "doctor"):
            assert "upgrade" not in shell(cluster, "fluxctl " + verb)[1]


def test_the_commands_of_findings_end_them():
    with Cluster(3, flags=["--replication", "1"]) as cluster:
        client_of(cluster).set("key", "value")
        cluster.ctl("user", "create", "app", "on", "nopass", "~*", "+@write")
        cluster.ctl("user", "create", "writers", "off", "~*", "+@write")
        cluster.ctl("user", "create", "member", "on", "nopass", "as:writers")
        follow(cluster, findings(cluster)["function_rights"]["command"])
        wait_for("one writer less", lambda: "member" not in findings(cluster)["function_rights"]["title"])
        for kind in ("one_copy", "function_rights"):
            follow(cluster, findings(cluster)[kind]["command"])
            wait_for(f"the end of {kind}", lambda kind=kind: kind not in findings(cluster))
        command = findings(cluster)["no_backup"]["command"].replace("&& ", "&& exec ")
        agent = subprocess.Popen(["sh", "-c", command], cwd=cluster.dir, env={"PATH": f"{BIN}:{os.environ['PATH']}"},
                                 stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            wait_for("a backup", lambda: "no_backup" not in findings(cluster))
        finally:
            agent.kill()
            agent.wait()
        with Cluster(1) as fresh:
            fluxkv("restore", "file:backups", "--key-file", "backup.key", "--connect", endpoints(fresh), "--yes",
                   cwd=cluster.dir)
            assert client_of(fresh).get("key") == b"value"
        for node in cluster.nodes[1:]:
            node.kill()
        follow(cluster, wait_for("the finding", lambda: findings(cluster).get("no_quorum"))["command"])
        assert client_of(cluster).set("key", "again")
