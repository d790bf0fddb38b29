"""Goal: a store comes back from a backup, a failover or a recovery, or comes from etcd, and no client ever sees a
revision twice."""
import json
import shutil
import subprocess

from backups import Repository
from cluster import BIN, wait_for
from etcd_api import ALL, Client, EtcdCluster, etcdctl, prefix, refusal
from services import Etcd
from test_etcd import findings, insist
from test_etcd_logins import with_logins
from test_recovery import lose

COMPACTED = (11, "mvcc: required revision has been compacted")


def populate(client):
    client.fill(3000, b"v" * 1000)
    client.delete(**prefix(b"key/00001"))
    client.put(key=b"leased", lease=client.grant(TTL=1000, ID=5).ID)
    return client.everything()


def check_jump(client, pairs, seen):
    """Returns the new revision."""
    found = insist(client.range, **ALL)
    assert list(found.kvs) == pairs and found.header.revision > max(seen, 10**9)
    assert refusal(client.range, key=b"leased", revision=max(seen, 2)) == COMPACTED
    assert client.time_to_live(ID=5, keys=True).keys == [b"leased"]
    assert client.put(key=b"new").header.revision == found.header.revision + 1
    assert client.delete(key=b"new").deleted == 1
    return client.revision()


def test_the_revision_jumps_after_each_restore():
    with Repository() as repository:
        with EtcdCluster(1, flags=["--groups", "2"]) as cluster:
            client = cluster.client()
            pairs = populate(client)
            repository.create(cluster)
            seen = client.put(key=b"after the backup").header.revision
            assert "etcd:" in repository.restore(cluster, "-k", "etcd:default", "--as", "plain", "--yes", code=2)
            assert "--existing replace" in repository.restore(cluster, "-k", "etcd:default", "--yes", code=1)
            repository.restore(cluster, "--all-keyspaces", "--existing", "replace", "--yes")
            assert client.revision() == seen
            with client.watch() as watch:
                watch.create(**ALL)
                repository.restore(cluster, "-k", "etcd:default", "--existing", "replace", "--yes")
                assert watch.next().compact_revision > seen
            seen = check_jump(client, pairs, seen)
        with EtcdCluster(1, "rocksdb") as cluster:
            client = cluster.client()
            assert client.revision() == 1
            repository.restore(cluster, "--yes")
            assert check_jump(client, pairs, 0) > seen
            client.revoke(ID=5)
            client.compact(revision=client.delete(**ALL).header.revision, physical=True)
            client.compact(revision=client.put(key=b"last").header.revision, physical=True)
            assert client.status().dbSize < 1000


def test_the_restore_of_an_unwritten_store_says_that_it_replaces_nothing():
    with Repository() as repository, EtcdCluster(1) as cluster:
        repository.create(cluster)
        client = cluster.client()
        client.put(key=b"k")
        said = repository.restore(cluster, "-k", "etcd:default", "--existing", "replace", "--yes", code=1)
        assert "no store was replaced" in said and client.range(key=b"k").count == 1


def test_a_whole_restore_makes_an_unwritten_store_jump():
    with Repository() as repository:
        with EtcdCluster(1) as cluster:
            repository.create(cluster)
            seen = cluster.client().put(key=b"after the backup").header.revision
        with EtcdCluster(1) as cluster:
            repository.restore(cluster, "--yes")
            found = insist(cluster.client().range, **ALL)
            assert found.count == 0 and found.header.revision > max(seen, 10**9)


def test_no_door_keeps_the_passwords_from_before_a_restore():
    with Repository() as repository, EtcdCluster(flags=["--workers", "1"]) as cluster:
        first, second, _ = cluster.ports()
        Client(first).put(key=b"k")
        repository.create(cluster)

        def set_up(password):
            for step in (f"user add root:{password}", "user grant-role root root", "auth enable"):
                etcdctl(first, *step.split())
        set_up("old")
        Client(second).as_user("root", "old").range(key=b"k")
        repository.restore(cluster, "-k", "etcd:default", "--existing", "replace", "--yes")
        set_up("new")
        assert refusal(Client(second).authenticate, name="root", password="old")[0] == 3
        assert Client(second).as_user("root", "new").range(key=b"k").count == 1


def test_the_revision_jumps_after_a_failover_that_loses_writes():
    with EtcdCluster(1) as cluster:
        primary, standby = cluster.nodes[0], cluster.join("n2", "standby")
        cluster.ctl("replication", "status", "--wait")
        pairs = populate(cluster.client())
        assert insist(cluster.client(standby).everything) == pairs
        standby.kill()
        seen = cluster.client().put(key=b"lost").header.revision
        primary.kill()
        wait_for("the standby", standby.start().status)
        cluster.ctl("promote", "n2", "--force", "--accept-loss", "--yes")
        check_jump(cluster.client(standby), pairs, seen)


def test_the_revision_jumps_after_a_recovery():
    with EtcdCluster() as cluster:
        *lost, survivor = cluster.nodes
        client = cluster.client(survivor)
        pairs = populate(client)
        with client.watch() as watch:
            seen = watch.create(**ALL).header.revision
            lose(cluster, lost)
            cluster.ctl("recover", "--keep", "n3", "--yes")
            assert watch.next().compact_revision > seen
        check_jump(client, pairs, seen)


def test_an_operator_bumps_a_disk_that_was_rolled_back():
    with EtcdCluster(1) as cluster:
        node, client = cluster.nodes[0], cluster.client()
        pairs = populate(client)
        node.terminate()
        shutil.copytree(node.data, cluster.dir / "copy")
        node.start()
        seen = insist(client.put, key=b"lost").header.revision
        node.terminate()
        shutil.rmtree(node.data)
        shutil.move(cluster.dir / "copy", node.data)
        node.start()
        cluster.wait_ready()
        assert "--yes" in cluster.ctl("etcd", "bump", ok=False)
        assert "no etcd store" in cluster.ctl("etcd", "bump", "x", "--yes", ok=False)
        cluster.ctl("etcd", "bump", "--yes")
        check_jump(client, pairs, seen)
        assert "etcd/bump" in cluster.ctl("audit")


def test_a_snapshot_is_imported():
    with EtcdCluster(1) as old, EtcdCluster(1) as new:
        pairs, file = populate(old.client()), old.dir / "snapshot"
        seen = old.client().revision()
        with_logins(old.ports()[0])
        etcdctl(old.ports(), "--user=root:r", "snapshot", "save", file)
        whole = file.read_bytes()
        for broken in (whole[:-1], whole[:5000] + b"x" + whole[5001:], whole[:30], b"", b"no snapshot"):
            (old.dir / "broken").write_bytes(broken)
            new.ctl("import", "--store", "default", str(old.dir / "broken"), ok=False)
        assert "--store" in new.ctl("import", str(file), ok=False)
        assert "has keys" in old.ctl("import", "--store", "default", str(file), ok=False)
        new.ctl("import", "--store", "default", str(file))
        assert refusal(new.client().revision) == (3, "user name is empty")
        check_jump(new.client().as_user("root", "r"), pairs, seen)


def test_each_import_of_a_snapshot_jumps_further():
    with EtcdCluster(1) as cluster:
        client, file = cluster.client(), cluster.dir / "snapshot"
        cluster.ctl("etcd", "bump", "--yes")
        pairs = populate(client)
        etcdctl(cluster.ports(), "snapshot", "save", file)
        for _ in range(2):
            cluster.ctl("etcd", "bump", "--yes")
        seen = client.revision()
        for _ in range(2):
            with EtcdCluster(1) as other:
                other.ctl("import", "--store", "default", str(file))
                seen = check_jump(other.client(), pairs, seen)


def test_a_cut_over_fails_while_etcd_has_a_writer():
    with Etcd() as etcd, EtcdCluster(1) as cluster:
        source = Client(etcd.port)
        with subprocess.Popen([BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}", "import",
                               "--follow", f"etcd://{etcd.address}", "--cut-over"], stderr=subprocess.PIPE) as importer:
            wait_for("its end", lambda: source.put(key=b"k") and importer.poll() is not None, 90)
            assert b"still changes" in importer.stderr.read()
        assert "being imported" in refusal(cluster.client().revision)[1]
        assert findings(cluster).count("etcd_store_importing") == 1


def test_a_cut_over_keeps_no_lease_that_has_ended_meanwhile():
    with Etcd() as etcd, EtcdCluster(1) as cluster:
        source = Client(etcd.port)
        for lease in (1, 2, 3, 4):
            source.grant(TTL=100, ID=lease)
        source.lock(name=b"lost", lease=1)
        source.lock(name=b"kept", lease=4)

        def cut_over():
            return subprocess.Popen([BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}", "import",
                                     "--follow", f"etcd://{etcd.address}", "--cut-over"], stdout=subprocess.DEVNULL)
        with cut_over() as interrupted:
            status = ("-o", "json", "etcd", "status")
            wait_for("the leases", lambda: json.loads(cluster.ctl(*status))["stores"][0]["leases"] == 4, 60)
            interrupted.kill()
        for lease in (1, 2, 3):
            source.revoke(ID=lease)
        revision = source.put(key=b"again", lease=source.grant(TTL=1000, ID=3).ID).header.revision
        with cut_over() as importer:
            assert importer.wait(60) == 0
        copy = cluster.client()
        assert {each.ID: copy.time_to_live(ID=each.ID).grantedTTL for each in copy.leases().leases} == {3: 1000, 4: 100}
        assert copy.everything() == source.everything() and copy.revision() == revision


def test_a_cut_over_fails_if_the_copy_has_keys_that_the_source_lacks():
    with Etcd() as etcd, EtcdCluster(1) as cluster:
        source, command = Client(etcd.port), ["import", "--follow", f"etcd://{etcd.address}"]
        source.put(key=b"a")
        revision = source.put(key=b"b").header.revision
        with subprocess.Popen(["timeout", "120", BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}",
                               *command], stdout=subprocess.DEVNULL) as follower:
            status = ("-o", "json", "etcd", "status")
            wait_for("the copy", lambda: json.loads(cluster.ctl(*status))["stores"][0]["revision"] == revision, 60)
            follower.terminate()
        # A wiped etcd has the same id, and here it comes to the same revision.
        etcd.end()
        shutil.rmtree(etcd.dir / "data")
        etcd.start().wait_ready()
        source = Client(etcd.port)
        source.put(key=b"c")
        assert source.delete(key=b"c").header.revision == revision
        assert "differs from the source at the key a" in cluster.ctl(*command, "--cut-over", ok=False)
        assert "being imported" in refusal(cluster.client().revision)[1]


def test_a_running_etcd_is_imported_with_its_revisions():
    with Etcd() as etcd, EtcdCluster() as cluster:
        populate(Client(etcd.port))
        Client(etcd.port).fill(8, b"v" * 1_000_000, name=b"large/")
        with_logins(etcd.port)
        source, copy = Client(etcd.port).as_user("root", "r"), cluster.client()
        (cluster.dir / "password").write_text("r\n")
        command = ["import", "--follow", f"etcd://root@{etcd.address}",
                   "--source-password-file", f"{cluster.dir}/password"]
        assert "user name is empty" in cluster.ctl("import", "--follow", f"etcd://{etcd.address}", ok=False)

        def state():
            return json.loads(cluster.ctl("-o", "json", "etcd", "status"))["stores"][0]

        def follow():
            return subprocess.Popen(["timeout", "120", BIN / "fluxctl", "--endpoints",
                                     f"127.0.0.1:{cluster.nodes[0].http}", *command], stdout=subprocess.DEVNULL)

        def change(name):
            source.fill(200, b"changed", first=500, name=name)
            return source.delete(**prefix(name + b"000005")).header.revision
        with follow() as follower:
            revision = change(b"key/")
            wait_for("the events", lambda: state()["revision"] == revision, 60)
            follower.terminate()
        assert state()["importing"] and "being imported" in refusal(copy.put, key=b"k")[1]
        source.compact(revision=change(b"other/"))
        assert "--cancel" in cluster.ctl(*command, ok=False)
        cluster.ctl("import", "--store", "default", "--cancel", "--yes")
        assert copy.revision() == 1

        with follow() as follower:
            wait_for("a new copy", lambda: state()["keys"] == source.range(**ALL, count_only=True).count, 60)
            wait_for("the events", lambda r=change(b"third/"): state()["revision"] == r, 60)
            cluster.nodes[2].kill()
            revision = change(b"fourth/")
            assert "ann" in cluster.ctl(*command, "--cut-over")
            assert follower.wait(30) == 0
        copy.as_user("root", "r")
        assert copy.everything() == source.everything() and copy.revision() == revision
        assert copy.range(**ALL, revision=revision - 2).kvs == source.range(**ALL, revision=revision - 2).kvs
        with copy.watch() as ours, source.watch() as theirs:
            for watch in (ours, theirs):
                watch.create(**ALL, start_revision=revision - 2, prev_kv=True)
            assert ours.events_through(revision) == theirs.events_through(revision)
        assert copy.time_to_live(ID=5, keys=True).keys == [b"leased"] and copy.time_to_live(ID=5).TTL > 900
        role = ("--user=root:r", "role", "get", "app")
        assert etcdctl(cluster.ports(), *role) == etcd.control(*role)
        assert copy.put(key=b"next").header.revision == revision + 1
