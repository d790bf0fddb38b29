"""Goal: `fluxkv cdc` reaches the MySQL 8 that its address names, and loses no change whatever the server does."""
import os
import subprocess

import redis

from cluster import BIN, Cluster, wait_for
from servers import MySql8
from services import MariaDb
from test_cdc import Consumer, InMariaDb, as_bytes, check_hashes_reach, current, has_all_keys, hashes, wait_for_state

PLAIN_TABLES = """
CREATE TABLE kv_changelog (
    id BIGINT AUTO_INCREMENT PRIMARY KEY, event_type ENUM('SET', 'DEL') NOT NULL, kv_key VARCHAR(512) NOT NULL,
    kv_value TEXT, event_time DATETIME(3) NOT NULL, consumed_at DATETIME(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3),
    INDEX idx_key (kv_key), INDEX idx_event_time (event_time)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;
CREATE TABLE kv_current (
    kv_key VARCHAR(512) PRIMARY KEY, kv_value TEXT NOT NULL,
    updated_at DATETIME(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3) ON UPDATE CURRENT_TIMESTAMP(3)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4
"""

# Takes from an archive all that release 1053ce1 did not have.
TO_RELEASE_1 = """
CREATE OR REPLACE VIEW kv_current AS
    SELECT keyspace, kv_key, kv_value, updated_at, version FROM kv_latest WHERE kv_value IS NOT NULL;
DROP VIEW kv_keys;
DROP TABLE kv_elements;
ALTER TABLE kv_latest DROP COLUMN kv_type, DROP COLUMN fields_version;
ALTER TABLE kv_changelog DROP COLUMN kv_type, DROP COLUMN edits, DROP COLUMN causes
"""

SQL_TEXT = "'); DROP TABLE kv_latest; -- \\' \" %_? \u00e4\U0001f600"


def run_all(archive, script):
    for statement in script.split(";"):
        archive.run(statement)


def certificate(folder, name, *extensions):
    """Returns the file of a new self-signed certificate. Its key is beside it."""
    path = folder / f"{name}.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", f"/CN={name}",
                    "-out", path, "-keyout", path.with_suffix(".key"), *extensions], check=True, capture_output=True,
                   timeout=60)
    return path


def refusal(folder, target):
    """Opens a sink once. Returns the error; nothing if it has worked."""
    (folder / "nothing").touch()
    done = subprocess.run([BIN / "fluxkv", "cdc", "--from", f"file:{folder}/nothing", "--to", target],
                          capture_output=True, text=True, timeout=30)
    return done.stderr if done.returncode else ""


def test_an_address_reaches_its_server_with_the_tls_that_it_asks_for():
    with MySql8() as server:
        assert not refusal(server.dir, server.address(host="localhost"))
        by_socket = server.address(f"&socket={server.dir}/socket").replace(f":{server.port}/", "/")
        server.run("RENAME USER flux@'%' TO flux@localhost")
        assert not refusal(server.dir, by_socket)
        server.run("ALTER USER flux@localhost REQUIRE SSL")
        assert "denied" in refusal(server.dir, server.address())
        own, other = server.dir / "data/ca.pem", certificate(server.dir, "other")
        assert not refusal(server.dir, server.address("&tls=required"))
        assert not refusal(server.dir, server.address(f"&tls=verify-ca&ca={own}"))
        assert "TLS" in refusal(server.dir, server.address(f"&tls=verify-ca&ca={other}"))
        assert "TLS" in refusal(server.dir, server.address(f"&ca={own}"))  # the certificate names no host
    with MariaDb() as server:
        assert not refusal(server.dir, f"mysql://root@127.0.0.1/archive?socket={server.dir}/socket")
        assert "TLS" in refusal(server.dir, server.address() + "?tls=required")


def test_an_archive_has_hashes_and_goes_on_from_release_1():
    with MySql8() as mysql, MariaDb() as mariadb:
        for archive in (mysql, InMariaDb(mariadb)):
            with Cluster(1, flags=["--groups", "1"]) as cluster:
                check_hashes_reach(cluster, archive)
                run_all(archive, TO_RELEASE_1)
                redis.Redis(port=cluster.nodes[0].resp).set(SQL_TEXT, SQL_TEXT)
                with Consumer(cluster, archive.address()):
                    wait_for_state(cluster, archive)
                    assert archive.run("SELECT count(*) FROM kv_keys WHERE kv_type='string'") == ((2,),)


def test_an_archive_is_filled_with_the_rights_that_release_1_needed():
    with Cluster(1) as cluster, MySql8() as server:
        client = redis.Redis(port=cluster.nodes[0].resp)

        def consumer_with(rights):
            run_all(server, f"REVOKE ALL ON archive.* FROM flux; GRANT {rights} ON archive.* TO flux")
            return Consumer(cluster, server.address(), journal=cluster.dir / "journal")

        def check_strings(rights):
            with consumer_with(rights) as consumer:
                client.mset({"flushed": rights, "k": rights})
                wait_for_state(cluster, server)
                client.flushdb()
                client.hset("h", "a", "1")
                client.set("k", "after the flush")
                wait_for_state(cluster, server)
                assert consumer.text().count("may lack hashes") == 1 and " E cdc " not in consumer.text()

        check_strings("SELECT, INSERT, UPDATE, CREATE, CREATE VIEW, DROP")
        run_all(server, TO_RELEASE_1)
        check_strings("SELECT, INSERT, UPDATE")
        with consumer_with("ALL"):
            client.hset("new", "a", "1")
            wait_for("the hash", lambda: server.run("SHOW TABLES LIKE 'kv_keys'") and b"new" in hashes(server))
            assert current(server) == {b"k": b"after the flush"}


def check_plain_tables(cluster, archive):
    client = redis.Redis(port=cluster.nodes[0].resp)
    run_all(archive, PLAIN_TABLES)
    client.set("old", "1")
    with Consumer(cluster, archive.address()) as consumer:
        wait_for_state(cluster, archive)
        client.set(SQL_TEXT, SQL_TEXT)
        client.delete("old")
        client.set("K", "1")
        client.set("k", "2")  # has the same row
        client.delete("K")
        client.set("large", "1")
        client.set("large", "x" * 70_000)
        client.set(b"\xff", "no text")
        client.set("x" * 513, "too long")
        client.hset("hash", "a", "1")
        client.set("last", "1")
        expected = {SQL_TEXT.encode(): SQL_TEXT.encode(), b"k": b"2", b"last": b"1"}
        wait_for("the keys that fit", lambda: current(archive) == expected)
        assert archive.run("SELECT count(*) FROM kv_latest WHERE kv_value IS NOT NULL") == ((6,),)
        client.flushdb()
        wait_for("the flush", lambda: current(archive) == {})
        log = archive.run("SELECT event_type, kv_key, kv_value FROM kv_changelog ORDER BY id")
        assert log[:10] == (("SET", "old", "1"), ("SET", SQL_TEXT, SQL_TEXT), ("DEL", "old", None), ("SET", "K", "1"),
                            ("SET", "k", "2"), ("DEL", "K", None), ("SET", "large", "1"), ("SET", "large", None),
                            ("SET", "hash", None), ("SET", "last", "1")), log
        assert sorted(log[10:]) == [("DEL", key, None) for key in (SQL_TEXT, "hash", "k", "large", "last")], log
        assert " E cdc " not in consumer.text()


def test_plain_tables_of_the_operator_are_filled():
    with MySql8() as mysql, MariaDb() as mariadb:
        for archive in (mysql, InMariaDb(mariadb)):
            with Cluster(1, flags=["--groups", "1"]) as cluster:
                check_plain_tables(cluster, archive)


def test_no_setting_or_action_of_the_server_loses_a_change():
    with Cluster(1, flags=["--groups", "1"]) as cluster, MySql8() as server:
        client = redis.Redis(port=cluster.nodes[0].resp)
        server.run("SET GLOBAL sql_mode='ANSI,NO_BACKSLASH_ESCAPES', GLOBAL sql_safe_updates=1, GLOBAL wait_timeout=1, "
                   "GLOBAL autocommit=0, GLOBAL completion_type='RELEASE', GLOBAL max_allowed_packet=1048576")
        with Consumer(cluster, server.address()) as consumer:
            wait_for("all keys", lambda: has_all_keys(server))
            connections = "SELECT id FROM information_schema.processlist WHERE user='flux'"
            wait_for("wait_timeout", lambda: not server.run(connections), 20)
            client.set("flushed", "1")
            client.flushdb()
            client.set(SQL_TEXT, "1")
            wait_for_state(cluster, server)
            server.run("SET GLOBAL wait_timeout=1000, GLOBAL super_read_only=ON")
            client.set("k", "read-only")
            wait_for("the report", lambda: "read-only" in consumer.text(), 20)
            server.run("SET GLOBAL read_only=OFF")
            wait_for_state(cluster, server)
            # A replica that was behind takes over.
            ((place,),) = server.run("SELECT place FROM kv_streams")
            client.set("lost", "1")
            wait_for_state(cluster, server)
            server.run("DELETE FROM kv_latest WHERE kv_key='lost' LIMIT 1")
            server.run(f"UPDATE kv_streams SET place='{place}' LIMIT 1")
            client.set("k", "after the failover")
            wait_for_state(cluster, server)
            client.set("k", os.urandom(2_000_000))
            marked = "SELECT missing FROM kv_current WHERE kv_value IS NULL"
            wait_for("the mark", lambda: [as_bytes(row[0]) for row in server.run(marked)] == [b"too large"])
