"""Goal: Redis OM and LangGraph's checkpointer run unchanged on three groups, also with documents above 1 MiB."""
import os
import subprocess

from cluster import ROOT, Cluster
from conda_forge import install
from gateway import Gateway

FOLDER = ROOT / "tests/interop/documents"


def output_of(*command, **environment):
    done = subprocess.run(command, env={**os.environ, **environment}, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[:4000]
    return done.stdout


def test_langgraph_and_redis_om_for_node():
    subprocess.run([ROOT / "scripts/install-node-packages", "tests/interop/documents"], check=True, timeout=600)
    with Cluster(flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        told = output_of("node", FOLDER / "documents.mjs", str(gateway.resp), str(cluster.nodes[1].resp))
        assert told.split() == ["ok", "langGraph", "ok", "redisOm"]


def test_redis_om_for_python():
    # With later versions of these two, it fails before its first command.
    python = install("redis-om", "0.3", "python=3.13", "pydantic<2.12") / "bin/python"
    with Cluster(flags=["--groups", "3"]) as cluster:
        url = f"redis://127.0.0.1:{cluster.nodes[1].resp}"
        assert output_of(python, FOLDER / "documents.py", REDIS_OM_URL=url) == "ok\n"
