"""Compares GET /kv/KEY through `fluxkv gateway` with nginx's proxy_pass to the same node, and with the node itself.
Each proxy has one thread. wrk asks for random keys, so that the gateway gains nothing by coalescing.
Then compares /rpc with calling the example services and a node directly; h2load drives both.

In each round every system runs once. The results are medians of the rounds.
"""
import argparse
import contextlib
import re
import statistics
import subprocess

import redis
from systems import Cluster, cpu_seconds, value

from cluster import free_ports, http, wait_for  # systems has put tests/cluster first in the path
from gateway import Gateway
from services import Clock, Greeter

KEYS = 10_000
WRK_SCRIPT = """
local requests = {}
function init() for i = 1, %d do requests[i] = wrk.format("GET", "/kv/" .. i) end end
function request() return requests[math.random(#requests)] end
function done(all, latency)
  local failed = all.errors.status + all.errors.read + all.errors.write + all.errors.connect + all.errors.timeout
  print(all.requests, all.duration, latency:percentile(50), failed)
end
""" % KEYS
NGINX_CONFIG = """
daemon off; master_process off; pid nginx.pid;
events {{ worker_connections 4096; }}
http {{
  access_log off; keepalive_requests 100000000;
  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
  upstream node {{ server 127.0.0.1:{node}; keepalive 256; keepalive_requests 100000000; keepalive_timeout 5s; }}
  server {{
    listen 127.0.0.1:{port};
    location / {{ proxy_pass http://node; proxy_http_version 1.1; proxy_set_header Connection ""; }}
  }}
}}
"""


@contextlib.contextmanager
def nginx(cluster):
    """Yields its process and its port."""
    (port,) = free_ports(1)
    (cluster.dir / "nginx.conf").write_text(NGINX_CONFIG.format(port=port, node=cluster.nodes[0].http))
    with subprocess.Popen(["/usr/sbin/nginx", "-p", cluster.dir, "-c", "nginx.conf", "-e", "stderr"]) as process:
        try:
            wait_for("nginx", lambda: http("GET", port, "/livez")[0] == 200)
            yield process, port
        finally:
            process.kill()


def wrk(script, port, pids, clients, seconds):
    """Returns requests per second, their p50, and the processor time of `pids` for each; both in microseconds."""
    before = cpu_seconds(pids)
    text = subprocess.run(["wrk", "-t1", f"-c{clients}", f"-d{seconds}s", "-s", script, f"http://127.0.0.1:{port}"],
                          check=True, capture_output=True, text=True).stdout
    requests, micros, p50, failed = map(float, text.splitlines()[-1].split())
    assert failed == 0, text
    return requests / micros * 1e6, p50, (cpu_seconds(pids) - before) / requests * 1e6


def measure_keys(options):
    with Cluster(1) as cluster, Gateway(cluster, "--workers", 1) as gateway, nginx(cluster) as (proxy, proxy_port):
        node = cluster.nodes[0]
        for start in range(1, KEYS, 1000):
            redis.Redis(port=node.resp).mset({number: value(number) for number in range(start, start + 1000)})
        script = cluster.dir / "get.lua"
        script.write_text(WRK_SCRIPT)
        systems = {"node": (node.http, [node.process.pid]), "nginx": (proxy_port, [node.process.pid, proxy.pid]),
                   "gateway": (gateway.http, [node.process.pid, gateway.process.pid])}
        results = {name: [] for name in systems}
        for _ in range(options.rounds):
            for name, (port, pids) in systems.items():
                speed, _, cpu = wrk(script, port, pids, options.clients, options.seconds)
                results[name].append((speed, cpu, wrk(script, port, pids, 1, 1)[1]))
    print(f"{'GET':10}{'requests/s':>12}{'of nginx':>10}{'cpu us':>8}{'one client: p50 us':>20}{'added':>7}")
    for name, rounds in results.items():
        speed, cpu, p50 = (statistics.median(column) for column in zip(*rounds))
        ratio = statistics.median(a[0] / b[0] for a, b in zip(rounds, results["nginx"]))
        added = statistics.median(a[2] - b[2] for a, b in zip(rounds, results["node"]))
        print(f"{name:10}{speed:12.0f}{ratio:10.2f}{cpu:8.1f}{p50:20.0f}{added:7.0f}")


def h2load(folder, url, body, seconds, *flags):
    """Returns requests per second."""
    (folder / "body").write_bytes(body)
    text = subprocess.run(["h2load", f"-D{seconds}", "-d", folder / "body", *flags, url], check=True, capture_output=True,
                          text=True).stdout
    assert " 0 failed" in text, text
    return float(re.search(r"([\d.]+) req/s", text)[1])


def measure_calls(options):
    with (Cluster(1) as cluster, Greeter() as greeter, Clock() as clock,
          Gateway(cluster, "--workers", 1, "--upstream", f"greeter={greeter.address},clock={clock.address}") as gateway):
        redis.Redis(port=cluster.nodes[0].resp).set("key", "value")
        calls = {"Python": (greeter.port, "example.Greeter/Greet", b"\n\3Ada", b'{"name":"Ada"}'),
                 "node.js": (clock.port, "example.Clock/Now", b"", b"{}"),
                 "FluxKV": (cluster.nodes[0].grpc, "fluxkv.v1.KV/Get", b"\n\3key", b'{"key":"a2V5"}')}
        print(f"{'/rpc':10}{'calls/s':>12}{'direct':>10}{'ratio':>8}")
        for name, (port, method, message, body) in calls.items():
            rounds = []
            for _ in range(options.rounds):
                direct = h2load(cluster.dir, f"http://127.0.0.1:{port}/{method}", len(message).to_bytes(5, "big") + message,
                                options.seconds, f"-m{options.clients}", "-Hcontent-type: application/grpc", "-Hte: trailers")
                through = h2load(cluster.dir, f"http://127.0.0.1:{gateway.http}/rpc/{method}", body, options.seconds,
                                 f"-c{options.clients}", "--h1")
                rounds.append((through, direct, through / direct))
            through, direct, ratio = (statistics.median(column) for column in zip(*rounds))
            print(f"{name:10}{through:12.0f}{direct:10.0f}{ratio:8.2f}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--clients", type=int, default=50)
    options = parser.parse_args()
    measure_keys(options)
    measure_calls(options)


if __name__ == "__main__":
    main()
