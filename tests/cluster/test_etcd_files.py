"""Goal: a store comes from etcd and goes back by files, with its revisions, its history, its leases and its users."""
import hashlib
import random
import re
import struct
import subprocess
import threading

from cluster import BIN, ROOT
from etcd_api import ALL, Client, EtcdCluster, etcdctl, kv, prefix, refusal
from services import Etcd
from test_etcd import insist
from test_etcd_logins import with_logins


def restored(file):
    """Returns an etcd that is to start from a snapshot."""
    etcd = Etcd()
    etcdctl(etcd.port, "snapshot", "status", file)
    etcdctl(etcd.port, "snapshot", "restore", file, f"--data-dir={etcd.dir}/data")
    etcd.keys = lambda: None  # it may want a login
    return etcd


def work(client, chance, steps):
    leases = [client.grant(ID=chance.randrange(-2**63, 2**63), TTL=chance.randrange(900, 9_000)).ID for _ in range(3)]
    for _ in range(steps):
        keys = sorted({b"%c/%d" % (chance.choice(b"\0ak\xff"), chance.randrange(300))
                       for _ in range(chance.randrange(9))})
        if keys and chance.random() < 0.1:
            client.delete(key=keys[0], range_end=keys[0] + b"\xff")
            continue
        client.txn(success=[{"request_put": {"key": key, "lease": chance.choice([0, 0, *leases]),
                                             "value": chance.randbytes(chance.choice((0, 9, 900, 5_000, 20_000)))}}
                            for key in keys])


def contents(client, compacted):
    """All that a client can learn of the keys, of their past, and of the leases."""
    revision = client.revision()
    with client.watch() as watch:
        watch.create(**ALL, start_revision=compacted + 1, prev_kv=False)
        events = watch.events_through(revision) if revision > compacted else []
    lists = [list(client.range(**ALL, revision=each).kvs)
             for each in (compacted, (compacted + revision) // 2, revision)]
    leases = {lease.ID: client.time_to_live(ID=lease.ID, keys=True) for lease in client.leases().leases}
    assert compacted == 1 or "compacted" in refusal(client.range, key=b"k", revision=compacted - 1)[1]
    return revision, events, lists, {number: (each.grantedTTL, sorted(each.keys)) for number, each in leases.items()}


def test_a_store_goes_from_etcd_to_fluxkv_and_back():
    for seed, engine in enumerate(("memory", "rocksdb")):
        chance = random.Random(seed)
        with Etcd() as first, EtcdCluster(1, engine, ["--etcd-keep-history", "all"]) as cluster:
            file, port, client, compacted = cluster.dir / "snapshot", cluster.ports()[0], Client(first.port), 1
            work(client, chance, 400)
            if seed:
                client.compact(revision=(compacted := client.revision() - 100))
            with_logins(first.port)
            expected = contents(client.as_user("root", "r"), compacted)
            etcdctl(first.port, "--user=root:r", "snapshot", "save", file)
            assert "etcd bump" in cluster.ctl("import", "--store", "default", str(file))
            assert refusal(cluster.client().revision) == (3, "user name is empty")
            client = cluster.client().as_user("root", "r")
            assert contents(client, compacted) == expected
            assert refusal(cluster.client().as_user("ann", "a").put, key=b"one") == (7, "permission denied")

            work(client, chance, 400)
            etcdctl(port, "--user=root:r", "user", "add", "bob:b")
            etcdctl(port, "--user=root:r", "user", "add", "long:" + "p" * 80)
            if not seed:
                client.compact(revision=(compacted := client.revision() - 100), physical=True)
            assert "--replace" in cluster.ctl("export", "--store", "default", str(file), ok=False)
            assert "passwd': long." in cluster.ctl("export", "--store", "default", "--replace", str(file))
            assert file.stat().st_mode & 0o077 == 0
            with restored(file) as second:
                token = insist(Client(second.port).authenticate, name="root", password="r").token
                back = Client(second.port, [("token", token)])
                assert contents(back, compacted) == contents(client, compacted)
                assert Client(second.port).authenticate(name="bob", password="b").token
                ann = Client(second.port).as_user("ann", "a")
                assert ann.put(key=b"app/a") and refusal(ann.put, key=b"one") == (7, "permission denied")
                # Every page of the file must bear changes.
                work(back, chance, 100)
                back.compact(revision=back.delete(**ALL).header.revision, physical=True)
                etcdctl(second.port, "--user=root:r", "defrag")


def test_the_deletions_of_the_compacted_revision_and_a_jump_go_through_a_file():
    with EtcdCluster(1) as old, EtcdCluster(1) as new:
        client, file = old.client(), old.dir / "snapshot"
        old.ctl("export", "--store", "default", str(file))
        with restored(file) as etcd:
            assert insist(Client(etcd.port).range, **ALL).header.revision == 1
        old.ctl("etcd", "bump", "--yes")
        client.fill(3, b"v")
        revision = client.delete(**prefix(b"key/")).header.revision
        client.compact(revision=revision, physical=True)
        old.ctl("export", "--store", "default", "--replace", str(file))
        with restored(file) as etcd:
            assert insist(Client(etcd.port).put, key=b"k").header.revision == revision + 1
        new.ctl("import", "--store", "default", str(file))
        with new.client().watch() as watch:
            assert watch.create(**ALL, start_revision=revision).header.revision == revision
            assert [event.type for event in watch.next().events] == [kv.Event.DELETE] * 3
        assert not new.client().everything()


def test_an_export_has_one_revision_while_clients_write_and_compact():
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        client, file, is_over = cluster.client(), cluster.dir / "snapshot", threading.Event()
        client.fill(20_000, b"v" * 2_000)

        def write():
            for number in range(1_000_000):
                both = [{"request_put": {"key": key, "value": b"%d" % number}} for key in (b"a", b"z")]
                client.compact(revision=client.txn(success=both).header.revision, physical=number % 100 == 99)
                if is_over.is_set():
                    return
        writer = threading.Thread(target=write)
        writer.start()
        try:
            cluster.ctl("export", "--store", "default", str(file))
        finally:
            is_over.set()
            writer.join()
        with restored(file) as etcd:
            pairs = insist(Client(etcd.port).range, **ALL).kvs
            assert len(pairs) == 20_002 and pairs[0].value == pairs[-1].value


def test_a_damaged_file_changes_nothing():
    chance = random.Random(1)
    with Etcd() as etcd, EtcdCluster(1) as cluster:
        file = cluster.dir / "snapshot"
        work(Client(etcd.port), chance, 60)
        etcdctl(etcd.port, "snapshot", "save", file)
        whole, pages = file.read_bytes(), file.read_bytes()[:-32]

        def with_checksum(body):
            return body + hashlib.sha256(body).digest()
        for broken, advice in ((pages, "no checksum"), (whole[:-1], "damaged"), (whole[:20], "damaged"),
                               (whole[:9000] + b"?" + whole[9001:], "damaged"),
                               (with_checksum(pages[:16384]), "cut off"),
                               (with_checksum(pages[:8192] + bytes(len(pages) - 8192)), "damaged")):
            file.write_bytes(broken)
            assert advice in cluster.ctl("import", "--store", "default", str(file), ok=False)
        assert cluster.client().put(key=b"k").header.revision == 2
        file.write_bytes(whole)
        assert "--store" in cluster.ctl("import", str(file), ok=False)
        assert "has keys" in cluster.ctl("import", "--store", "default", str(file), ok=False)
        assert "no etcd store" in cluster.ctl("export", "--store", "none", str(cluster.dir / "out"), ok=False)
        assert not subprocess.check_output(["find", cluster.dir, "-name", "out*", "-o", "-name", "fluxkv-export-*"])


def test_an_import_names_the_keys_whose_lease_the_file_lacks():
    with Etcd() as etcd, EtcdCluster(1) as cluster:
        file, client = cluster.dir / "snapshot", Client(etcd.port)
        client.put(key=b"orphan", value=b"value", lease=client.grant(ID=7, TTL=900).ID)
        etcdctl(etcd.port, "snapshot", "save", file)
        pages = file.read_bytes()[:-32].replace(b"value\x30\x07", b"value\x30\x08")
        file.write_bytes(pages + hashlib.sha256(pages).digest())
        told = cluster.ctl("import", "--store", "default", str(file))
        assert "lacks the leases of 1 keys" in told and "orphan" in told


def test_a_long_import_tells_how_far_it_is():
    with Etcd() as etcd, EtcdCluster(1) as cluster:
        node, file, library, dials = cluster.nodes[0], *(cluster.dir / name for name in ("db", "slow_disk.so", "dials"))
        Client(etcd.port).fill(12, b"v" * 300_000)
        etcdctl(etcd.port, "snapshot", "save", file)
        subprocess.run(["c++", "-std=c++23", "-shared", "-fPIC", "-o", library, ROOT / "bench/slow_disk.cc", "-ldl"],
                       check=True, timeout=120)
        # Each key is a batch, and its sync takes 250 ms. Progress is told after two seconds.
        dials.write_bytes(struct.pack("6q", 250_000, 0, 0, 0, 0, 0))
        node.terminate()
        node.environment = {"LD_PRELOAD": str(library), "SLOW_DISK": str(dials)}
        node.start()
        cluster.wait_ready()
        done = subprocess.run([BIN / "fluxctl", f"--endpoints=127.0.0.1:{node.http}", "import", "--store", "default",
                               file], capture_output=True, text=True, check=True, timeout=120)
        assert re.search(r"loading keys: .+ of .+ \(\d+%\)", done.stderr), done.stderr
