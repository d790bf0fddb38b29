"""Starts three nodes, demonstrates FluxKV with real data, and runs until Ctrl-C.

The data is the package index that every Debian machine has: the keys are package names, the values their records.
"""
import pathlib
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tests/cluster"))
from cluster import BIN, free_ports, http, wait_for  # noqa: E402

DATA = ROOT / "build/run"
BATCH = 200
STOPPING = {signal.SIGTERM, signal.SIGHUP}


class Resp:
    """A small pipelining RESP client that needs only the standard library."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=10)
        self.socket.settimeout(10)
        self.file = self.socket.makefile("rb")

    def call(self, *commands):
        """Sends commands (lists of bytes) together and returns their replies. An error reply becomes an Exception."""
        request = b"".join(b"*%d\r\n" % len(c) + b"".join(b"$%d\r\n%b\r\n" % (len(a), a) for a in c) for c in commands)
        self.socket.sendall(request)
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.file.readline()
        if not line:
            raise ConnectionError("closed")
        kind, rest = line[:1], line[1:-2]
        if kind == b"+":
            return rest
        if kind == b"-":
            return RuntimeError(rest.decode())
        if kind == b":":
            return int(rest)
        if kind == b"$":
            return None if rest == b"-1" else self.file.read(int(rest) + 2)[:-2]
        return [self.reply() for _ in range(int(rest))]


class Node:
    def __init__(self, number):
        self.name = f"n{number}"
        self.resp, self.http, self.peer, self.wire = 6378 + number, 8378 + number, 7379 + number, 7369 + number
        self.grpc = 7359 + number
        self.process = None

    def start(self):
        founders = ",".join(f"n{i}=127.0.0.1:{7379 + i}" for i in (1, 2, 3))
        DATA.mkdir(parents=True, exist_ok=True)
        with open(DATA / f"{self.name}.log", "ab") as log:
            # In its own session, so that Ctrl-C reaches only this program, which then stops the nodes in order.
            self.process = subprocess.Popen(
                [str(BIN / "fluxkv"), "server", "--name", self.name, "--data-dir", str(DATA / self.name),
                 "--listen-peer", f"127.0.0.1:{self.peer}", "--listen-resp", f"127.0.0.1:{self.resp}",
                 "--listen-http", f"127.0.0.1:{self.http}", "--listen-wire", f"127.0.0.1:{self.wire}",
                 "--listen-grpc", f"127.0.0.1:{self.grpc}", "--initial-cluster", founders],
                stdout=log, stderr=log, start_new_session=True)

    def ready(self):
        if self.process.poll() is not None:
            tail = (DATA / f"{self.name}.log").read_text(errors="replace").strip().split("\n")[-1]
            raise SystemExit(f"Node {self.name} did not start: {tail}")
        if http("GET", self.http, "/readyz")[0] != 200:
            return False
        # A node of another run may have the port.
        return f'"process_id": {self.process.pid}' in http("GET", self.http, "/status")[1]

    def leads(self):
        return '"role": "leader"' in http("GET", self.http, "/status")[1]


def progress(done, total, started):
    """A bar on a terminal; anywhere else a line at each fifth."""
    width = 30
    filled = width * done // total
    rate = done / max(time.monotonic() - started, 0.001)
    if sys.stdout.isatty():
        print(f"\r   [{'#' * filled}{'.' * (width - filled)}] {done}/{total}, {rate:.0f} writes/s", end="", flush=True)
    elif done == total or 5 * done // total != 5 * (done - BATCH) // total:
        print(f"   {done} of {total}, {rate:.0f} writes/s", flush=True)


def package_records():
    text = subprocess.run(["apt-cache", "dumpavail"], capture_output=True, check=True).stdout
    for record in text.split(b"\n\n"):
        if record.startswith(b"Package: "):
            yield record.split(b"\n", 1)[0][9:], record


def load(nodes, records):
    print(f"Loading {len(records)} package records (key: package name, value: its record) ...")
    client, started = Resp(nodes[0].resp), time.monotonic()
    for at in range(0, len(records), BATCH):
        batch = records[at:at + BATCH]
        for reply in client.call(*[[b"SET", b"package:" + name, record] for name, record in batch]):
            if reply != b"OK":
                raise SystemExit(f"\n   a write failed: {reply}")
        progress(min(at + BATCH, len(records)), len(records), started)
    print()


def show_reads(nodes):
    client = Resp(nodes[1].resp)
    print("Reading one back through another node: GET package:redis-server")
    (value,) = client.call([b"GET", b"package:redis-server"])
    for line in (value or b"(not in this machine's index)").decode(errors="replace").split("\n")[:4]:
        print(f"   {line[:100]}")
    print("Scanning for package:python3-re*")
    cursor, found = b"0", []
    while True:
        ((cursor, keys),) = client.call([b"SCAN", cursor, b"MATCH", b"package:python3-re*", b"COUNT", b"5000"])
        found += keys
        if cursor == b"0":
            break
    print(f"   {len(found)} keys, like {', '.join(k.decode() for k in sorted(found)[:4])}")


def show_search(nodes, records):
    print('Indexing their descriptions, and searching: FT.SEARCH packages "key value store"')
    client = Resp(nodes[2].resp)
    client.call(b"FT.CREATE packages PREFIX 1 about: SCHEMA summary TEXT".split())
    summaries = [(name, record.partition(b"\nDescription: ")[2].split(b"\n")[0]) for name, record in records]
    for at in range(0, len(summaries), BATCH):
        client.call(*[[b"HSET", b"about:" + name, b"summary", summary] for name, summary in summaries[at:at + BATCH]])
    (reply,) = client.call([b"FT.SEARCH", b"packages", b"key value store", b"LIMIT", b"0", b"3"])
    if isinstance(reply, Exception):
        raise SystemExit(f"   the search failed: {reply}")
    for key, (_, summary) in zip(reply[1::2], reply[2::2]):
        print(f"   {key.decode()}: {summary.decode(errors='replace')[:90]}")


def kill_the_leader(nodes):
    leader = next(n for n in nodes if n.leads())
    other = next(n for n in nodes if n is not leader)
    print(f"Writing through {other.name} while the leader, {leader.name}, is killed with SIGKILL ...")
    client, acknowledged, unknown, longest, last = Resp(other.resp), 0, 0, 0.0, time.monotonic()
    started, killed = last, False
    while time.monotonic() - started < 4:
        if not killed and time.monotonic() - started > 1:
            leader.process.kill()
            leader.process.wait()
            killed = True
        (reply,) = client.call([b"INCR", b"demo:counter"])
        now = time.monotonic()
        if isinstance(reply, int):
            acknowledged += 1
            longest = max(longest, now - last)
            last = now
        else:
            unknown += 1
    print(f"   {acknowledged} increments acknowledged, {unknown} with an unknown outcome; writes paused for "
          f"{longest * 1000:.0f} ms")
    (counter,) = client.call([b"GET", b"demo:counter"])
    first = int(counter) - acknowledged
    if not 0 <= first - BEFORE <= unknown:
        raise SystemExit(f"   the counter is {counter}, which does not fit: this is a bug")
    print(f"   the counter stands at {int(counter)}: nothing is lost, nothing counted twice")
    leader.start()
    wait_for(f"return of {leader.name}", leader.ready)
    print(f"   {leader.name} is back and has caught up")
    return leader


BEFORE = 0


def check_all(node, records):
    print(f"Comparing every record with what was loaded, through {node.name}, the node that was killed ...")
    client, wrong = Resp(node.resp), 0
    for at in range(0, len(records), BATCH):
        batch = records[at:at + BATCH]
        values = client.call([b"MGET"] + [b"package:" + name for name, _ in batch])[0]
        wrong += sum(1 for (_, record), value in zip(batch, values) if value != record)
    print(f"   {len(records) - wrong} of {len(records)} are as they were loaded")
    if wrong:
        raise SystemExit("   this is a bug")


class Archive:
    """A process that takes every change into an SQLite database."""

    PATH = DATA / "archive.db"
    QUESTION = ("SELECT kv_value, event_time FROM kv_changelog WHERE kv_key='demo:counter' "
                "ORDER BY version DESC LIMIT 1 OFFSET 1")

    def __init__(self, nodes):
        with open(DATA / "archive.log", "ab") as log:
            self.process = subprocess.Popen(
                [str(BIN / "fluxkv"), "cdc", "--connect", ",".join(f"127.0.0.1:{node.http}" for node in nodes),
                 "--journal", str(DATA / "journal"), "--to", f"sqlite:{self.PATH}"],
                stdout=log, stderr=log, start_new_session=True)

    def ask(self, question):
        try:
            database = sqlite3.connect(self.PATH, timeout=10)
            row = database.execute(question).fetchone()
            database.close()
            return row
        except sqlite3.OperationalError:  # the tables are not there yet
            return None

    def show(self, nodes):
        print("What was the counter before its last change? The archive of all changes knows, in SQL:")
        wait_for("counter in the archive", lambda: self.ask("SELECT 1 FROM kv_current WHERE kv_key='demo:counter'"), 60)
        (counter,) = Resp(nodes[0].resp).call([b"INCR", b"demo:counter"])
        now = f"SELECT 1 FROM kv_current WHERE kv_key='demo:counter' AND kv_value='{counter}'"
        wait_for("newest change in the archive", lambda: self.ask(now), 60)
        value, when = self.ask(self.QUESTION)
        print(f"   {self.QUESTION}\n   {value}, since {when}")


def undo_a_flushall(nodes):
    flags = [f"file:{DATA / 'backup'}", "--connect", ",".join(f"127.0.0.1:{node.http}" for node in nodes)]
    print("Starting a continuous backup: fluxkv backup run ...")
    shutil.rmtree(DATA / "backup", ignore_errors=True)
    with open(DATA / "backup.log", "wb") as log:
        agent = subprocess.Popen([BIN / "fluxkv", "backup", "run", *flags, "--init", "--no-encryption"], stdout=log,
                                 stderr=log)
    try:
        wait_for("first cut of the backup", lambda: "following" in (DATA / "backup.log").read_text(), 120)
        client = Resp(nodes[0].resp)
        before, _, after = (client.call([word])[0] for word in (b"DBSIZE", b"FLUSHALL", b"DBSIZE"))
        print(f"Somebody sends FLUSHALL: of {before} keys, {after} are left. Undoing it: fluxkv restore --until-flush ...")
        done = subprocess.run([BIN / "fluxkv", "restore", *flags, "--until-flush", "--scratch", DATA, "--yes"],
                              capture_output=True, text=True)
        if done.returncode != 0:
            raise SystemExit(f"   {done.stderr}")
        print(f"   {done.stdout.splitlines()[-1]}")
    finally:
        agent.terminate()
        agent.wait()
    # Otherwise the nodes would keep their logs for the agent.
    http("POST", nodes[0].http, "/cluster/backup/forget", {})


class Gateway:
    """One address for all nodes."""

    def __init__(self, nodes):
        self.http, self.resp = port_or_another(8080), port_or_another(6390)
        with open(DATA / "gateway.log", "ab") as log:
            self.process = subprocess.Popen(
                [str(BIN / "fluxkv"), "gateway", "--endpoints", ",".join(f"127.0.0.1:{node.wire}" for node in nodes),
                 "--listen-http", f"127.0.0.1:{self.http}", "--listen-resp", f"127.0.0.1:{self.resp}",
                 "--cache-bytes", "64MiB", "--drain-delay", "0s"],
                stdout=log, stderr=log, start_new_session=True)

    def show(self):
        wait_for("readiness of the gateway", lambda: http("GET", self.http, "/readyz")[0] == 200)
        path = "/api/v1/kv?key=demo:counter"
        print(f"A gateway gives applications one address: GET {path}\n   {http('GET', self.http, path)[1].strip()}")


def port_or_another(port):
    """Many programs use port 8080."""
    with socket.socket() as probe:
        return port if probe.connect_ex(("127.0.0.1", port)) != 0 else free_ports(1)[0]


def demonstrate(nodes, archives):
    global BEFORE
    newest = {name: record for name, record in package_records()}
    records = sorted(newest.items())
    if not records:
        print("This machine's package index is empty (apt-get update fills it); the demonstration is left out.")
        return
    load(nodes, records)
    show_reads(nodes)
    show_search(nodes, records)
    (counter,) = Resp(nodes[0].resp).call([b"GET", b"demo:counter"])
    BEFORE = int(counter or 0)
    killed = kill_the_leader(nodes)
    undo_a_flushall(nodes)
    archives.append(Archive(nodes))
    check_all(killed, records)
    archives[0].show(nodes)


def main():
    nodes = [Node(i) for i in (1, 2, 3)]
    archives = []
    for node in nodes:
        node.start()
    gateway = Gateway(nodes)
    try:
        for node in nodes:
            wait_for(f"readiness of {node.name}", node.ready, 60)
        print(f"   three nodes are up; data and logs are in {DATA.relative_to(ROOT)}")
        if "--quick" not in sys.argv:
            demonstrate(nodes, archives)
        gateway.show()
        print("\nThe cluster stays up. Any node takes any command:\n")
        for node in nodes:
            print(f"   {node.name}   redis-cli -p {node.resp}      http://127.0.0.1:{node.http}/status")
        print(f"\n   {BIN.relative_to(ROOT)}/fluxctl status\n   redis-cli -p {nodes[0].resp} set hello world\n"
              f"   redis-cli -p {nodes[1].resp} get hello\n"
              f"   {BIN.relative_to(ROOT)}/hello_fluxkv 127.0.0.1:{nodes[0].wire}    (examples/hello.cc)", flush=True)
        print(f"   curl -d 'key=hello&value=world' 127.0.0.1:{gateway.http}/api/v1/kv    (docs/guides/gateway.md)")
        for archive in archives:
            print(f"   sqlite3 {archive.PATH.relative_to(ROOT)} \"SELECT count(*) FROM kv_changelog\""
                  "    (docs/guides/cdc.md)")
        print(f"\nSee the cluster and its keys in a browser: http://127.0.0.1:{nodes[0].http}/console/")
        print("\nCtrl-C stops it; the data stays.", flush=True)
        signal.sigwait(STOPPING | {signal.SIGINT})
        print("\nStopping.")
    finally:
        for each in [gateway, *archives, *nodes]:
            if each.process and each.process.poll() is None:
                each.process.terminate()
        for each in [gateway, *archives, *nodes]:
            if each.process:
                try:
                    each.process.wait(20)
                except subprocess.TimeoutExpired:
                    each.process.kill()


if __name__ == "__main__":
    signal.pthread_sigmask(signal.SIG_BLOCK, STOPPING)
    try:
        main()
    except KeyboardInterrupt:
        print("\nStopped.")
