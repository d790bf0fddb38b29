"""Goal: unmodified programs that count, list or set find one server behind a load balancer."""
import contextlib
import json
import os
import subprocess

import redis

from cluster import ROOT, Cluster, free_ports, http, wait_for
from conda_forge import install
from test_one_server import wait_until_linked

CACHE = """
import sys, time, redis, redis.cache
cached = redis.Redis(port=int(sys.argv[1]), protocol=3, cache_config=redis.cache.CacheConfig())
writer = redis.Redis(port=int(sys.argv[1]))
for value in (b"old", b"new"):
    writer.set("page", value)
    until = time.monotonic() + 20
    while cached.get("page") != value:
        assert time.monotonic() < until
    assert cached.get_cache().size == 1
"""


@contextlib.contextmanager
def traefik(cluster, *flags):
    command = [install("traefik", "3") / "bin/traefik", "--global.checknewversion=false", *flags]
    with open(cluster.dir / "programs.log", "ab") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.kill()


def answers(port):
    with contextlib.suppress(redis.RedisError):
        return redis.Redis(port=port).ping()


@contextlib.contextmanager
def balanced():
    """Yields a cluster, and a port at which each new connection goes to the next node."""
    with Cluster(flags=["--groups", "3"]) as cluster:
        wait_until_linked(cluster.nodes)
        port, = free_ports(1)
        servers = [{"address": f"127.0.0.1:{node.resp}"} for node in cluster.nodes]
        settings = cluster.dir / "balancer.yaml"
        settings.write_text(json.dumps({"tcp": {"routers": {"all": {"rule": "HostSNI(`*`)", "service": "nodes"}},
                                                "services": {"nodes": {"loadBalancer": {"servers": servers}}}}}))
        with traefik(cluster, f"--entrypoints.resp.address=127.0.0.1:{port}", f"--providers.file.filename={settings}"):
            wait_for("the balancer", lambda: answers(port))
            yield cluster, port


def test_socket_io_and_bullmq_find_all_their_members():
    subprocess.run([ROOT / "scripts/install-node-packages", "tests/applications"], check=True, timeout=600)
    with balanced() as (_, port):
        program = ["node", ROOT / "tests/applications/one_server.js", str(port)]
        assert json.loads(subprocess.check_output(program, timeout=60)) == {"sockets": [4] * 4, "workers": 6}


def test_traefik_sees_each_new_route():
    with balanced() as (cluster, port):
        api, = free_ports(1)
        client = redis.Redis(port=port)

        def add_route(name):
            client.mset({f"traefik/http/routers/{name}/rule": f"Path(`/{name}`)",
                         f"traefik/http/routers/{name}/service": "api@internal"})
            wait_for(name, lambda: http("GET", api, f"/api/http/routers/{name}@redis")[0] == 200, 30)

        with traefik(cluster, "--api.insecure", f"--entrypoints.traefik.address=127.0.0.1:{api}",
                     "--providers.providersthrottleduration=50ms", f"--providers.redis.endpoints=127.0.0.1:{port}"):
            for number in range(8):
                add_route(f"route{number}")


def test_redis_py_keeps_its_cache():
    prefix = install("redis-py", "7")
    with balanced() as (_, port):
        subprocess.run([prefix / "bin/python", "-c", CACHE, str(port)], check=True, timeout=60,
                       env={**os.environ, "PYTHONPATH": ""})
