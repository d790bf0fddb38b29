"""Goal: an RDB file comes in whole or not at all, and the data goes out again as a file that Redis loads."""
import gzip
import glob
import json
import random
import signal
import subprocess
import threading
import time

import redis

from cluster import BIN, Cluster, http, wait_for
from transfers import LIBRARY, Source, assert_same, check_round_trip, contents, fill, raw_client


def refusal_of(command):
    try:
        raise AssertionError(f"the command has answered {command()}")
    except redis.ResponseError as error:
        return str(error)


def test_all_types_go_in_and_out():
    with Cluster() as cluster:
        check_round_trip(cluster)


test_all_types_go_in_and_out.quick = True


def test_all_types_go_in_and_out_of_three_groups_in_rocksdb():
    with Cluster(1, "rocksdb", ["--groups", "3"]) as cluster:
        check_round_trip(cluster)


def test_bad_files_and_a_target_with_keys_are_named_before_anything_is_written():
    with Source("--appendonly", "yes") as source, Cluster(1) as cluster:
        fill(source.port)
        source.save()
        good = source.file.read_bytes()
        module = b"REDIS0009\0\1k\1v\7\4bits\x81\x30\x16\xe5\xa2\x89\xbe\xf8\x04\5\2{}\0\xff" + bytes(8)
        files = {"truncated": good[:len(good) // 2], "checksum is wrong": good[:-1] + bytes([good[-1] ^ 1]),
                 "gzip": gzip.compress(good), "empty": b"", "MBbloom--: 1 key (bits)": module,
                 "append-only file": next(source.dir.glob("appendonlydir/*.incr.aof")).read_bytes()}
        file, ours = cluster.dir / "bad.rdb", raw_client(cluster.nodes[0].resp)
        for words, bad in files.items():
            file.write_bytes(bad)
            assert words in cluster.ctl("import", str(source.file), str(file), ok=False)
        assert "directory" in cluster.ctl("import", str(cluster.dir), ok=False)
        assert "--db takes" in cluster.ctl("import", str(source.file), "--db", "x", ok=False)

        file.write_bytes(module)
        assert "MBbloom--" in cluster.ctl("import", "--dry-run", str(file))
        raw_client(cluster.nodes[0].resp, db=5).set("mine", 1)
        assert "keyspace 5 has 1 key" in cluster.ctl("import", str(source.file), ok=False)
        assert ours.execute_command("FUNCTION", "LIST") == []
        ours.execute_command("FUNCTION", "LOAD", LIBRARY + " -- mine")
        assert "another library" in cluster.ctl("import", str(source.file), "--db", "0", ok=False)
        assert ours.dbsize() == 0 and "No import" in cluster.ctl("import", "--status")

        assert "Imported 1 key" in cluster.ctl("import", "--skip-unsupported", str(file))
        assert ours.keys() == [b"k"]


def test_databases_and_keyspaces_are_chosen():
    with Source() as source, Cluster(1) as cluster:
        source.run("SET left out", "SELECT 3", "SET k v", "SET brief v PX 1000", "SAVE")
        wait_for("the end of the brief key", lambda: not source.run("EXISTS brief"))
        cluster.ctl("keyspace", "create", "shop", "--kind", "range")
        text = cluster.ctl("import", "--db", "3=shop", str(source.file))
        assert "Imported 1 key" in text and "1 key whose time is over" in text and "1 key of other" in text, text
        file = str(cluster.dir / "out.rdb")
        assert "--db 1=shop" in cluster.ctl("export", file, ok=False)
        cluster.ctl("export", file, "--db", "7=shop")
        assert "--replace" in cluster.ctl("export", file, "--db", "7=shop", ok=False)
        assert json.loads(cluster.ctl("-o", "json", "backup", "status"))["backups"] == []
        with Source(file=file) as back:
            assert back.run("DBSIZE") == 0 and contents(back.port, 7) == {b"k": (b"v", -1)}


def stopped_import(cluster, *files):
    """Returns an import that has loaded a part of its keys, and is stopped by a signal."""
    node = cluster.nodes[0]
    process = subprocess.Popen([BIN / "fluxctl", "--endpoints", f"127.0.0.1:{node.http}", "import", *files],
                               stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    client = raw_client(node.resp)
    wait_for("the first keys", lambda: client.dbsize() > 0)
    process.send_signal(signal.SIGSTOP)
    return process


def test_a_killed_import_goes_on_and_a_cancelled_one_leaves_nothing():
    with Source("--enable-debug-command", "yes") as source, Cluster(3, flags=["--groups", "2"]) as cluster:
        source.run("DEBUG POPULATE 200000")
        for number in range(8):
            source.client.rpush(f"list{number}", *range(30_000))
        file, ours = source.save(), raw_client(cluster.nodes[0].resp)

        first = stopped_import(cluster, file)
        assert "import" in refusal_of(lambda: ours.set("k", "v")) and cluster.metric_sum("fluxkv_importing_keyspaces")
        assert "--yes" in cluster.ctl("import", "--cancel", ok=False)
        cluster.ctl("import", "--cancel", "--yes")
        first.send_signal(signal.SIGCONT)
        assert "cancelled" in first.communicate(timeout=30)[1] and ours.dbsize() == 0

        second = stopped_import(cluster, file)
        second.kill()
        second.communicate()
        assert file in cluster.ctl("import", "--status")
        assert "open_import" in http("GET", cluster.nodes[0].http, "/cluster/findings")[1]
        source.run("SET another file")
        (cluster.dir / "first.rdb").write_bytes(source.file.read_bytes())
        assert "has an import from" in cluster.ctl("import", source.save(), ok=False)
        cluster.nodes[1].kill()
        assert "goes on" in cluster.ctl("import", str(cluster.dir / "first.rdb"))
        assert ours.dbsize() == 200_008 and ours.set("k", "v")
        for number in range(8):
            assert ours.lrange(f"list{number}", 0, -1) == source.client.lrange(f"list{number}", 0, -1)


def test_an_import_of_several_files_goes_on_in_the_right_one():
    with Source("--enable-debug-command", "yes") as source, Cluster(1) as cluster:
        files = []
        for number, keys in enumerate((600_000, 1000)):
            source.run("FLUSHALL", f"DEBUG POPULATE {keys} file{number}", "SAVE")
            files.append(str(source.file.rename(cluster.dir / f"{number}.rdb")))
        process, ours = stopped_import(cluster, *files), raw_client(cluster.nodes[0].resp)
        time.sleep(1)  # the import notes its progress once a second
        process.send_signal(signal.SIGCONT)
        wait_for("more of it", lambda: ours.dbsize() > 100_000)
        process.kill()
        process.communicate()
        assert "goes on" in cluster.ctl("import", *files) and ours.dbsize() == 601_000


def test_an_export_has_each_transaction_whole():
    with Cluster(1, flags=["--groups", "3"]) as cluster:
        ours, is_done = raw_client(cluster.nodes[0].resp), threading.Event()
        ours.mset({f"account{number}": 100 for number in range(30)})

        def transfer(rng):
            while not is_done.is_set():
                payer, payee = rng.sample(range(30), 2)
                ours.pipeline().decr(f"account{payer}").incr(f"account{payee}").execute()

        threads = [threading.Thread(target=transfer, args=[random.Random(seed)]) for seed in range(4)]
        try:
            for thread in threads:
                thread.start()
            for number in range(3):
                cluster.ctl("export", str(cluster.dir / f"{number}.rdb"))
        finally:
            is_done.set()
            for thread in threads:
                thread.join()
        for number in range(3):
            with Source(file=cluster.dir / f"{number}.rdb") as back:
                assert sum(int(value) for value, _ in contents(back.port).values()) == 3000


def test_a_string_beyond_the_size_of_a_value_goes_in_and_out():
    with Source() as source, Cluster(1) as cluster:
        source.run("SETBIT bits 200000000 1", "SETBIT bits 7 1")
        cluster.ctl("import", source.save())
        cluster.ctl("export", str(cluster.dir / "out.rdb"))
        with Source(file=cluster.dir / "out.rdb") as back:
            assert_same(contents(source.port), contents(back.port))


def test_an_export_has_a_database_that_is_made_while_it_runs():
    with Cluster(1) as cluster:
        node, file = cluster.nodes[0], cluster.dir / "late.rdb"
        with subprocess.Popen([BIN / "fluxctl", "--endpoints", f"127.0.0.1:{node.http}", "export", file],
                              stdout=subprocess.DEVNULL) as export:
            # It makes this file between its first look at the keyspaces and its cut.
            while export.poll() is None and not glob.glob(f"{cluster.dir}/fluxkv-export-*/dump.rdb"):
                pass
            export.send_signal(signal.SIGSTOP)
            try:
                raw_client(node.resp).pipeline().set("k", "v").execute_command("COPY", "k", "k", "DB", 7).execute()
            finally:
                export.send_signal(signal.SIGCONT)
        assert export.returncode == 0
        with Source(file=file) as back:
            assert contents(back.port) == contents(back.port, 7), "the transaction is torn"


def test_results_are_json_on_request_and_an_export_deletes_what_a_killed_one_has_left():
    with Source() as source, Cluster(1) as cluster:
        def result_of(*arguments):
            return json.loads(subprocess.run([*fluxctl, *arguments], stdout=subprocess.PIPE, check=True).stdout)

        fluxctl = [BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}", "-o", "json"]
        source.run("MSET a 1 b 2")
        file = source.save()
        assert result_of("import", "--dry-run", file)["databases"] == [
            {"database": 0, "keyspace": "default", "keys": 2}]
        result = result_of("import", file, file)
        assert (result["event"], result["keys"]) == ("imported", 2) and "2 keys that an earlier" in result["message"]

        (cluster.dir / "fluxkv-export-monday").mkdir()
        cluster.nodes[0].pause()
        with subprocess.Popen([*fluxctl, "export", cluster.dir / "never.rdb"]) as stopped:
            try:
                (mark,) = wait_for("its directory", lambda: list(cluster.dir.glob("*/scratch-of-export")))
                stopped.send_signal(signal.SIGSTOP)
                cluster.nodes[0].resume()
                assert result_of("export", cluster.dir / "first.rdb")["keys"] == 2 and mark.exists()
            finally:
                stopped.kill()
        result_of("export", cluster.dir / "second.rdb")
        assert [each.name for each in cluster.dir.glob("fluxkv-export-*")] == ["fluxkv-export-monday"]
