"""Goal: libraries that were written for Redis run unmodified. The checks are in tests/applications."""
import os
import subprocess
import sys

from cluster import ROOT, Cluster
from gateway import Gateway

FOLDER = ROOT / "tests/applications"
# Debian 13 has dropped these two. They must run wherever apt knows them.
WITHOUT = [name for name in ("redis-rack", "rollout")
           if not subprocess.run(["apt-cache", "show", f"ruby-{name}"], capture_output=True).stdout]
# The interpreter, the program, and the number of its libraries.
PROGRAMS = [("node", "applications.js", 10), (sys.executable, "applications.py", 8),
            ("ruby", "applications.rb", 7 - len(WITHOUT))]


def run_all(servers):
    assert (FOLDER / "node_modules").exists(), "run scripts/install-node-packages first"
    failures = []
    for interpreter, program, count in PROGRAMS:
        done = subprocess.run([interpreter, FOLDER / program, *(str(server.resp) for server in servers)],
                              capture_output=True, text=True, timeout=120,
                              env={**os.environ, "WITHOUT": " ".join(WITHOUT)})
        if done.returncode != 0 or sum(line.startswith("ok ") for line in done.stdout.split("\n")) != count:
            failures.append(done.stdout + done.stderr)
    assert not failures, "\n".join(failures)


def test_applications_run_unmodified():
    with Cluster() as cluster:
        run_all(cluster.nodes)


def test_applications_run_with_four_workers():
    with Cluster(flags=["--workers", "4"]) as cluster:
        run_all(cluster.nodes)


def test_applications_run_on_three_groups():
    with Cluster(flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        run_all([*cluster.nodes[:2], gateway])
        assert cluster.metric_sum("fluxkv_txn_committed_total") > 0


def test_applications_run_through_gateways():
    with Cluster() as cluster, Gateway(cluster) as one, Gateway(cluster) as two:
        run_all([one, two, one])
