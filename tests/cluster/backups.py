"""Runs `fluxkv backup` and `fluxkv restore`, and reads whole clusters to compare them."""
import contextlib
import json
import pathlib
import signal
import subprocess
import tempfile

import redis

from cluster import BIN, http, wait_for


def endpoints(cluster):
    return ",".join(f"127.0.0.1:{node.http}" for node in cluster.nodes)


def fluxkv(*arguments, code=0, **options):
    """Returns the output of a command that must end with this code; with its log, unless the code is 0."""
    done = subprocess.run([BIN / "fluxkv", *map(str, arguments)], capture_output=True, text=True, timeout=240,
                          **options)
    assert done.returncode == code, (arguments, done.returncode, done.stdout, done.stderr)
    return done.stdout if code == 0 else done.stdout + done.stderr


class Repository:
    """A context manager: an encrypted repository, in a temporary folder unless it has another `place`."""

    def __init__(self, place=None):
        self.folder = tempfile.TemporaryDirectory(prefix="fluxkv-backup-")
        self.dir = pathlib.Path(self.folder.name)
        self.objects = self.dir / "objects"
        self.flags = [place or f"file:{self.objects}", "--key-file", self.dir / "key"]
        self.log = self.dir / "agent.log"

    def __enter__(self):
        self.backup("init")
        return self

    def __exit__(self, kind, value, trace):
        if kind is not None and self.log.exists():
            print("\n".join(f"   agent| {line}" for line in self.log.read_text().splitlines()[-15:]))
        self.folder.cleanup()

    def backup(self, verb, *flags, **options):
        return fluxkv("backup", verb, *self.flags, *flags, **options)

    def create(self, cluster, *flags, **options):
        return self.backup("create", "--connect", endpoints(cluster), *flags, **options)

    def restore(self, cluster, *flags, **options):
        return fluxkv("restore", *self.flags, "--connect", endpoints(cluster), *flags, **options)

    def list(self):
        return json.loads(self.backup("list", "--json"))

    @contextlib.contextmanager
    def process(self, words, cluster, *flags, **options):
        """Runs a command in the background, and kills it at the end unless it has ended."""
        with open(self.log, "ab") as log:
            process = subprocess.Popen([BIN / "fluxkv", *words, *self.flags, "--connect", endpoints(cluster), *flags],
                                       stdout=log, stderr=log, **options)
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    @contextlib.contextmanager
    def agent(self, cluster, *flags, interval="100ms", **options):
        """Runs `backup run` from its first cut on, and stops it with SIGTERM, which stores a last cut."""
        known = self.log.read_text().count("-> following") if self.log.exists() else 0
        with self.process(["backup", "run"], cluster, "--interval", interval, *flags, **options) as process:
            wait_for("a first cut", lambda: self.log.read_text().count("-> following") > known, 60)
            yield process
            process.send_signal(signal.SIGTERM)
            assert process.wait(60) == 0


def metrics_after_backup_and_scrub(cluster):
    """Some metrics appear only after a backup or a scrub, or with a quota. Returns those of the first node."""
    cluster.ctl("quota", "set", "default", "--bytes", "1GiB")
    with Repository() as repository:
        repository.create(cluster)
    cluster.ctl("scrub", "now")

    def metrics():
        return http("GET", cluster.nodes[0].http, "/metrics")[1]
    wait_for("the metrics",
             lambda: all(f"fluxkv_{each}" in metrics() for each in ("backup_age", "group_scrub_age", "quota")))
    return metrics()


def contents(cluster, keyspace=None, **login):
    """Returns every key with its value and its deadline."""
    client = redis.Redis(port=cluster.running()[0].resp, single_connection_client=True, db=keyspace or 0, **login)
    keys = sorted(set(client.scan_iter(count=5000)))

    def each(command):
        pipeline = client.pipeline(transaction=False)
        for key in keys:
            command(pipeline, key)
        return pipeline.execute()
    types = dict(zip(keys, each(lambda to, key: to.type(key))))
    values = each(lambda to, key: to.get(key) if types[key] == b"string" else to.hgetall(key))
    return dict(zip(keys, zip(values, each(lambda to, key: to.execute_command("PEXPIRETIME", key)))))


def fill(client, count, prefix="key", value_bytes=20):
    for first in range(0, count, 1000):
        client.mset({f"{prefix}{i}": f"{i}:".ljust(value_bytes, "v") for i in range(first, min(count, first + 1000))})
