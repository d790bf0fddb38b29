"""Goal: `fluxkv cdc` reads a queue wherever release 1053ce1 did, also without a journal of its own."""
import json
import signal

import redis

from cluster import Cluster, wait_for
from services import RabbitMq
from test_cdc import Consumer, Sqlite, current


def keys_in(*paths):
    lines = [line for path in paths if path.exists() for line in path.read_text().split("\n")[:-1]]
    return {json.loads(line).get("key") for line in lines} - {None}


def check_readers_share_a_directory(cluster, broker, client):
    source, journal = ["--from", broker.address("?queue=fluxkv")], cluster.dir / "shared"
    files = [cluster.dir / "first.json", cluster.dir / "second.json"]
    expected = set()

    def write(prefix):
        for number in range(20):
            client.set(f"{prefix}{number}", 1)
            expected.add(f"{prefix}{number}")

    # The only sink of the first reader refuses, so the changes wait in the journal.
    files[0].write_text("a foreign file\n")
    with Consumer(cluster, f"file:{files[0]}", journal=journal, flags=source) as first:
        write("left")
        wait_for("the journal", lambda: any("left19" in path.read_text() for path in journal.glob("*/*.jsonl")))
        with Consumer(cluster, f"file:{files[1]}", journal=journal, flags=source) as second:
            wait_for("the subscription", lambda: "reading the queue" in second.text())
            write("shared")
            first.end(signal.SIGKILL)
            wait_for("all changes", lambda: keys_in(files[1]) >= expected)


def check_reader_needs_no_directory(cluster, broker, client):
    archive, file = Sqlite(cluster), cluster.dir / "third.json"
    (cluster.dir / "a file").write_text("")  # not even root can create a directory in it
    with Consumer(cluster, archive.address(), f"file:{file}", journal=cluster.dir / "a file/journal",
                  flags=["--from", broker.address("?queue=fluxkv")]) as reader:
        client.set("k", "1")
        wait_for("the change", lambda: (current(archive) or {}).get(b"k") == b"1")
        archive.run("ALTER TABLE kv_changelog RENAME COLUMN cause TO reason")
        client.set("k", "2")
        wait_for("the report", lambda: "the messages stay in the queue" in reader.text())
        archive.run("ALTER TABLE kv_changelog RENAME COLUMN reason TO cause")
        wait_for("the change", lambda: current(archive).get(b"k") == b"2")
        # Another subscription would count towards the broker's limit of deliveries.
        assert reader.text().count("reading the queue") == 1
        archive.run("ALTER TABLE kv_changelog RENAME COLUMN cause TO reason")
        client.set("last", "1")
        wait_for("the other sink", lambda: "last" in keys_in(file))
        reader.end(signal.SIGKILL)
        archive.run("ALTER TABLE kv_changelog RENAME COLUMN reason TO cause")
        reader.start()
        wait_for("the change that was not acknowledged", lambda: b"last" in current(archive))


def test_readers_of_a_queue_need_no_journal_of_their_own():
    with Cluster(1) as cluster, RabbitMq() as broker, Consumer(cluster, broker.address("?ca=unused")) as publisher:
        client = redis.Redis(port=cluster.nodes[0].resp)
        check_readers_share_a_directory(cluster, broker, client)
        check_reader_needs_no_directory(cluster, broker, client)
        assert publisher.text().count("plain text") == 1
