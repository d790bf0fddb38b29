"""Goal: RedisVL, LangChain, LangGraph's store and both Redis OMs search unchanged on three groups, while a leader dies
and a shard moves."""
import concurrent.futures
import contextlib
import subprocess
import time

from cluster import ROOT, Cluster
from conda_forge import install
from test_document_libraries import FOLDER, output_of
from test_search import move_a_shard

SECONDS = "12"


@contextlib.contextmanager
def bad_day():
    """Yields the port of a node that stays."""
    def harm():
        time.sleep(4)
        move_a_shard(cluster)
        leaders = [node for node in cluster.nodes[1:]
                   if any(each["role"] == "leader" for each in node.status()["groups"])]
        leaders[0].kill()
        time.sleep(2)
        leaders[0].start()
        move_a_shard(cluster, 1)

    with Cluster(flags=["--groups", "3"]) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        harming = pool.submit(harm)
        yield cluster.nodes[0].resp
        harming.result()


def test_langchain_langgraph_and_redis_om_for_node():
    subprocess.run([ROOT / "scripts/install-node-packages", "tests/interop/documents"], check=True, timeout=600)
    with bad_day() as port:
        assert output_of("node", FOLDER / "search.mjs", str(port), SECONDS) == "ok\n"


def test_redisvl():
    python = install("redisvl", "0", "python=3.13") / "bin/python"
    with bad_day() as port:
        assert output_of(python, FOLDER / "search_with_vl.py", SECONDS,
                         REDIS_URL=f"redis://127.0.0.1:{port}").endswith("ok\n")


def test_redis_om_for_python():
    python = install("redis-om", "0.3", "python=3.13", "pydantic<2.12") / "bin/python"
    with bad_day() as port:
        assert output_of(python, FOLDER / "search_with_om.py", SECONDS,
                         REDIS_OM_URL=f"redis://127.0.0.1:{port}") == "ok\n"
