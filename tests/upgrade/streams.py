"""`fluxkv cdc` on the keyspace `events`, with its journal and two archives in the folder cdc of a cluster."""
import contextlib
import json
import signal
import sqlite3
import subprocess

from cluster import wait_for


@contextlib.contextmanager
def consumer(cluster, end=signal.SIGTERM):
    """Runs the consumer. Its paths are relative, because the cluster stores them as the names of the sinks."""
    (cluster.dir / "cdc").mkdir(exist_ok=True)
    with open(cluster.dir / "cdc.log", "ab") as log:
        process = subprocess.Popen(
            [cluster.bin / "fluxkv", "cdc", "--connect", f"127.0.0.1:{cluster.running()[0].http}", "--keyspace",
             "events", "--journal", "journal", "--to", "file:archive.jsonl", "--to", "sqlite:archive.db"],
            cwd=cluster.dir / "cdc", stdout=log, stderr=log)
    try:
        yield
        process.send_signal(end)
        assert process.wait(30) in (0, -signal.SIGKILL), f"the consumer ended with {process.returncode}"
    finally:
        process.kill()
        process.wait()


def database(cluster):
    return contextlib.closing(sqlite3.connect(cluster.dir / "cdc/archive.db", timeout=20, isolation_level=None))


def query(cluster, statement):
    with database(cluster) as connection:
        return connection.execute(statement).fetchall()


def lines(cluster):
    """Returns the complete lines of the file archive."""
    path = cluster.dir / "cdc/archive.jsonl"
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []


def in_file(cluster):
    return [(line["key"], line.get("value")) for line in lines(cluster) if "key" in line]


def in_sqlite(cluster):
    if not query(cluster, "SELECT 1 FROM sqlite_master WHERE name = 'kv_changelog'"):
        return []
    return query(cluster, "SELECT kv_key, kv_value FROM kv_changelog WHERE event_type != 'complete' ORDER BY version")


def wait_begun(cluster):
    wait_for("beginning of the stream", lambda: any(line["op"] == "complete" for line in lines(cluster)))


def wait_delivered(cluster, model, archives=(in_file, in_sqlite)):
    for read in archives:
        wait_for(f"changes {read.__name__}", lambda: len(read(cluster)) >= len(model.events), 40)
        model.compare_events(f"changes {read.__name__}", read(cluster))


def leave_undelivered(work):
    """Begins the archives, and kills the consumer while its journal has changes that SQLite has not got."""
    cluster = work.cluster
    with contextlib.ExitStack() as later, consumer(cluster, end=signal.SIGKILL):
        wait_begun(cluster)
        work.events(10)
        wait_delivered(cluster, work.model)
        later.enter_context(database(cluster)).execute("BEGIN IMMEDIATE")
        work.events(10)
        wait_delivered(cluster, work.model, [in_file])
    assert len(in_sqlite(cluster)) == 10
    assert any(work.model.events[-1][1] in path.read_text() for path in cluster.dir.glob("cdc/journal/*.jsonl"))
    work.note_layout()


def check_continued(cluster, model):
    """Checks that both archives get every change once, without a gap and without reading all keys again."""
    with consumer(cluster):
        wait_delivered(cluster, model)
    assert [line["op"] for line in lines(cluster) if line["op"] in ("gap", "complete")] == ["complete"]
    current = dict(query(cluster, "SELECT kv_key, kv_value FROM kv_current"))
    assert current == {key: value for key, (value, _) in model.keys["events"].items()}, current
